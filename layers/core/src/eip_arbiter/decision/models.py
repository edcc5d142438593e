"""The values that a decision is made from: one snapshot of one cluster.

Plain frozen data. Times are the arbiter's milliseconds, identities are EC2 instance ids.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum
from hashlib import sha256
from itertools import takewhile
from typing import Any, NamedTuple

from eip_contract.reply import Reply
from eip_contract.report import NodeReport, RequestProgress, ResourceState
from eip_contract.vote import REFUSED, Ballot, Vote

# The times that a decision obeys.
#
# Milliseconds throughout. `docs/timing.md` argues the defaults, and says how they fit together.

DRIFT_RULE = "R080"
MANUAL_RULE = "move-ip"
"""Stands for the rule where an operator moved the address: the only grant without a claim."""
EXCLUSIVE_QUORUM_MODES = ("majority", "device")
"""Where quorum means that no other side has it; in `two_node` both halves have it."""
MAX_DRIFT_DOUBLINGS = 4
HOUR_MS, DAY_MS = 3_600_000, 86_400_000
FRESH_FACTOR = 2
FRESH_SLACK_MS = 2_000
REPORT_SLACK_MS = 1_000
MAX_REPORT_DELAY_MS = 30_000
"""What EventBridge delivers later than this is no evidence any more. Shorter than the time in which
an instance stops and starts again: who speaks so long after EC2's word is not going."""


@dataclass(frozen=True, slots=True)
class Policy:
    """Deployed times.

    `answer_ms`: how long a challenged holder may be silent. `move_ms`: from a grant until somebody
    else may resume it. `retry_ms`: the same after EC2 refused the call. `drift_ms`: from a
    settlement until it counts that the holder's metadata service does not show the address.
    `alert_report_ms`: the reports' cadence in an alarm.
    """

    challenge_timeout_ms: int = 3_000
    move_timeout_ms: int = 10_000
    retry_delay_ms: int = 2_000
    drift_grace_ms: int = 15_000
    fast_report_ms: int = 1_000
    function_timeout_ms: int = 9_000
    ec2_call_ms: int = 8_000


# The location of an overlay IP whose route tables point to different targets.
#
# Such an IP is not on one network interface. Its `interface_id` is then a composite ID that has the
# target of each table, such as `rtb-1=eni-1,rtb-2=`. An empty target means that there is no route.


def build_location_id(targets: Mapping[str, str]) -> str:
    """Return the ID of a location, given the target of each route table."""
    if len(distinct := set(targets.values())) == 1:
        return distinct.pop()
    return ",".join(f"{table}={target}" for table, target in sorted(targets.items()))


def list_targets(location_id: str) -> set[str]:
    """Return the IDs of the interfaces and gateways in a plain or composite ID."""
    return {target for _, target in _split(location_id) if target}


def describe_location(location_id: str) -> str:
    """Return a plain or composite ID as text for a message."""
    return ", ".join(
        f"{target or 'nowhere'} by {table}" if table else target
        for table, target in _split(location_id)
    )


def _split(location_id: str) -> list[tuple[str, str]]:
    """Return (route table, target) pairs; the table is empty for a plain ID."""
    parts = (part.rpartition("=") for part in location_id.split(","))
    return [(table, target) for table, _, target in parts]


# A report as the state has it.


@dataclass(frozen=True, slots=True)
class LastReport:
    """What the arbiter keeps of a node's newest report, and when it received it.

    `late_ms`: how long EventBridge had it before, beyond what its time stamp of whole seconds can
    tell; 0 when it came at once.
    """

    received_at_ms: int
    incarnation: int
    seq: int
    next_report_within_ms: int
    node_name: str
    pacemaker_state: str
    quorate: bool
    quorum_mode: str
    members: tuple[str, ...]
    resources: Mapping[str, ResourceState]
    suspects: Mapping[str, int] = field(default_factory=dict)
    awaiting: tuple[str, ...] = ()
    failing: tuple[str, ...] = ()
    public_ips: tuple[str, ...] | None = None
    request: RequestProgress | None = None
    delay_ms: int = 0
    left: bool = False
    followed: tuple[str, ...] = ()
    ballot: Ballot | None = None

    @property
    def sent_at_ms(self) -> int:
        """When EventBridge took it from the node, at the latest."""
        return self.received_at_ms - self.delay_ms

    @classmethod
    def from_report(cls, report: NodeReport, received_at_ms: int, late_ms: int = 0) -> LastReport:
        """Keeps what decisions need; clocks and places of the node stay behind."""
        return cls(
            received_at_ms=received_at_ms,
            incarnation=report.incarnation,
            seq=report.seq,
            next_report_within_ms=report.next_report_within_ms,
            node_name=report.node_name,
            pacemaker_state=report.pacemaker.state,
            quorate=report.pacemaker.quorate,
            quorum_mode=report.pacemaker.quorum_mode,
            members=report.pacemaker.members,
            suspects={suspect.node_name: suspect.for_ms for suspect in report.suspects},
            resources=dict(report.resources),
            awaiting=report.awaiting,
            failing=report.failing,
            public_ips=report.public_ips,
            request=report.request,
            delay_ms=late_ms,
            left=report.left,
            followed=report.followed,
            ballot=report.ballot,
        )


# Who belongs to a cluster, as a value; `members` says how it changes.


@dataclass(frozen=True, slots=True)
class Membership:
    """Instance ids. Without `members` nobody is a stranger: no two nodes have met, or none is left.

    `joining` say that they have met a member, which no member has confirmed. Anybody could say so,
    so they get an address only if no standby is left, and not from a holder that reports as it
    promised. `strangers`: those that people were told about, with their Corosync cluster's name.
    """

    members: tuple[str, ...] = ()
    joining: tuple[str, ...] = ()
    unverified: Mapping[str, str] = field(default_factory=dict)


# The structured part of a history entry. Programs read these fields and never the message.


class RequestOutcome(Enum):
    """How a failover request ended."""

    COMPLETED = "completed"
    FAILED = "failed"
    TIMED_OUT = "timed_out"
    CANCELED = "canceled"
    REPLACED = "replaced"


class TagChange(Enum):
    """How a change of EC2 tags affected a floating IP."""

    ADDED = "added"
    REMOVED = "left"
    ROUTE_TABLES_CHANGED = "route_tables_changed"
    START_POLICY_CHANGED = "chosen"
    NODE_REMOVED = "node_removed"


@dataclass(frozen=True, slots=True)
class HistoryFacts:
    """What one step did. A field that does not apply to the step is empty.

    Attributes:
        node: Name of the node that gets, keeps or is to get the IP, or that is removed.
        previous_node: Name of the node that had the IP before the grant or the request.
        claimant: Name of the node whose claim is refused in a split-brain.
        request_id: The failover request that the step accepts or carries out.
        ended_request_id: The failover request that the step ends.
        request_outcome: How that request ended. None if a newer release wrote an unknown value.
        by: The operator who asked for the step.
        until_ms: When a pause ends.
        tag_change: What a change of EC2 tags did.
        reason: Why the IP was granted or the request ended. This text is only displayed.
    """

    node: str = ""
    previous_node: str = ""
    claimant: str = ""
    request_id: str = ""
    ended_request_id: str = ""
    request_outcome: RequestOutcome | None = None
    by: str = ""
    until_ms: int = 0
    tag_change: TagChange | None = None
    reason: str = ""

    def to_json(self) -> dict[str, Any]:
        """Return the fields that are set, as the table and the `history` response have them."""
        values = {
            "node": self.node,
            "previous_node": self.previous_node,
            "claimant": self.claimant,
            "request_id": self.request_id,
            "ended_request_id": self.ended_request_id,
            "request_outcome": self.request_outcome and self.request_outcome.value,
            "by": self.by,
            "until_ms": self.until_ms,
            "tag_change": self.tag_change and self.tag_change.value,
            "reason": self.reason,
        }
        return {key: value for key, value in values.items() if value}

    @classmethod
    def from_json(cls, raw: Mapping[str, Any]) -> HistoryFacts:
        """Read the output of `to_json`, ignoring keys and values that a newer release added."""
        return cls(
            node=raw.get("node", ""),
            previous_node=raw.get("previous_node", ""),
            claimant=raw.get("claimant", ""),
            request_id=raw.get("request_id", ""),
            ended_request_id=raw.get("ended_request_id", ""),
            request_outcome=_OUTCOMES.get(raw.get("request_outcome", "")),
            by=raw.get("by", ""),
            until_ms=raw.get("until_ms", 0),
            tag_change=_TAG_CHANGES.get(raw.get("tag_change", "")),
            reason=raw.get("reason", ""),
        )


NO_FACTS = HistoryFacts()
_OUTCOMES = {outcome.value: outcome for outcome in RequestOutcome}
_TAG_CHANGES = {change.value: change for change in TagChange}

ELASTIC_IP = "elastic-ip"


class Phase(Enum):
    """Where a move stands: `MOVING` from the grant's commit until EC2 was seen to agree."""

    SETTLED = "settled"
    MOVING = "moving"


SHUTDOWN_STATES = ("stopping", "stopped", "shutting-down", "terminated")
"""The states of an instance that goes away, in the order in which it goes through them."""


def list_superseded_states(state: str) -> tuple[str, ...]:
    """The states that `state` replaces if EC2 tells both of the same second, itself included.

    EC2's events tell whole seconds and come in any order.
    """
    return (*takewhile(lambda earlier: earlier != state, SHUTDOWN_STATES), state)


@dataclass(frozen=True, slots=True)
class InstanceStateEvent:
    """EC2's own word that an instance goes away.

    It holds for the incarnation that the node's agent had then: an agent that starts again is the
    proof that the instance came back.
    """

    state: str
    at_ms: int
    incarnation: int


@dataclass(frozen=True, slots=True)
class Node:
    """A registered instance and the interface that gets addresses.

    `private_ips` are that interface's, the primary one first: EC2 keeps one Elastic IP for each.
    `own_elastic_ips` are by private address, of all interfaces, those that are not the cluster's.
    `wrong_tags`: which of its tags cannot be taken as they are, and what is taken instead.
    `takes_any`: packets for addresses that are not its own reach it as well.
    `registered_for` is the incarnation of the agent for which all this was looked up;
    `alarm_since_ms`: since when the node's reports raise an alarm, unbroken.
    """

    instance_id: str
    interface_id: str
    private_ips: tuple[str, ...]
    priority: int = 0
    nofailover: bool = False
    own_elastic_ips: Mapping[str, str] = field(default_factory=dict)
    tag_errors: str = ""
    source_dest_check_off: bool = False
    has_multiple_interfaces: bool = False
    registered_incarnation: int = 0
    report: LastReport | None = None
    challenge_since_ms: int | None = None
    ec2_event: InstanceStateEvent | None = None

    @property
    def name(self) -> str:
        """The Pacemaker node name, or the instance id while the node has never reported."""
        return self.report.node_name if self.report else self.instance_id

    @property
    def ballot(self) -> Ballot:
        """What its quorum device said last."""
        return (self.report and self.report.ballot) or Ballot()

    @property
    def instance_id_if_unambiguous(self) -> str:
        """Its id if that names the interface too, since it has only one. Else ""."""
        return "" if self.has_multiple_interfaces else self.instance_id

    def interface_problem(self, private_ip_index: int | None) -> str | None:
        """That an address for this private address can never come here, in words, or None."""
        if private_ip_index is None:
            return None if self.source_dest_check_off else "has EC2's source/destination check on"
        if private_ip_index < len(self.private_ips):
            return None
        return f"has no private address number {private_ip_index}"

    def displaced_elastic_ip(self, private_ip_index: int | None) -> str | None:
        """Its own Elastic IP that an address for this private address would throw off, or None."""
        return self.own_elastic_ips.get(self.private_ip(private_ip_index))

    def private_ip(self, index: int | None) -> str:
        """The private address with this number, "" without one."""
        return "" if index is None or self.interface_problem(index) else self.private_ips[index]


@dataclass(frozen=True, slots=True)
class FailoverRequest:
    """An operator's preference for one node, for an address and the rest of its group.

    The target's agent has Pacemaker start the service there, and while the order stands the
    target's claim wins. With `force` the agent first lifts the target's failures, bans and standby.
    `holder` is who had the address then.
    """

    id: str
    target: str
    force: bool
    issued_at_ms: int
    until_ms: int
    previous_holder: str = ""

    @property
    def fingerprint(self) -> str:
        """What is remembered of it: short, since the state has to stay small."""
        return fingerprint_prefix(self.id) + _digest(f"{self.target} {self.force}")[:6]


FINGERPRINT_PREFIX_LENGTH = 10


def fingerprint_prefix(order_id: str) -> str:
    """How every mark of an order with this id begins."""
    return _digest(order_id)[:FINGERPRINT_PREFIX_LENGTH]


def _digest(text: str) -> str:
    return sha256(text.encode()).hexdigest()


class Takeover(NamedTuple):
    """A move off a silent node (R070), and how many wrong moves there were before it."""

    incarnation: int
    at_ms: int
    earlier_false_positives: int


@dataclass(frozen=True, slots=True)
class Address:
    """One floating address and the grant in force.

    `kind`: how AWS has it, for those who carry out and tell. `private_ip_index`: on which private
    address of a node; None for one that belongs to a node's interface as a whole, of which no
    metadata service tells. `association_id`, `interface_id`: where EC2 had it last.
    `changed_at_ms`: the last grant or settlement. `rule`: that of the grant in force.
    `ended_orders`: the marks of the last orders, the newest last, so that asking again does
    nothing. `denials`: so often in a row the holder denied it, and EC2 had it there.
    `require_address`: the service must not start until EC2 has moved the address.
    `denied_term`: the last one whose move EC2 said no to.
    `throttled`: EC2's rate limit stopped the last try to move it.
    `target_stopped`: during the unfinished move, the holder was last known not to run the service.
    `answers`: by instance id, what those are told who ask for it. `taken`: see `wrong_moves`.
    `granted_at_ms`: the last grant that was not for drift. `moves_in_a_row`: automatic
    ones, each within an hour of the one before.
    Until its first grant, `found_at_ms`: when it was first seen where it is; `foreign`: that is
    outside the cluster. `advice`: how to tag it for this stack, where it names none; not stored.
    """

    resource: str
    allocation_id: str
    ip: str
    private_ip_index: int | None = 0
    holder: str | None = None
    term: int = 0
    phase: Phase = Phase.SETTLED
    association_id: str | None = None
    interface_id: str | None = None
    deadline_ms: int = 0
    changed_at_ms: int = 0
    rule: str = ""
    request: FailoverRequest | None = None
    ended_requests: tuple[str, ...] = ()
    replies: Mapping[str, Reply] = field(default_factory=dict)
    takeovers: Mapping[str, Takeover] = field(default_factory=dict)
    granted_at_ms: int = 0
    consecutive_failovers: int = 0
    false_drift_count: int = 0
    tag_errors: str = ""
    require_address: bool = False
    denied_term: int = 0
    throttled: bool = False
    target_stopped: bool = False
    kind: str = ELASTIC_IP
    discovered_at_ms: int = 0
    is_foreign: bool = False
    stack_tag_advice: str = field(default="", compare=False)

    def targets_excluding(self, nodes: Iterable[Node]) -> set[str]:
        """Return the targets that EC2 has for this IP, except the interfaces of these nodes."""
        return list_targets(self.interface_id or "") - {node.interface_id for node in nodes}

    @property
    def is_denied(self) -> bool:
        """Whether EC2 said no to the move under way."""
        return self.phase is Phase.MOVING and self.denied_term == self.term

    @property
    def split_brain_claimant(self) -> str | None:
        """In a split-brain, the instance that first claimed it though the holder answers."""
        rivals = [(a.at_ms, instance) for instance, a in self.replies.items() if a.is_split_brain]
        return min(rivals)[1] if rivals else None


@dataclass(frozen=True, slots=True)
class HistoryEntry:
    """One line of a cluster's history.

    It is part of the commit that it tells of: `version` is the state's version after that commit,
    so no two steps share a line, and a step that is written again stays one line. `kind` is grant
    or note. `evidence`: the reports that were known then, by instance id, as JSON.

    `rule` is the rule ID or the operator's action, and `facts` has the step's other fields. `text`
    is only displayed. An entry from an older release has an empty `rule` and no facts.
    """

    cluster_id: str
    version: int
    resource: str
    term: int
    at_ms: int
    kind: str
    message: str
    evidence: str
    rule: str = ""
    facts: HistoryFacts = NO_FACTS

    @property
    def prefixed_message(self) -> str:
        """The rule and the text as one line."""
        return f"{self.rule}: {self.message}" if self.rule else self.message


MAX_INCARNATION_AHEAD_SECONDS = 300
"""An incarnation begins as the time in seconds, and no clock may be further ahead than this."""


@dataclass(frozen=True, slots=True)
class Tombstone:
    """Which report of a node was its newest when it was forgotten: an older one is no news."""

    incarnation: int
    seq: int
    received_at_ms: int


@dataclass(frozen=True, slots=True)
class ClusterState:
    """A cluster at one instant; `version` changes with every committed decision.

    `paused_until_ms`: until then nothing is granted but by order; 0 when it is not paused.
    `paused_by`: who paused it and why, "" if nobody said; `pause_replaced`: the pause before it.
    `table_id`: made once with the state; a new table has another one, and its terms begin anew.
    `waiting`: lines that were committed and may not be in the history yet, the oldest first.
    `former`: what nodes that were forgotten had said last, the oldest first.
    """

    cluster_id: str
    version: int
    nodes: Mapping[str, Node] = field(default_factory=dict)
    addresses: Mapping[str, Address] = field(default_factory=dict)
    paused_until_ms: int = 0
    table_id: str = field(default="", compare=False)
    outbox: tuple[HistoryEntry, ...] = ()
    tombstones: Mapping[str, Tombstone] = field(default_factory=dict)
    paused_by: str = ""
    replaced_pause: str = ""
    membership: Membership = field(default_factory=Membership)
    votes: Mapping[str, Vote] = field(default_factory=dict)

    @property
    def vote_holder(self) -> str:
        """The instance that has Corosync's third vote, "" for none; see `votes`."""
        return next((i for i, vote in self.votes.items() if vote.state != REFUSED), "")

    @property
    def is_empty(self) -> bool:
        """Whether it is no cluster: one that has left, or whose first node is being registered."""
        return not (self.nodes or self.addresses)

    @property
    def verified_nodes(self) -> Mapping[str, Node]:
        """The nodes without strangers, whose reports decide nothing."""
        known = self.membership
        if not known.members:
            return self.nodes
        own = {*known.members, *known.joining, *(a.holder for a in self.addresses.values())}
        return {instance: node for instance, node in self.nodes.items() if instance in own}

    def find_nodes(self, name: str) -> tuple[Node, ...]:
        """The registered nodes that this name can mean: one instance id, or whoever says the name.

        A name is only what a node says of itself, so two of them are no reason to choose one.
        """
        if name in self.nodes:
            return (self.nodes[name],)
        return tuple(
            n for n in self.verified_nodes.values() if n.report and n.report.node_name == name
        )

    def with_addresses(self, *addresses: Address) -> ClusterState:
        """Return a copy in which these addresses replace those of the same resources."""
        return replace(self, addresses={**self.addresses, **{a.resource: a for a in addresses}})

    def with_pause(self, until_ms: int, by: str = "", replaced: str = "") -> ClusterState:
        """Return a copy that is paused until this time, or not paused if the time is 0."""
        return replace(self, paused_until_ms=until_ms, paused_by=by, replaced_pause=replaced)

    def without_entries(self, versions: Collection[int]) -> ClusterState:
        """Return a copy without the outbox entries of these versions."""
        return replace(self, outbox=tuple(e for e in self.outbox if e.version not in versions))

    def without_nodes(self, instance_ids: Collection[str]) -> ClusterState:
        """Return a copy in which tombstones replace these nodes.

        An address that one of the nodes holds loses its holder and keeps its last known location
        in EC2. A move to one of the nodes ends.
        """
        held = [a for a in self.addresses.values() if a.holder in instance_ids]
        state = self.with_addresses(*(replace(a, holder=None, phase=Phase.SETTLED) for a in held))
        nodes = {i: node for i, node in self.nodes.items() if i not in instance_ids}
        return replace(state, nodes=nodes, tombstones=build_tombstones(self, instance_ids))

    def cleared(self, table_id: str) -> ClusterState:
        """Return the state of a cluster that has left.

        The version continues, so that a delayed write still conflicts. The new table ID tells the
        agents that terms start again.
        """
        state = self.with_pause(0)
        return replace(state, nodes={}, addresses={}, membership=Membership(), table_id=table_id)


# What a decision can be. Each is a type of its own and says its rule and one plain sentence.


@dataclass(frozen=True, slots=True)
class ReportVersion:
    """A report that a decision rested on: if a newer one is there, the decision must not stand."""

    instance_id: str
    incarnation: int
    seq: int


def get_report_versions(
    snapshot: ClusterState, instance_ids: Collection[str]
) -> tuple[ReportVersion, ...]:
    """The newest reports of these nodes, of those that have one."""
    nodes = [snapshot.nodes[i] for i in instance_ids if i in snapshot.nodes]
    return tuple(
        ReportVersion(node.instance_id, node.report.incarnation, node.report.seq)
        for node in nodes
        if node.report
    )


@dataclass(frozen=True, slots=True)
class Keep:
    """Nothing changes; `calm` where nothing is going on either, so that nobody need be told."""

    rule: str
    message: str
    is_routine: bool = False


@dataclass(frozen=True, slots=True)
class Update:
    """The address stays; an answer or an order changes. One that is `quiet` makes no history.

    `starts_waiting` records that an unfinished move waits because its target has stopped.
    """

    rule: str
    message: str
    read_set: tuple[ReportVersion, ...]
    replies: Mapping[str, Reply]
    request: FailoverRequest | None
    is_quiet: bool = False
    facts: HistoryFacts = NO_FACTS
    starts_waiting: bool = False


@dataclass(frozen=True, slots=True)
class Grant:
    """The address goes, or goes again, to `holder` under a new term."""

    rule: str
    message: str
    read_set: tuple[ReportVersion, ...]
    holder: str
    takeovers: Mapping[str, Takeover] | None = None
    facts: HistoryFacts = NO_FACTS


@dataclass(frozen=True, slots=True)
class Resume:
    """A move that nobody finished is carried on under its own term, by whoever commits this."""

    rule: str
    message: str
    read_set: tuple[ReportVersion, ...] = ()
    target_stopped: bool = False


Decision = Keep | Update | Grant | Resume
"""A decision about one address."""

Change = Update | Grant | Resume
"""A decision that has to be committed before anything is done."""

# What stays of nodes that are forgotten, and of the addresses that they hold. Pure.

MAX_TOMBSTONES = 4
"""An item stays small; nobody keeps back the reports of so many lost nodes at once."""


def build_tombstones(snapshot: ClusterState, instance_ids: Collection[str]) -> dict[str, Tombstone]:
    """What is kept of forgotten nodes once these are forgotten too, the oldest first.

    Not a number that no clock chose: an operator forgets such a node so that it is heard again.
    """
    leaving = {i: snapshot.nodes[i].report for i in instance_ids if i in snapshot.nodes}
    back = {node.instance_id for node in snapshot.nodes.values() if node.report}
    kept = {i: former for i, former in snapshot.tombstones.items() if i not in back}
    kept |= {
        instance: Tombstone(report.incarnation, report.seq, report.received_at_ms)
        for instance, report in leaving.items()
        if report is not None
        and report.incarnation - report.sent_at_ms // 1000 <= MAX_INCARNATION_AHEAD_SECONDS
    }
    newest = sorted(kept.items(), key=lambda entry: (entry[1].received_at_ms, entry[0]))
    return dict(newest[-MAX_TOMBSTONES:])
