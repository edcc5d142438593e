"""The verbs that only look: history, plan and doctor, at the real function and in this process."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import Any

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.health.models import CheckResult, Ec2Findings
from eip_arbiter.text import format_time, format_timestamp
from support.cluster_driver import Cluster
from support.local_arbiter import Local
from support.local_reconciler import writable

from lab.embedded.cloud import EmbeddedAws

pytestmark = pytest.mark.long


def test_a_moment_is_utc_to_the_millisecond() -> None:
    assert format_timestamp(1_795_352_400_041) == "2026-11-22T13:00:00.041Z"


class TestHistory:
    def test_tells_the_newest_first_each_with_its_rule_and_sentence(self, cluster: Cluster) -> None:
        cluster.settle_on_n1()
        cluster.local.switch_over(cluster)
        answer = cluster.operate("history")
        assert (answer["outcome"], answer["cluster"]) == ("ok", cluster.id)
        followed, moved, accepted, first = answer["entries"]
        assert (accepted["rule"], accepted["kind"], accepted["term"]) == ("failover", "update", 1)
        at_ms = int(datetime.fromisoformat(followed["at"]).timestamp()) * 1000
        assert answer["message"] == f"{format_time(at_ms)}: {followed['message']}"
        assert (followed["rule"], followed["kind"], followed["term"]) == ("R020", "update", 2)
        assert (moved["rule"], moved["kind"], moved["term"]) == ("R020", "grant", 2)
        assert moved["message"] == (
            f"n2 gets {cluster.public_ip} (eip) under term 2: "
            "an operator requested it (request ops-1)"
        )
        assert (first["rule"], first["term"], first["resource"]) == ("R050", 1, "eip")
        assert followed["at"] > moved["at"] > first["at"]

    def test_costs_one_query_whatever_the_limit(self, aws: EmbeddedAws, cluster: Cluster) -> None:
        cluster.settle_on_n1()
        cluster.local.switch_over(cluster)
        since = aws.journal.now()
        answer = cluster.operate("history", limit=1)
        assert [line["term"] for line in answer["entries"]] == [2]
        made = [call.operation for call in cluster.calls(since, "Api")]
        assert made == ["GetItem", "Query"]

    def test_of_an_unknown_cluster_is_refused(self, local: Local) -> None:
        with pytest.raises(RefusedError, match="unknown cluster 'nowhere'"):
            local.dispatch({"action": "history", "cluster": "nowhere"})


class TestPlan:
    def plan(self, local: Local, cluster: Cluster, node: str = "n1") -> dict[str, Any]:
        answer = local.query("plan", cluster, node=node)
        assert (answer["outcome"], answer["node"]) == ("ok", node)
        (address,) = answer["addresses"]
        assert answer["message"] == address["message"]
        return dict(address)

    def test_of_the_holder_is_what_the_rules_would_do(
        self, aws: EmbeddedAws, cluster: Cluster
    ) -> None:
        cluster.settle_on_n1()
        cluster.say(cluster.runs("n1", for_ms=0))
        cluster.say(cluster.stands_by("n2"))
        before, since = cluster.table(), aws.journal.now()
        answer = cluster.operate("plan", node="n1")
        (address,) = answer["addresses"]
        assert (address["from"], address["to"], address["rule"]) == ("n1", "n2", "R070")
        moves = f"{cluster.public_ip} (eip) moves to n2"
        assert address["message"] == f"if n1 fails now, {moves}; Pacemaker starts eip on n2"
        assert address["reasons"] == []
        assert cluster.table() == before
        assert cluster.moves(since) == []

    def test_is_what_then_happens(self, cluster: Cluster, local: Local) -> None:
        local.settle_on_n1(cluster)
        planned = self.plan(local, cluster)
        local.hear(local.n1_dies(cluster))
        assert (planned["to"], planned["rule"]) == (cluster.holder, cluster.address.rule)
        assert cluster.holder == "n2"

    def test_of_a_standby_is_that_nothing_moves(self, cluster: Cluster, local: Local) -> None:
        local.settle_on_n1(cluster)
        address = self.plan(local, cluster, "n2")
        assert (address["to"], address["rule"]) == (None, None)
        assert address["message"] == (
            f"if n2 fails now, {cluster.public_ip} (eip) stays with n1; "
            "whether Pacemaker keeps eip running there without n2 is not checked"
        )

    def test_says_why_not_when_nobody_could_take_over(self, cluster: Cluster, local: Local) -> None:
        local.settle_on_n1(cluster)
        local.hear(cluster.stands_by("n2", failing=("disk full",)))
        address = self.plan(local, cluster)
        assert (address["to"], address["rule"]) == (None, "R999")
        assert address["reasons"] == ["n2 is unhealthy: its agent reports “disk full”"]

    def test_of_a_paused_cluster_is_that_nobody_would_serve_since_it_is_paused(
        self, cluster: Cluster, local: Local
    ) -> None:
        local.settle_on_n1(cluster)
        local.operate({"action": "pause", "cluster": cluster.id, "minutes": 60})
        address = self.plan(local, cluster)
        assert (address["to"], address["rule"]) == (None, "R010")
        nobody = f"no node would serve {cluster.public_ip} (eip): {cluster.id} is paused"
        assert address["message"].startswith(f"if n1 fails now, {nobody}; ")
        assert address["reasons"] == [f"{cluster.id} is paused"]

    def test_does_not_count_on_a_standby_that_a_peer_has_just_lost(
        self, cluster: Cluster, local: Local
    ) -> None:
        local.settle_on_n1(cluster)
        local.hear(cluster.runs("n1", lost=("n2",)), after_seconds=3)  # lost 2 s ago
        address = self.plan(local, cluster)
        lost = "n2 has not reported since n1 lost contact with it"
        assert (address["to"], address["reasons"]) == (None, [lost])

    def test_does_not_promise_what_ec2_refused_at_the_last_look(
        self, cluster: Cluster, local: Local
    ) -> None:
        local.settle_on_n1(cluster)
        local.hear(cluster.stands_by("n2"))
        why = "n2 cannot get the floating IP: an EC2 dry run failed with UnauthorizedOperation"
        word = Ec2Findings(
            local.now_ms, dry_run_errors={cluster.instance("n2"): "UnauthorizedOperation"}
        )
        writable(local.fleet).save_check(cluster.id, CheckResult({"eip": word}))
        address = self.plan(local, cluster)
        assert (address["to"], address["reasons"]) == ("n2", [why])
        assert f"moves to n2, but {why}; " in address["message"]

    def test_chooses_the_better_one_of_two_by_the_rules_own_order(
        self, new_cluster: Callable[..., Cluster], local: Local
    ) -> None:
        tags = {"n3": {"eip-arbiter:priority": "5"}}
        cluster = new_cluster(3, instance_tags=tags)
        local.settle_on_n1(cluster)
        assert self.plan(local, cluster)["to"] == "n3"

    def test_of_a_node_that_there_is_not_is_refused(self, cluster: Cluster, local: Local) -> None:
        local.settle_on_n1(cluster)
        with pytest.raises(RefusedError, match=f"{cluster.id} has no node 'n9'"):
            local.query("plan", cluster, node="n9")
