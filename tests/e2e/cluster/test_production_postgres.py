"""A selection from the production suite, on a fenced PostgreSQL cluster. `make soak` runs the rest.

The expectations are in `tools.lab.scenarios.production`.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.support.prerequisites import require
from tools.lab.production.context import ProductionContext
from tools.lab.production.variants import POSTGRES, find_missing_packages, start_cluster
from tools.lab.scenarios.production import SUITE
from tools.lab.timeline import Verbosity

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def ctx() -> Iterator[ProductionContext]:
    missing = find_missing_packages()
    require(", ".join(missing), available=not missing)
    # A long token timeout keeps a busy machine from getting a healthy node fenced.
    with start_cluster(replace(POSTGRES, token_ms=10_000)) as context:
        context.timeline.verbosity = Verbosity.VERBOSE
        yield context


@pytest.mark.parametrize("scenario", ["switchover", "stalled-switchover"])
def test_planned_move_loses_no_acknowledged_write(ctx: ProductionContext, scenario: str) -> None:
    result = SUITE.run_scenario(ctx, scenario, variant="postgres")
    assert not result.failures, "\n".join(result.failures)
    assert result.values["lost_writes"] == 0


def test_replica_takes_over_after_power_loss_and_fencing(ctx: ProductionContext) -> None:
    result = SUITE.run_scenario(ctx, "power-loss", variant="postgres")
    assert not result.failures, "\n".join(result.failures)
    assert result.values["fenced_nodes"] == 1
