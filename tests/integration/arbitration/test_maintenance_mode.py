"""Tests for the IP of a cluster in maintenance mode, in which Pacemaker monitors nothing."""

from __future__ import annotations

from dataclasses import replace

from eip_contract.report import NodeReport

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler


def with_maintenance_mode(report: NodeReport) -> NodeReport:
    return replace(report, pacemaker=replace(report.pacemaker, state="maintenance"))


def test_manually_moved_ip_stays_until_maintenance_ends_and_is_not_down(
    local_reconciler: LocalReconciler,
) -> None:
    cluster, local = local_reconciler.cluster, local_reconciler.local
    cluster.world.associate("n2")
    for _ in range(8):
        local.deliver(with_maintenance_mode(cluster.runs("n1", public_ips=())), after_seconds=9)
        local.deliver(with_maintenance_mode(cluster.report("n2", public_ips=(cluster.public_ip,))))
    local_reconciler.run_once(1)
    assert cluster.world.holder() == "n2"
    assert local.query("status", cluster)["state"] != "down"
    local.deliver(cluster.runs("n1", public_ips=()))
    assert cluster.world.holder() == "n1"


def test_ip_of_a_clone_fails_over_in_maintenance_mode(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    local.deliver(with_maintenance_mode(cluster.runs("n1")))
    for _ in range(4):
        claim = cluster.claims("n2", state="started", for_ms=60_000)
        local.deliver(with_maintenance_mode(claim), after_seconds=1)
    assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")
