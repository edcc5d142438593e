"""What the fake `crm_simulate` finds: the model's own plan, carried on without some members."""

from __future__ import annotations

import itertools
from collections.abc import Sequence

from tools.lab.simulated.node import SimulatedNode
from tools.lab.simulated.plan import Member, Role, crm_mon_xml, roles_after


def write_foreseen(
    node: SimulatedNode,
    side: list[SimulatedNode],
    *,
    names: Sequence[str],
    resources: Sequence[str],
) -> None:
    """Writes what `crm_mon` is to show on a node in each way to lose some of its side."""
    plan = as_planned(side)
    foreseen = plan, dict(node.failures), set(node.left)
    if foreseen == node.foreseen:
        return
    node.foreseen = foreseen
    for count in range(len(side)):
        for failed in itertools.combinations(sorted(member.name for member in side), count):
            roles: dict[str, Role] = roles_after(plan[0], failed, *plan[1:])
            shown = crm_mon_xml(
                names=names,
                online=roles.keys(),
                left=node.left,
                roles=roles,
                failed=node.failures,
                resources=resources,
            )
            node.write(f"after-{''.join(f'{name}-' for name in failed)}.xml", shown)


def as_planned(side: list[SimulatedNode]) -> tuple[list[Member], str | None, str | None]:
    """The arguments of `next_step`."""
    members = [Member(n.name, n.role, n.role_since, n.name in n.failures, n.leaving) for n in side]
    last_on = next((n.last_on for n in side if n.last_on), None)
    wanted_on = next((n.wanted_on for n in side if n.wanted_on), None)
    return members, last_on, wanted_on
