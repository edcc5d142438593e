"""Where EC2 has a settled address elsewhere than the state says.

One that left its node is put back by R080, since the node's metadata service tells of it. What that
does not tell, only the watch can see: an address on another private address of its node, and one
that belongs to no private address.
"""

from __future__ import annotations

from collections.abc import Mapping

from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.decision import readiness
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.snapshot import Phase, Snapshot
from eip_arbiter.ports import Association

DESCRIBED_LATE_MS = 60_000
"""For so long after a change, what EC2 tells of an association may be what was before it."""


def drift(case: Case, tagged: Mapping[str, Association | None]) -> tuple[str, ...]:
    """Where EC2 has the address elsewhere than the state says, or not under the cluster's tag.

    What was changed a moment ago is not judged: EC2's descriptions are eventually consistent.
    """
    address = case.address
    if address.allocation_id not in tagged:
        return (f"EC2 has no {address.public_ip} that is tagged for {case.snapshot.cluster_id}",)
    where = None if _is_young(case) else elsewhere(case, tagged)
    return (where,) if where else ()


def elsewhere(case: Case, tagged: Mapping[str, Association | None]) -> str | None:
    """Where EC2 says that the address is, if the state says that it is settled elsewhere."""
    address, place = case.address, tagged.get(case.address.allocation_id)
    if case.holder is None or address.phase is Phase.MOVING:
        return None
    if place and place.interface_id == case.holder.interface_id:
        return _misplaced(case, place)
    where = place.interface_id if place else "nowhere"
    return f"EC2 has {address.public_ip} at {where}, not at {case.holder.name} (drift)"


def _misplaced(case: Case, place: Association) -> str | None:
    """That an address is on another private address of its node than it belongs to, or None."""
    index, holder = case.address.private_ip_index, case.holder
    if holder is None or holder.lacks(index) or place.private_ip == holder.private_ip(index):
        return None
    return (
        f"EC2 has {case.address.public_ip} at {place.private_ip} of {holder.name}, "
        f"not at {holder.private_ip(index)} (drift)"
    )


def put_in_place(
    arbiter: Arbiter, snapshot: Snapshot, tagged: Mapping[str, Association | None]
) -> Snapshot:
    """Moves each address back that is elsewhere, and that its node cannot miss.

    On another private address of its node EC2 has one that a person associated by hand, naming the
    instance alone.
    """
    for resource in snapshot.addresses:
        address = snapshot.addresses[resource]
        case = Case(snapshot, address, arbiter.policy, arbiter.clock())
        place = tagged.get(address.allocation_id)
        is_judged = address.phase is Phase.SETTLED and not _is_young(case)
        if address.allocation_id not in tagged or not is_judged or readiness.holds(case):
            continue
        is_here = place and case.holder and place.interface_id == case.holder.interface_id
        why = _misplaced(case, place) if place and is_here else _missed_by_nobody(case, tagged)
        if why:
            snapshot = arbiter.settler.put_back(snapshot, resource, why)
    return snapshot


def _missed_by_nobody(case: Case, tagged: Mapping[str, Association | None]) -> str | None:
    """That an address left a holder that claims it and is not told so, or None."""
    is_told = case.address.private_ip_index is not None
    claimed = case.holder is not None and case.claims(case.holder)
    return elsewhere(case, tagged) if claimed and not is_told else None


def _is_young(case: Case) -> bool:
    return case.now_ms - case.address.changed_at_ms < DESCRIBED_LATE_MS
