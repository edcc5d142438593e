"""How one address is, in a few words: who has it, since when, and would a failover work now.

`critical` is what people may notice now: nobody serves with the address, two nodes do, nobody can
tell, or nodes do not see each other. `warning` is what they would notice if a node failed now.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal

from eip_arbiter.decision import readiness
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.snapshot import Node, Phase
from eip_arbiter.fleet.checks import (
    apart_since_ms,
    listed,
    nodes_where,
    of_copies,
    running_on,
    so_since_ms,
    unclaimed,
)
from eip_arbiter.fleet.times import ago
from eip_arbiter.looks import Ec2Word

State = Literal["critical", "warning", "ok"]
Failover = Literal["yes", "no", "unknown", "by order only"]
START_MS = 20_000
"""Pacemaker may take a while to start the service; what lasts longer is an outage."""

STATES: tuple[State, ...] = ("critical", "warning", "ok")


def worst(states: Iterable[State]) -> State:
    """The worst of them, `ok` of none."""
    return min(states, key=STATES.index, default="ok")


@dataclass(frozen=True, slots=True)
class Condition:
    """How an address is, and since when; 0 where that is not known."""

    state: State
    says: str
    since_ms: int = 0


@dataclass(frozen=True, slots=True)
class Readiness:
    """Whether a failover would work now: for machines, in words, and what is against it."""

    failover: Failover
    state: State
    says: str
    problems: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class AddressState:
    """One address at one instant; `since_ms`: when it came to its holder, or to nobody."""

    resource: str
    public_ip: str
    holder: str | None
    since_ms: int
    term: int
    condition: Condition
    readiness: Readiness

    @property
    def state(self) -> State:
        """The worse of the two: how it is, and how it would be after a failure."""
        return worst((self.condition.state, self.readiness.state))


def told(case: Case, word: Ec2Word | None) -> AddressState:
    """The address as the state has it now, and EC2's last word about a failover of it."""
    address, holder = case.address, case.address.holder
    return AddressState(
        resource=address.resource,
        public_ip=address.public_ip,
        holder=case.name(holder) if holder else None,
        since_ms=address.changed_at_ms,
        term=address.term,
        condition=_with_failed(case, _condition(case)),
        readiness=_readiness(case, word),
    )


def _condition(case: Case) -> Condition:
    """How the address is: the first of these that is so."""
    address, holder, running = case.address, case.holder, running_on(case)
    if len(running) > 1:
        says = f"{listed(running)} run {address.resource} at once"
        return Condition("critical", says, apart_since_ms(case, running))
    if address.rival:
        what = "split-brain: another node's claim is refused"
        return Condition("critical", what, address.answers[address.rival].at_ms)
    if address.phase is Phase.MOVING:
        stuck = readiness.move_is_stuck(case)
        says = "its move is stuck" if stuck else "is being moved"
        return Condition("critical" if stuck else "warning", says, address.changed_at_ms)
    if holder is None:
        return Condition("critical", "no node holds it", address.changed_at_ms)
    return _held(case, holder, running)


def _held(case: Case, holder: Node, running: list[str]) -> Condition:
    """How the address is at its holder, beside the one node that runs its resource, if any."""
    resource, since_ms = case.address.resource, so_since_ms(case, holder)
    if not case.is_fresh(holder):
        spoke_ms = holder.report.said_at_ms if holder.report else 0
        return Condition("critical", f"{holder.name} is silent", spoke_ms)
    if running and running != [holder.name]:
        apart = f"{running[0]} runs {resource}, {holder.name} has the address"
        return Condition("critical", apart, apart_since_ms(case, running))
    if not case.claims(holder):
        says = f"{holder.name} {unclaimed(case, holder)}"
    elif not running:
        says = f"{holder.name} is starting {resource}"
    elif readiness.ailing(case, holder):
        says = f"{holder.name} runs {resource} in part only"
    else:
        return Condition("ok", "address is in place", since_ms or case.address.changed_at_ms)
    is_down = case.state_on(holder) in ("stopped", "failed")
    lasts = is_down and 0 < since_ms <= case.now_ms - START_MS
    return Condition("critical" if lasts or readiness.idle(case) else "warning", says, since_ms)


def _with_failed(case: Case, found: Condition) -> Condition:
    """Says as well where the resource failed: Pacemaker does not forget that by itself."""
    failed = nodes_where(case, "failed")
    if not failed:
        return found
    says = f"{found.says}; {case.address.resource} failed on {listed(failed)}"
    return Condition(worst((found.state, "warning")), says, found.since_ms)


def _readiness(case: Case, word: Ec2Word | None) -> Readiness:
    """Whether a failover would work now; what EC2 alone can tell is as old as its last look."""
    drift, refusals = list[str](), dict[str, str]()
    if word and word.at_ms >= case.address.changed_at_ms:
        drift = [f"{what} {_seen(case, word.at_ms)}" for what in word.drift]
    if word and word.asked_ms >= case.address.changed_at_ms:
        asked = _seen(case, word.asked_ms)
        refusals = {node: f"{what} {asked}" for node, what in word.refusals.items()}
    found = (*drift, *readiness.problems(case, refusals))
    if copies := of_copies(case):
        first = copies[0].sentence
        return Readiness("no", "warning", "A failover is not safe now", (first, *found))
    if readiness.is_unknown(case, found):
        nobody = "Nobody knows whether a failover would work now"
        return Readiness("unknown", "warning", nobody, found)
    if not readiness.order_works(case, found):
        return Readiness("no", "warning", "A failover would not work now", found)
    if readiness.holds(case):
        only = "No automatic failover now; an order still works"
        return Readiness("by order only", "warning", only, found)
    return Readiness("yes", "ok", "A failover would work now")


def _seen(case: Case, at_ms: int) -> str:
    return f"(seen at EC2 {ago(case.now_ms - at_ms)})"
