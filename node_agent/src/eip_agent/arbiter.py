"""The arbiter's API, and the cluster status that it returns.

All that a node exchanges with the control plane: reports go out, the state comes back.

What the control plane says of the cluster: read from its table, or answered to a report.

The last state that the control plane told, kept on disk.

While nobody answers for the control plane, a person finds the ids there that EC2 wants, and an
agent that was started anew knows which address may come to this node.

Tells people that the arbiter is away, by a command of theirs: it cannot say so itself.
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
from eip_agent.ownership import REGISTRATION_GRACE_SECONDS, is_any_resource_starting
from eip_agent.state import (
    NEVER,
    REAL_FILES,
    VOTE_PENDING,
    ArbiterView,
    Files,
    NodeState,
    StateStore,
)
from eip_agent.system import CHANGE_TIMEOUT_SECONDS

logger = Logger(__name__)


_STATUS_STARTING_SECONDS = 0.1


class ArbiterClient(Protocol):
    """Sends reports to the arbiter and reads its state. A failed call raises `ExchangeError`."""

    def put_report(self, source: str, report: NodeReport) -> None:
        """Send a report via EventBridge."""

    def call_function(self, report: NodeReport) -> ClusterStatus | None:
        """Send a report to the function URL, and return the state in the response."""

    def get_status(self, *, consistent: bool) -> ClusterStatus | None:
        """Read the cluster's state; return None if the arbiter does not know the cluster."""

    def close_ipv4_connections(self) -> None:
        """Stop reusing the open IPv4 connections."""


class AwsArbiterClient:
    """Three calls, each with its own connection and for one thread; they raise `AwsError`."""

    def __init__(self, settings: Settings, keyring: CredentialProvider, clock: AwsClock) -> None:
        self._settings = settings
        self._events = ServiceClient("events", "1.1", settings, keyring, clock)
        self._function = ServiceClient("lambda", "", settings, keyring, clock)
        self._table = ServiceClient("dynamodb", "1.0", settings, keyring, clock)

    def put_report(self, source: str, report: NodeReport) -> None:
        """Hands a report to EventBridge."""
        entry = {
            "EventBusName": self._settings.bus,
            "Source": source,
            "DetailType": DETAIL_TYPE,
            "Detail": json.dumps(report.to_detail(), separators=(",", ":")),
        }
        answer = self._events.call("AWSEvents.PutEvents", {"Entries": [entry]})
        if answer.get("FailedEntryCount"):
            try:
                failed = answer["Entries"][0]
                code, message = failed["ErrorCode"], failed.get("ErrorMessage", "")
            except (LookupError, TypeError, AttributeError):
                code, message = "?", ""
            cause = classify_aws_error(HTTPStatus.OK, str(code), str(message))
            kind = "throttled" if cause is ErrorCode.THROTTLED else "refused"
            text = f"EventBridge did not take the entry: {code} {message}"
            raise AwsError(kind, text, cause)

    def call_function(self, report: NodeReport) -> ClusterStatus | None:
        """Hands a report to the function's URL: no bus, no queue, and the state is the answer."""
        try:
            return parse_status_response(self._function.call("", report.to_detail()))
        except AwsError as error:
            # A newer report arrived first via EventBridge. The function URL itself works.
            if error.code is ErrorCode.REPORT_SUPERSEDED:
                return None
            raise

    def get_status(self, *, consistent: bool) -> ClusterStatus | None:
        """The state from the table, or None if the control plane does not know the cluster."""
        return parse_status_response(self._get(STATE_SORT_KEY, consistent=consistent))

    def get_problems(self) -> list[dict[str, Any]]:
        """The cluster's problems at the last per-minute check, without their consequences."""
        try:
            found = self._get(CHECK_SORT_KEY).get("Item", {}).get(FINDINGS, {"S": "{}"})
            episodes = json.loads(found["S"]).get("alerts", {}).values()
            now = (each["problem"] for each in episodes if not each["cleared_at_ms"])
            shown = ("severity", "message", "details", "command")
            return [{name: str(p[name]) for name in shown} for p in now if not p["cause"]]
        except PARSE_ERRORS as error:
            raise AwsError("http", "the list of problems cannot be read") from error

    def _get(self, sort_key: str, *, consistent: bool = True) -> dict[str, Any]:
        key = {"pk": {"S": cluster_partition_key(self._settings.cluster_id)}, "sk": {"S": sort_key}}
        request = {"TableName": self._settings.table, "Key": key, "ConsistentRead": consistent}
        return self._table.call("DynamoDB_20120810.GetItem", request)

    def close_ipv4_connections(self) -> None:
        """Has no kept connection over IPv4 used again; from any thread."""
        for endpoint in (self._events, self._function, self._table):
            endpoint.close_ipv4_connections()


def parse_status_response(answer: Mapping[str, Any]) -> ClusterStatus | None:
    """The state in an answer of the table's or of the function's, None where there is none.

    Raises:
        ExchangeError: it cannot be read.
    """
    if "Item" not in answer:
        return None
    try:
        return read_status(answer["Item"])
    except PARSE_ERRORS as error:
        text = f"the state item cannot be read ({type(error).__name__}: {error})"
        raise AwsError("http", text, ErrorCode.STATE_UNREADABLE) from error


class StatusTracker:
    """Puts it on the board, with what follows from it; every method from any thread."""

    def __init__(self, store: StateStore, settings: Settings) -> None:
        self._store, self._settings = store, settings
        self._unregistered_told = False

    def apply_response(self, status: ClusterStatus, began: float) -> None:
        """Takes in the state with which the control plane answered a report; from any thread.

        An answer may come late, after the table was read. Its version tells whether it is older.
        """
        with self._store.changed:
            known, read_at = self._store.peek().arbiter.status, self._store.peek().arbiter.read_at
            same = known is not None and known.table_id == status.table_id
            if known is None or not same or status.version > known.version:
                self.apply_status(status, max(began, read_at))
            elif status.version == known.version and began > read_at:
                self.apply_status(status, began)

    def apply_status(self, status: ClusterStatus | None, began: float) -> None:
        """Takes in a state that was asked for at that time; None for a cluster that has none."""
        with self._store.changed:
            self._apply_status(self._store.snapshot(), status, began)

    def _apply_status(
        self, snapshot: NodeState, status: ClusterStatus | None, began: float
    ) -> None:
        same = (
            snapshot.arbiter.status is not None
            and status is not None
            and snapshot.arbiter.status.table_id == status.table_id
        )
        before = (
            snapshot.arbiter.status.nodes if snapshot.arbiter.status is not None and same else {}
        )
        advanced = {
            # A word that comes late, as after an outage, may be that of a node that is dead; and
            # this read, which need not be consistent, may be older than the last one.
            instance: snapshot.arbiter.report_seen_at.get(
                instance, NEVER if node.is_late else began
            )
            if (before.get(instance, UNKNOWN_NODE).last_report or (0, 0)) >= node.last_report
            or node.is_late
            else began
            for instance, node in (status.nodes if status else {}).items()
            if node.last_report
        }
        for address in () if status is None else status.addresses.values():
            old = snapshot.get_address(address.resource)
            if old is None or (old.holder, old.term) != (address.holder, address.term):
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
                read_at=began,
                report_seen_at=advanced,
                unregistered_since=self._unregistered_since(snapshot, status, began),
            )
        )
        is_news = self._store.peek().failover_requests.keys() != snapshot.failover_requests.keys()
        if is_news:
            self._store.cluster_wake.set()
        if is_news or snapshot.pending_cleanups:
            self._store.action_wake.set()
        self._renew_words()

    def _unregistered_since(
        self, snapshot: NodeState, status: ClusterStatus | None, began: float
    ) -> float | None:
        """Since when the state does not have this instance; told once that is no delay any more."""
        if status and status.node(snapshot.instance_id).last_report:
            self._unregistered_told = False
            return None
        since = (
            began
            if snapshot.arbiter.unregistered_since is None
            else snapshot.arbiter.unregistered_since
        )
        if not self._unregistered_told and began - since >= REGISTRATION_GRACE_SECONDS:
            self._unregistered_told = True
            logger.warning(
                "Instance is not registered with the arbiter; its reports are ignored",
                instance=snapshot.instance_id,
                required_tag=f"eip-arbiter:cluster={self._settings.cluster_id}",
            )
        return since

    def _renew_words(self) -> None:
        """A copy that runs by a grant remembers the grant in force, not the one of its start.

        Another table counts its terms anew; whoever holds the address there holds it by those.
        """
        snapshot = self._store.snapshot()
        for resource, word in snapshot.last_actions.items():
            address = snapshot.get_address(resource)
            if (
                snapshot.arbiter.status is None
                or address is None
                or address.holder != snapshot.instance_id
            ):
                continue
            table_id, seen = (
                snapshot.arbiter.status.table_id,
                snapshot.own_node.last_report or (0, 0),
            )
            # A read may be older than the last one: nothing from before the start renews its word.
            counts = (
                word.state == "started"
                and snapshot.arbiter.read_at > word.recorded_at
                and seen >= word.claim
            )
            came = address.phase == SETTLED and not word.public_ip and address.metadata_ip
            first = word.unconfirmed or came
            if counts and (first or (word.term, word.table_id) != (address.term, table_id)):
                new = dataclasses.replace(
                    word,
                    term=address.term,
                    table_id=table_id,
                    public_ip=address.metadata_ip if address.phase == SETTLED else word.public_ip,
                    granted_at=snapshot.arbiter.read_at,
                    unconfirmed=False,
                )
                self._store.set_last_action(resource, new)


class StatusPoller:
    """Polls the arbiter's table, and passes the cluster's status to a `StatusTracker`."""

    def __init__(
        self, store: StateStore, settings: Settings, arbiter: ArbiterClient, tracker: StatusTracker
    ) -> None:
        self._store, self._settings, self._system = store, settings, store.system
        self._arbiter, self._tracker = arbiter, tracker

    def poll(self) -> float:
        """Reads the cluster's state from the table."""
        began = self._system.monotonic()
        try:
            status = self._arbiter.get_status(
                consistent=is_any_resource_starting(self._store.peek())
            )
        except AwsError as error:
            self._store.status_reads.record_failure(error.code, str(error))
        else:
            self._store.status_reads.record_success()
            self._tracker.apply_status(status, began)
        if (
            is_any_resource_starting(snapshot := self._store.snapshot())
            or snapshot.quorum_vote.state == VOTE_PENDING
        ):
            return _STATUS_STARTING_SECONDS
        # What an order had Pacemaker do is taken back once it is over.
        ordered = self._store.peek().failover_requests
        calm = not ordered and self._store.report_interval_seconds >= self._settings.report_seconds
        return self._settings.status_seconds if calm else self._settings.fast_report_seconds


_CACHE_POLL_SECONDS, _KEEP_SECONDS = 5.0, 60.0


@dataclass(frozen=True)
class CachedStatus:
    """What was known, by which instance, and when it was read, in seconds since the epoch."""

    status: ClusterStatus
    instance_id: str
    region: str
    read_at: int


def get_cache_path(state_dir: str) -> str:
    """Where it is kept."""
    return os.path.join(state_dir, "last-known.json")


def read_cached_status(
    path: str, cluster_id: str, files: Files = REAL_FILES
) -> CachedStatus | None:
    """What was kept of this cluster; None where there is nothing that can be read."""
    raw = files.read_json(path)
    try:
        if raw["cluster_id"] != cluster_id:
            return None
        status = read_status(raw["item"])
        return CachedStatus(
            status, str(raw["instance_id"]), str(raw["region"]), int(raw["read_at"])
        )
    except PARSE_ERRORS:
        return None


class StatusCache:
    """Writes the state when it tells something new, and each minute how recent it is."""

    def __init__(
        self, store: StateStore, settings: Settings, now_ms: Callable[[], int], files: Files
    ) -> None:
        self._store, self._settings, self._now_ms = store, settings, now_ms
        self._files, self._path = files, get_cache_path(settings.state_dir)
        self._kept: object = None
        self._kept_at = NEVER

    def load(self) -> None:
        """Puts on the board what an earlier agent of this instance knew, as an old reading."""
        known = read_cached_status(self._path, self._settings.cluster_id, self._files)
        if known is not None and known.instance_id == self._store.peek().instance_id:
            self._store.update_record("arbiter", status=known.status)

    def step(self) -> float:
        """Keeps what is new; returns the seconds until the next look."""
        snapshot = self._store.snapshot()
        if snapshot.arbiter.status is None or snapshot.arbiter.read_at == NEVER:
            return _CACHE_POLL_SECONDS
        nodes = {
            i: (n.name, n.interface_id, n.private_ips)
            for i, n in snapshot.arbiter.status.nodes.items()
        }
        told = snapshot.arbiter.status.addresses, nodes
        if told == self._kept and snapshot.arbiter.read_at - self._kept_at < _KEEP_SECONDS:
            return _CACHE_POLL_SECONDS
        raw = {
            "cluster_id": self._settings.cluster_id,
            "region": self._settings.region,
            "instance_id": snapshot.instance_id,
            "read_at": int(self._now_ms() / 1000 - (snapshot.now - snapshot.arbiter.read_at)),
            "item": snapshot.arbiter.status.item,
        }
        try:
            self._files.write_json(self._path, raw)
        except OSError as error:
            self._store.cache_writes.record_failure("disk", error.strerror or str(error))
        else:
            self._store.cache_writes.record_success()
            self._kept, self._kept_at = told, snapshot.arbiter.read_at
        return _CACHE_POLL_SECONDS


OUTAGE_THRESHOLD_SECONDS = 60.0
"""Six calm reports. With the command's own time, people know within 90 s."""
_LOOK_SECONDS, _AGAIN_SECONDS = 5.0, 15.0
_NOTE = "away", "arbiter"
"""It outlasts a restart of the agent, which then still says that the arbiter is back."""


class OutageHook:
    """Runs `unreachable_command` when the arbiter becomes unreachable, and when it recovers."""

    def __init__(self, store: StateStore, settings: Settings) -> None:
        self._store, self._settings = store, settings
        self._began_at, self._is_told = (
            store.system.monotonic(),
            store.runtime_files.has_flag(*_NOTE),
        )
        self._seconds = max(OUTAGE_THRESHOLD_SECONDS, 3 * settings.report_seconds)

    def step(self) -> float:
        """One look; returns the seconds until the next. A command that fails is run again."""
        snapshot, cluster = self._store.snapshot(), self._settings.cluster_id
        heard_at = snapshot.arbiter.report_seen_at.get(snapshot.instance_id, NEVER)
        is_away = snapshot.now - max(heard_at, self._began_at) >= self._seconds
        # The first read shows a report of any age.
        is_back = not is_away and heard_at > self._began_at + _AGAIN_SECONDS
        if not (is_back if self._is_told else is_away):
            return _LOOK_SECONDS
        sentence = f"{snapshot.node_name} cannot reach the arbiter: {cluster} may have no automatic"
        sentence += " failover. A service that runs keeps running."
        told = {
            "EIP_EVENT": "unreachable" if is_away else "reachable",
            "EIP_KEY": f"{cluster}/{snapshot.instance_id}/unreachable",
            "EIP_MESSAGE": sentence
            if is_away
            else f"{snapshot.node_name} reaches the arbiter again.",
            "EIP_COMMAND": "eip-agent break-glass" if is_away else "eip-agent status",
        }
        command = shlex.split(self._settings.unreachable_command)
        done = self._store.system.run(command, CHANGE_TIMEOUT_SECONDS, told)
        if done.status != 0:
            logger.warning(
                "The unreachable_command failed; will retry", reason=done.describe_error()
            )
            return _AGAIN_SECONDS
        self._is_told = is_away
        (self._store.runtime_files.set_flag if is_away else self._store.runtime_files.clear_flag)(
            *_NOTE
        )
        return _LOOK_SECONDS
