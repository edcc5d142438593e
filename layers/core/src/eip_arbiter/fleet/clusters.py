"""How a whole cluster is: its addresses, and what of it needs a person."""

from __future__ import annotations

from dataclasses import dataclass

from eip_arbiter.decision import readiness
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.policy import Policy
from eip_arbiter.decision.snapshot import Order, Snapshot
from eip_arbiter.fleet.addresses import STATES, AddressState, State, told, worst
from eip_arbiter.fleet.checks import named, of_nodes, of_service
from eip_arbiter.fleet.times import until
from eip_arbiter.looks import Seen


@dataclass(frozen=True, slots=True)
class ClusterState:
    """One cluster at one instant.

    `wrong`: what is wrong, one sentence each, the worst first; `standing`: orders and a pause that
    somebody gave, which hold the rules back. `paused_until_ms` is there while it is paused.
    `snapshot` is what all this was read from, None where it cannot be read.
    """

    cluster_id: str
    state: State
    addresses: tuple[AddressState, ...] = ()
    wrong: tuple[str, ...] = ()
    standing: tuple[str, ...] = ()
    paused_until_ms: int | None = None
    snapshot: Snapshot | None = None

    @property
    def needs(self) -> tuple[str, ...]:
        """All that needs a person."""
        return (*self.wrong, *self.standing)

    @property
    def rank(self) -> tuple[int, bool, str]:
        """The least is the worst; among equals the name decides, so that no list jumps about."""
        exposed = any(address.readiness.failover == "no" for address in self.addresses)
        return STATES.index(self.state), not exposed, self.cluster_id


def assess(snapshot: Snapshot, seen: Seen, policy: Policy, now_ms: int) -> ClusterState:
    """How the cluster is now; `seen` is what the watch found at its last look."""
    cases = [
        Case(snapshot, address, policy, now_ms) for _, address in sorted(snapshot.addresses.items())
    ]
    addresses = tuple(told(case, seen.ec2.get(case.address.resource)) for case in cases)
    is_paused = now_ms < snapshot.paused_until_ms
    service, nodes = of_service(snapshot, policy, now_ms), of_nodes(snapshot, now_ms)
    unready = list[str]()
    for case, address in zip(cases, addresses, strict=True):
        told_else = _told_else(case)
        unready += [what for what in address.readiness.problems if what not in told_else]
    if not addresses:
        unready.append(f"{snapshot.cluster_id} has no address: is one tagged for it?")
    wrong = _once([*service, *nodes, *unready])
    if any(address.readiness.failover == "no" for address in addresses):
        # What a node has to say beside that may harm nobody.
        wrong = tuple(sorted(wrong, key=lambda what: what in nodes))
    standing = [_order(case, case.address.order) for case in cases if case.address.order]
    standing += [_pause(snapshot, now_ms)] if is_paused else []
    is_well = not (wrong or standing)
    return ClusterState(
        cluster_id=snapshot.cluster_id,
        state=worst((*(address.state for address in addresses), "ok" if is_well else "warning")),
        addresses=addresses,
        wrong=wrong,
        standing=tuple(standing),
        paused_until_ms=snapshot.paused_until_ms if is_paused else None,
        snapshot=snapshot,
    )


def unreadable(cluster_id: str, why: str) -> ClusterState:
    """A cluster of which nobody can tell how it is: that is as bad as the worst that may be so."""
    return ClusterState(cluster_id, "critical", wrong=(f"{cluster_id} cannot be read: {why}",))


def _told_else(case: Case) -> set[str | None]:
    """What speaks against a failover, and is told with more words beside it."""
    stuck = set(readiness.obstacles(case)[len(readiness.holds(case)) :][:1])
    return {
        readiness.idle(case),
        *readiness.holds(case),
        *(stuck if readiness.move_is_stuck(case) else ()),
    }


def _order(case: Case, order: Order) -> str:
    ends, to = until(order.until_ms, case.now_ms), case.name(order.target)
    return f"order {order.id} sends {named(case.address)} to {to}, and stands until {ends}"


def _pause(snapshot: Snapshot, now_ms: int) -> str:
    who = f" ({snapshot.paused_by})" if snapshot.paused_by else ""
    ends = until(snapshot.paused_until_ms, now_ms)
    return f"{snapshot.cluster_id} is paused until {ends}{who}: nothing moves but by order"


def _once(sentences: list[str]) -> tuple[str, ...]:
    """Without what a sentence before has said already, be it as one of several things of a node."""
    kept = list[str]()
    for sentence in sentences:
        node, _, what = sentence.partition(" ")
        if not any(said.startswith(f"{node} ") and what in said for said in kept):
            kept.append(sentence)
    return tuple(kept)
