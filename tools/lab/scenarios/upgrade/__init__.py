"""An upgrade from the previous release and a rollback to it, while a client is connected.

The scenario `steps` takes all steps without a fault. Each other scenario is named `STATE.FAULT`,
and its outcome must be no worse than that of `baseline.FAULT`, which has only the previous release.
For example, select `--scenarios '*.switchover'` or `--scenarios 'baseline.*' 'rolled-back.*'`.
"""

from __future__ import annotations

import statistics
import time
from collections import defaultdict
from collections.abc import Sequence

from tools.lab.production.moves import activate
from tools.lab.production.variants import VARIANTS
from tools.lab.scenarios.results import Result
from tools.lab.scenarios.runner import Scenario, Suite
from tools.lab.scenarios.upgrade.context import OLD_VERSION, UpgradeContext, start_cluster
from tools.lab.scenarios.upgrade.faults import FAULTS, Fault
from tools.lab.scenarios.upgrade.steps import STEPS, advance
from tools.lab.solutions import RESOURCE

_COUNTS = ("restarts", "ip_moves", "fenced_nodes", "lost_writes", "failed_requests")
"""The measurements that are compared without a tolerance."""
_FAULT_BY_NAME = {fault.name: fault for fault in FAULTS}


def _take_all_steps(ctx: UpgradeContext) -> None:
    advance(ctx, "baseline")
    advance(ctx, "rolled-back")
    ctx.is_reusable = False  # The baseline needs a cluster that the new version has not touched.


def _build_scenario(state: str, fault: Fault) -> Scenario[UpgradeContext]:
    def prepare(ctx: UpgradeContext) -> None:
        advance(ctx, state)
        activate(ctx, fault.active)

    def run(ctx: UpgradeContext) -> None:
        since = time.monotonic()
        fault.run(ctx)
        ctx.record(ip_moves=len(ctx.world.moves(RESOURCE, since)))

    name, title = f"{state}.{fault.name}", f"{fault.title} ({state})"
    return Scenario(name, title, run, variants=fault.variants, prepare=prepare)


def _compare_with_baseline(results: Sequence[Result]) -> None:
    """Fail the last run of each scenario whose outcome is worse than with the previous release."""
    groups: dict[tuple[str, str, str], list[Result]] = defaultdict(list)
    for result in results:
        state, _, fault = result.scenario.partition(".")
        if fault and "ip_moves" in result.values:  # Any other run has already failed.
            groups[result.variant, state, fault].append(result)
    for (variant, _, fault), runs in groups.items():
        baseline = groups.get((variant, "baseline", fault))
        if not baseline:
            runs[-1].failures.append(f"the comparison needs a result of baseline.{fault}")
            continue
        for name in _COUNTS:
            new, old = (max(r.values.get(name, 0) for r in each) for each in (runs, baseline))
            if new > old:
                runs[-1].failures.append(f"{name} is {new}, but {old} with {OLD_VERSION}")
        new, old = (
            statistics.median(r.values["downtime_seconds"] for r in each)
            for each in (runs, baseline)
        )
        if new > (old + _FAULT_BY_NAME[fault].tolerance_seconds if old else 0):
            problems = runs[-1].overruns if old else runs[-1].failures
            problems.append(f"the downtime is {new:g} s, but {old:g} s with {OLD_VERSION}")


SUITE = Suite(
    variants=["web", "postgres", "overlay"],
    start_cluster=lambda variant, _options: start_cluster(VARIANTS[variant]),
    compare=_compare_with_baseline,
    scenarios=[
        Scenario("steps", "Upgrade and rollback without a fault", _take_all_steps),
        *(
            _build_scenario(state, fault)
            for state in STEPS
            for fault in FAULTS
            if state in (fault.states or STEPS)
        ),
    ],
)
