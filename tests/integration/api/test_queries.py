"""Tests for `history`, via Lambda and in the test process."""

from __future__ import annotations

from datetime import datetime

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.text import format_time, format_timestamp
from eip_contract.history import HistoryEntry

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tools.lab.emulator.cloud import AwsEmulator


def test_timestamp_is_formatted_in_utc_with_milliseconds() -> None:
    assert format_timestamp(1_795_352_400_041) == "2026-11-22T13:00:00.041Z"


class TestHistory:
    @pytest.mark.slow
    def test_entries_are_newest_first_with_rule_and_message(self, cluster: Cluster) -> None:
        cluster.settle_on_n1()
        cluster.local.switch_over(cluster)
        response = cluster.call_api("history")
        assert (response["outcome"], response["cluster"]) == ("ok", cluster.id)
        completed, moved, accepted, first = response["entries"]
        assert (accepted["rule"], accepted["kind"], accepted["term"]) == ("failover", "update", 1)
        at_ms = int(datetime.fromisoformat(completed["at"]).timestamp()) * 1000
        assert response["message"] == f"{format_time(at_ms)}: {completed['message']}"
        assert (completed["rule"], completed["kind"], completed["term"]) == (
            "request-ended",
            "update",
            2,
        )
        assert (moved["rule"], moved["kind"], moved["term"]) == ("failover-request", "grant", 2)
        assert moved["message"] == (
            f"n2 gets {cluster.public_ip} (eip): an operator requested it (request ops-1)"
        )
        assert (first["rule"], first["term"], first["resource"]) == ("no-active-node", 1, "eip")
        assert completed["at"] > moved["at"] > first["at"]

    @pytest.mark.slow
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
            entry = HistoryEntry(cluster.id, 9, name, 0, local.now_ms + 1, "note", name, {})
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
