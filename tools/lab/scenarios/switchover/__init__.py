"""Faults and unusual configurations during a switchover, on the production suite's clusters.

The scenarios test the rules in docs/internals/switchover.md. The first word of a scenario's name is
its variant, and the title states the expected result. In addition, every scenario must end with a
served client, without a lost write, and without a remaining ban.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import replace

from tools.lab.production.context import ProductionContext
from tools.lab.production.variants import POSTGRES, start_cluster
from tools.lab.quorum_device import build_device_config, set_quorum_policy, wait_for_new_table
from tools.lab.scenarios.runner import Options, Suite
from tools.lab.scenarios.switchover import clone, database, group

_VARIANTS = {
    "web": group.VARIANT,
    "three": clone.VARIANT,
    "paf": POSTGRES,
    "quorum": replace(POSTGRES, quorum=build_device_config("freeze")),
}


@contextlib.contextmanager
def _start_cluster(variant: str, _options: Options) -> Iterator[ProductionContext]:
    with start_cluster(_VARIANTS[variant]) as ctx:
        if _VARIANTS[variant].quorum:
            set_quorum_policy(ctx.cluster, "freeze")
            ctx.permanent_constraints.update(ctx.pacemaker.list_location_constraints())
            wait_for_new_table(ctx.aws)
        yield ctx


SUITE = Suite(
    variants=list(_VARIANTS),
    start_cluster=_start_cluster,
    scenarios=[
        replace(scenario, variants=[scenario.name.partition("-")[0]])
        for scenario in (*group.SCENARIOS, *clone.SCENARIOS, *database.SCENARIOS)
    ],
)
