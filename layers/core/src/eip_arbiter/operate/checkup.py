"""What `doctor` checks of a cluster, in words: its nodes, its addresses, and what EC2 says of both.

Each check says how it is, whether it holds or not, so that the answer can be read from the top.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import TypeVar

from eip_contract.report import ReportRejected

from eip_arbiter.arbitrate.agreeing import agreed
from eip_arbiter.decision import readiness
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.policy import Policy
from eip_arbiter.decision.snapshot import Address, Node, Phase, Snapshot
from eip_arbiter.fleet.checks import (
    Check,
    named,
    of_address,
    of_copies,
    of_node,
    of_split_brain,
    of_strangers,
)
from eip_arbiter.looks import Preflight
from eip_arbiter.operate.pausing import paused
from eip_arbiter.ports import Association, MoveFailedError, Surveyed, Tagged
from eip_arbiter.watch.drifting import drift, elsewhere

T = TypeVar("T")
ASKING_MS = 4_000
"""No call to EC2 begins later than this after the request came: with the longest one the answer is
still there before the function's time is over."""


@dataclass
class Asking:
    """The questions to EC2 of one visit: the first that is not answered is the last one.

    `trouble` says why not all was asked; what is returned from then on says nothing.
    """

    looks: Preflight
    clock: Callable[[], int]
    until_ms: int
    trouble: str | None = None

    def tagged(self, snapshot: Snapshot) -> Tagged:
        """The cluster's addresses by their tags, and where EC2 has them."""
        found = self._ask(self.looks.surveyed) or Surveyed()
        for address in snapshot.addresses.values():
            if address.kind in found.untold:
                self.trouble = (
                    f"EC2 does not tell of {address.public_ip}: {found.untold[address.kind]}"
                )
        return found.of(snapshot)

    def refusal(self, address: Address, node: Node) -> str | None:
        """Why EC2 would refuse to associate the address with the node."""
        private_ip = node.private_ip(address.private_ip_index)
        return self._ask(self.looks.dry_run, address.allocation_id, node.interface_id, private_ip)

    def reached(self, cluster_id: str) -> list[Check]:
        """Who reaches the cluster's addresses, where routes decide it."""
        found = self._ask(self.looks.reached, cluster_id) or {}
        return [Check("routes", fine, sentence) for sentence, fine in found.items()]

    def _ask(self, question: Callable[..., T], *about: str) -> T | None:
        if self.trouble is None and self.clock() > self.until_ms:
            self.trouble = "EC2 answers so slowly that not everything could be asked"
        try:
            return None if self.trouble else question(*about)
        except MoveFailedError as error:
            self.trouble = f"EC2 does not answer: {error.code}"
            return None


def checks(snapshot: Snapshot, policy: Policy, now_ms: int, asking: Asking) -> list[Check]:
    """Every check of a cluster, at one instant of the arbiter's clock."""
    is_paused = now_ms < snapshot.paused_until_ms
    found = [
        Check(
            "pause",
            not is_paused,
            f"{paused(snapshot)}: nothing moves but by order; `resume` ends it"
            if is_paused
            else f"{snapshot.cluster_id} is not paused",
        )
    ]
    of_nodes = {n.instance_id: of_node(n, now_ms) for n in snapshot.own.values()}
    found += [*of_nodes.values(), _members(snapshot), *of_strangers(snapshot)]
    tagged = asking.tagged(snapshot)
    if asking.trouble is None:
        found += _tags(snapshot, tagged, now_ms)
    for each in (address for address in tagged.addresses if address.advice):
        gap = f"a second stack could take {named(each)}; to prevent that: {each.advice}"
        found.append(Check("stack", ok=True, sentence=gap))
    for address in snapshot.addresses.values():
        case = Case(snapshot, address, policy, now_ms)
        found += [of_address(case), *of_copies(case)]
        if asking.trouble is None:
            found.append(_place(case, tagged.places))
        found += [of_split_brain(case), *_readiness(case)]
        for node in readiness.standbys(case):
            found += _standby(case, node, of_nodes[node.instance_id], asking)
    found += asking.reached(snapshot.cluster_id)
    if asking.trouble:
        found.append(Check("ec2", ok=False, sentence=asking.trouble))
    return found


def _members(snapshot: Snapshot) -> Check:
    """Whether a copy of a node would be refused; failover works either way."""
    met = "the nodes have met, so a copy of one gets no address"
    apart = "no two nodes have met yet, so each instance with the tag may get an address"
    return Check("members", ok=True, sentence=met if snapshot.membership.members else apart)


def _tags(snapshot: Snapshot, tagged: Tagged, now_ms: int) -> list[Check]:
    """What of the addresses' tags is not in force, if anything."""
    try:
        waits = agreed(snapshot, tagged.addresses, now_ms).waits
    except ReportRejected as refused:
        waits = (str(refused),)
    return [Check("tags", ok=False, sentence=sentence) for sentence in waits]


def _place(case: Case, places: Mapping[str, Association | None]) -> Check:
    """Whether EC2 agrees with the state, as far as its descriptions can show that yet."""
    wrong = drift(case, places)
    if not wrong and elsewhere(case, places):
        age_s = (case.now_ms - case.address.changed_at_ms) // 1000
        waits = f"{named(case.address)} was moved {age_s} s ago, which EC2 may show a minute late"
        return Check("place", ok=True, sentence=f"{waits}: it does not yet")
    sentence = "; ".join(wrong) or f"EC2 has {named(case.address)} where the state says"
    return Check("place", not wrong, sentence)


def _readiness(case: Case) -> list[Check]:
    """What holds back a failover to whichever node, but what other checks say already.

    Nothing is said where no node could take over: that is said of each.
    """
    told_else = replace(
        case,
        snapshot=replace(case.snapshot, paused_until_ms=0),
        address=replace(case.address, phase=Phase.SETTLED),
    )
    it = named(case.address)
    found = [
        Check("readiness", ok=False, sentence=f"{it}: {obstacle}")
        for obstacle in (*readiness.obstacles(told_else), *_astray(case))
    ]
    if not found and all(readiness.unfit(case, node) for node in readiness.standbys(case)):
        return []
    is_paused = case.now_ms < case.snapshot.paused_until_ms
    nothing = "nothing but the pause" if is_paused else "nothing"
    calm = Check("readiness", ok=True, sentence=f"{nothing} holds a failover of {it} back")
    return found or [calm]


def _astray(case: Case) -> tuple[str, ...]:
    """What Pacemaker would do with the resource, unless no standby could take it over anyway."""
    reasons = {n.instance_id: readiness.unfit(case, n) for n in readiness.standbys(case)}
    return () if all(reasons.values()) else readiness.astray(case, reasons)


def _standby(case: Case, node: Node, of_node: Check, asking: Asking) -> list[Check]:
    """Whether this node could take the address over, EC2's word included; none without its word."""
    it = named(case.address)
    wrong = readiness.unfit(case, node)
    if wrong:
        if not of_node.ok and wrong.removeprefix(node.name) in of_node.sentence:
            wrong = f"{node.name} could not take {it} over"
        return [Check("standby", ok=False, sentence=wrong)]
    code = asking.refusal(case.address, node)
    if asking.trouble:
        return []
    if code:
        wrong = f"EC2 would not move {it} to {node.name}: {code}"
        return [Check("standby", ok=False, sentence=wrong)]
    sentence = f"{node.name} could take {it} over: EC2 would move it there (dry run)"
    return [Check("standby", ok=True, sentence=sentence)]
