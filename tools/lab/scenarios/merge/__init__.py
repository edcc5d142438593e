"""Partitions that merge, on production clusters without fencing.

After a merge, Pacemaker can find the IP's resource and the service active on multiple nodes. The
*holder* is the node that has the IP, and an instance on any other node is *stale*.

`guarantees` tests the guarantees in docs/internals/merge.md on each shape of service in `shapes`,
and `rules` tests the individual rules. Every scenario ends with the checks of `steps.recover`.
"""

from __future__ import annotations

from tools.lab.production.variants import start_cluster
from tools.lab.scenarios.merge import guarantees, rules
from tools.lab.scenarios.merge.shapes import SHAPES
from tools.lab.scenarios.runner import Suite

_VARIANTS = {**rules.VARIANTS, **{name: shape.variant for name, shape in SHAPES.items()}}

SUITE = Suite(
    variants=list(_VARIANTS),
    start_cluster=lambda variant, _options: start_cluster(_VARIANTS[variant]),
    scenarios=[*rules.SCENARIOS, *guarantees.SCENARIOS],
)
