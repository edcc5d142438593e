"""Tests for the `pause` and `resume` actions, which suspend and restore automatic failover."""

from __future__ import annotations

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.text import format_timestamp

from tests.support.cluster_driver import Cluster
from tests.support.invocations import lines, rules
from tests.support.local_arbiter import LocalArbiter


def test_pause_blocks_a_move_and_resume_runs_it_immediately(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    assert cluster.call_api("pause", minutes=5)["outcome"] == "paused"
    cluster.send(cluster.report("n1", cause="release"))
    blocked = cluster.send(cluster.keeps_claiming("n2", lost=()))
    assert rules(blocked) == ["R010"]
    (entry,) = lines(blocked)
    assert "R061 would apply: n2 gets" in entry["details"]
    assert cluster.world.holder() == "n1"
    assert cluster.call_api("resume")["outcome"] == "resumed"
    assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")


def test_failover_request_runs_while_paused(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    cluster.call_api("pause", minutes=5)
    assert cluster.call_api("status")["paused_until_ms"] is not None
    cluster.local.switch_over(cluster)
    assert cluster.world.holder() == "n2"


def test_pause_expires_after_its_duration(cluster: Cluster, local: LocalArbiter) -> None:
    local.settle_on_n1(cluster)
    local.call_api({"action": "pause", "cluster": cluster.id, "minutes": 5})
    local.deliver(cluster.report("n1", cause="release"))
    local.deliver(cluster.claims("n2", lost=()), after_seconds=299)
    assert cluster.world.holder() == "n1"
    local.deliver(cluster.claims("n2", lost=()), after_seconds=2)
    assert cluster.world.holder() == "n2"


def test_pause_can_be_extended_but_not_shortened(cluster: Cluster, local: LocalArbiter) -> None:
    local.settle_on_n1(cluster)
    pause = {"action": "pause", "cluster": cluster.id}
    first = local.call_api({**pause, "minutes": 120})
    before = cluster.table()
    local.wait(60)
    with pytest.raises(RefusedError) as refusal:
        local.call_api({**pause, "minutes": 1})
    assert str(refusal.value) == (
        f"{cluster.id} is already paused until {format_timestamp(first['until_ms'])}; "
        "to shorten the pause, `resume` first"
    )
    assert cluster.table() == before
    longer = local.call_api({**pause, "minutes": 180})
    assert longer["message"].endswith(
        f"; it was previously paused until {format_timestamp(first['until_ms'])}"
    )
    assert cluster.snapshot.paused_until_ms == longer["until_ms"]
    local.call_api({"action": "resume", "cluster": cluster.id})
    assert "previously" not in local.call_api({**pause, "minutes": 1})["message"]
    local.wait(61)
    assert "previously" not in local.call_api({**pause, "minutes": 1})["message"], (
        "the last pause expired"
    )


def test_resume_reports_that_the_cluster_was_not_paused(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    assert "was not paused" in cluster.call_api("resume")["message"]


def test_status_shows_the_author_of_a_pause_and_the_pause_that_it_replaced(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    pause = {"action": "pause", "cluster": cluster.id}
    first = local.call_api({**pause, "minutes": 5, "by": "bob", "reason": "kernel"})
    second = local.call_api({**pause, "minutes": 60, "by": "alice"})
    status = local.call_api({"action": "status", "cluster": cluster.id})
    assert " UTC. Paused by alice. The IP does not follow planned moves" in status["message"]
    assert status["paused_by"] == "by alice"
    assert status["replaced_pause"] == f"until {first['until']} (by bob: “kernel”)"
    (check,) = [
        check for check in local.query("doctor", cluster)["checks"] if check["check"] == "pause"
    ]
    assert check["message"] == status["message"]
    with pytest.raises(RefusedError, match=r"already paused until .* \(by alice\)"):
        local.call_api({**pause, "minutes": 1})
    resumed = local.call_api({"action": "resume", "cluster": cluster.id, "by": "carol"})
    assert resumed["message"].endswith(
        f"its pause (by alice) would have ended at {second['until']}"
    )
    status = local.call_api({"action": "status", "cluster": cluster.id})
    assert (status["paused_until"], status["paused_by"], status["replaced_pause"]) == (None,) * 3
    local.call_api({**pause, "minutes": 1})
    assert (cluster.snapshot.paused_by, cluster.snapshot.replaced_pause) == ("", "")
