"""What EC2, tags and rights can do to overlay addresses, and what that must not do to others."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from eip_arbiter.aws.ec2 import Ec2, Providers
from eip_arbiter.decision.models import Phase
from eip_arbiter.ports import Ec2Error
from eip_arbiter.reconciler.loop import Reconciler
from eip_contract.report import NodeReport
from integration.conftest import NewCluster, moving_routes
from integration.routes.test_overlay_ip import refuse
from support.cluster_driver import Cluster
from support.local_arbiter import Local, client
from support.local_reconciler import Forgetful, Heard, OnlyOne, writable

from lab.embedded.cloud import EmbeddedAws

pytestmark = pytest.mark.long

VIP = "10.99.0.10"
DECLARED = f"eip-arbiter:route:{VIP}/32"


@pytest.fixture
def overlaid(new_cluster: NewCluster) -> Cluster:
    return new_cluster(resources=(), overlays={"eip": VIP})


@pytest.fixture
def ec2(aws: EmbeddedAws) -> Any:
    return aws.client("ec2", "looks")


def settle(routing: Local, cluster: Cluster) -> tuple[str, ...]:
    """The address is on n1; returns its tables."""
    routing.hear(cluster.stands_by("n2"))
    routing.hear(cluster.claims("n1", lost=()))
    assert set(cluster.world.leads_to("eip").values()) == {"n1"}
    return cluster.world.overlays["eip"].tables


def fail_over(routing: Local, cluster: Cluster, after_seconds: float = 5) -> None:
    routing.hear(cluster.stands_by("n1"), after_seconds=after_seconds)
    routing.hear(cluster.claims("n2", lost=()))


def watch_of(cluster: Cluster, routing: Local) -> Reconciler:
    routing.arbiter = replace(routing.arbiter, notifier=Heard())
    providers = routing.arbiter.providers
    assert isinstance(providers, Providers)
    return Reconciler(
        arbiter=routing.arbiter,
        ec2=OnlyOne(routing.ec2, cluster.id, providers),
        fleet_store=Forgetful(routing.dynamodb, cluster.table_name),
        gauges=lambda _: None,
    )


def denied_role(aws: EmbeddedAws) -> Callable[[Config], Any]:
    """Clients whose role may not be assumed any more."""

    def deny(**_: Any) -> None:
        error = {"Error": {"Code": "AccessDenied", "Message": "not authorized: sts:AssumeRole"}}
        status = {"ResponseMetadata": {"HTTPStatusCode": 403}}
        raise ClientError({**error, **status}, "AssumeRole")  # type: ignore[typeddict-item]

    def make(config: Config) -> Any:
        made = client(aws, "ec2", config)
        made.meta.events.register("provide-client-params.ec2.*", deny)
        return made

    return make


def test_where_ec2_does_not_tell_of_tags_no_route_is_made(
    aws: EmbeddedAws, ec2: Any, overlaid: Cluster, routing: Local
) -> None:
    taken_out, *others = settle(routing, overlaid)
    ec2.delete_tags(Resources=[taken_out], Tags=[{"Key": DECLARED}])
    ec2.delete_route(RouteTableId=taken_out, DestinationCidrBlock=f"{VIP}/32")
    aws.faults.set("slow", service="ec2", operation="DescribeRouteTables", seconds=0.7)
    fail_over(routing, overlaid)
    assert overlaid.world.leads_to("eip") == {taken_out: "", **dict.fromkeys(others, "n2")}


def test_a_throttled_look_keeps_no_move_back(
    aws: EmbeddedAws, overlaid: Cluster, routing: Local
) -> None:
    settle(routing, overlaid)
    aws.faults.set("throttle", service="ec2", operation="DescribeRouteTables")
    fail_over(routing, overlaid)
    assert set(overlaid.world.leads_to("eip").values()) == {"n2"}


def move_by_the_old_agent(ec2: Any, cluster: Cluster, node: str) -> None:
    there = cluster.world.nodes[node].interface_id
    for table in cluster.world.overlays["eip"].tables:
        ec2.replace_route(
            RouteTableId=table, DestinationCidrBlock=f"{VIP}/32", NetworkInterfaceId=there
        )


@pytest.mark.parametrize(
    ("said", "leads_to"), [({}, "n1"), ({"left": True}, "n2"), ({"followed": ("eip",)}, "n2")]
)
def test_the_watch_does_not_fight_the_old_agent_on_the_way_in_or_out(
    ec2: Any, overlaid: Cluster, routing: Local, said: dict[str, Any], leads_to: str
) -> None:
    """The holder's last word is still a fresh claim when the old agent has moved the routes."""
    settle(routing, overlaid)
    routing.hear(replace(overlaid.report("n1", state="started"), **said), after_seconds=60)
    move_by_the_old_agent(ec2, overlaid, "n2")
    routing.wait(8)
    watch_of(overlaid, routing).run()
    assert set(overlaid.world.leads_to("eip").values()) == {leads_to}


def test_a_move_that_is_stuck_is_not_resumed_once_the_cluster_has_left(
    ec2: Any, overlaid: Cluster, routing: Local
) -> None:
    refuse(routing, settle(routing, overlaid)[0])
    fail_over(routing, overlaid)
    assert overlaid.address.phase is Phase.MOVING
    for node, state in (("n2", "started"), ("n1", "stopped")):
        routing.hear(replace(overlaid.report(node, state=state), left=True), after_seconds=5)
    move_by_the_old_agent(ec2, overlaid, "n1")
    routing.wait(3600)
    watch_of(overlaid, routing).run()
    assert set(overlaid.world.leads_to("eip").values()) == {"n1"}


def test_an_address_that_is_tagged_for_another_cluster_leaves(
    ec2: Any, overlaid: Cluster, routing: Local, monkeypatch: pytest.MonkeyPatch
) -> None:
    tables = settle(routing, overlaid)
    watch = watch_of(overlaid, routing)
    watch.run()
    ec2.create_tags(Resources=list(tables), Tags=[{"Key": DECLARED, "Value": "another"}])
    assert isinstance(routing.arbiter.inventory, Ec2)
    everything = routing.arbiter.inventory.scan_tags()
    monkeypatch.setattr(watch.ec2, "scan_tags", lambda: everything)
    watch.run()
    assert overlaid.snapshot.addresses == {}


def test_tables_that_all_refuse_are_no_denial_of_a_node(
    aws: EmbeddedAws, overlaid: Cluster, routing: Local
) -> None:
    settle(routing, overlaid)
    denied: dict[str, Any] = {"code": "UnauthorizedOperation", "status": 403}
    aws.faults.set("error", service="ec2", operation="ReplaceRoute", **denied)
    fail_over(routing, overlaid)
    address = overlaid.address
    assert (address.phase, address.denied_term) != (Phase.MOVING, address.term)
    # Pacemaker goes back to n1, to which all routes still lead: nothing is to be changed for that.
    routing.hear(overlaid.stands_by("n2"), after_seconds=5)
    for _ in range(6):
        routing.hear(overlaid.claims("n1", lost=()), after_seconds=5)
    assert (overlaid.holder, overlaid.address.phase) == ("n1", Phase.SETTLED)


def test_a_stack_that_moves_no_routes_any_more_says_so_and_moves_elastic_ips(
    aws: EmbeddedAws, new_cluster: NewCluster, routing: Local
) -> None:
    cluster = new_cluster(resources=("eip",), overlays={"vip": VIP})

    def both(report: NodeReport) -> NodeReport:
        state = report.resources["eip"]
        awaiting = ("eip", "vip") if report.awaiting else ()
        return replace(report, resources={"eip": state, "vip": state}, awaiting=awaiting)

    routing.hear(both(cluster.stands_by("n2")))
    routing.hear(both(cluster.claims("n1", lost=())))
    assert set(cluster.world.leads_to("vip").values()) == {"n1"}
    moving_routes(aws, routing, ROUTES="false")
    routing.hear(both(cluster.stands_by("n1")), after_seconds=20)
    routing.hear(both(cluster.claims("n2", lost=())))
    assert cluster.world.holder("eip") == "n2"
    assert "EnableOverlayIps is not true in this stack" in str(routing.told)


def test_a_role_that_cannot_be_assumed_keeps_no_elastic_ip_from_its_node(
    aws: EmbeddedAws, cluster: Cluster, local: Local
) -> None:
    moving_routes(aws, local, denied_role(aws))
    local.hear(cluster.claims("n1", lost=()))
    assert cluster.holder == "n1"
    watch = watch_of(cluster, local)
    local.wait(60)
    assert watch.run()["clusters"] == 1
    assert "Tag scan failed for an address kind kind=route error=AccessDenied" in str(local.told)


def test_of_addresses_that_ec2_does_not_tell_of_nothing_is_believed(
    aws: EmbeddedAws, overlaid: Cluster, routing: Local
) -> None:
    settle(routing, overlaid)
    moving_routes(aws, routing, denied_role(aws))
    watch = watch_of(overlaid, routing)
    writable(watch.fleet_store).save_cluster_ids(frozenset({overlaid.id}))
    routing.wait(90)
    routing.hear(overlaid.stands_by("n1", state="started"))
    routing.hear(overlaid.stands_by("n2"))
    watch.run()
    seen = watch.fleet_store.read_last_check(overlaid.id)
    word = seen.ec2["eip"]
    assert "AccessDenied" in word.describe_error
    assert (word.wrong_location, word.is_untagged) == ("", False), "that would be evidence"
    (found,) = [each.problem for each in seen.alerts.values()]
    assert (found.severity, "AccessDenied" in found.details) == ("warning", True), found.details


def test_all_routes_that_somebody_deleted_are_back_after_one_look(
    ec2: Any, new_cluster: NewCluster, routing: Local
) -> None:
    vips = {f"vip{number}": f"10.99.0.{10 + number}" for number in range(3)}
    cluster = new_cluster(resources=(), overlays=vips)

    def of_all(report: NodeReport) -> NodeReport:
        awaiting = tuple(vips) if report.awaiting else ()
        resources = dict.fromkeys(vips, report.resources["eip"])
        return replace(report, resources=resources, awaiting=awaiting)

    routing.hear(of_all(cluster.stands_by("n2")))
    routing.hear(of_all(cluster.claims("n1", lost=())))
    for name, ip in vips.items():
        for table in cluster.world.overlays[name].tables:
            ec2.delete_route(RouteTableId=table, DestinationCidrBlock=f"{ip}/32")
    runs = cluster.report("n1", state="started", for_ms=600_000, public_ips=())
    routing.wait(90)
    routing.hear(of_all(runs))
    watch_of(cluster, routing).run()
    for name in vips:
        assert set(cluster.world.leads_to(name).values()) == {"n1"}, name


def test_a_dry_run_counts_each_table_and_tells_of_a_limit_as_such(
    aws: EmbeddedAws, overlaid: Cluster, routing: Local
) -> None:
    tables = settle(routing, overlaid)
    address = overlaid.address
    provider = routing.arbiter.providers[address.kind]
    assert len(address.allocation_id.split(",")) == len(tables)
    there = overlaid.world.nodes["n2"].interface_id
    fault = aws.faults.set("throttle", service="ec2", operation="ReplaceRoute", resource=tables[1])
    with pytest.raises(Ec2Error) as inconclusive:
        provider.dry_run(address.allocation_id, there, "")
    assert inconclusive.value.code == "RequestLimitExceeded"
    fault.clear()
    assert provider.dry_run(address.allocation_id, there, "") is None


def test_a_route_that_is_gone_is_not_made_where_the_time_is_over(
    ec2: Any, overlaid: Cluster, routing: Local, monkeypatch: pytest.MonkeyPatch
) -> None:
    gone, *others = settle(routing, overlaid)
    ec2.delete_route(RouteTableId=gone, DestinationCidrBlock=f"{VIP}/32")
    had_time = iter([True])  # for the first call of each table, and not for another one
    monkeypatch.setattr(
        "eip_arbiter.aws.routes.RouteProvider._has_time_for_call", lambda *_: next(had_time, False)
    )
    fail_over(routing, overlaid)
    assert overlaid.world.leads_to("eip") == {gone: "", **dict.fromkeys(others, "n2")}
