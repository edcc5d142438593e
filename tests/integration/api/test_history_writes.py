"""Tests history entries that share a millisecond, or whose first write fails."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_arbiter.arbitration.notifications import PROBLEM_OPENED
from eip_arbiter.aws.ec2 import Ec2
from eip_contract.history import HistoryEntry

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler
from tests.support.stack_fixtures import NewCluster
from tools.lab.emulator.cloud import AwsEmulator


def list_rules(local: LocalArbiter, cluster: Cluster) -> list[str]:
    return [entry["rule"] for entry in local.query("history", cluster)["entries"]]


def throttle_history_writes(aws: AwsEmulator) -> None:
    aws.faults.set("throttle", service="dynamodb", principal="local", operation="PutItem")


def check_without_n2(scheduled: LocalReconciler) -> None:
    scheduled.run_after_reports(scheduled.cluster.runs("n1", lost=("n2",)))


def raise_alert(local: LocalArbiter, cluster: Cluster) -> LocalReconciler:
    """Run the reconciler until it sends an alert."""
    scheduled = LocalReconciler(local, cluster)
    for _ in range(10):
        check_without_n2(scheduled)
        if any(each.detail_type == PROBLEM_OPENED for each in scheduled.notifier.records):
            return scheduled
    pytest.fail("no alert was sent")


# Each store has its own code for this case, so DynamoDB must not wait for the nightly tests.
@pytest.mark.parametrize("each_store", ["memory", "dynamodb"], indirect=True)
@pytest.mark.usefixtures("each_store")
class TestSameMillisecond:
    def test_alert_and_its_silence_are_both_kept(
        self, local: LocalArbiter, cluster: Cluster
    ) -> None:
        local.settle_on_n1(cluster)
        raise_alert(local, cluster)
        # Unlike `call_api`, this does not advance the clock.
        local.dispatch({"action": "silence", "cluster": cluster.id, "minutes": 5})
        assert list_rules(local, cluster)[:2] == ["silence", "problem"]

    def test_each_entry_is_kept_once_although_its_write_is_repeated(
        self, local: LocalArbiter, cluster: Cluster
    ) -> None:
        local.settle_on_n1(cluster)
        entry = HistoryEntry(cluster.id, 9, "*", 0, local.now_ms + 1, "update", "", {})
        for message in "abcabc":
            local.arbiter.store.append_history(replace(entry, message=message))
        entries = local.query("history", cluster)["entries"]
        assert [each["message"] for each in entries if each["kind"] != "grant"] == ["c", "b", "a"]


@pytest.mark.slow
class TestFailedWrite:
    def test_alert_is_sent_at_once_and_the_next_run_writes_its_entry(
        self, aws: AwsEmulator, local: LocalArbiter, cluster: Cluster
    ) -> None:
        local.settle_on_n1(cluster)
        throttle_history_writes(aws)
        scheduled = raise_alert(local, cluster)
        alerted_at_ms = local.now_ms
        assert "problem" not in list_rules(local, cluster)
        aws.faults.clear()
        check_without_n2(scheduled)
        check_without_n2(scheduled)
        entries = local.fleet.read_history(cluster.id, 10)
        assert [each.at_ms for each in entries if each.rule == "problem"] == [alerted_at_ms]
        assert scheduled.last_check.unsent_entries == ()

    def test_one_failed_write_leaves_the_entries_of_all_clusters_to_the_next_run(
        self, aws: AwsEmulator, local: LocalArbiter, new_cluster: NewCluster
    ) -> None:
        clusters = [new_cluster() for _ in range(3)]
        for cluster in clusters:
            local.settle_on_n1(cluster)
        scheduled = LocalReconciler(local, clusters[0])
        scheduled.reconciler = replace(scheduled.reconciler, ec2=Ec2(local.ec2))
        throttle_history_writes(aws)
        scheduled.run_once(600)
        alerts = [each for each in scheduled.notifier.records if each.detail_type == PROBLEM_OPENED]
        assert {each.detail["cluster_id"] for each in alerts} >= {each.id for each in clusters}
        assert str(local.telemetry).count("History write failed") == 1
        aws.faults.clear()
        scheduled.run_once()
        assert [list_rules(local, each).count("problem") for each in clusters] == [1, 1, 1]

    def test_silence_reports_no_success_and_can_be_repeated(
        self, aws: AwsEmulator, local: LocalArbiter, cluster: Cluster
    ) -> None:
        local.settle_on_n1(cluster)
        request = {"action": "silence", "cluster": cluster.id, "minutes": 5}
        throttle_history_writes(aws)
        assert local.call_api(request)["outcome"] == "unknown"
        aws.faults.clear()
        assert local.call_api(request)["outcome"] == "ok"
        assert list_rules(local, cluster).count("silence") == 1

    def test_leave_keeps_its_entry(
        self, aws: AwsEmulator, local: LocalArbiter, cluster: Cluster
    ) -> None:
        local.settle_on_n1(cluster)
        local.wait(3_600)
        throttle_history_writes(aws)
        assert local.call_api({"action": "leave", "cluster": cluster.id})["outcome"] == "removed"
        assert list_rules(local, cluster)[0] == "leave"
