"""Real failures must not count as false positives, which would delay the next failover.

For a longer series, run: python -m tools.lab run failover --scenarios power-loss --runs 10
"""

from __future__ import annotations

import dataclasses
import time

import pytest
from eip_arbiter.aws.dynamodb import DynamoDbStore
from eip_arbiter.decision.liveness import false_positive_grace_ms

from tools.lab.deployment import CLUSTER_ID
from tools.lab.environment import real_deployment
from tools.lab.scenarios.failover import SUITE, FailoverContext
from tools.lab.timeline import Verbosity

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(360)]


def test_each_power_loss_moves_the_ip_once_and_adds_no_grace_period() -> None:
    with real_deployment() as deployment:
        ctx = FailoverContext(dataclasses.replace(deployment, link_settle_seconds=0.0))
        ctx.timeline.verbosity = Verbosity.VERBOSE
        store = DynamoDbStore(ctx.aws.client("dynamodb", "observer"), ctx.aws.outputs["TableName"])
        for run in range(3):
            result = SUITE.run_scenario(ctx, "power-loss")
            assert result.ok, "\n".join(result.failures)
            assert (result.values["moves"], result.values["rule"]) == (1, "R070")
            if run == 0:
                stages = ("suspicion_seconds", "claim_seconds", "address_seconds")
                times = [result.values[stage] for stage in stages]
                assert times == sorted(times)
            state = store.read(CLUSTER_ID)
            assert state
            assert false_positive_grace_ms(state, 10_000, int(1000 * time.time())) == 0
