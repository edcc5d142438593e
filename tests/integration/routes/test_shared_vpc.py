"""A stack with a `RouteTablesRole` serves its own VPCs, and the shared VPCs of that role."""

from __future__ import annotations

from dataclasses import replace

import pytest
from botocore.exceptions import ClientError
from eip_arbiter.health.checker import HealthChecker
from eip_arbiter.ports import Ec2Error
from eip_arbiter.reconciler.tags import is_outdated

from tests.support.arbiter.overlay_ip_errors import VIP, build_reconciler, fail_over, route_to_n1
from tests.support.local_arbiter import LONG_TIMEOUTS
from tests.support.stack_fixtures import enable_overlay_ips
from tools.lab.emulator.shared_vpcs import OWNER, OWNER_ID, OWNER_ROLE, ROLE_SESSION

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("each_store", "deploy")]
in_memory = pytest.mark.parametrize("each_store", ["memory"], indirect=True)
in_each_vpc = pytest.mark.parametrize("is_shared", [False, True], ids=["own", "shared"])


@pytest.fixture
def deploy(aws, local, monkeypatch):
    """Return a function that starts a new arbiter, which assumes the role as a function does."""
    for name, value in aws.variables(aws.functions.get("Arbitration").spec).items():
        if name.startswith("AWS_") and "LAMBDA" not in name:
            monkeypatch.setenv(name, value)
    monkeypatch.setitem(aws.stack.outputs, "RouteTablesRole", OWNER_ROLE)
    # No result may depend on the speed of the machine.
    monkeypatch.setattr("eip_arbiter.aws.shared_vpc._STS_CONFIG", LONG_TIMEOUTS)
    monkeypatch.setattr("eip_arbiter.aws.ec2.EC2_ROUTE_READ_CONFIG", LONG_TIMEOUTS)
    monkeypatch.setattr("eip_arbiter.aws.routes.EC2_CALL_MS", 120_000)

    def start(*, is_trusted=True):
        monkeypatch.setattr(aws.shared_vpcs, "trusts_arbiter", is_trusted)
        enable_overlay_ips(aws, local, ROUTES_ROLE=OWNER_ROLE)

    start()
    return start


@pytest.fixture
def new_overlay_cluster(new_cluster):
    def create(is_shared):
        cluster = new_cluster(resources=(), overlays={"eip": VIP})
        if is_shared:
            cluster.world.share_vpc()
        return cluster

    return create


def check(local, cluster):
    """Run the reconciler twice while n1 is active, and return its stored result and problems."""
    reconciler = build_reconciler(cluster, local)
    reconciler.fleet_store.save_cluster_ids(frozenset({cluster.id}))
    for _ in range(2):
        local.wait(60)
        local.deliver(cluster.stands_by("n1", state="started"))
        local.deliver(cluster.stands_by("n2"))
        reconciler.run()
    result = reconciler.fleet_store.read_last_check(cluster.id)
    checker = HealthChecker(local.arbiter.policy, local.arbiter.clock)
    return result, checker.check_cluster(cluster.snapshot, result).problems


def list_calls_of_failover(local, cluster):
    """Fail over to n2, and return the EC2 calls up to the last route change, with their callers."""
    since = cluster.aws.journal.now()
    fail_over(local, cluster)
    assert set(cluster.world.route_targets("eip").values()) == {"n2"}
    calls = [
        (c.principal, c.operation) for c in cluster.aws.journal.calls(since=since, service="ec2")
    ]
    return calls[: max(i for i, call in enumerate(calls) if call[1] == "ReplaceRoute") + 1]


def forget_owner(local, cluster):
    """Store the IP as version 0.9.0 does."""
    state, address = cluster.snapshot, cluster.address
    old = replace(address, floating_ip=replace(address.floating_ip, owner_id=""))
    local.arbiter.store.write(state, replace(state, addresses={"eip": old}))
    assert cluster.address.floating_ip.owner_id == ""


def test_own_and_shared_vpc_fail_over_in_one_stack(local, new_overlay_cluster):
    clusters = {"local": new_overlay_cluster(False), ROLE_SESSION: new_overlay_cluster(True)}
    for principal, cluster in clusters.items():
        route_to_n1(local, cluster)
        result, problems = check(local, cluster)
        assert result.dry_runs.at_ms
        assert (result.dry_runs.errors, result.ec2, result.tag_errors) == ({}, {}, ())
        assert not problems
        expected = [(principal, "DescribeRouteTables"), *[(principal, "ReplaceRoute")] * 3]
        assert list_calls_of_failover(local, cluster) == expected


@in_memory
@in_each_vpc
def test_ip_without_stored_owner_fails_over_before_any_check(
    local, deploy, new_overlay_cluster, is_shared
):
    cluster = new_overlay_cluster(is_shared)
    route_to_n1(local, cluster)
    forget_owner(local, cluster)
    deploy()
    principal = ROLE_SESSION if is_shared else "local"
    assert list_calls_of_failover(local, cluster)[-1] == (principal, "ReplaceRoute")


@in_each_vpc
def test_check_stores_the_owner_without_a_history_entry(aws, local, new_overlay_cluster, is_shared):
    cluster = new_overlay_cluster(is_shared)
    route_to_n1(local, cluster)
    forget_owner(local, cluster)
    decision = cluster.address.decision
    assert not check(local, cluster)[1]
    assert cluster.address.floating_ip.owner_id == (OWNER_ID if is_shared else aws.account_id)
    assert cluster.address.decision == decision
    assert "now uses the route tables" not in str(local.telemetry)


@in_memory
@pytest.mark.parametrize("has_owner", [True, False])
def test_denied_role_affects_only_the_shared_vpc(local, deploy, new_overlay_cluster, has_owner):
    own, shared = new_overlay_cluster(False), new_overlay_cluster(True)
    for cluster in (own, shared):
        route_to_n1(local, cluster)
        if not has_owner:
            forget_owner(local, cluster)
    deploy(is_trusted=False)
    assert not check(local, own)[1]
    ec2 = build_reconciler(own, local).ec2
    assert len(ec2.check_reachability(own.snapshot)) == 1
    assert list_calls_of_failover(local, own)[-1] == ("local", "ReplaceRoute")
    result, problems = check(local, shared)
    assert "AccessDenied" in result.ec2["eip"].describe_error
    assert (result.ec2["eip"].is_untagged, result.tag_errors) == (False, ())
    assert {problem.severity for problem in problems} == {"warning"}
    with pytest.raises(Ec2Error, match=r"^AssumeRole\.AccessDenied"):
        ec2.check_reachability(shared.snapshot)


@in_memory
def test_denied_role_does_not_affect_an_elastic_ip(local, deploy, cluster):
    deploy(is_trusted=False)
    local.settle_on_n1(cluster)
    assert build_reconciler(cluster, local).ec2.check_reachability(cluster.snapshot) == []
    fail_over(local, cluster)
    assert cluster.world.holder() == "n2"


@in_memory
def test_denied_role_does_not_hide_lost_tags_in_the_own_vpc(
    aws, local, deploy, new_overlay_cluster
):
    cluster = new_overlay_cluster(False)
    tables = route_to_n1(local, cluster)
    deploy(is_trusted=False)
    aws.client("ec2").delete_tags(Resources=list(tables), Tags=[{"Key": "eip-arbiter:routes"}])
    finding = check(local, cluster)[0].ec2["eip"]
    assert (finding.is_untagged, finding.describe_error) == (True, "")


@in_memory
def test_denied_role_does_not_let_an_old_scan_restore_a_removed_ip(aws, local, deploy, new_cluster):
    cluster = new_cluster(overlays={"vip": VIP})
    deploy(is_trusted=False)
    local.deliver(cluster.stands_by("n2"))
    scan = build_reconciler(cluster, local).ec2.scan_tags()
    tables = list(cluster.world.overlays["vip"].tables)
    aws.client("ec2").delete_tags(Resources=tables, Tags=[{"Key": "eip-arbiter:routes"}])
    state = replace(cluster.snapshot, addresses={"eip": cluster.address})
    assert is_outdated(scan, state, local.arbiter.inventory)


@in_memory
def test_emulator_separates_the_accounts(aws, new_overlay_cluster):
    own, shared = (
        new_overlay_cluster(each).world.overlays["eip"].tables[0] for each in (False, True)
    )
    by_id = [{"Name": "route-table-id", "Values": [own, shared]}]
    for principal, has_tags, denied, code in (
        ("operator", {own: True, shared: False}, shared, "UnauthorizedOperation"),
        (OWNER, {shared: True}, own, "InvalidRouteTableID.NotFound"),
    ):
        ec2 = aws.client("ec2", principal)
        tables = ec2.describe_route_tables(Filters=by_id)["RouteTables"]
        assert {table["RouteTableId"]: bool(table.get("Tags")) for table in tables} == has_tags
        with pytest.raises(ClientError, match=code):
            ec2.delete_route(RouteTableId=denied, DestinationCidrBlock=f"{VIP}/32")
    with pytest.raises(ClientError, match="AccessDenied"):
        aws.client("sts").assume_role(RoleArn=OWNER_ROLE, RoleSessionName="operator")
