"""Two of the troubles of docs/runbook.md; `make troubles` plays all six."""

from __future__ import annotations

import pytest

from tools.lab.environment import real_cluster
from tools.lab.troubles import play

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(900)]


def test_a_pasted_command_ends_an_outage_and_a_waiting_switchover_is_no_outage() -> None:
    with real_cluster() as place:
        outage, order = play(place, ["banned_then_dead", "order_not_followed"])
    assert "mail: DOWN: no node is serving web" in outage.arrived[0]
    assert outage.steps[0] == f"`eip-arbiter failover web --to {outage.standby} --force`"
    assert "the service is being moved" in order.arrived[0]
