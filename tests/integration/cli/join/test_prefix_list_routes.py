"""AWS can prefer another route to that of a prefix list. `join` and the status report that."""

from __future__ import annotations

import re
from types import SimpleNamespace

import pytest
from botocore.client import BaseClient
from botocore.exceptions import ClientError
from eip_arbiter_cli.client.errors import ExitCode

from tests.support.cli.lost_tags import JoinedCluster
from tests.support.cli.onboarding import VIP, ec2, fake_installer, list_writes, reset_setup
from tests.support.cluster_driver import Cluster

pytestmark = pytest.mark.slow

__all__ = ["fake_installer"]

HOST, OTHER_HOST = f"{VIP}/32", "10.99.0.11/32"


class Site:
    """A cluster that has not joined, with a route to `HOST` on n1 in each of three tables."""

    def __init__(self, run, cluster):
        self.run, self.cluster, self.ec2 = run, cluster, ec2(cluster)
        self.tables = sorted(cluster.world.overlays["eip"].tables)
        self.interfaces = {name: node.interface_id for name, node in cluster.world.nodes.items()}
        self.prefix_list = self.create_list(HOST, OTHER_HOST)

    def create_list(self, *entries):
        return self.ec2.create_managed_prefix_list(
            PrefixListName="vips",
            MaxEntries=9,
            AddressFamily="IPv4",
            Entries=[{"Cidr": entry} for entry in entries],
        )["PrefixList"]["PrefixListId"]

    def add_route(self, table, destination, node):
        key = "DestinationPrefixListId" if "pl-" in destination else "DestinationCidrBlock"
        target = self.interfaces[node]
        self.ec2.create_route(RouteTableId=table, NetworkInterfaceId=target, **{key: destination})

    def join(self, address, tables, resource="eip"):
        options = [f"--node={node.instance_id}" for node in self.cluster.world.nodes.values()]
        options += [f"--route-table={table}" for table in tables]
        options += [f"--address={address}", f"--resource={resource}"]
        return self.run("join", self.cluster.id, *options, "--yes")

    def start(self, tables=None):
        """Replace the routes to `HOST` with routes to the list, join, and start on n1."""
        for table in self.tables:
            self.ec2.delete_route(RouteTableId=table, DestinationCidrBlock=HOST)
        for table in tables or self.tables:
            self.add_route(table, self.prefix_list, "n1")
        return JoinedCluster(self.run, self.cluster, {self.prefix_list: "eip"}).start()

    def trace(self, host=HOST):
        """Return the node that each table sends the traffic for a host to, or None."""
        names, result = {value: name for name, value in self.interfaces.items()}, []
        for table_id in self.tables:
            (table,) = self.ec2.describe_route_tables(RouteTableIds=[table_id])["RouteTables"]
            targets = {
                route.get("DestinationPrefixListId") or route.get("DestinationCidrBlock"): (
                    route.get("NetworkInterfaceId")
                )
                for route in table["Routes"]
            }
            result.append(names.get(targets.get(host) or targets.get(self.prefix_list)))
        return result

    def follow(self, text):
        """Run the `aws ec2` commands in a text. Return the result of `trace` after each one."""
        traces = []
        for operation, options in re.findall(r"aws ec2 (\S+)((?: --\S+ \S+)+)", text):
            pairs = re.findall(r"--(\S+) (\S+)", options)
            params = {name.title().replace("-", ""): value for name, value in pairs}
            assert params.pop("Region") == self.cluster.aws.region
            getattr(self.ec2, operation.replace("-", "_"))(**params)
            traces.append(self.trace())
        return traces


@pytest.fixture
def site(run, new_cluster, monkeypatch):
    monkeypatch.setattr(Cluster, "public_ip", "192.0.2.1")  # The cluster has no Elastic IP.
    return Site(run, reset_setup(new_cluster(resources=(), overlays={"eip": VIP})))


def get_problem(joined):
    joined.check()
    (problem,) = joined.scheduled.health.problems
    return problem


def test_later_route_is_alerted_until_the_advice_is_followed(site):
    joined, table = site.start(), site.tables[1]
    site.add_route(table, HOST, "n1")
    problem = get_problem(joined)
    assert (problem.kind, problem.severity) == ("configuration", "warning")
    assert f"{HOST} in {table}" in problem.details
    assert joined.scheduled.health.addresses[0].failover == "no"
    for _ in range(5):
        joined.check()
    assert problem.command in str(joined.scheduled.notifier.records)
    reader = joined.scheduled.reconciler.ec2
    doctor = site.cluster.local.dispatch(
        {"action": "doctor", "cluster": site.cluster.id}, ec2=reader
    )
    assert [each["command"] for each in doctor["problems"]] == [problem.command]
    assert [each["ok"] for each in doctor["checks"] if each["check"] == "routes"] == [False]
    assert site.follow(problem.command) == [["n1"] * 3]
    assert joined.check() == ""


def test_list_still_fails_over_and_the_advice_restores_the_address(site):
    joined, cluster = site.start(), site.cluster
    site.add_route(site.tables[0], HOST, "n1")
    assert joined.check()
    cluster.local.deliver(cluster.stands_by("n1"), after_seconds=20)
    cluster.local.deliver(cluster.claims("n2", lost=()))
    assert (site.trace(), site.trace(OTHER_HOST)) == (["n1", "n2", "n2"], ["n2"] * 3)
    joined.scheduled.run_after_reports(cluster.runs("n2"), cluster.stands_by("n1"))
    (problem,) = joined.scheduled.health.problems
    assert f"If {site.interfaces['n2']} " in problem.instruction
    assert site.follow(problem.command) == [["n2"] * 3]
    joined.scheduled.run_after_reports(cluster.runs("n2"), cluster.stands_by("n1"))
    assert joined.scheduled.problems == ""


def test_route_in_an_untagged_table_is_replaced_without_a_gap(site):
    joined = site.start(site.tables[:2])
    site.add_route(site.tables[2], HOST, "n1")
    assert site.follow(get_problem(joined).command) == [["n1"] * 3] * 2
    assert f"{site.tables[2]} has a route to {site.prefix_list}, but no" in joined.check()
    joined.join()
    assert joined.check() == ""


def test_other_list_with_the_same_address_is_reported_until_it_loses_the_address(site):
    joined, other = site.start(), site.create_list(HOST, "10.99.0.12/32")
    site.add_route(site.tables[0], other, "n2")
    problem = get_problem(joined)
    assert f"{other} in {site.tables[0]}" in problem.details
    assert "delete-route" not in problem.command, "the other list's addresses need the route"
    site.ec2.modify_managed_prefix_list(
        PrefixListId=other, CurrentVersion=1, RemoveEntries=[{"Cidr": HOST}]
    )
    assert joined.check() == ""


def test_join_refuses_before_any_change_and_its_advice_causes_no_gap(site):
    since = site.cluster.aws.journal.now()
    refused = site.join(site.prefix_list, site.tables[:2])
    assert refused.status == ExitCode.REFUSED, refused.err
    assert list_writes(site.cluster.aws, since) == []
    assert all(f"{HOST} in {table}" in refused.err for table in site.tables)
    assert site.follow(refused.err) == [["n1"] * 3] * 6
    assert JoinedCluster(site.run, site.cluster, {site.prefix_list: "eip"}).start()


def test_join_accepts_the_address_itself_after_it_has_refused_the_list(site):
    assert site.join(site.prefix_list, site.tables).status == ExitCode.REFUSED
    assert site.join(VIP, site.tables).status == ExitCode.OK


def test_existing_conflict_does_not_keep_join_from_restoring_tags(site):
    joined = site.start()
    site.add_route(site.tables[0], HOST, "n1")
    joined.remove_tags([(site.tables[0], f"eip-arbiter:route:{site.prefix_list}")])
    assert any("aws ec2 delete-route" in warning for warning in joined.join()["warnings"])
    assert "but no" not in joined.check()


def test_conflict_does_not_block_leave(site):
    site.follow(site.join(site.prefix_list, site.tables).err)
    assert site.join(site.prefix_list, site.tables).status == ExitCode.OK
    site.add_route(site.tables[0], HOST, "n1")
    result = site.run("leave", site.cluster.id, "--yes", "--allow-no-failover")
    assert result.status == ExitCode.OK, result.err


@pytest.mark.parametrize("is_list_first", [True, False])
def test_join_refuses_an_address_that_another_overlay_ip_has(site, is_list_first):
    if is_list_first:
        site.start()
    else:
        JoinedCluster(site.run, site.cluster, {VIP: "eip"}).start()
    refused = site.join(VIP if is_list_first else site.prefix_list, site.tables, "second")
    assert refused.status == ExitCode.REFUSED, refused.err
    assert site.prefix_list in refused.err
    assert "delete-route" not in refused.err, "the arbiter would create the route again"


def test_unreadable_list_stops_only_the_join_that_adds_it(site, monkeypatch):
    real, reading = vars(BaseClient)["_make_api_call"], SimpleNamespace(is_denied=True)

    def call(client, operation, params):
        if operation == "GetManagedPrefixListEntries" and reading.is_denied:
            raise ClientError({"Error": {"Code": "UnauthorizedOperation"}}, operation)
        return real(client, operation, params)

    monkeypatch.setattr(BaseClient, "_make_api_call", call)
    result = site.join(site.prefix_list, site.tables)
    assert result.status != ExitCode.OK
    assert "ec2:GetManagedPrefixListEntries" in result.err
    reading.is_denied = False
    joined = site.start()
    reading.is_denied = True
    assert any("ec2:GetManagedPrefixListEntries" in each for each in joined.join()["warnings"])
