"""An overlay address: a route in each of several tables, moved by the same decisions."""

from __future__ import annotations

from typing import Any

import pytest
from botocore.exceptions import ClientError
from eip_arbiter.decision.models import Phase
from integration.conftest import NewCluster
from support.cluster_driver import Cluster
from support.local_arbiter import Local

from lab.embedded.cloud import EmbeddedAws

VIP = "10.99.0.10"


@pytest.fixture
def cluster(new_cluster: NewCluster) -> Cluster:
    return new_cluster(resources=(), overlays={"eip": VIP})


def test_every_table_leads_to_the_node_that_claims(cluster: Cluster, routing: Local) -> None:
    routing.hear(cluster.stands_by("n1"))
    routing.hear(cluster.claims("n2", lost=()))
    address = cluster.address
    assert (address.holder, address.phase) == (cluster.instance("n2"), Phase.SETTLED)
    assert set(cluster.world.leads_to("eip").values()) == {"n2"}
    assert len(cluster.world.leads_to("eip")) == 3


def test_late_descriptions_neither_keep_a_move_waiting_nor_hide_one(
    aws: EmbeddedAws, cluster: Cluster, routing: Local
) -> None:
    routing.hear(cluster.stands_by("n2"))
    routing.hear(cluster.claims("n1", lost=()))
    aws.faults.describe_as_of = aws.journal.now()
    for to, other in (("n2", "n1"), ("n1", "n2")):
        routing.hear(cluster.stands_by(other), after_seconds=5)
        routing.hear(cluster.claims(to, lost=()))
        assert set(cluster.world.leads_to("eip").values()) == {to}
        assert cluster.address.phase is Phase.SETTLED


def test_a_late_description_of_one_table_does_not_leave_it_out_of_a_move(
    aws: EmbeddedAws, cluster: Cluster, routing: Local
) -> None:
    routing.hear(cluster.stands_by("n2"))
    routing.hear(cluster.claims("n1", lost=()))
    table = cluster.world.overlays["eip"].tables[0]
    for node in ("n2", "n1"):  # by hand; EC2 tells of the first change for a while
        routing.ec2.replace_route(
            RouteTableId=table,
            DestinationCidrBlock=f"{VIP}/32",
            NetworkInterfaceId=cluster.world.nodes[node].interface_id,
        )
        aws.faults.describe_as_of = aws.faults.describe_as_of or aws.journal.now()
    routing.hear(cluster.stands_by("n1"), after_seconds=5)
    routing.hear(cluster.claims("n2", lost=()))
    assert set(cluster.world.leads_to("eip").values()) == {"n2"}
    assert cluster.address.phase is Phase.SETTLED


def refuse(local: Local, table: str) -> list[str]:
    """EC2 says no to changes of this table; returns the tables that it was asked for."""
    asked: list[str] = []

    def answer(params: dict[str, Any], **_more: Any) -> None:
        asked.append(params["RouteTableId"])
        if params["RouteTableId"] == table:
            error = {
                "Error": {"Code": "UnauthorizedOperation", "Message": "no"},
                "ResponseMetadata": {"HTTPStatusCode": 403},
            }
            raise ClientError(error, "ReplaceRoute")  # type: ignore[arg-type]

    local.ec2.meta.events.register("provide-client-params.ec2.ReplaceRoute", answer)
    return asked


def test_a_table_that_was_missed_is_called_for_alone_once_ec2_tells_of_the_others(
    cluster: Cluster, routing: Local
) -> None:
    tables = cluster.world.overlays["eip"].tables
    routing.hear(cluster.stands_by("n1"))
    asked = refuse(routing, tables[1])
    routing.hear(cluster.claims("n2", lost=()))
    assert cluster.address.phase is Phase.MOVING, "it is not settled while one table is missing"
    assert sorted(asked) == sorted(tables)
    assert tables[1] in str(routing.told)
    asked.clear()
    routing.hear(cluster.claims("n2", lost=()), after_seconds=3)
    assert sorted(asked) == sorted(tables), "what EC2 tells may be from before the grant"
    asked.clear()
    routing.hear(cluster.claims("n2", lost=()), after_seconds=15)
    assert asked == [tables[1]]
