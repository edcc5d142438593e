"""An address that has lost its tag remains a problem until an operator removes it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.local_reconciler import HEALTHY_GAUGES, LocalReconciler
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import CLUSTER_TAG

pytestmark = pytest.mark.usefixtures("each_store")

HOUR_SECONDS = 3600


@pytest.fixture
def after_tag_removal(aws: AwsEmulator, local_reconciler: LocalReconciler) -> LocalReconciler:
    """Return a cluster whose address lost its tag after the reconciler had checked it."""
    local_reconciler.send_heartbeats()
    local_reconciler.run_once(1)
    set_tag(aws, local_reconciler, present=False)
    return local_reconciler


def set_tag(aws: AwsEmulator, local_reconciler: LocalReconciler, *, present: bool) -> None:
    ec2, tag = aws.client("ec2", "inspector"), {"Key": CLUSTER_TAG}
    allocation_id = local_reconciler.cluster.world.addresses["eip"].allocation_id
    if present:
        tagged = {**tag, "Value": local_reconciler.cluster.id}
        ec2.create_tags(Resources=[allocation_id], Tags=[tagged])
    else:
        ec2.delete_tags(Resources=[allocation_id], Tags=[tag])


def report_without_resource(local_reconciler: LocalReconciler) -> None:
    """Send reports from both nodes whose agents no longer follow the resource."""
    for name in ("n1", "n2"):
        report = local_reconciler.cluster.stands_by(name)
        local_reconciler.local.deliver(replace(report, resources={}))


def test_untagged_cluster_without_reports_is_down_until_it_leaves(
    after_tag_removal: LocalReconciler,
) -> None:
    for seconds in (60, 60, 2 * HOUR_SECONDS):
        assert after_tag_removal.run_once(seconds) == {"clusters": 1, "not_ready": 1}
    assert "Problem Resolved" not in after_tag_removal.notifier.kinds
    assert after_tag_removal.gauges[-1]["Down"] == 1
    after_tag_removal.local.call_api({"action": "leave", "cluster": after_tag_removal.cluster.id})
    after_tag_removal.run_once()
    assert after_tag_removal.notifier.kinds[-1] == "Problem Resolved"
    assert after_tag_removal.gauges[-1] == HEALTHY_GAUGES
    after_tag_removal.run_once()  # The cluster stays listed until a run finds nothing to send.
    assert after_tag_removal.reconciler.fleet_store.list_cluster_ids() == frozenset()


def test_problem_ends_when_the_address_is_tagged_again(
    aws: AwsEmulator, after_tag_removal: LocalReconciler
) -> None:
    after_tag_removal.run_once(2 * HOUR_SECONDS)
    set_tag(aws, after_tag_removal, present=True)
    cluster = after_tag_removal.cluster
    after_tag_removal.run_after_reports(cluster.runs("n1"), cluster.stands_by("n2"))
    assert after_tag_removal.problems == ""


def test_alert_stays_open_when_agents_no_longer_follow_the_resource(
    after_tag_removal: LocalReconciler,
) -> None:
    """The Ansible role derives the agents' resources from the tags."""
    for _ in range(2):
        after_tag_removal.local.wait(120)
        after_tag_removal.send_heartbeats()
        after_tag_removal.run_once(1)
    assert after_tag_removal.notifier.kinds == ["Problem Opened"]
    for seconds in (1, 2 * HOUR_SECONDS):
        after_tag_removal.local.wait(seconds)
        report_without_resource(after_tag_removal)
        assert after_tag_removal.run_once(1)["not_ready"] == 1
    assert "Problem Resolved" not in after_tag_removal.notifier.kinds
    assert "remove-ip" in " ".join(each.instruction for each in after_tag_removal.health.problems)


@pytest.mark.slow
def test_untagged_address_remains_a_problem_while_its_resource_runs(
    after_tag_removal: LocalReconciler,
) -> None:
    for _ in range(3):
        after_tag_removal.local.wait(HOUR_SECONDS)
        after_tag_removal.send_heartbeats()
        assert after_tag_removal.run_once(1)["not_ready"] == 1
