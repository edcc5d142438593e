"""The node report: its data classes, and its conversion to and from JSON.

The agent on each cluster node sends reports to the arbiter, the Lambda function that decides which
node gets each floating IP. Every report contains the node's complete view of the cluster, so the
next report replaces a lost one.

Terms:

- Each floating IP follows one Pacemaker resource, the *followed resource*.
- A node *claims* a floating IP when Pacemaker starts or runs the followed resource on that node.
- The arbiter *grants* the IP to one node, which becomes the *active node*.
- A *failover request* is an operator's request to move an IP to a particular node.
- The *fallback* lets a node move an IP to itself while the arbiter is down.

`events/node-report.schema.json` defines the format. The parser is written by hand, because
importing fastjsonschema and compiling that schema would add about 7% to the CPU time of the
arbitration function's cold start, which can delay a failover.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from eip_contract.fencing import read_fencing
from eip_contract.service import ServiceStatus, keep_valid_name, read_service_status
from eip_contract.validation import (
    INSTANCE_ID_PATTERN,
    IPV4_PATTERN,
    NAME_PATTERN,
    TEXT_PATTERN,
    FieldReader,
    format_untrusted,
)

SCHEMA_VERSION = 6
"""The version of both the report and the state item. Raise it if a release changes either one."""

DETAIL_TYPE = "Node Report"
"""The `detail-type` of an EventBridge event that carries a report."""

PACEMAKER_STATES = ("unknown", "online", "standby", "maintenance", "pending", "offline")
"""A node's states in Pacemaker. `unknown` means that the agent cannot read the state."""
QUORUM_MODES = ("unknown", "two_node", "majority", "device")
"""How Corosync computes quorum."""
EXCLUSIVE_QUORUM_MODES = ("majority", "device")
"""The quorum modes in which only one partition can have quorum. In `two_node` mode, both can."""
RESOURCE_STATES = ("unknown", "started", "starting", "stopped", "failed")
"""The states of a Pacemaker resource on one node."""
REQUEST_STATES = ("seen", "moving", "done", "failed")
"""The stages of a failover request on its target node."""

MAX_NODES = 16
"""The most entries in a list of nodes."""
MAX_PUBLIC_IPS = 16
"""The most public IPs that a node can report."""
MAX_RESOURCES = 8
"""The most resources, and the most health failures, that a node can report."""
MAX_PROPERTIES = 32
"""The most properties in a nested object."""
MAX_DURATION_MS = 10 * 365 * 86_400_000
"""The longest duration that a report can contain: ten years."""
MIN_REPORT_INTERVAL_MS, MAX_REPORT_INTERVAL_MS = 100, 300_000
"""The valid range of `NodeReport.next_report_within_ms`."""
_OPTIONAL_LISTS = ("peers", "absent_peers", "externally_managed")
"""The lists that a report omits if they are empty."""


class ReportRejected(ValueError):
    """A report or an event is rejected and must not change any state.

    Attributes:
        reason: A short code for logs and metrics, such as `malformed` or `identity`.
    """

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


class SchemaVersionError(ReportRejected):
    """A report or a state item does not have `SCHEMA_VERSION`, so it must not be used or changed.

    Args:
        subject: The report or the item, as the subject of the error message.
        version: The untrusted version that was found, or None if there is none.
    """

    def __init__(self, subject: str, version: Any) -> None:
        found = "no schema version"
        if version is not None:
            found = f"schema version {format_untrusted(version)}"
        super().__init__(
            "schema_version",
            f"{subject} has {found}, but version {SCHEMA_VERSION} is required; "
            "upgrade the stack and the agents to the same release, as its changelog describes",
        )


@dataclass(frozen=True)
class Suspect:
    """A node that the reporting node cannot reach via Corosync.

    Attributes:
        node_name: The Pacemaker name of the unreachable node.
        for_ms: How long the node has been unreachable, by the reporting node's monotonic clock.
    """

    node_name: str
    for_ms: int


@dataclass(frozen=True)
class ResourceState:
    """The state of one followed resource on the reporting node.

    Attributes:
        state: One of `RESOURCE_STATES`. A group is started if any of its members is, and a
            promotable clone only if it is promoted.
        for_ms: How long the resource has been in this state, by the node's monotonic clock. The
            report has a duration instead of a timestamp, so that the clocks of two machines are
            never compared. The value can only delay a decision.
        group: A name that all followed resources of the same service share, because their IPs move
            together. The value is "" if the service has only this IP.
        service: Where the service is running now. None if the agent cannot observe that.
        could_run: Whether Pacemaker's scheduler would run the service on this node if it were
            banned from all other nodes, or None if that is unknown. This is a prediction, so no
            rule that grants an IP uses it. It does not cover quorum and fencing after a failure.
        failed_resource: A resource of the service for which Pacemaker has recorded a failure on
            this node, or "". It is only for display.
        is_missing: Pacemaker has no resource with this name.
        is_presumed_stopped: `state` is unknown, but the resource is probably not running, because
            the agent has not seen Pacemaker run since the node booted.
        fallback_moved_at_ms: When this node last moved the IP to itself, in milliseconds since the
            epoch by AWS's clock. It is 0 if the arbiter has already recorded that move.
    """

    state: str
    for_ms: int
    group: str = ""
    service: ServiceStatus | None = None
    could_run: bool | None = None
    failed_resource: str = ""
    is_missing: bool = False
    is_presumed_stopped: bool = False
    fallback_moved_at_ms: int = 0

    def to_detail(self) -> dict[str, Any]:
        """Return the resource's JSON object for a report, without the fields that are not set."""
        detail = {
            "state": self.state,
            "for_ms": self.for_ms,
            "group": self.group or None,
            "service": self.service and self.service.to_detail(),
            "could_run": self.could_run,
            "failed_resource": self.failed_resource or None,
            "is_missing": self.is_missing or None,
            "is_presumed_stopped": self.is_presumed_stopped or None,
            "fallback_moved_at_ms": self.fallback_moved_at_ms or None,
        }
        return {name: value for name, value in detail.items() if value is not None}


@dataclass(frozen=True)
class PacemakerStatus:
    """The state of the reporting node and its partition, according to the local Pacemaker.

    Attributes:
        state: One of `PACEMAKER_STATES`.
        quorate: Whether the node's partition has quorum.
        quorum_mode: One of `QUORUM_MODES`.
        members: The Pacemaker names of the nodes in the partition.
        age_ms: How long before the report the agent read this state and that of the resources.
    """

    state: str
    quorate: bool
    quorum_mode: str
    members: tuple[str, ...]
    age_ms: int = 0


@dataclass(frozen=True)
class RequestProgress:
    """The progress of a failover request whose target is the reporting node.

    Attributes:
        id: The ID of the request.
        state: One of `REQUEST_STATES`.
        detail: A message for operators, such as the reason for a failure. It cannot be empty, so
            the default is the text "none".
    """

    id: str
    state: str
    detail: str = "none"


@dataclass(frozen=True)
class NodeReport:
    """One node's view of itself and its cluster.

    A node's reports are ordered by `(incarnation, seq)` and never by a timestamp.

    Attributes:
        cluster_id: The value of the instance's `eip-arbiter:cluster` tag.
        node_name: The node's name in Pacemaker.
        instance_id: The node's EC2 instance ID.
        agent_version: The release of the agent.
        incarnation: A number that increases whenever the agent restarts.
        seq: The sequence number of the report within the incarnation, starting at 0.
        next_report_within_ms: The time within which the next report is due.
        pacemaker: The node's state in Pacemaker.
        suspects: The nodes that this node cannot reach.
        resources: The state of each followed resource on this node, by resource name.
        pending_claims: The resources that are starting or running here, but whose IP has not been
            granted to this node as far as the agent knows.
        health_failures: The reasons why Pacemaker considers this node unhealthy, for display.
            Pacemaker might run resources here anyway.
        public_ips: The instance's public IPs according to the instance metadata service, or None
            if that service did not respond.
        request: The progress of a failover request to this node, if there is one.
        peers: The IDs of the instances that have shared a Corosync membership with this node since
            its agent started.
        absent_peers: The `peers` that this node does not see in its current membership.
        corosync_cluster: The cluster's name in Corosync, or "" if it is unknown.
        externally_managed: The resources whose IP is moved by another resource agent, such as
            `awseip`.
        fencing: One of `FENCING_STATES` for each node that is unclean or offline, by name. It is
            empty if fencing is disabled.
        has_fallback: Whether the fallback is enabled on this node.
        fallback_error: Why the enabled fallback is not known to work, or "" if its last check has
            passed. The text is only for display.
    """

    cluster_id: str
    node_name: str
    instance_id: str
    agent_version: str
    incarnation: int
    seq: int
    next_report_within_ms: int
    pacemaker: PacemakerStatus
    suspects: tuple[Suspect, ...] = ()
    resources: Mapping[str, ResourceState] = dataclasses.field(default_factory=dict)
    pending_claims: tuple[str, ...] = ()
    health_failures: tuple[str, ...] = ()
    public_ips: tuple[str, ...] | None = None
    request: RequestProgress | None = None
    peers: tuple[str, ...] = ()
    corosync_cluster: str = ""
    externally_managed: tuple[str, ...] = ()
    absent_peers: tuple[str, ...] = ()
    fencing: Mapping[str, str] = dataclasses.field(default_factory=dict)
    has_fallback: bool = False
    fallback_error: str = ""

    @property
    def opens_challenge(self) -> bool:
        """Return True if this node cannot reach another node or claims an IP that it lacks.

        Such a report suggests that the active node might have failed, so it starts a challenge. A
        challenge is a period in which the active node must report in order to keep its IP.
        """
        return bool(self.suspects or self.pending_claims)

    def to_detail(self) -> dict[str, Any]:
        """Return the report as a JSON object, for use as the `detail` of an EventBridge event."""
        # These properties are omitted if they are empty.
        optional = {
            "peers": list(self.peers),
            "absent_peers": list(self.absent_peers),
            "fencing": dict(self.fencing),
            "externally_managed": list(self.externally_managed),
            "corosync_cluster": self.corosync_cluster,
            "has_fallback": self.has_fallback,
            "fallback_error": self.fallback_error,
        }
        return {
            "schema_version": SCHEMA_VERSION,
            "cluster_id": self.cluster_id,
            "node_name": self.node_name,
            "instance_id": self.instance_id,
            "agent_version": self.agent_version,
            "incarnation": self.incarnation,
            "seq": self.seq,
            "next_report_within_ms": self.next_report_within_ms,
            "pacemaker": {
                **dataclasses.asdict(self.pacemaker),
                "members": list(self.pacemaker.members),
            },
            "suspects": [dataclasses.asdict(suspect) for suspect in self.suspects],
            "resources": {name: state.to_detail() for name, state in self.resources.items()},
            "pending_claims": list(self.pending_claims),
            "health": {"ok": not self.health_failures, "failing": list(self.health_failures)},
            "public_ips": None if self.public_ips is None else list(self.public_ips),
            "request": None if self.request is None else dataclasses.asdict(self.request),
            **{name: value for name, value in optional.items() if value},
        }


def parse_report(detail: Any) -> NodeReport:
    """Validate a decoded JSON document and return it as a report.

    Raises:
        ReportRejected: The reason is `schema_version` if the version is not supported. Otherwise it
            is `malformed`, and the message lists up to eight errors.
    """
    if not isinstance(detail, dict):
        raise ReportRejected("malformed", "the report is not a JSON object")
    version = detail.get("schema_version")
    if not isinstance(version, int) or version != SCHEMA_VERSION:
        raise SchemaVersionError("the report", version)
    # Supply the defaults of the optional properties. An explicit null overrides the default, and is
    # then rejected as invalid.
    reader = FieldReader({**{name: [] for name in _OPTIONAL_LISTS}, "fencing": {}, **detail})
    has_corosync_cluster = reader.has("corosync_cluster")
    report = NodeReport(
        cluster_id=reader.read_string("cluster_id"),
        node_name=reader.read_string("node_name"),
        instance_id=reader.read_string("instance_id", INSTANCE_ID_PATTERN),
        agent_version=reader.read_string("agent_version"),
        incarnation=reader.read_integer("incarnation", low=1),
        seq=reader.read_integer("seq"),
        next_report_within_ms=reader.read_integer(
            "next_report_within_ms", MIN_REPORT_INTERVAL_MS, MAX_REPORT_INTERVAL_MS
        ),
        pacemaker=_read_pacemaker(reader.read_object("pacemaker", MAX_PROPERTIES)),
        suspects=_read_suspects(reader.read_list("suspects", MAX_NODES)),
        resources=_read_resources(reader),
        pending_claims=reader.read_strings("pending_claims", NAME_PATTERN, MAX_RESOURCES),
        health_failures=_read_health_failures(reader.read_object("health", MAX_PROPERTIES)),
        public_ips=_read_public_ips(reader),
        request=_read_request(reader) if reader.has("request") else None,
        peers=reader.read_strings("peers", INSTANCE_ID_PATTERN, MAX_NODES),
        absent_peers=reader.read_strings("absent_peers", INSTANCE_ID_PATTERN, MAX_NODES),
        corosync_cluster=reader.read_string("corosync_cluster") if has_corosync_cluster else "",
        fencing=read_fencing(reader.read_object("fencing", MAX_NODES)),
        externally_managed=reader.read_strings("externally_managed", NAME_PATTERN, MAX_RESOURCES),
        has_fallback=reader.has("has_fallback") and reader.read_boolean("has_fallback"),
        fallback_error=(
            reader.read_string("fallback_error", TEXT_PATTERN)
            if reader.has("fallback_error")
            else ""
        ),
    )
    for resource in report.pending_claims:
        if resource not in report.resources:
            reader.add_error("pending_claims", f"{resource!a} is not listed in resources")
    if reader.errors:
        raise ReportRejected("malformed", "; ".join(reader.errors[:8]))
    return report


def _read_pacemaker(pacemaker: FieldReader) -> PacemakerStatus:
    """Read the report's `pacemaker` object."""
    return PacemakerStatus(
        state=pacemaker.read_choice("state", PACEMAKER_STATES),
        quorate=pacemaker.read_boolean("quorate"),
        quorum_mode=pacemaker.read_choice("quorum_mode", QUORUM_MODES),
        members=pacemaker.read_strings("members", NAME_PATTERN, MAX_NODES),
        age_ms=pacemaker.read_integer("age_ms", high=MAX_DURATION_MS),
    )


def _read_suspects(suspects: FieldReader) -> tuple[Suspect, ...]:
    """Read the report's `suspects` list."""
    entries = (suspects.read_object(index, MAX_PROPERTIES) for index in suspects.values)
    return tuple(
        Suspect(entry.read_string("node_name"), entry.read_integer("for_ms", high=MAX_DURATION_MS))
        for entry in entries
    )


def _read_resources(report: FieldReader) -> dict[str, ResourceState]:
    """Read the report's `resources` object, whose keys are Pacemaker resource names."""
    resources = report.read_object("resources", MAX_RESOURCES)
    states = {}
    for name in resources.values:
        # Error messages about a resource's fields contain the resource's name without escaping. The
        # name is untrusted, so validate it before reading the fields.
        if NAME_PATTERN.match(name):
            states[name] = _read_resource(resources.read_object(name, MAX_PROPERTIES))
        else:
            report.add_error("resources", f"{format_untrusted(name)} is not a valid resource name")
    return states


def _read_resource(resource: FieldReader) -> ResourceState:
    """Read one entry of the report's `resources` object."""
    return ResourceState(
        state=resource.read_choice("state", RESOURCE_STATES),
        for_ms=resource.read_integer("for_ms", high=MAX_DURATION_MS),
        group=resource.read_string("group") if resource.has("group") else "",
        service=read_service_status(resource) if resource.has("service") else None,
        could_run=resource.read_boolean("could_run") if resource.has("could_run") else None,
        failed_resource=keep_valid_name(resource.values.get("failed_resource")),
        is_missing=resource.has("is_missing") and resource.read_boolean("is_missing"),
        is_presumed_stopped=(
            resource.has("is_presumed_stopped") and resource.read_boolean("is_presumed_stopped")
        ),
        fallback_moved_at_ms=(
            resource.read_integer("fallback_moved_at_ms")
            if resource.has("fallback_moved_at_ms")
            else 0
        ),
    )


def _read_health_failures(health: FieldReader) -> tuple[str, ...]:
    """Read the report's `health` object, and return the reasons why the node is unhealthy."""
    failing = health.read_strings("failing", TEXT_PATTERN, MAX_RESOURCES)
    # The report contradicts itself if `ok` is true although checks fail, or false although none
    # fails.
    if health.read_boolean("ok") == bool(failing):
        health.add_error("ok", "must be true if health.failing is empty, and false otherwise")
    return failing


def _read_public_ips(report: FieldReader) -> tuple[str, ...] | None:
    """Read the report's `public_ips` list, or return None if the node does not know its IPs."""
    if not report.has("public_ips"):
        return None
    return report.read_strings("public_ips", IPV4_PATTERN, MAX_PUBLIC_IPS)


def _read_request(report: FieldReader) -> RequestProgress:
    """Read the report's `request` object."""
    request = report.read_object("request", MAX_PROPERTIES)
    return RequestProgress(
        id=request.read_string("id"),
        state=request.read_choice("state", REQUEST_STATES),
        detail=request.read_string("detail", TEXT_PATTERN),
    )
