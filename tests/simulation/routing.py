"""The invariants that only overlay addresses have; `invariants` and `serving` judge them as well.

Each table is one call of its own. So a change of one is judged as an association is (whose grant it
was, whose interface it leads to, whether it came too late), and where the address is by all tables
together.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.simulation.invariants import may_repair_redundantly
from tests.simulation.product import Address, Phase
from tests.simulation.routes import RouteChange
from tools.lab.limits import Allowance

if TYPE_CHECKING:
    from tests.simulation.watch import Watch


def only_declared_routes(watch: Watch, cluster_id: str, change: RouteChange) -> str | None:
    """A route changes only where its table's tags declare it for the cluster of the grant."""
    owner = watch.world.region.routes.owner(change.table_id, change.destination)
    if cluster_id and owner == cluster_id:
        return None
    said = f"is declared for {owner}" if owner else "is declared for nobody"
    return f"{cluster_id} changed {change.destination} of {change.table_id}, which {said}"


def moved_back_was_away(watch: Watch, old: Address, after: Address) -> str | None:
    """What is moved back under its own term was away, bad weather apart: `drift_is_real`."""
    is_again = (old.phase, after.phase) == (Phase.SETTLED, Phase.MOVING)
    if old.private_ip_index is not None or not is_again or old.holder is None:
        return None
    ec2 = watch.world.region.ec2
    changed_at = [x.at for x in ec2.journal if x.allocation_id == old.allocation_id]
    # What EC2 tells may be from before a change.
    seen_late = watch.now - changed_at[-1] < 2 * watch.allowances.extra_seconds(
        Allowance.STALE_DESCRIPTION
    )
    where, holder = ec2.locate(old.allocation_id), watch.node(old.holder)
    is_away = where is None or where.interface_id != holder.interface_id
    if is_away or seen_late or may_repair_redundantly(watch):
        return None
    return f"{old.resource} was moved back to {holder.key}, where all its tables led"
