"""Tests for `history` and for `doctor`'s failover plan, via Lambda and in the test process."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import Any

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.decision.models import HistoryEntry
from eip_arbiter.text import format_time, format_timestamp
from eip_contract.report import ResourceState

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tools.lab.emulator.cloud import AwsEmulator


def test_timestamp_is_formatted_in_utc_with_milliseconds() -> None:
    assert format_timestamp(1_795_352_400_041) == "2026-11-22T13:00:00.041Z"


class TestHistory:
    def test_entries_are_newest_first_with_rule_and_message(self, cluster: Cluster) -> None:
        cluster.settle_on_n1()
        cluster.local.switch_over(cluster)
        response = cluster.call_api("history")
        assert (response["outcome"], response["cluster"]) == ("ok", cluster.id)
        completed, moved, accepted, first = response["entries"]
        assert (accepted["rule"], accepted["kind"], accepted["term"]) == ("failover", "update", 1)
        at_ms = int(datetime.fromisoformat(completed["at"]).timestamp()) * 1000
        assert response["message"] == f"{format_time(at_ms)}: {completed['message']}"
        assert (completed["rule"], completed["kind"], completed["term"]) == ("R020", "update", 2)
        assert (moved["rule"], moved["kind"], moved["term"]) == ("R020", "grant", 2)
        assert moved["message"] == (
            f"n2 gets {cluster.public_ip} (eip): an operator requested it (request ops-1)"
        )
        assert (first["rule"], first["term"], first["resource"]) == ("R050", 1, "eip")
        assert completed["at"] > moved["at"] > first["at"]

    def test_history_with_a_limit_makes_one_query(self, aws: AwsEmulator, cluster: Cluster) -> None:
        cluster.settle_on_n1()
        cluster.local.switch_over(cluster)
        since = aws.journal.now()
        response = cluster.call_api("history", limit=1)
        assert [entry["term"] for entry in response["entries"]] == [2]
        operations = [call.operation for call in cluster.calls(since, "Api")]
        assert operations == ["GetItem", "Query"]

    def test_pages_return_each_entry_once_despite_equal_times_and_new_entries(
        self, local: LocalArbiter, cluster: Cluster
    ) -> None:
        local.settle_on_n1(cluster)
        for name in ("*", "a", "a-b", "b", "c"):
            entry = HistoryEntry(cluster.id, 9, name, 0, local.now_ms + 1, "note", name, "")
            local.arbiter.store.append_history(entry)
        pages = [local.query("history", cluster, limit=2)]
        local.wait(1)
        local.query("silence", cluster, minutes=5)
        while token := pages[-1]["next_token"]:
            pages.append(local.query("history", cluster, limit=2, next_token=token))
        resources = [[entry["resource"] for entry in page["entries"]] for page in pages]
        assert resources == [["c", "b"], ["a-b", "a"], ["*", "eip"]]

    def test_history_with_an_invalid_token_is_refused(self, local: LocalArbiter) -> None:
        with pytest.raises(RefusedError, match="next_token is"):
            local.dispatch({"action": "history", "cluster": "web", "next_token": "state"})

    def test_history_of_an_unknown_cluster_is_refused(self, local: LocalArbiter) -> None:
        with pytest.raises(RefusedError, match="unknown cluster 'nowhere'"):
            local.dispatch({"action": "history", "cluster": "nowhere"})


class TestPlan:
    def plan(self, local: LocalArbiter, cluster: Cluster) -> dict[str, Any]:
        (address,) = local.query("doctor", cluster)["failovers"]
        return dict(address)

    def test_plan_for_the_active_node_predicts_the_failover_and_changes_nothing(
        self, aws: AwsEmulator, cluster: Cluster
    ) -> None:
        cluster.settle_on_n1()
        cluster.send(cluster.runs("n1", for_ms=0))
        cluster.send(cluster.stands_by("n2"))
        before, since = cluster.table(), aws.journal.now()
        response = cluster.call_api("doctor")
        (address,) = response["failovers"]
        assert (address["from"], address["to"], address["rule"]) == ("n1", "n2", "R070")
        moves = f"{cluster.public_ip} (eip) moves to n2"
        assert address["message"] == f"If n1 fails now, {moves}; Pacemaker starts eip on n2."
        assert address["reasons"] == []
        assert cluster.table() == before
        assert cluster.moves(since) == []

    def test_plan_matches_the_actual_failover(self, cluster: Cluster, local: LocalArbiter) -> None:
        local.settle_on_n1(cluster)
        planned = self.plan(local, cluster)
        local.deliver(local.time_out_n1(cluster))
        assert (planned["to"], planned["rule"]) == (cluster.holder, cluster.address.rule)
        assert cluster.holder == "n2"

    def test_plan_gives_the_reason_when_no_node_can_take_over(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        resources = {"eip": ResourceState("stopped", 0, could_run=False)}
        local.deliver(cluster.stands_by("n2", health_failures=("disk full",), resources=resources))
        address = self.plan(local, cluster)
        assert (address["to"], address["rule"]) == (None, "R999")
        assert address["reasons"] == ["n2 is unhealthy: its agent reports “disk full”"]

    def test_plan_excludes_a_standby_node_that_a_peer_just_lost(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        local.deliver(cluster.runs("n1", lost=("n2",)), after_seconds=3)  # n1 lost contact 2 s ago.
        address = self.plan(local, cluster)
        lost = "n2 has not reported since n1 lost contact with it"
        assert (address["to"], address["reasons"]) == (None, [lost])

    def test_plan_warns_when_the_ec2_dry_run_failed(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        local.deliver(cluster.stands_by("n2"))
        reason = "n2 cannot get the floating IP: an EC2 dry run failed with UnauthorizedOperation"
        cluster.aws.faults.set(
            "error", operation="AssociateAddress", code="UnauthorizedOperation", status=403
        )
        address = self.plan(local, cluster)
        assert (address["to"], address["reasons"]) == ("n2", [reason])
        assert f"moves to n2, but {reason}; " in address["message"]

    def test_plan_chooses_the_standby_node_with_the_lower_instance_id(
        self, new_cluster: Callable[..., Cluster], local: LocalArbiter
    ) -> None:
        cluster = new_cluster(3)
        local.settle_on_n1(cluster)
        assert self.plan(local, cluster)["to"] == min("n2", "n3", key=cluster.instance)
