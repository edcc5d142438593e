"""An overlay IP is a route in each of several tables. It moves like an Elastic IP."""

from __future__ import annotations

import pytest
from eip_contract.address import Phase

from tests.support.arbiter.overlay_ip import deny_route_changes
from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.stack_fixtures import NewCluster
from tools.lab.emulator.cloud import AwsEmulator

VIP = "10.99.0.10"


@pytest.fixture
def cluster(new_cluster: NewCluster) -> Cluster:
    return new_cluster(resources=(), overlays={"eip": VIP})


@pytest.mark.slow
def test_all_route_tables_point_to_the_claiming_node(
    cluster: Cluster, routing: LocalArbiter
) -> None:
    routing.deliver(cluster.stands_by("n1"))
    routing.deliver(cluster.claims("n2", lost=()))
    address = cluster.address
    assert (address.decision.holder, address.decision.phase) == (
        cluster.instance("n2"),
        Phase.SETTLED,
    )
    assert set(cluster.world.route_targets("eip").values()) == {"n2"}
    assert len(cluster.world.route_targets("eip")) == 3


@pytest.mark.slow
def test_stale_describe_results_neither_delay_nor_skip_a_move(
    aws: AwsEmulator, cluster: Cluster, routing: LocalArbiter
) -> None:
    routing.deliver(cluster.stands_by("n2"))
    routing.deliver(cluster.claims("n1", lost=()))
    aws.faults.describe_as_of = aws.journal.now()
    for target, other in (("n2", "n1"), ("n1", "n2")):
        routing.deliver(cluster.stands_by(other), after_seconds=5)
        routing.deliver(cluster.claims(target, lost=()))
        assert set(cluster.world.route_targets("eip").values()) == {target}
        assert cluster.address.decision.phase is Phase.SETTLED


@pytest.mark.slow
def test_stale_describe_result_for_one_table_does_not_exclude_it_from_a_move(
    aws: AwsEmulator, cluster: Cluster, routing: LocalArbiter
) -> None:
    routing.deliver(cluster.stands_by("n2"))
    routing.deliver(cluster.claims("n1", lost=()))
    table = cluster.world.overlays["eip"].tables[0]
    # Change the route manually twice. EC2 keeps describing the first change for a while.
    for node in ("n2", "n1"):
        routing.ec2.replace_route(
            RouteTableId=table,
            DestinationCidrBlock=f"{VIP}/32",
            NetworkInterfaceId=cluster.world.nodes[node].interface_id,
        )
        aws.faults.describe_as_of = aws.faults.describe_as_of or aws.journal.now()
    routing.deliver(cluster.stands_by("n1"), after_seconds=5)
    routing.deliver(cluster.claims("n2", lost=()))
    assert set(cluster.world.route_targets("eip").values()) == {"n2"}
    assert cluster.address.decision.phase is Phase.SETTLED


@pytest.mark.slow
def test_only_the_failed_table_is_retried_once_describe_results_are_current(
    cluster: Cluster, routing: LocalArbiter
) -> None:
    tables = cluster.world.overlays["eip"].tables
    routing.deliver(cluster.stands_by("n1"))
    called_tables = deny_route_changes(routing, tables[1])
    routing.deliver(cluster.claims("n2", lost=()))
    assert cluster.address.decision.phase is Phase.MOVING, (
        "the move is unfinished until all tables change"
    )
    assert sorted(called_tables) == sorted(tables)
    assert tables[1] in str(routing.telemetry)
    called_tables.clear()
    routing.deliver(cluster.claims("n2", lost=()), after_seconds=3)
    assert sorted(called_tables) == sorted(tables), "EC2's data may predate the grant"
    called_tables.clear()
    routing.deliver(cluster.claims("n2", lost=()), after_seconds=15)
    assert called_tables == [tables[1]]
