"""Tests what an on-call operator sees during an outage and a stuck switchover on a real cluster.

These are two scenarios of the lab's on-call suite. `python -m tools.lab run on-call` runs the whole
suite.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tools.lab.scenarios.on_call import SUITE, OnCallContext
from tools.lab.scenarios.runner import Options
from tools.lab.timeline import Verbosity

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def ctx() -> Iterator[OnCallContext]:
    # The reconciler sends the alerts. With its usual schedule, each one takes up to a minute.
    with SUITE.start_cluster("eip-arbiter", Options(reconcile_seconds=15.0)) as context:
        context.timeline.verbosity = Verbosity.NORMAL
        yield context


def test_command_from_the_alert_ends_the_outage(ctx: OnCallContext) -> None:
    assert SUITE.run_scenario(ctx, "banned-standby").failures == []
    assert ctx.messages[0].startswith("email: DOWN: no node is serving web")
    changes = [step for step in ctx.steps if step.split()[1] not in ("doctor", "status")]
    assert changes[0] == f"crm_resource --clear --resource eip --node {ctx.standby}"


def test_pending_switchover_is_not_reported_as_an_outage(ctx: OnCallContext) -> None:
    assert SUITE.run_scenario(ctx, "stuck-switchover").failures == []
    assert "the service is being moved" in ctx.messages[0]
