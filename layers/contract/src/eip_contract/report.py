"""The node report: a full snapshot of what one node sees, and how it is read from JSON.

`events/node-report.schema.json` is the authority. Properties that a reader does not know are
ignored, so that an agent may be newer than the control plane it talks to.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, TypeVar

from eip_contract.validation import (
    INSTANCE_ID_PATTERN,
    IPV4_PATTERN,
    MAX_COUNTER,
    NAME_PATTERN,
    TEXT_PATTERN,
    Validator,
)
from eip_contract.vote import Ballot

# Reason codes: why Pacemaker would not run a resource, or why the agent cannot tell.
#
# Programs act on the code. The message that a report carries beside it is only displayed.


class ReasonCode(Enum):
    """The most likely reason that `could_run` or `next_node` is negative or unknown.

    A release may add codes. An older reader sees them as `UNKNOWN`.
    """

    UNKNOWN = "unknown"

    # Cluster properties.
    MAINTENANCE_MODE = "maintenance_mode"
    STOP_ALL_RESOURCES = "stop_all_resources"

    # The state of the reporting node.
    NODE_STANDBY = "node_standby"
    NODE_MAINTENANCE = "node_maintenance"
    NODE_SHUTDOWN = "node_shutdown"
    NODE_UNHEALTHY = "node_unhealthy"

    # The resource, a member of its group, or a resource that must run with it.
    RESOURCE_MISSING = "resource_missing"
    RESOURCE_DISABLED = "resource_disabled"
    RESOURCE_BLOCKED = "resource_blocked"
    RESOURCE_UNMANAGED = "resource_unmanaged"
    RESOURCE_FAILED = "resource_failed"
    """The fail count on this node has reached the migration threshold."""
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

    @classmethod
    def parse(cls, value: str) -> ReasonCode:
        """Return the code with this value, or `UNKNOWN` if a newer release added it."""
        try:
            return cls(value)
        except ValueError:
            return cls.UNKNOWN


_T = TypeVar("_T")

SCHEMA_VERSION = 3
"""Stays as it is when a version adds a property: see "Versions" in docs/design.md."""

DETAIL_TYPE = "Node Report"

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
PACEMAKER_STATES = ("unknown", "online", "standby", "maintenance", "pending", "offline")
QUORUM_MODES = ("unknown", "two_node", "majority", "device")
RESOURCE_STATES = ("unknown", "started", "starting", "stopped", "failed")
REQUEST_STATES = ("seen", "moving", "done", "failed")

MAX_NODES = 16
MAX_PUBLIC_IPS = 16
MAX_RESOURCES = 8
MAX_PROPERTIES = 32  # of one object: room for what later versions add
MAX_DURATION_MS = 10 * 365 * 86_400_000
MIN_REPORT_INTERVAL_MS, MAX_REPORT_INTERVAL_MS = 100, 300_000


class ReportRejected(ValueError):
    """A report that must change no state; `reason` is a counter's name, the text says why."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


@dataclass(frozen=True)
class Suspect:
    """A node that the reporter lost sight of, and for how long on the reporter's own clock."""

    node_name: str
    for_ms: int


@dataclass(frozen=True)
class ResourceState:
    """What Pacemaker says of a resource on this node, and for how long it has said so.

    `for_ms` is measured by the node's own monotonic clock and only ever delays a decision: two
    machines' clocks are never compared.

    Next is what Pacemaker's scheduler would do, None where it could not be asked: `could_run`,
    whether the resource would run on this node, given the chance; `next_node`, on which node it
    would run if the address's holder failed (without one, the node on which Pacemaker has it),
    empty for nowhere; it may be a remote node. If either is negative or unknown, `reason_code` is
    the cause, and `reason` is a message about it that is only displayed. The
    failover rules ignore these fields; readiness, failover requests and the quorum device use them.

    `claim` is the `seq` of the first report of a start, while it waits and while its failure
    bans this node. `group` is Pacemaker's group or clone, if another watched resource is in it too.
    """

    state: str
    for_ms: int
    could_run: bool | None = None
    next_node: str | None = None
    reason: str = ""
    claim: int | None = None
    group: str = ""
    reason_code: ReasonCode | None = None

    def to_detail(self) -> dict[str, Any]:
        """As a report carries it; what is not known is left out."""
        raw: dict[str, Any] = {"state": self.state, "for_ms": self.for_ms}
        if self.could_run is not None:
            raw["could_run"] = self.could_run
        if self.next_node is not None:
            raw["next_node"] = self.next_node
        if self.reason_code is not None:
            raw["reason_code"] = self.reason_code.value
        if self.reason:
            raw["reason"] = self.reason
        if self.claim is not None:
            raw["claim"] = self.claim
        if self.group:
            raw["group"] = self.group
        return raw


@dataclass(frozen=True)
class PacemakerStatus:
    """This node in its own Pacemaker's eyes; `members` are Pacemaker node names."""

    state: str
    dc: str | None
    quorate: bool
    quorum_mode: str
    members: tuple[str, ...]


@dataclass(frozen=True)
class RequestProgress:
    """An operator's order to this node, and how far it has come here."""

    id: str
    state: str
    detail: str = "none"


@dataclass(frozen=True)
class NodeReport:
    """One report. Order among the reports of a node is `(incarnation, seq)`, never a clock.

    `awaiting` names the resources that this node runs or starts without knowing that the address
    was granted to it. `public_ips` is None when the metadata service did not answer. `peers` are
    the instances that have shared a Corosync membership with this node since its agent started.
    `left`: the agent stops, and has just seen that Pacemaker has no resource of ours.
    `followed` names the resources whose address another resource agent, such as awseip, moves.
    """

    cluster_id: str
    node_name: str
    instance_id: str
    availability_zone: str
    incarnation: int
    seq: int
    observed_at_ms: int
    next_report_within_ms: int
    cause: str
    pacemaker: PacemakerStatus
    suspects: tuple[Suspect, ...] = ()
    resources: Mapping[str, ResourceState] = dataclasses.field(default_factory=dict)
    awaiting: tuple[str, ...] = ()
    failing: tuple[str, ...] = ()
    public_ips: tuple[str, ...] | None = None
    request: RequestProgress | None = None
    peers: tuple[str, ...] = ()
    corosync_cluster: str = ""
    left: bool = False
    followed: tuple[str, ...] = ()
    ballot: Ballot | None = None

    @property
    def opens_challenge(self) -> bool:
        """Whether this report opens a challenge: a node is suspected or a claim is pending."""
        return bool(self.suspects or self.awaiting)

    def to_detail(self) -> dict[str, Any]:
        """The `detail` of the EventBridge event, ready for `json.dumps`."""
        optional = {"peers": list(self.peers), "followed": list(self.followed), "left": self.left}
        return {
            "schema_version": SCHEMA_VERSION,
            "cluster_id": self.cluster_id,
            "node_name": self.node_name,
            "instance_id": self.instance_id,
            "availability_zone": self.availability_zone,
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
            "resources": {k: v.to_detail() for k, v in self.resources.items()},
            "awaiting": list(self.awaiting),
            "health": {"ok": not self.failing, "failing": list(self.failing)},
            "public_ips": None if self.public_ips is None else list(self.public_ips),
            "request": None if self.request is None else dataclasses.asdict(self.request),
            **{name: value for name, value in optional.items() if value},
            **({"corosync_cluster": self.corosync_cluster} if self.corosync_cluster else {}),
            **({"ballot": self.ballot._asdict()} if self.ballot else {}),
        }


def parse_report(detail: Any) -> NodeReport:
    """Reads a report from a decoded JSON document.

    Raises:
        ReportRejected: with every problem in one message; reason `schema_version` for a version
            that this reader does not know, `malformed` for anything else.
    """
    if not isinstance(detail, dict):
        raise ReportRejected("malformed", "the report is not a JSON object")
    if (version := detail.get("schema_version")) != SCHEMA_VERSION or isinstance(version, bool):
        raise ReportRejected("schema_version", _describe_version_mismatch(version))
    p, corosync = Validator(), detail.get("corosync_cluster")
    report = NodeReport(
        cluster_id=p.string("cluster_id", detail.get("cluster_id"), NAME_PATTERN),
        node_name=p.string("node_name", detail.get("node_name"), NAME_PATTERN),
        instance_id=p.string("instance_id", detail.get("instance_id"), INSTANCE_ID_PATTERN),
        availability_zone=p.string(
            "availability_zone", detail.get("availability_zone"), NAME_PATTERN
        ),
        incarnation=p.integer("incarnation", detail.get("incarnation"), 1, MAX_COUNTER),
        seq=p.integer("seq", detail.get("seq"), 0, MAX_COUNTER),
        observed_at_ms=p.integer("observed_at_ms", detail.get("observed_at_ms"), 0, MAX_COUNTER),
        next_report_within_ms=p.integer(
            "next_report_within_ms",
            detail.get("next_report_within_ms"),
            MIN_REPORT_INTERVAL_MS,
            MAX_REPORT_INTERVAL_MS,
        ),
        cause=p.choice("cause", detail.get("cause"), CAUSES),
        pacemaker=_pacemaker(p, detail.get("pacemaker")),
        suspects=_suspects(p, detail.get("suspects")),
        resources=_resources(p, detail.get("resources")),
        awaiting=p.strings("awaiting", detail.get("awaiting"), NAME_PATTERN, MAX_RESOURCES),
        failing=_failing(p, detail.get("health")),
        public_ips=_public_ips(p, detail.get("public_ips")),
        request=_read_request(p, detail.get("request")),
        peers=p.strings("peers", detail.get("peers", []), INSTANCE_ID_PATTERN, MAX_NODES),
        corosync_cluster=""
        if corosync is None
        else p.string("corosync_cluster", corosync, NAME_PATTERN),
        left=p.boolean("left", detail.get("left", False)),
        followed=p.strings("followed", detail.get("followed", []), NAME_PATTERN, MAX_RESOURCES),
        ballot=Ballot.read(p, detail["ballot"]) if "ballot" in detail else None,
    )
    for resource in report.awaiting:
        if resource not in report.resources:
            p.add_error("awaiting", f"{resource!a} is not among the resources")
    if p.errors:
        raise ReportRejected("malformed", "; ".join(p.errors[:8]))
    return report


def _describe_version_mismatch(version: Any) -> str:
    if version in range(1, SCHEMA_VERSION):
        return (
            "the agent is too old for this stack: pause the cluster, then upgrade eip-agent "
            "on all of its nodes"
        )
    return f"schema_version is not {SCHEMA_VERSION}: install the agent of the stack's version"


def _pacemaker(p: Validator, value: Any) -> PacemakerStatus:
    raw = p.mapping("pacemaker", value, MAX_PROPERTIES)
    dc = raw.get("dc")
    return PacemakerStatus(
        state=p.choice("pacemaker.state", raw.get("state"), PACEMAKER_STATES),
        dc=None if dc is None else p.string("pacemaker.dc", dc, NAME_PATTERN),
        quorate=p.boolean("pacemaker.quorate", raw.get("quorate")),
        quorum_mode=p.choice("pacemaker.quorum_mode", raw.get("quorum_mode"), QUORUM_MODES),
        members=p.strings("pacemaker.members", raw.get("members"), NAME_PATTERN, MAX_NODES),
    )


def _suspects(p: Validator, value: Any) -> tuple[Suspect, ...]:
    suspects = []
    for i, entry in enumerate(p.sequence("suspects", value, MAX_NODES)):
        where = f"suspects[{i}]"
        raw = p.mapping(where, entry, MAX_PROPERTIES)
        suspects.append(
            Suspect(
                node_name=p.string(f"{where}.node_name", raw.get("node_name"), NAME_PATTERN),
                for_ms=p.integer(f"{where}.for_ms", raw.get("for_ms"), 0, MAX_DURATION_MS),
            )
        )
    return tuple(suspects)


def _resources(p: Validator, value: Any) -> dict[str, ResourceState]:
    resources = {}
    for name, entry in p.mapping("resources", value, MAX_RESOURCES).items():
        p.string("resources (a name)", name, NAME_PATTERN)
        resources[name] = _resource(p, f"resources.{name[:64]!a}", entry)
    return resources


def _resource(p: Validator, where: str, value: Any) -> ResourceState:
    raw = p.mapping(where, value, MAX_PROPERTIES)

    def optional(key: str, read: Callable[..., _T], *bounds: Any) -> _T | None:
        return None if raw.get(key) is None else read(f"{where}.{key}", raw[key], *bounds)

    code = optional("reason_code", p.string, NAME_PATTERN)
    return ResourceState(
        state=p.choice(f"{where}.state", raw.get("state"), RESOURCE_STATES),
        for_ms=p.integer(f"{where}.for_ms", raw.get("for_ms"), 0, MAX_DURATION_MS),
        could_run=optional("could_run", p.boolean),
        next_node=""
        if raw.get("next_node") == ""
        else optional("next_node", p.string, NAME_PATTERN),
        reason=optional("reason", p.string, TEXT_PATTERN) or "",
        claim=optional("claim", p.integer, 0, MAX_COUNTER),
        group=optional("group", p.string, NAME_PATTERN) or "",
        reason_code=None if code is None else ReasonCode.parse(code),
    )


def _failing(p: Validator, value: Any) -> tuple[str, ...]:
    raw = p.mapping("health", value, MAX_PROPERTIES)
    failing = p.strings("health.failing", raw.get("failing"), TEXT_PATTERN, MAX_RESOURCES)
    if p.boolean("health.ok", raw.get("ok")) == bool(failing):
        p.add_error("health", "ok and failing contradict each other")
    return failing


def _public_ips(p: Validator, value: Any) -> tuple[str, ...] | None:
    return None if value is None else p.strings("public_ips", value, IPV4_PATTERN, MAX_PUBLIC_IPS)


def _read_request(p: Validator, value: Any) -> RequestProgress | None:
    if value is None:
        return None
    raw = p.mapping("request", value, MAX_PROPERTIES)
    return RequestProgress(
        id=p.string("request.id", raw.get("id"), NAME_PATTERN),
        state=p.choice("request.state", raw.get("state"), REQUEST_STATES),
        detail=p.string("request.detail", raw.get("detail"), TEXT_PATTERN),
    )
