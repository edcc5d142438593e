"""The values that a decision is made from: one snapshot of one cluster.

Plain frozen data. Times are the arbiter's milliseconds, identities are EC2 instance ids.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from hashlib import sha256
from itertools import takewhile
from typing import NamedTuple

from eip_contract.answer import Reply
from eip_contract.vote import REFUSED, Ballot, Vote

from eip_arbiter.decision.history import NO_FACTS, HistoryFacts
from eip_arbiter.decision.last_report import LastReport
from eip_arbiter.decision.membership import Membership
from eip_arbiter.decision.route_targets import list_targets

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
    `serve_without`: may its service start before EC2 moved it? `denied_term`: the last one whose
    move EC2 said no to. `throttled`: EC2's rate limit stopped the last try to move it.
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
    serve_without: bool = True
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
