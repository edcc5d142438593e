"""What `test_overlay_ip_errors.py` shares with other tests."""

from __future__ import annotations

from dataclasses import replace

from eip_arbiter.aws.ec2 import Providers
from eip_arbiter.reconciler.loop import Reconciler

from tests.support.cluster_driver import Cluster
from tests.support.fake_notifier import RecordingMailer, RecordingNotifier
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import (
    IsolatedFleetStore,
    SingleClusterEc2,
)

VIP = "10.99.0.10"


def route_to_n1(routing: LocalArbiter, cluster: Cluster) -> tuple[str, ...]:
    """Move the overlay IP to n1, and return the IDs of its route tables."""
    routing.deliver(cluster.stands_by("n2"))
    routing.deliver(cluster.claims("n1", lost=()))
    assert set(cluster.world.route_targets("eip").values()) == {"n1"}
    return cluster.world.overlays["eip"].tables


def fail_over(routing: LocalArbiter, cluster: Cluster, after_seconds: float = 5) -> None:
    routing.deliver(cluster.stands_by("n1"), after_seconds=after_seconds)
    routing.deliver(cluster.claims("n2", lost=()))


def build_reconciler(cluster: Cluster, routing: LocalArbiter) -> Reconciler:
    routing.arbiter = replace(routing.arbiter, notifier=RecordingNotifier())
    providers = routing.arbiter.providers
    assert isinstance(providers, Providers)
    return Reconciler(
        arbiter=routing.arbiter,
        ec2=SingleClusterEc2(routing.ec2, cluster.id, providers),
        fleet_store=routing.memory_store
        or IsolatedFleetStore(routing.dynamodb, cluster.table_name),
        gauges=lambda _: None,
        mailer=RecordingMailer(),
        sleep=lambda _: None,
    )
