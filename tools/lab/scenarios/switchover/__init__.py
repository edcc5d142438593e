"""Faults and unusual configurations during a switchover, on the production suite's clusters.

The scenarios test the rules in docs/internals/switchover.md. The first word of a scenario's name is
its variant, and the title states the expected result. In addition, every scenario must end with a
served client, without a lost write, and without a remaining ban.
"""

from __future__ import annotations

from dataclasses import replace

from tools.lab.production.variants import POSTGRES, start_cluster
from tools.lab.scenarios.runner import Suite
from tools.lab.scenarios.switchover import clone, database, group, probe

_VARIANTS = {
    "web": group.VARIANT,
    "three": clone.VARIANT,
    "paf": POSTGRES,
    "converted": database.CONVERTED_VARIANT,
}


SUITE = Suite(
    variants=list(_VARIANTS),
    start_cluster=lambda variant, _options: start_cluster(_VARIANTS[variant]),
    scenarios=[
        replace(scenario, variants=[scenario.name.partition("-")[0]])
        for scenario in (*group.SCENARIOS, *probe.SCENARIOS, *clone.SCENARIOS, *database.SCENARIOS)
    ],
)
