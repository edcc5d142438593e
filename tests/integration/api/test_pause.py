"""The operator's verbs that hold moves back and let them go again: pause, resume."""

from __future__ import annotations

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.text import format_timestamp
from support.cluster_driver import Cluster
from support.invocations import lines, rules
from support.local_arbiter import Local


def test_nothing_moves_while_paused_and_resume_decides_at_once(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    assert cluster.operate("pause", minutes=5)["outcome"] == "paused"
    cluster.say(cluster.report("n1", cause="release"))
    held_back = cluster.say(cluster.keeps_claiming("n2", lost=()))
    assert rules(held_back) == ["R010"]
    (line,) = lines(held_back)
    assert "R061: n2 gets" in line["details"]
    assert cluster.world.holder() == "n1"
    assert cluster.operate("resume")["outcome"] == "resumed"
    assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")


def test_an_order_is_carried_out_while_paused(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    cluster.operate("pause", minutes=5)
    assert cluster.operate("status")["paused_until_ms"] is not None
    cluster.local.switch_over(cluster)
    assert cluster.world.holder() == "n2"


def test_a_pause_ends_by_itself(cluster: Cluster, local: Local) -> None:
    local.settle_on_n1(cluster)
    local.operate({"action": "pause", "cluster": cluster.id, "minutes": 5})
    local.hear(cluster.report("n1", cause="release"))
    local.hear(cluster.claims("n2", lost=()), after_seconds=299)
    assert cluster.world.holder() == "n1"
    local.hear(cluster.claims("n2", lost=()), after_seconds=2)
    assert cluster.world.holder() == "n2"


def test_a_pause_is_never_shortened_without_a_word(cluster: Cluster, local: Local) -> None:
    local.settle_on_n1(cluster)
    pause = {"action": "pause", "cluster": cluster.id}
    long = local.operate({**pause, "minutes": 120})
    before = cluster.table()
    local.wait(60)
    with pytest.raises(RefusedError) as refused:
        local.operate({**pause, "minutes": 1})
    assert str(refused.value) == (
        f"{cluster.id} is already paused until {format_timestamp(long['until_ms'])}; "
        "to shorten the pause, `resume` first"
    )
    assert cluster.table() == before
    longer = local.operate({**pause, "minutes": 180})
    assert longer["message"].endswith(
        f"; it was previously paused until {format_timestamp(long['until_ms'])}"
    )
    assert cluster.snapshot.paused_until_ms == longer["until_ms"]
    local.operate({"action": "resume", "cluster": cluster.id})
    assert "before" not in local.operate({**pause, "minutes": 1})["message"]
    local.wait(61)
    assert "before" not in local.operate({**pause, "minutes": 1})["message"], "it has ended"


def test_what_ends_nothing_says_so(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    assert "was not paused" in cluster.operate("resume")["message"]


def test_a_pause_says_who_and_status_has_what_it_replaced(cluster: Cluster, local: Local) -> None:
    local.settle_on_n1(cluster)
    pause = {"action": "pause", "cluster": cluster.id}
    first = local.operate({**pause, "minutes": 5, "by": "bob", "reason": "kernel"})
    second = local.operate({**pause, "minutes": 60, "by": "alice"})
    status = local.operate({"action": "status", "cluster": cluster.id})
    assert status["message"].endswith(" UTC. Paused by alice.")
    assert status["paused_by"] == "by alice"
    assert status["replaced_pause"] == f"until {first['until']} (by bob: “kernel”)"
    (check,) = [
        check for check in local.query("doctor", cluster)["checks"] if check["check"] == "pause"
    ]
    assert check["message"] == status["message"]
    with pytest.raises(RefusedError, match=r"until .* \(by alice\) already"):
        local.operate({**pause, "minutes": 1})
    resumed = local.operate({"action": "resume", "cluster": cluster.id, "by": "carol"})
    assert resumed["message"].endswith(
        f"its pause (by alice) would have ended at {second['until']}"
    )
    status = local.operate({"action": "status", "cluster": cluster.id})
    assert (status["paused_until"], status["paused_by"], status["replaced_pause"]) == (None,) * 3
    local.operate({**pause, "minutes": 1})
    assert (cluster.snapshot.paused_by, cluster.snapshot.replaced_pause) == ("", "")
