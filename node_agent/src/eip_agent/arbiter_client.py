"""The client for the arbiter, and the components that track the cluster status that it returns.

The arbiter is the service on AWS that moves floating IPs. A node sends it reports via EventBridge
or a Lambda function URL. The arbiter records its decisions, the cluster status, in a DynamoDB
table. `StatusPoller` reads that table, `StatusTracker` copies the status to the agent's
`StateStore`, and `StatusCache` saves it to disk. `OutageHook` notifies operators if the arbiter is
unreachable.

Terms:
    holder: The node to which the arbiter has assigned a floating IP.
    claim: A node's request for a floating IP.
    grant: The assignment of a floating IP to a node.
    term: A counter that increases with each grant of a floating IP.
    last_report: The number of a node's newest report, as a pair that sorts in sending order.
    table_id: A random ID that changes if the cluster's DynamoDB item is recreated. Terms and status
        versions then start over, so they are comparable only within one table ID.
"""

from __future__ import annotations

import dataclasses
import json
import os
import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Callable, Protocol

from eip_contract.report import DETAIL_TYPE, NodeReport
from eip_contract.state import (
    CHECK_SORT_KEY,
    FINDINGS,
    SETTLED,
    STATE_SORT_KEY,
    UNKNOWN_NODE,
    ClusterStatus,
    cluster_partition_key,
    read_status,
)
from eip_contract.validation import PARSE_ERRORS

from eip_agent.aws.client import AwsClock, CredentialProvider, ServiceClient
from eip_agent.aws.errors import ErrorCode, classify_aws_error
from eip_agent.aws.http import AwsError
from eip_agent.config import Settings
from eip_agent.log import Logger
from eip_agent.node_state import NEVER, ArbiterView, NodeState
from eip_agent.ownership import REGISTRATION_GRACE_SECONDS, is_any_resource_starting
from eip_agent.runtime_files import REAL_FILES, Files
from eip_agent.state_store import StateStore
from eip_agent.system import CHANGE_TIMEOUT_SECONDS
from eip_agent.timing import (
    FAST_REPORT_INTERVAL_SECONDS,
    REPORT_INTERVAL_SECONDS,
    STATUS_POLL_SECONDS,
)

logger = Logger(__name__)


OUTAGE_THRESHOLD_SECONDS = 60.0
"""How long reports must fail to arrive before the arbiter counts as unreachable.

This is six report intervals, and leaves time to notify operators within 90 seconds.
"""
_OUTAGE_POLL_SECONDS = 5.0
"""How often the outage hook checks whether reports arrive."""
_OUTAGE_RETRY_SECONDS = 15.0
"""The delay before a failed `unreachable_command` runs again."""
_OUTAGE_STARTUP_SECONDS = 15.0
"""For this long after startup, a report in the status may be old and cannot end an outage."""
_OUTAGE_FLAG = "away", "arbiter"
"""The kind and name of the flag file that remembers an announced outage across agent restarts."""
_URGENT_POLL_SECONDS = 0.1
"""The status poll interval while a start action waits for the arbiter."""
_CACHE_POLL_SECONDS = 5.0
"""How often the status is compared with the cached status."""
_CACHE_REFRESH_SECONDS = 60.0
"""How often an unchanged status is rewritten to update its timestamp."""


class ArbiterClient(Protocol):
    """Sends reports to the arbiter and reads the cluster status. Failed calls raise `AwsError`."""

    def put_report(self, source: str, report: NodeReport) -> None:
        """Send a report via EventBridge."""

    def call_function(self, report: NodeReport) -> ClusterStatus | None:
        """Send a report to the function URL, and return the status in the response, if any."""

    def get_status(self, *, consistent: bool) -> ClusterStatus | None:
        """Read the cluster status. Return None if the arbiter does not know the cluster.

        `consistent` requests a strongly consistent DynamoDB read.
        """

    def close_ipv4_connections(self) -> None:
        """Stop reusing the open IPv4 connections, which break when the node's public IP changes."""


class AwsArbiterClient:
    """The `ArbiterClient` that calls AWS.

    EventBridge, the function URL and DynamoDB each have one connection, which only one thread may
    use at a time.
    """

    def __init__(
        self, settings: Settings, credentials: CredentialProvider, clock: AwsClock
    ) -> None:
        self._settings = settings
        # The second argument is the version of AWS's JSON protocol, or "" for plain JSON.
        self._events = ServiceClient("events", "1.1", settings, credentials, clock)
        self._function = ServiceClient("lambda", "", settings, credentials, clock)
        self._table = ServiceClient("dynamodb", "1.0", settings, credentials, clock)

    def put_report(self, source: str, report: NodeReport) -> None:
        """Send a report via EventBridge, with `source` as the event source."""
        entry = {
            "EventBusName": self._settings.bus,
            "Source": source,
            "DetailType": DETAIL_TYPE,
            "Detail": json.dumps(report.to_detail(), separators=(",", ":")),
        }
        response = self._events.call("AWSEvents.PutEvents", {"Entries": [entry]})
        # EventBridge responds with HTTP 200 even if it rejects the event.
        if response.get("FailedEntryCount"):
            try:
                failed = response["Entries"][0]
                code, message = failed["ErrorCode"], failed.get("ErrorMessage", "")
            except (LookupError, TypeError, AttributeError):
                # The response does not give the reason in the documented format.
                code, message = "?", ""
            cause = classify_aws_error(HTTPStatus.OK, str(code), str(message))
            kind = "throttled" if cause is ErrorCode.THROTTLED else "refused"
            text = f"EventBridge rejected the report: {code} {message}"
            raise AwsError(kind, text, cause)

    def call_function(self, report: NodeReport) -> ClusterStatus | None:
        """Send a report to the function URL, and return the status in the response, if any."""
        try:
            # The operation name is empty because a function URL has only one operation.
            return parse_status_response(self._function.call("", report.to_detail()))
        except AwsError as error:
            # The arbiter already has a newer report, which came via EventBridge. That is not a
            # failure of the function URL.
            if error.code is ErrorCode.REPORT_SUPERSEDED:
                return None
            raise

    def get_status(self, *, consistent: bool) -> ClusterStatus | None:
        """Read the cluster status. Return None if the arbiter does not know the cluster.

        `consistent` requests a strongly consistent DynamoDB read.
        """
        return parse_status_response(self._get_item(STATE_SORT_KEY, consistent=consistent))

    def get_problems(self) -> list[dict[str, Any]]:
        """Return the open problems from the arbiter's last check, which runs once a minute.

        Each problem has the keys `severity`, `message`, `details` and `command`. Problems that are
        caused by another problem are omitted. So are a pending setup and maintenance mode, which
        the node can see itself without that delay.
        """
        try:
            # The `FINDINGS` attribute holds the check's result as JSON in a DynamoDB string ("S").
            # The attribute is absent before the first check.
            attribute = self._get_item(CHECK_SORT_KEY).get("Item", {}).get(FINDINGS, {"S": "{}"})
            alerts = json.loads(attribute["S"]).get("alerts", {}).values()
            # An alert is open until the arbiter sets its `cleared_at_ms`.
            problems = (alert["problem"] for alert in alerts if not alert["cleared_at_ms"])
            fields = ("severity", "message", "details", "command")
            return [
                {name: str(problem[name]) for name in fields}
                for problem in problems
                if not problem["cause"] and problem.get("kind") not in ("setup", "maintenance")
            ]
        except PARSE_ERRORS as error:
            raise AwsError("http", "the list of problems cannot be read") from error

    def _get_item(self, sort_key: str, *, consistent: bool = True) -> dict[str, Any]:
        """Read one of this cluster's DynamoDB items, and return the whole GetItem response."""
        key = {"pk": {"S": cluster_partition_key(self._settings.cluster_id)}, "sk": {"S": sort_key}}
        request = {"TableName": self._settings.table, "Key": key, "ConsistentRead": consistent}
        return self._table.call("DynamoDB_20120810.GetItem", request)

    def close_ipv4_connections(self) -> None:
        """Stop reusing the open IPv4 connections. Any thread may call this method."""
        for client in (self._events, self._function, self._table):
            client.close_ipv4_connections()


def parse_status_response(response: Mapping[str, Any]) -> ClusterStatus | None:
    """Return the cluster status in a DynamoDB or function URL response, or None if it has none.

    Raises:
        AwsError: The status is malformed, or has another schema version.
    """
    if "Item" not in response:
        return None
    try:
        return read_status(response["Item"])
    except PARSE_ERRORS as error:
        text = f"the state item cannot be read ({type(error).__name__}: {error})"
        raise AwsError("http", text, ErrorCode.STATE_UNREADABLE) from error


class StatusTracker:
    """Writes the cluster status to the store, and wakes the threads that act on it.

    Any thread may call the methods. `requested_at` is the monotonic time at which the call that
    returned the status began.
    """

    def __init__(self, store: StateStore, settings: Settings) -> None:
        self._store, self._settings = store, settings
        self._has_warned_unregistered = False

    def apply_response(self, status: ClusterStatus, requested_at: float) -> None:
        """Store a status from the function URL, unless the store already has a newer status.

        A slow response can arrive after the agent has read a newer status from DynamoDB, so the
        versions are compared. `requested_at` is the monotonic time at which the call began.
        """
        with self._store.changed:
            current, read_at = self._store.peek().arbiter.status, self._store.peek().arbiter.read_at
            # `table_id` changes when the cluster's DynamoDB item is recreated. Versions then start
            # over, so they are comparable only if the IDs match.
            is_same_table = current is not None and current.table_id == status.table_id
            if current is None or not is_same_table or status.version > current.version:
                # Never move the stored read time backward.
                self.apply_status(status, max(requested_at, read_at))
            elif status.version == current.version and requested_at > read_at:
                # The status is unchanged, but is now known to be current at a later time.
                self.apply_status(status, requested_at)

    def apply_status(self, status: ClusterStatus | None, requested_at: float) -> None:
        """Store a status unconditionally. None means that the arbiter does not know the cluster."""
        with self._store.changed:  # This condition variable is the store's lock.
            self._apply_status(self._store.snapshot(), status, requested_at)

    def _apply_status(
        self, snapshot: NodeState, status: ClusterStatus | None, requested_at: float
    ) -> None:
        """Store the status, log changed assignments, and wake the threads that are affected.

        `snapshot` is the node's state before this update. The caller must hold the store's lock.
        """
        for address in () if status is None else status.addresses.values():
            old = snapshot.get_address(address.resource)
            if old is None or (old.holder, old.term) != (address.holder, address.term):
                # Check instance metadata now, because the IP may have arrived or left.
                self._store.metadata_wake.set()
                holder = address.holder or "none"
                logger.info(
                    "Floating IP assignment changed",
                    resource=address.resource,
                    address=address.ip,
                    active_node=(status.node(holder).name or holder) if status else holder,
                    term=address.term,
                )
        self._store.update(
            arbiter=ArbiterView(
                status=status,
                read_at=requested_at,
                report_seen_at=_compute_report_seen_at(snapshot.arbiter, status, requested_at),
                unregistered_since=self._track_unregistered_since(snapshot, status, requested_at),
            )
        )
        # `failover_requests` holds the operators' requests to move an IP to this node. Compare the
        # updated state (`peek()`) with the state before the update (`snapshot`).
        have_requests_changed = (
            self._store.peek().failover_requests.keys() != snapshot.failover_requests.keys()
        )
        if have_requests_changed:
            self._store.cluster_wake.set()  # Poll Pacemaker now.
        # Wake the thread that runs Pacemaker commands. It handles failover requests. It also cleans
        # up after actions that this daemon made fail (`pending_cleanups`), such as a refused start.
        # The new status may show that such a start would now succeed.
        if have_requests_changed or snapshot.pending_cleanups:
            self._store.action_wake.set()
        self._refresh_grants()

    def _track_unregistered_since(
        self, snapshot: NodeState, status: ClusterStatus | None, requested_at: float
    ) -> float | None:
        """Return the monotonic time since which this instance has been unregistered.

        Return None if the instance is registered, which means that the arbiter has stored a report
        from it. Log one warning if registration takes unusually long.
        """
        if status and status.node(snapshot.instance_id).last_report:
            self._has_warned_unregistered = False
            return None
        since = (
            requested_at
            if snapshot.arbiter.unregistered_since is None
            else snapshot.arbiter.unregistered_since
        )
        if not self._has_warned_unregistered and requested_at - since >= REGISTRATION_GRACE_SECONDS:
            self._has_warned_unregistered = True
            logger.warning(
                "Instance is not registered with the arbiter; its reports are ignored",
                instance=snapshot.instance_id,
                required_tag=f"eip-arbiter:cluster={self._settings.cluster_id}",
            )
        return since

    def _refresh_grants(self) -> None:
        """Copy this node's current grants from the arbiter's status to `last_actions`.

        A grant is the arbiter's assignment of a floating IP to a node. It is identified by `term`
        and `table_id`. `last_actions` records each resource's last start or stop, and the grant
        that allowed the start. That record becomes outdated if the arbiter grants the IP again
        while the resource runs.
        """
        snapshot = self._store.snapshot()
        for resource, action in snapshot.last_actions.items():
            address = snapshot.get_address(resource)
            if (
                snapshot.arbiter.status is None
                or address is None
                or address.holder != snapshot.instance_id
            ):
                continue
            table_id = snapshot.arbiter.status.table_id
            last_report = snapshot.own_node.last_report or (0, 0)  # (0, 0) means no report.
            # DynamoDB reads are eventually consistent, so a status can predate the start. Require
            # that the arbiter has seen the first report about the start, whose number is
            # `action.claim`.
            is_status_after_start = (
                action.state == "started"
                and snapshot.arbiter.read_at > action.recorded_at
                and last_report >= action.claim
            )
            # The Elastic IP has finished moving here (`SETTLED`), but `action` does not list it
            # yet.
            has_ip_arrived = (
                address.phase == SETTLED and not action.public_ip and address.elastic_ip
            )
            is_new_grant = (action.term, action.table_id) != (address.term, table_id)
            # `unconfirmed` means that the resource started without a known grant, because instance
            # metadata already showed the IP on this node.
            if is_status_after_start and (action.unconfirmed or has_ip_arrived or is_new_grant):
                updated = dataclasses.replace(
                    action,
                    term=address.term,
                    table_id=table_id,
                    public_ip=address.elastic_ip if address.phase == SETTLED else action.public_ip,
                    granted_at=snapshot.arbiter.read_at,
                    unconfirmed=False,
                )
                self._store.set_last_action(resource, updated)


def _compute_report_seen_at(
    previous: ArbiterView, status: ClusterStatus | None, requested_at: float
) -> dict[str, float]:
    """Return the time at which each node was last seen to be reporting, by instance ID.

    A node is seen to be reporting if `status` shows a newer report from it than the `previous`
    status did. Its time is then `requested_at`, the monotonic time at which the status read began.
    """
    if status is None:
        return {}
    old_status = previous.status
    old_nodes = old_status.nodes if old_status and old_status.table_id == status.table_id else {}
    seen_at = {}
    for instance_id, node in status.nodes.items():
        if not node.last_report:
            continue
        # For a node without an earlier report, (0, 0) makes any report count as new.
        old_report = old_nodes.get(instance_id, UNKNOWN_NODE).last_report or (0, 0)
        if node.is_late:
            # The report was delayed, for example by an outage. It does not prove that its sender is
            # still alive, so keep the previous time.
            seen_at[instance_id] = previous.report_seen_at.get(instance_id, NEVER)
        elif node.last_report > old_report:
            seen_at[instance_id] = requested_at
        else:
            # The report is unchanged, or an eventually consistent read returned an older report.
            seen_at[instance_id] = previous.report_seen_at.get(instance_id, requested_at)
    return seen_at


class StatusPoller:
    """Polls the arbiter's DynamoDB table, and passes the cluster's status to a `StatusTracker`."""

    def __init__(self, store: StateStore, arbiter: ArbiterClient, tracker: StatusTracker) -> None:
        self._store, self._system = store, store.system
        self._arbiter, self._tracker = arbiter, tracker

    def poll(self) -> float:
        """Read the cluster status, and return the number of seconds until the next poll.

        A starting resource waits for the arbiter's decision, so polls are most frequent then.
        """
        requested_at = self._system.monotonic()
        try:
            status = self._arbiter.get_status(
                consistent=is_any_resource_starting(self._store.peek())
            )
        except AwsError as error:
            self._store.status_reads.record_failure(error.code, str(error))
        else:
            self._store.status_reads.record_success()
            self._tracker.apply_status(status, requested_at)
        snapshot = self._store.snapshot()
        if is_any_resource_starting(snapshot):
            return _URGENT_POLL_SECONDS
        # Poll faster during an operator's failover request, so that its Pacemaker constraint is
        # removed soon after the request ends.
        if snapshot.failover_requests:
            return FAST_REPORT_INTERVAL_SECONDS
        # Also poll faster whenever this node is sending reports faster than normal.
        is_steady = self._store.report_interval_seconds >= REPORT_INTERVAL_SECONDS
        return STATUS_POLL_SECONDS if is_steady else FAST_REPORT_INTERVAL_SECONDS


@dataclass(frozen=True)
class CachedStatus:
    """The contents of the cache file.

    Attributes:
        status: The last known cluster status.
        instance_id: The instance that wrote the file.
        region: The AWS Region of the arbiter.
        read_at: When the status was read, in seconds since the epoch.
    """

    status: ClusterStatus
    instance_id: str
    region: str
    read_at: int


def get_cache_path(state_dir: str) -> str:
    """Return the path of the cache file."""
    return os.path.join(state_dir, "last-known.json")


def read_cached_status(
    path: str, cluster_id: str, files: Files = REAL_FILES
) -> CachedStatus | None:
    """Read the cache file. Return None if it is missing, malformed or for another cluster."""
    document = files.read_json(path)
    try:
        if document["cluster_id"] != cluster_id:
            return None
        status = read_status(document["item"])
        return CachedStatus(
            status, str(document["instance_id"]), str(document["region"]), int(document["read_at"])
        )
    except PARSE_ERRORS:
        return None


class StatusCache:
    """Keeps the last known cluster status on disk, for use while the arbiter is unreachable.

    The file gives an operator the EC2 IDs for a manual failover. It also tells a restarted agent
    which floating IPs may be moved to this node.
    """

    def __init__(
        self, store: StateStore, settings: Settings, now_ms: Callable[[], int], files: Files
    ) -> None:
        """Create the cache. `now_ms` returns the current time in milliseconds since the epoch."""
        self._store, self._settings, self._now_ms = store, settings, now_ms
        self._files, self._path = files, get_cache_path(settings.state_dir)
        # The addresses and nodes in the last written status, and when that status was read.
        self._written_content: object = None
        self._written_read_at = NEVER

    def load(self) -> None:
        """Copy the cached status to the store, unless another instance wrote the file.

        The store's `read_at` stays `NEVER`, so the cached status is not mistaken for a current one.
        """
        cached = read_cached_status(self._path, self._settings.cluster_id, self._files)
        if cached is not None and cached.instance_id == self._store.peek().instance_id:
            self._store.update_record("arbiter", status=cached.status)

    def step(self) -> float:
        """Update the cache file if needed, and return the seconds until the next check."""
        snapshot = self._store.snapshot()
        # A status whose `read_at` is `NEVER` came from the cache file, so it needs no saving.
        if snapshot.arbiter.status is None or snapshot.arbiter.read_at == NEVER:
            return _CACHE_POLL_SECONDS
        # Compare only the fields that a manual failover needs. Others change with every report.
        nodes = {
            instance_id: (node.name, node.interface_id, node.private_ips, node.missing_private_ips)
            for instance_id, node in snapshot.arbiter.status.nodes.items()
        }
        content = snapshot.arbiter.status.addresses, nodes
        if (
            content == self._written_content
            and snapshot.arbiter.read_at - self._written_read_at < _CACHE_REFRESH_SECONDS
        ):
            return _CACHE_POLL_SECONDS
        document = {
            "cluster_id": self._settings.cluster_id,
            "region": self._settings.region,
            "instance_id": snapshot.instance_id,
            # Convert the monotonic read time to Unix time.
            "read_at": int(self._now_ms() / 1000 - (snapshot.now - snapshot.arbiter.read_at)),
            "item": snapshot.arbiter.status.item,  # The unparsed DynamoDB item.
        }
        try:
            self._files.write_json(self._path, document)
        except OSError as error:
            self._store.cache_writes.record_failure("disk", error.strerror or str(error))
        else:
            self._store.cache_writes.record_success()
            self._written_content, self._written_read_at = content, snapshot.arbiter.read_at
        return _CACHE_POLL_SECONDS


class OutageHook:
    """Runs `unreachable_command` when the arbiter becomes unreachable, and when it recovers.

    Operators configure this command because the arbiter cannot alert them to its own outage.
    """

    def __init__(self, store: StateStore, settings: Settings) -> None:
        self._store, self._settings = store, settings
        self._started_at = store.system.monotonic()
        # True if the command has announced an outage but not yet a recovery. A flag file preserves
        # this value across restarts of the daemon.
        self._is_outage_announced = store.runtime_files.has_flag(*_OUTAGE_FLAG)

    def step(self) -> float:
        """Run the command if an outage began or ended; return the seconds until the next check."""
        snapshot, cluster = self._store.snapshot(), self._settings.cluster_id
        # When the arbiter's status last showed a new report from this node.
        report_seen_at = snapshot.arbiter.report_seen_at.get(snapshot.instance_id, NEVER)
        is_unreachable = (
            snapshot.now - max(report_seen_at, self._started_at) >= OUTAGE_THRESHOLD_SECONDS
        )
        # The first status read after startup sets `report_seen_at` even if the arbiter's stored
        # report is old. Only a time after the startup period proves that reports arrive again.
        has_recovered = (
            not is_unreachable and report_seen_at > self._started_at + _OUTAGE_STARTUP_SECONDS
        )
        should_notify = has_recovered if self._is_outage_announced else is_unreachable
        if not should_notify:
            return _OUTAGE_POLL_SECONDS
        if is_unreachable:
            message = (
                f"{snapshot.node_name} cannot reach the arbiter: {cluster} may have no automatic"
                " failover. Running services are not affected."
            )
        else:
            message = f"{snapshot.node_name} can reach the arbiter again."
        variables = {
            "EIP_EVENT": "unreachable" if is_unreachable else "reachable",
            "EIP_KEY": f"{cluster}/{snapshot.instance_id}/unreachable",
            "EIP_MESSAGE": message,
            "EIP_COMMAND": "eip-agent break-glass" if is_unreachable else "eip-agent status",
        }
        command = shlex.split(self._settings.unreachable_command)
        result = self._store.system.run(command, CHANGE_TIMEOUT_SECONDS, variables)
        if result.status != 0:
            logger.warning(
                "The unreachable_command failed; will retry", reason=result.describe_error()
            )
            return _OUTAGE_RETRY_SECONDS
        self._is_outage_announced = is_unreachable
        if is_unreachable:
            self._store.runtime_files.set_flag(*_OUTAGE_FLAG)
        else:
            self._store.runtime_files.clear_flag(*_OUTAGE_FLAG)
        return _OUTAGE_POLL_SECONDS
