"""What a node knows, as plain values: one look at the world, and what it is made of."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from eip_contract.reply import Reply
from eip_contract.report import ReasonCode
from eip_contract.state import UNKNOWN_NODE, AddressStatus, ClusterStatus, NodeStatus
from eip_contract.validation import NAME_PATTERN
from eip_contract.vote import Ballot

NEVER = float("-inf")
VOTE_PENDING = "open"


@dataclass(frozen=True)
class ClusterView:
    """The cluster as Pacemaker on this node sees it; nodes by Pacemaker's names.

    `node_name` is this node's, as Pacemaker spells it, empty where it shows no such node;
    `unreadable` says why the state is `unknown`. `invalid_names` are members whose names no report can
    carry, which are therefore left out. `online` are members that may run resources.
    `lost` are nodes that went without a word, `left` those that said goodbye. `roles` has a report
    state for each watched resource on this node, `running_on` the nodes where it runs unharmed,
    `top_level` the outermost group or clone around it, `failed_here` those that failed here.
    `incomplete` names those of which a part runs here and no other part starts, and what such a
    resource is once it has stayed so: `started` or `stopped`. Until then it is `starting`.
    `is_in_transition`: Pacemaker starts, stops, promotes or moves something, be it watched or not.
    `unfinished`: the groups among `top_level` that do not run here as a whole; `broken`: those of
    them in which a member that is not watched has failed here, and is stopped.
    `instances`: the instance ids of the members whose agents have published them.
    `heard`: the members whose agents say that the arbiter takes in their reports.
    `banned_here`: for each of `top_level`, its parts that a constraint keeps off this node.
    `promotable`: the clones that have a promoted role.
    `followed`: the watched resources whose address another resource agent moves.
    """

    state: str = "unknown"
    node_name: str = ""
    unreadable: str = ""
    invalid_names: tuple[str, ...] = ()
    dc: str | None = None
    quorate: bool = False
    members: tuple[str, ...] = ()
    online: frozenset[str] = frozenset()
    lost: frozenset[str] = frozenset()
    left: frozenset[str] = frozenset()
    node_ids: Mapping[str, int] = dataclasses.field(default_factory=dict)
    roles: Mapping[str, str] = dataclasses.field(default_factory=dict)
    running_on: Mapping[str, frozenset[str]] = dataclasses.field(default_factory=dict)
    top_level: Mapping[str, str] = dataclasses.field(default_factory=dict)
    failed_here: frozenset[str] = frozenset()
    failing: tuple[str, ...] = ()
    incomplete: Mapping[str, str] = dataclasses.field(default_factory=dict)
    is_in_transition: bool = False
    unfinished: frozenset[str] = frozenset()
    broken: frozenset[str] = frozenset()
    promotable: frozenset[str] = frozenset()
    followed: tuple[str, ...] = ()
    instances: tuple[str, ...] = ()
    heard: frozenset[str] = frozenset()
    banned_here: Mapping[str, frozenset[str]] = dataclasses.field(default_factory=dict)


@dataclass(frozen=True)
class Placement:
    """What Pacemaker's scheduler would make of a resource; None is what it could not be asked.

    `could_run`: whether it would run on this node, given the chance. `next_node`: on which node
    it would run, or be promoted, if the address's holder failed, or without one the node on which
    Pacemaker has it; empty for nowhere. If either is negative or unknown, `reason_code` is the
    reason, and `why_not` is a message that is only displayed.
    """

    could_run: bool | None = None
    next_node: str | None = None
    why_not: str = ""
    reason_code: ReasonCode | None = None


@dataclass(frozen=True)
class LastAction:
    """The resource agent's last word on a resource here: `starting`, `started` or `stopped`.

    `at` is monotonic. `claim` is the first (incarnation, seq) that can carry a start; `term`,
    `public_ip` and `table_id` are those of the grant, None and empty where none is remembered.
    A term means something only in the table that it was read from. `granted_at`: when a grant that
    came after the word was first read, as that of an address that was away and was put back.
    `unread`: the metadata service's word granted it, and no state was read since that has this node
    as the holder; the term is then one of before. `lost`: why the resource agent was told that it
    runs here no more; it may have been ended before it could act on that, and is told again.
    """

    state: str
    at: float
    claim: tuple[int, int] = (0, 0)
    term: int | None = None
    public_ip: str = ""
    table_id: str = ""
    granted_at: float = NEVER
    unread: bool = False
    lost: str = ""

    @property
    def associated_at(self) -> float:
        """Since when, at the latest, the association can have been in force that it runs by."""
        return max(self.at, self.granted_at)


@dataclass(frozen=True)
class ImdsObservation:
    """Reads of the metadata service that agree whether an address is here: from `since` to `at`.

    `is_change`: an earlier read, after the resource agent's last word, said the opposite.
    """

    is_here: bool = False
    since: float = NEVER
    at: float = NEVER
    is_change: bool = False


@dataclass(frozen=True)
class NodeState:
    """All that one look at the world rests on; times are this machine's monotonic seconds.

    `pacemaker_at` and `status_at` are when the reading that brought them began: a view that only
    stands because the looks since then brought nothing keeps its time, and `cluster_error` says
    what went wrong. `crm_mon` is the text of the last one that could be read, `placements` has what
    Pacemaker's scheduler last said of each resource, which still held at `placements_at`, and
    `tolerated` the bad health in spite of which it would run one of them here. `links` is
    None while it is not known what Corosync's links reach, `corosync_gone` only while Corosync
    positively does not answer here, `links_unread` while the last question about its links brought
    nothing or takes long. `last_roles` are
    those of the last settled view, `contradicted_since` tells since when Pacemaker has shown a
    resource stopped that was started here, `incomplete_since` since when a part of it runs alone.
    `whole_at`: when a resource was last seen running here with all of its group.
    `peers`: the instances that were ever among the members, the latest first.
    `pending_cleanups` are resources with a refused start that Pacemaker is yet to forget.
    `advanced_at` tells for each instance when its last report was seen to advance.
    `unregistered_since`: since when the state, as far as it could be
    read, does not have this instance, None while it does. `publish_error` and `status_error`
    are empty while the control plane answers, `cluster_error` while Pacemaker does.
    `ballot`, `vote` (the arbiter's word, or `VOTE_PENDING`) and `casts` are the third vote at `voted_at`.
    """

    node_name: str
    instance_id: str
    now: float
    pacemaker: ClusterView = dataclasses.field(default_factory=ClusterView)
    pacemaker_at: float = NEVER
    crm_mon: str = ""
    placements: Mapping[str, Placement] = dataclasses.field(default_factory=dict)
    placements_at: float = NEVER
    tolerated: tuple[str, ...] = ()
    quorum_mode: str = "unknown"
    links: Mapping[int, bool] | None = None
    corosync_gone: bool = False
    links_unread: bool = False
    ever_seen: frozenset[str] = frozenset()
    peers: tuple[str, ...] = ()
    corosync_cluster: str = ""
    last_roles: Mapping[str, str] = dataclasses.field(default_factory=dict)
    contradicted_since: Mapping[str, float] = dataclasses.field(default_factory=dict)
    incomplete_since: Mapping[str, float] = dataclasses.field(default_factory=dict)
    whole_at: Mapping[str, float] = dataclasses.field(default_factory=dict)
    last_actions: Mapping[str, LastAction] = dataclasses.field(default_factory=dict)
    status: ClusterStatus | None = None
    status_at: float = NEVER
    unregistered_since: float | None = None
    advanced_at: Mapping[str, float] = dataclasses.field(default_factory=dict)
    public_ips: tuple[str, ...] | None = None
    imds_observations: Mapping[str, ImdsObservation] = dataclasses.field(default_factory=dict)
    pending_cleanups: frozenset[str] = frozenset()
    cluster_error: str = ""
    publish_error: str = ""
    status_error: str = ""
    ballot: Ballot | None = None
    vote: str = ""
    casts: bool = False
    voted_at: float = NEVER

    def replace(self, **changes: Any) -> NodeState:
        """Return a copy with some fields changed.

        Every read and update of the agent's state makes such a copy, and `dataclasses.replace`
        is several times slower for this many fields.
        """
        fields = {**vars(self), **changes}
        if len(fields) != len(vars(self)):
            raise TypeError(f"unknown fields: {sorted(changes.keys() - vars(self).keys())}")
        copy = object.__new__(NodeState)
        object.__setattr__(copy, "__dict__", fields)
        return copy

    def address(self, resource: str) -> AddressStatus | None:
        """What the control plane last said of a resource's address."""
        return None if self.status is None else self.status.addresses.get(resource)

    @property
    def orders(self) -> dict[str, AddressStatus]:
        """By resource, the addresses that an operator's order sends to this node."""
        addresses = self.status.addresses.values() if self.status else ()
        mine = (each for each in addresses if each.request_target == self.instance_id)
        return {each.resource: each for each in mine if NAME_PATTERN.match(each.request_id or "")}

    def answer(self, resource: str) -> Reply | None:
        """The arbiter's answer to the last start here, as read since the resource agent's word."""
        word = self.last_actions.get(resource, LastAction("stopped", NEVER))
        if self.status is None or self.status_at <= word.at:
            return None
        return self.status.get_reply(self.instance_id, resource, word.claim)

    def sentence(self, address: AddressStatus, answer: Reply) -> str:
        """An answer in words."""
        holder = self.holder_name(address) or "no node"
        return answer.format_message(address.ip, holder)

    @property
    def own_node(self) -> NodeStatus:
        """This node's record in the last state that was read; empty if there is none."""
        return self.status.node(self.instance_id) if self.status else UNKNOWN_NODE

    def holder_name(self, address: AddressStatus) -> str:
        """The holder's node name where the control plane knows it, else its instance id."""
        holder = address.holder or ""
        return holder if self.status is None else self.status.node(holder).name or holder
