"""The node report: its data classes, and its conversion to and from JSON.

The agent on each cluster node sends reports to the arbiter, the Lambda function that decides which
node gets each floating IP. Every report contains the node's complete view of the cluster, so the
next report replaces a lost one.

Terms:

- A node *claims* a floating IP when Pacemaker starts or runs the IP's resource on that node.
- The arbiter *grants* the IP to one node, which becomes the *active node*.
- A *failover request* is an operator's request to move an IP to a particular node.

`events/node-report.schema.json` defines the format.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, NamedTuple

from eip_contract.fencing import read_fencing
from eip_contract.service import ServiceStatus, read_service_status
from eip_contract.validation import (
    INSTANCE_ID_PATTERN,
    IPV4_PATTERN,
    NAME_PATTERN,
    TEXT_PATTERN,
    FieldReader,
    format_untrusted,
)

SCHEMA_VERSION = 4
"""The version of both the report and the state item. Raise it whenever either format changes."""

DETAIL_TYPE = "Node Report"
"""The `detail-type` of an EventBridge event that carries a report."""

CAUSES = (
    "heartbeat",
    "membership",
    "resource",
    "claim",
    "release",
    "health",
    "operator",
    "shutdown",
)
"""The events that make an agent send a report."""
PACEMAKER_STATES = ("unknown", "online", "standby", "maintenance", "pending", "offline")
"""A node's states in Pacemaker. `unknown` means that the agent cannot read the state."""
QUORUM_MODES = ("unknown", "two_node", "majority", "device")
"""How Corosync computes quorum. With `majority` or `device`, only one partition can have quorum."""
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
_OPTIONAL_LISTS = ("peers", "absent_peers", "unconfigured", "followed", "peers_without_aws")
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


class ReasonCode(Enum):
    """Why Pacemaker would not run a resource, or why the agent cannot predict whether it would.

    A code gives the most likely cause of a negative or unknown `ResourceState.could_run` or
    `ResourceState.next_node`. Programs act on the code and only display the accompanying message.
    `RESOURCE_MISSING` and `RESOURCE_DISABLED` suppress alerts, so they are observed, not predicted.
    """

    # Cluster properties.
    MAINTENANCE_MODE = "maintenance_mode"
    STOP_ALL_RESOURCES = "stop_all_resources"

    # The state of the reporting node.
    NODE_STANDBY = "node_standby"
    NODE_MAINTENANCE = "node_maintenance"
    NODE_SHUTDOWN = "node_shutdown"
    NODE_UNHEALTHY = "node_unhealthy"
    AGENT_MISSING = "agent_missing"
    """A start would fail, because the node lacks the resource agent of the IP or `IPaddr2`."""
    INTERFACE_MISSING = "interface_missing"
    """A start would fail, because the node lacks the interface of an `IPaddr2` resource."""

    # The resource, a member of its group, or a resource that must run with it.
    RESOURCE_MISSING = "resource_missing"
    RESOURCE_DISABLED = "resource_disabled"
    RESOURCE_BLOCKED = "resource_blocked"
    RESOURCE_UNMANAGED = "resource_unmanaged"
    RESOURCE_FAILED = "resource_failed"
    """The fail count on this node has reached the migration threshold, or a probe has failed."""
    START_RETRYING = "start_retrying"
    """A start or promotion failed, and Pacemaker keeps trying it."""
    NOT_PROMOTED = "not_promoted"

    # Location constraints.
    BANNED_BY_COMMAND = "banned_by_command"
    """`crm_resource --move` or `--ban` has banned the resource or its group from this node."""
    DEPENDENCY_BANNED_BY_COMMAND = "dependency_banned_by_command"
    """The same commands have banned a resource that must run with this one."""
    BANNED_BY_CONSTRAINT = "banned_by_constraint"
    """A configured location constraint applies, which a forced failover does not remove."""

    # The cluster that remains after the active node fails.
    NO_QUORUM = "no_quorum"
    NO_FENCING = "no_fencing"
    LEFT_STOPPED = "left_stopped"
    """The scheduler would leave the resource stopped, and none of the reasons above applies."""

    # The agent cannot predict the result.
    PROMOTION_UNKNOWN = "promotion_unknown"
    QUORUM_UNKNOWN = "quorum_unknown"
    FENCING_UNKNOWN = "fencing_unknown"
    ACTIVE_NODE_UNKNOWN = "active_node_unknown"
    NODE_NAME_UNSUPPORTED = "node_name_unsupported"
    CLUSTER_TOO_LARGE = "cluster_too_large"
    SCHEDULER_UNAVAILABLE = "scheduler_unavailable"


@dataclass(frozen=True)
class Suspect:
    """A node that the reporting node cannot reach via Corosync.

    Attributes:
        node_name: The Pacemaker name of the unreachable node.
        for_ms: How long the node has been unreachable, by the reporting node's monotonic clock.
    """

    node_name: str
    for_ms: int


OUTAGE_GRACE_MS = 15_000
"""How long an outage must last before it is alerted. A normal failover takes less time.

The agent reports a fault as a `MissingService` only after this time, so the arbiter does not wait
again. The next poll or report can take another 10 s, which keeps the alert within 30 s.
"""


class MissingService(NamedTuple):
    """A resource that belongs on the same node as a floating IP, but is not running there.

    Attributes:
        resource: The resource's name, for display.
        state: `stopped`, `unpromoted` or `failed` for a fault, and `disabled` or `unmanaged` if an
            operator is responsible. With `unknown`, the agent cannot observe the service, and
            `resource` is the IP's resource.
    """

    resource: str
    state: str

    @property
    def is_fault(self) -> bool:
        """Return True if the resource is supposed to be running."""
        return self.state in ("stopped", "unpromoted", "failed")

    @property
    def is_unknown(self) -> bool:
        """Return True if the service may or may not be running."""
        return self.state == "unknown"


class Duplicate(NamedTuple):
    """A part of a floating IP's service that has stayed active on multiple nodes.

    Attributes:
        resource: The resource's name, for display. If there are several, the nearest to the IP.
        nodes: The Pacemaker names of the nodes on which the resource is active.
        is_blocked: Pacemaker neither stops nor recovers at least one part of the service.
    """

    resource: str
    nodes: tuple[str, ...]
    is_blocked: bool


@dataclass(frozen=True)
class ResourceState:
    """The state of one Pacemaker resource on the reporting node.

    `could_run` and `next_node` are predictions by Pacemaker's scheduler, and are None if the agent
    could not get a prediction. The automatic failover rules ignore them. Readiness checks and
    failover requests use them.

    Attributes:
        state: One of `RESOURCE_STATES`.
        for_ms: How long the resource has been in this state, by the node's monotonic clock. The
            report has a duration instead of a timestamp, so that the clocks of two machines are
            never compared. The value can only delay a decision.
        could_run: Whether Pacemaker would run the resource on this node if it had to fail over.
        next_node: The node on which the resource would run if the active node failed, or "" if it
            would not run anywhere. The node can be a Pacemaker Remote node. If no node has the IP,
            the prediction assumes the failure of the node that runs the resource.
        reason: A message that explains `reason_code`. The message is only for display.
        claim: The `seq` of the first report about the current start operation. It is set while the
            start waits for the arbiter, and while a failed start bans the resource from this node.
        group: The Pacemaker group or clone that contains the resource. The value is "" unless the
            agent also monitors another resource in the same group or clone.
        reason_code: Why `could_run` or `next_node` is negative or unknown.
        missing_service: A part of the service that is not running on this node although the IP's
            resource is, or a disabled resource that keeps the IP's resource stopped. None if there
            is no such resource. Unlike `service`, it shows a fault only after a grace period, so
            the rules for an unhealthy node can act on it.
        reason_subject: The name of the object that keeps the resource off this node, or "" if it is
            unknown. It is a constraint for `BANNED_BY_CONSTRAINT`, and otherwise a resource.
        starts_before_promotion: The resource follows a promoted instance, but no order makes its
            start wait for the promotion. Operators are warned, and no decision uses it.
        duplicate: A duplicate that has outlasted the agent's grace period, on any nodes of this
            partition. No decision uses it.
        lacks_merge_settings: The cluster has no fencing, and `eip-agent setup` would add settings
            that keep the service running when partitions merge.
        inherits_block: The name of a member of the resource's group that inherits
            `multiple-active=block`, or "". It is only for display.
        service: Where the IP's service is running now. None if the agent cannot observe that.
        never_started: `state` is unknown, and the agent has no record that the resource has run
            since the node booted.
    """

    state: str
    for_ms: int
    could_run: bool | None = None
    next_node: str | None = None
    reason: str = ""
    claim: int | None = None
    group: str = ""
    reason_code: ReasonCode | None = None
    missing_service: MissingService | None = None
    reason_subject: str = ""
    starts_before_promotion: bool = False
    duplicate: Duplicate | None = None
    lacks_merge_settings: bool = False
    inherits_block: str = ""
    service: ServiceStatus | None = None
    never_started: bool = False

    @property
    def failed_resource(self) -> str:
        """Return the untrusted name of the resource that has failed on this node, or ""."""
        if self.missing_service and self.missing_service.state == "failed":
            return self.missing_service.resource
        return self.reason_subject if self.reason_code is ReasonCode.RESOURCE_FAILED else ""

    def to_detail(self) -> dict[str, Any]:
        """Return the resource's JSON object for a report, without the fields that are not set."""
        duplicate = self.duplicate
        detail = {
            "state": self.state,
            "for_ms": self.for_ms,
            "could_run": self.could_run,
            "next_node": self.next_node,
            "reason_code": self.reason_code and self.reason_code.value,
            "reason": self.reason or None,
            "reason_subject": self.reason_subject or None,
            "claim": self.claim,
            "group": self.group or None,
            "missing_service": self.missing_service and self.missing_service._asdict(),
            "starts_before_promotion": self.starts_before_promotion or None,
            "duplicate": duplicate and {**duplicate._asdict(), "nodes": list(duplicate.nodes)},
            "lacks_merge_settings": self.lacks_merge_settings or None,
            "inherits_block": self.inherits_block or None,
            "service": self.service and self.service.to_detail(),
            "never_started": self.never_started or None,
        }
        return {name: value for name, value in detail.items() if value is not None}


@dataclass(frozen=True)
class PacemakerStatus:
    """The state of the reporting node and its partition, according to the local Pacemaker.

    Attributes:
        state: One of `PACEMAKER_STATES`.
        dc: The name of the Designated Controller, or None if none is known.
        quorate: Whether the node's partition has quorum.
        quorum_mode: One of `QUORUM_MODES`.
        members: The Pacemaker names of the nodes in the partition.
    """

    state: str
    dc: str | None
    quorate: bool
    quorum_mode: str
    members: tuple[str, ...]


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
        availability_zone: The instance's Availability Zone.
        agent_version: The release of the agent.
        incarnation: A number that increases whenever the agent restarts.
        seq: The sequence number of the report within the incarnation, starting at 0.
        observed_at_ms: The node's time, in milliseconds since the epoch. No decision uses it.
        next_report_within_ms: The time within which the next report is due.
        cause: Why the agent sent the report; one of `CAUSES`.
        pacemaker: The node's state in Pacemaker.
        suspects: The nodes that this node cannot reach.
        resources: The state of each floating IP's resource on this node, by resource name.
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
        unconfigured: The IDs of the registered instances that are not in this node's Corosync node
            list. It is empty if the agent cannot determine them.
        corosync_cluster: The cluster's name in Corosync, or "" if it is unknown.
        is_uninstalled: The node has stopped using the arbiter: the agent is shutting down, and has
            just confirmed that Pacemaker has no `ocf:eip-arbiter:eip` resource.
        externally_managed: The resources whose IP is moved by another resource agent, such as
            `awseip`.
        peers_without_aws: The names of the other members whose agents have announced in Pacemaker
            that their reports do not reach the arbiter.
        fencing: One of `FENCING_STATES` for each node that is unclean or was just fenced, by name.
    """

    cluster_id: str
    node_name: str
    instance_id: str
    availability_zone: str
    agent_version: str
    incarnation: int
    seq: int
    observed_at_ms: int
    next_report_within_ms: int
    cause: str
    pacemaker: PacemakerStatus
    suspects: tuple[Suspect, ...] = ()
    resources: Mapping[str, ResourceState] = dataclasses.field(default_factory=dict)
    pending_claims: tuple[str, ...] = ()
    health_failures: tuple[str, ...] = ()
    public_ips: tuple[str, ...] | None = None
    request: RequestProgress | None = None
    peers: tuple[str, ...] = ()
    corosync_cluster: str = ""
    is_uninstalled: bool = False
    externally_managed: tuple[str, ...] = ()
    absent_peers: tuple[str, ...] = ()
    unconfigured: tuple[str, ...] = ()
    peers_without_aws: tuple[str, ...] = ()
    fencing: Mapping[str, str] = dataclasses.field(default_factory=dict)

    @property
    def opens_challenge(self) -> bool:
        """Return True if this node cannot reach another node or is waiting for a grant.

        Such a report suggests that the active node might have failed, so it starts a challenge. A
        challenge is a period in which the active node must report in order to keep its IP.
        """
        return bool(self.suspects or self.pending_claims)

    def to_detail(self) -> dict[str, Any]:
        """Return the report as a JSON object, for use as the `detail` of an EventBridge event."""
        # These properties are omitted if they are empty or false.
        optional = {
            "peers": list(self.peers),
            "absent_peers": list(self.absent_peers),
            "unconfigured": list(self.unconfigured),
            "peers_without_aws": list(self.peers_without_aws),
            "fencing": dict(self.fencing),
            "followed": list(self.externally_managed),
            "left": self.is_uninstalled,
            "corosync_cluster": self.corosync_cluster,
        }
        return {
            "schema_version": SCHEMA_VERSION,
            "cluster_id": self.cluster_id,
            "node_name": self.node_name,
            "instance_id": self.instance_id,
            "availability_zone": self.availability_zone,
            "agent_version": self.agent_version,
            "incarnation": self.incarnation,
            "seq": self.seq,
            "observed_at_ms": self.observed_at_ms,
            "next_report_within_ms": self.next_report_within_ms,
            "cause": self.cause,
            "pacemaker": {
                **dataclasses.asdict(self.pacemaker),
                "members": list(self.pacemaker.members),
            },
            "suspects": [dataclasses.asdict(suspect) for suspect in self.suspects],
            "resources": {name: state.to_detail() for name, state in self.resources.items()},
            "awaiting": list(self.pending_claims),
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
    reader = FieldReader(
        {**{name: [] for name in _OPTIONAL_LISTS}, "left": False, "fencing": {}, **detail}
    )
    has_corosync_cluster = reader.has("corosync_cluster")
    report = NodeReport(
        cluster_id=reader.read_string("cluster_id"),
        node_name=reader.read_string("node_name"),
        instance_id=reader.read_string("instance_id", INSTANCE_ID_PATTERN),
        availability_zone=reader.read_string("availability_zone"),
        agent_version=reader.read_string("agent_version"),
        incarnation=reader.read_integer("incarnation", low=1),
        seq=reader.read_integer("seq"),
        observed_at_ms=reader.read_integer("observed_at_ms"),
        next_report_within_ms=reader.read_integer(
            "next_report_within_ms", MIN_REPORT_INTERVAL_MS, MAX_REPORT_INTERVAL_MS
        ),
        cause=reader.read_choice("cause", CAUSES),
        pacemaker=_read_pacemaker(reader.read_object("pacemaker", MAX_PROPERTIES)),
        suspects=_read_suspects(reader.read_list("suspects", MAX_NODES)),
        resources=_read_resources(reader),
        pending_claims=reader.read_strings("awaiting", NAME_PATTERN, MAX_RESOURCES),
        health_failures=_read_health_failures(reader.read_object("health", MAX_PROPERTIES)),
        public_ips=_read_public_ips(reader),
        request=_read_request(reader) if reader.has("request") else None,
        peers=reader.read_strings("peers", INSTANCE_ID_PATTERN, MAX_NODES),
        absent_peers=reader.read_strings("absent_peers", INSTANCE_ID_PATTERN, MAX_NODES),
        unconfigured=reader.read_strings("unconfigured", INSTANCE_ID_PATTERN, MAX_NODES),
        corosync_cluster=reader.read_string("corosync_cluster") if has_corosync_cluster else "",
        peers_without_aws=reader.read_strings("peers_without_aws", NAME_PATTERN, MAX_NODES),
        fencing=read_fencing(reader.read_object("fencing", MAX_NODES)),
        is_uninstalled=reader.read_boolean("left"),
        externally_managed=reader.read_strings("followed", NAME_PATTERN, MAX_RESOURCES),
    )
    for resource in report.pending_claims:
        if resource not in report.resources:
            reader.add_error("awaiting", f"{resource!a} is not listed in resources")
    if reader.errors:
        raise ReportRejected("malformed", "; ".join(reader.errors[:8]))
    return report


def _read_pacemaker(pacemaker: FieldReader) -> PacemakerStatus:
    """Read the report's `pacemaker` object."""
    return PacemakerStatus(
        state=pacemaker.read_choice("state", PACEMAKER_STATES),
        dc=pacemaker.read_string("dc") if pacemaker.has("dc") else None,
        quorate=pacemaker.read_boolean("quorate"),
        quorum_mode=pacemaker.read_choice("quorum_mode", QUORUM_MODES),
        members=pacemaker.read_strings("members", NAME_PATTERN, MAX_NODES),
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
    codes = {code.value: code for code in ReasonCode}
    code = resource.read_choice("reason_code", tuple(codes)) if resource.has("reason_code") else ""
    # `next_node` is null if it is unknown, and "" if no node would run the resource.
    next_node = resource.values.get("next_node")
    has_subject = resource.has("reason_subject")
    subject = resource.read_display_name("reason_subject") if has_subject else ""
    return ResourceState(
        state=resource.read_choice("state", RESOURCE_STATES),
        for_ms=resource.read_integer("for_ms", high=MAX_DURATION_MS),
        could_run=resource.read_boolean("could_run") if resource.has("could_run") else None,
        next_node=next_node if next_node in (None, "") else resource.read_string("next_node"),
        reason=resource.read_string("reason", TEXT_PATTERN) if resource.has("reason") else "",
        claim=resource.read_integer("claim") if resource.has("claim") else None,
        group=resource.read_string("group") if resource.has("group") else "",
        reason_code=codes.get(code),
        missing_service=_read_service(resource) if resource.has("missing_service") else None,
        reason_subject=subject,
        service=read_service_status(resource) if resource.has("service") else None,
        never_started=resource.has("never_started") and resource.read_boolean("never_started"),
        starts_before_promotion=(
            resource.has("starts_before_promotion")
            and resource.read_boolean("starts_before_promotion")
        ),
        duplicate=_read_duplicate(resource) if resource.has("duplicate") else None,
        lacks_merge_settings=(
            resource.has("lacks_merge_settings") and resource.read_boolean("lacks_merge_settings")
        ),
        inherits_block=(
            resource.read_display_name("inherits_block") if resource.has("inherits_block") else ""
        ),
    )


def _read_duplicate(resource: FieldReader) -> Duplicate:
    """Read a resource's `duplicate` object."""
    entry = resource.read_object("duplicate", MAX_PROPERTIES)
    nodes = entry.read_list("nodes", MAX_NODES)
    return Duplicate(
        resource=entry.read_display_name("resource"),
        nodes=tuple(nodes.read_display_name(index) for index in nodes.values),
        is_blocked=entry.read_boolean("is_blocked"),
    )


def _read_service(resource: FieldReader) -> MissingService:
    """Read a resource's `missing_service` object."""
    entry = resource.read_object("missing_service", MAX_PROPERTIES)
    return MissingService(entry.read_display_name("resource"), entry.read_string("state"))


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
