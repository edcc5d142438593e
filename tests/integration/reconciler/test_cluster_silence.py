"""Tests the silence of a whole cluster, which operators set before maintenance."""

from __future__ import annotations

from typing import Any

import pytest
from eip_arbiter.arbitration.notifications import PROBLEM_OPENED

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler

pytestmark = pytest.mark.usefixtures("each_store")


class Maintenance(LocalReconciler):
    """A cluster that is active on n1, and its reconciler."""

    def call_api(self, action: str, **fields: Any) -> dict[str, Any]:
        return self.local.call_api({"action": action, "cluster": self.cluster.id, **fields})

    def check_without_n2(self, after_minutes: int) -> None:
        self.local.wait(60 * after_minutes)
        self.local.deliver(self.cluster.runs("n1", lost=("n2",)))
        self.run_once(0)

    @property
    def alerted_kinds(self) -> list[str]:
        records = self.notifier.records
        return [each.detail["kind"] for each in records if each.detail_type == PROBLEM_OPENED]


@pytest.fixture
def web(local: LocalArbiter, cluster: Cluster) -> Maintenance:
    local.settle_on_n1(cluster)
    return Maintenance(local, cluster)


@pytest.mark.parametrize(("is_silenced", "expected"), [(False, ["no-standby"]), (True, [])])
def test_node_that_is_out_for_ten_minutes_alerts_only_without_a_silence(
    web: Maintenance, is_silenced: bool, expected: list[str]
) -> None:
    if is_silenced:
        web.call_api("silence", minutes=120)
    web.check_without_n2(after_minutes=1)
    web.check_without_n2(after_minutes=9)
    assert web.alerted_kinds == expected
    assert web.call_api("status")["state"] == "at_risk"


def test_problem_that_outlasts_the_silence_alerts_when_the_silence_ends(
    web: Maintenance,
) -> None:
    web.call_api("silence", minutes=10)
    web.check_without_n2(after_minutes=9)
    assert web.alerted_kinds == []
    web.check_without_n2(after_minutes=2)
    assert web.alerted_kinds == ["no-standby"]


def test_outage_alerts_during_a_silence(web: Maintenance) -> None:
    web.call_api("silence", minutes=120)
    web.check_without_n2(after_minutes=1)
    web.run_once(120)
    web.run_once(60)
    assert web.alerted_kinds == ["down"]


def test_ip_follows_a_planned_move_during_a_silence(web: Maintenance) -> None:
    web.call_api("silence", minutes=120)
    web.local.deliver(web.cluster.report("n1"))
    web.local.deliver(web.cluster.claims("n2", lost=()))
    assert web.cluster.world.holder() == "n2"


def test_status_of_a_healthy_cluster_shows_the_silence_until_it_is_ended(web: Maintenance) -> None:
    web.call_api("silence", minutes=120)
    assert "Only DOWN alerts" in web.call_api("status")["message"]
    web.call_api("silence", end=True)
    assert "Only DOWN alerts" not in web.call_api("status")["message"]
