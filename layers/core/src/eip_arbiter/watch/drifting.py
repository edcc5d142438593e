"""Where EC2 has a settled address elsewhere than the state says.

One that left its node is put back by R080, since the node's metadata service tells of it. What that
does not tell, only the watch can see: an address on another private address of its node, and one
that belongs to no private address.
"""

from __future__ import annotations

from collections.abc import Mapping

from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.snapshot import Snapshot
from eip_arbiter.fleet.outages import DESCRIBED_LATE_MS
from eip_arbiter.ports import Association

Places = Mapping[str, Association | None]


def elsewhere(case: Case, places: Places) -> str:
    """Where EC2 has it instead; "" also after a change, since EC2's descriptions come late."""
    address, holder, index = case.address, case.holder, case.address.private_ip_index
    is_young = case.now_ms - address.changed_at_ms < DESCRIBED_LATE_MS
    if holder is None or case.is_moving or is_young or address.allocation_id not in places:
        return ""
    place = places[address.allocation_id]
    if place is None or place.interface_id != holder.interface_id:
        return f"on {place.interface_id}" if place else "nowhere"
    is_right = holder.lacks(index) or place.private_ip == holder.private_ip(index)
    return "" if is_right else f"on {place.private_ip} instead of {holder.private_ip(index)}"


def put_in_place(arbiter: Arbiter, snapshot: Snapshot, places: Places) -> Snapshot:
    """Moves each address back that is elsewhere, and that its node cannot miss.

    On another private address of its node EC2 has one that a person associated by hand, naming the
    instance alone.
    """
    for resource in snapshot.addresses:
        address = snapshot.addresses[resource]
        case = Case(snapshot, address, arbiter.policy, arbiter.clock())
        where, place = elsewhere(case, places), places.get(address.allocation_id)
        if not where or case.holder is None or case.is_paused:
            continue
        is_here = place and place.interface_id == case.holder.interface_id
        if is_here or (address.private_ip_index is None and case.claims(case.holder)):
            why = f"{address.public_ip} goes back to {case.holder.name}: EC2 had it {where}"
            snapshot = arbiter.settler.put_back(snapshot, resource, why)
    return snapshot
