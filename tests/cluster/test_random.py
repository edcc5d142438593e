"""Generated scenarios. CLUSTER_FIRST_SEED and CLUSTER_SEEDS select the seeds."""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.faults import INJECTORS
from tests.cluster.harness.observer import Outcome
from tests.cluster.harness.plans import FULL_CYCLE, Fault, Plan, draw_plan, list_unevaluated_checks
from tests.cluster.harness.scenario import Case, build_marks

FIRST_SEED = int(os.environ.get("CLUSTER_FIRST_SEED", "1"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("CLUSTER_SEEDS", "3")))


def build_parameter(seed: int) -> object:
    plan = draw_plan(seed)
    case = Case(plan.variant, plan.derive_limits())
    name = "-".join([f"seed-{seed}", plan.variant, *(fault.kind for fault in plan.faults)])
    return pytest.param(case, plan, id=name, marks=build_marks(case))


def inject(cluster: Cluster, fault: Fault) -> None:
    node = cluster.active if fault.is_on_active_node else cluster.standby
    cluster.observe(fault.at)
    cluster.log(f"Injecting {fault}")
    with INJECTORS[fault.kind](cluster.environment, node) as verify:
        cluster.observe(fault.seconds)
        assert verify() == "", "The fault had no effect"
        if fault.lasts_until_takeover:
            cluster.wait_until_served(*(other for other in cluster.nodes if other != node))
        if cluster.fencing.is_enabled and fault.kind in ("power_loss", "partition"):
            # A node that returned now could be powered off by a fencing that has already begun.
            cluster.wait(lambda: cluster.fencing.fenced, "a node is fenced")
            cluster.rejoin()
        cluster.log(f"Clearing {fault.kind}")


@pytest.mark.parametrize(("case", "plan"), list(map(build_parameter, SEEDS)))
def test_cluster_recovers_from_random_faults(cluster: Cluster, plan: Plan) -> None:
    cluster.run_reconciler()  # The reconciler finds a new cluster by its tags, which needs EC2.
    with ThreadPoolExecutor(len(plan.faults)) as pool:
        for injection in [pool.submit(inject, cluster, fault) for fault in plan.faults]:
            injection.result()
    cluster.rejoin()
    cluster.observe()
    for node in cluster.nodes:
        assert cluster.machines.node(node).pids("eip-agent"), f"The agent has crashed on {node}"


if len(SEEDS) >= FULL_CYCLE:

    @pytest.mark.real_cluster
    @pytest.mark.nightly
    def test_long_run_evaluates_every_check(outcomes: list[Outcome]) -> None:
        assert list_unevaluated_checks(outcome.evaluated_checks for outcome in outcomes) == []
