"""Tests for partitions that coincide with fencing or with an outage of the arbiter."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_contract.address import Location, Phase
from eip_contract.report import FencingState, NodeReport

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.moves import ASSOCIATE

pytestmark = pytest.mark.usefixtures("each_store", "_settled")


@pytest.fixture
def _settled(cluster: Cluster, local: LocalArbiter) -> None:
    local.settle_on_n1(cluster)
    # The IP's last move must precede the partition, or n1 would get extra time to reconnect.
    local.wait_while_reporting(cluster, cluster.instance("n1"), 60)
    local.deliver(cluster.runs("n1"))


def runs_alone(cluster: Cluster, node: str, fencing: str = "") -> NodeReport:
    """Build the report of a node that runs the service, and has long been without its peer."""
    peer = "n2" if node == "n1" else "n1"
    report = cluster.runs(
        node,
        lost=(peer,),
        pending_claims=() if node == cluster.holder else ("eip",),
        public_ips=(cluster.public_ip,) if node == cluster.world.holder() else (),
        next_report_within_ms=1_000,
    )
    states = {peer: FencingState(fencing)} if fencing else {}
    return replace(report, suspects={peer: 60_000}, fencing=states)


def run_partition(cluster: Cluster, seconds: int, n1_shows: str = "", n2_shows: str = "") -> None:
    """Deliver both nodes' reports, each with the fencing state that the node shows for its peer."""
    for _ in range(seconds):
        cluster.local.deliver(runs_alone(cluster, "n2", n2_shows), 0.5)
        cluster.local.deliver(runs_alone(cluster, "n1", n1_shows), 0.5)


def test_fenced_holder_loses_the_ip_and_does_not_get_it_back(cluster: Cluster) -> None:
    run_partition(cluster, 4, n1_shows="failed", n2_shows="clean")
    run_partition(cluster, 4, n1_shows="clean", n2_shows="clean")
    address = cluster.address
    assert (cluster.world.holder(), address.decision.term, address.decision.rule) == (
        "n2",
        2,
        "fenced",
    )


def test_mutual_fencing_does_not_move_the_ip(cluster: Cluster) -> None:
    run_partition(cluster, 5, n1_shows="clean", n2_shows="clean")
    assert cluster.address.decision.term == 1


@pytest.mark.slow_after_first
@pytest.mark.parametrize("outage_seconds", [2.5, 12, 60])
@pytest.mark.parametrize("has_responded", [False, True])
def test_outage_of_the_arbiter_does_not_count_as_silence(
    cluster: Cluster, local: LocalArbiter, outage_seconds: float, has_responded: bool
) -> None:
    local.deliver(runs_alone(cluster, "n2"))
    run_partition(cluster, 2 if has_responded else 0)
    local.wait(outage_seconds)
    for _ in range(4):  # The claimant reports more often, so its reports arrive first.
        local.deliver(runs_alone(cluster, "n2"), 0.5)
    run_partition(cluster, 1)
    assert cluster.address.decision.term == 1


def test_holder_survives_a_second_outage_if_it_has_reported_in_between(
    cluster: Cluster, local: LocalArbiter
) -> None:
    for _ in range(3):
        run_partition(cluster, 1)
        local.wait(12)
    run_partition(cluster, 1)
    assert cluster.address.decision.term == 1


def test_backlog_of_delayed_reports_does_not_count_as_silence(
    cluster: Cluster, local: LocalArbiter
) -> None:
    run_partition(cluster, 2)
    began_at_ms = local.now_ms
    local.wait(60)
    # The only report of n1 in the backlog is too old to count, and must not end its grace period.
    for node, second in (("n2", 1), ("n2", 40), ("n1", 1), ("n2", 59)):
        local.wait(0.5)
        local.arbiter.on_report(runs_alone(cluster, node), began_at_ms + 1_000 * second)
    run_partition(cluster, 1)
    assert cluster.address.decision.term == 1


@pytest.mark.slow_after_first
@pytest.mark.parametrize("interval_seconds", [1, 2.5, 4])
@pytest.mark.parametrize("has_responded", [False, True])
def test_arbiter_that_receives_only_some_reports_still_fails_over(
    cluster: Cluster, local: LocalArbiter, interval_seconds: float, has_responded: bool
) -> None:
    run_partition(cluster, 2 if has_responded else 0)
    for _ in range(4):
        local.deliver(runs_alone(cluster, "n2"), interval_seconds)
    assert cluster.world.holder() == "n2"


def test_ip_that_was_moved_to_the_claimant_is_adopted_without_another_move(
    cluster: Cluster, local: LocalArbiter
) -> None:
    run_partition(cluster, 2)
    local.wait(60)
    cluster.world.associate("n2")
    local.clear_records()
    run_partition(cluster, 2)
    address = cluster.address
    assert (cluster.holder, address.decision.rule, address.decision.phase) == (
        "n2",
        "already-moved",
        Phase.SETTLED,
    )
    assert address.observed.location == Location(cluster.world.nodes["n2"].interface_id)
    assert ASSOCIATE not in local.calls.made


def test_wrong_metadata_of_a_claimant_does_not_prevent_the_move(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.deliver(cluster.stands_by("n1"), 60)
    local.deliver(cluster.claims("n2", lost=(), public_ips=(cluster.public_ip,)))
    assert cluster.world.holder() == "n2"


def test_split_brain_has_one_history_entry_for_its_beginning_and_one_for_its_end(
    cluster: Cluster, local: LocalArbiter
) -> None:
    run_partition(cluster, 3)
    assert cluster.address.decision.split_brain_claimant == cluster.instance("n2")
    local.deliver(cluster.stands_by("n2"))
    assert cluster.address.decision.split_brain_claimant is None
    assert [entry["rule"]["S"] for entry in cluster.history("update")] == [
        "split-brain",
        "split-brain-ended",
    ]
