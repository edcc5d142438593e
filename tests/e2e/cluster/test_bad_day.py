"""Real failures cost no patience: each of a row of power losses is served like the first."""

from __future__ import annotations

import os
import time

import pytest
from eip_arbiter.aws.dynamodb import DynamoDbStore
from eip_arbiter.decision.liveness import false_positive_grace_ms

from tools.lab.deployment import CLUSTER_ID
from tools.lab.environment import real_deployment
from tools.lab.scenes import Scenes
from tools.lab.timeline import Timeline

LOSSES = int(os.environ.get("LOSSES", "3"))
APART_SECONDS = float(os.environ.get("APART_SECONDS", "0"))
"""docs/internals/testing.md has the times of ten losses, 150 s apart."""

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(LOSSES * (APART_SECONDS + 120))]


def test_no_power_loss_makes_the_next_one_wait() -> None:
    with real_deployment(token_ms=1000) as site:
        scenes = Scenes(site, Timeline(site.aws, site.world), outage_seconds=0.0)
        store = DynamoDbStore(site.aws.client("dynamodb", "looks"), site.aws.outputs["TableName"])
        began = time.monotonic()
        for number in range(LOSSES):
            time.sleep(max(0.0, began + number * APART_SECONDS - time.monotonic()))
            outcome = scenes.power_loss()
            assert outcome.ok, "\n".join(outcome.problems)
            print(f"loss {number + 1}: started after {outcome.started_seconds:.1f} s")  # noqa: T201
            snapshot = store.read(CLUSTER_ID)
            assert snapshot
            assert false_positive_grace_ms(snapshot, 10_000, int(1000 * time.time())) == 0
