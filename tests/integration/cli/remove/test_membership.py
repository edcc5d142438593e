"""Tests that `join`, `leave` and `remove-node` trust the arbiter instead of EC2 tags."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from botocore.client import BaseClient
from eip_arbiter_cli.client.errors import ExitCode
from eip_arbiter_cli.provision.account import index_interfaces

from tests.support.agent.fake_commands import FakeCommands
from tests.support.cli.fallback import expected_policies, read_policies
from tests.support.cli.onboarding import (
    VIP,
    ec2,
    fake_installer,
    has_policy,
    join_and_settle,
    join_args,
    list_writes,
    mixed,
    read_setup,
    register_nodes,
    reset_setup,
    run_on_node,
    stop_agents,
    web,
)
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.config_files import CLEAN, install_agent
from tests.support.stack_fixtures import NewCluster

pytestmark = pytest.mark.slow

__all__ = ["fake_installer", "mixed", "web"]


def test_join_and_leave_refuse_a_tagged_nonmember_and_include_an_untagged_member(
    run: Run, web: Cluster, new_cluster: NewCluster
) -> None:
    register_nodes(join_and_settle(run, web))
    stop_agents(web, "n1", "n2")
    other = reset_setup(new_cluster(1))
    other.world.tag("n1", "eip-arbiter:cluster", web.id)
    since = web.aws.journal.now()
    for command in ("join", "leave"):
        result = run(command, web.id, "--yes")
        assert (result.status, list_writes(web.aws, since)) == (ExitCode.REFUSED, [])
        assert f"eip-arbiter remove-node {web.id} {other.instance('n1')}" in result.err
    for name in web.world.nodes:
        web.world.tag(name, "eip-arbiter:cluster", None)
    assert run("leave", web.id, "--node", other.instance("n1"), "-y").status == ExitCode.OK
    assert read_setup(web) == read_setup(other) == {}


def test_upgrade_in_a_shared_vpc_keeps_the_overlay_ip(
    run: Run, mixed: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    run(*join_args(mixed))
    register_nodes(mixed)
    role = "arn:aws:iam::444455556666:role/routes"
    monkeypatch.setitem(mixed.aws.stack.outputs, "RouteTablesRole", role)
    mixed.world.share_vpc()
    ids = list(mixed.world.overlays["vip"].tables)
    for principal, sees_tags in (("lab", True), ("operator", False)):
        response = mixed.aws.client("ec2", principal).describe_route_tables(RouteTableIds=ids)
        assert any(table.get("Tags") for table in response["RouteTables"]) is sees_tags
    assert run("join", mixed.id, "-y", "--json").response["settings"]["resources"] == "eip vip"


def test_join_prefers_the_registered_addresses_to_edited_tags(run: Run, web: Cluster) -> None:
    allocation = join_and_settle(run, web).world.addresses["eip"].allocation_id
    web.confirm_members()
    typo = [{"Key": "eip-arbiter:resource", "Value": "typo"}]
    ec2(web).create_tags(Resources=[allocation], Tags=typo)
    assert run("join", web.id, "-y", "--json").response["settings"]["resources"] == "eip"
    other = ec2(web).allocate_address()
    cluster_tag = [{"Key": "eip-arbiter:cluster", "Value": web.id}]
    ec2(web).create_tags(Resources=[other["AllocationId"]], Tags=cluster_tag)
    assert f"{other['PublicIp']} is tagged for {web.id}, but" in run("join", web.id, "-y").err


def test_join_refuses_an_invalid_tag_without_printing_it(run: Run, mixed: Cluster) -> None:
    allocation = mixed.world.addresses["eip"].allocation_id
    table, since = mixed.world.overlays["vip"].tables[0], mixed.aws.journal.now()
    for resource_id, key, value in (
        (mixed.instance("n2"), "cluster", "old;reboot"),
        (allocation, "stack", "$(reboot)"),
        (allocation, "resource", "eip\nproxy = reboot"),
        (table, f"route:{VIP}/32", f"{mixed.id} stack=';reboot'"),
        (table, "route:fd00::1%$(reboot)/128", mixed.id),
    ):
        tags = {"Resources": [resource_id], "Tags": [{"Key": f"eip-arbiter:{key}", "Value": value}]}
        ec2(mixed).create_tags(**tags)
        result = run(*join_args(mixed))
        assert (result.status, list_writes(mixed.aws, since)) == (ExitCode.REFUSED, [])
        assert "has an invalid eip-arbiter:" in result.response["message"]
        assert "reboot" not in result.out + result.err
        ec2(mixed).delete_tags(**tags)


def test_join_and_leave_accept_carrier_ips_and_ipv6_only_interfaces(
    run: Run, web: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    original = BaseClient._make_api_call  # type: ignore[attr-defined] # noqa: SLF001

    def call(client: Any, operation: str, params: Any) -> Any:
        response = original(client, operation, params)
        for address in response.get("Addresses", []):
            address["CarrierIp"] = address.pop("PublicIp")
        for reservation in response.get("Reservations", []):
            if (instance := reservation["Instances"][0])["InstanceId"] == web.instance("n2"):
                (interface,) = instance["NetworkInterfaces"]
                del interface["PrivateIpAddress"], interface["PrivateIpAddresses"]
        return response

    monkeypatch.setattr(BaseClient, "_make_api_call", call)
    assert "(n2) has no private IP" in " ".join(run(*join_args(web)).response["warnings"])
    assert (run("leave", web.id, "-y").status, read_setup(web)) == (ExitCode.OK, {})


def test_primary_interface_is_on_the_first_network_card() -> None:
    primary = {"Attachment": {"DeviceIndex": 0}}
    other = {"Attachment": {"DeviceIndex": 0, "NetworkCardIndex": 1}}
    assert index_interfaces({"NetworkInterfaces": [primary, other]}) == {0: primary}


def test_remove_node_undoes_the_join_of_an_instance_that_never_reported(
    run: Run, web: Cluster, new_cluster: NewCluster
) -> None:
    other = reset_setup(new_cluster(1))
    run(*join_args(web, "--node", other.instance("n1")))
    before = read_setup(web)
    assert has_policy(other, f"role-of-{other.id}")
    result = run("remove-node", web.id, other.instance("n1"), "-y")
    assert (result.status, read_setup(other), read_setup(web)) == (ExitCode.OK, {}, before)
    assert "Run there: sudo sh -c" in result.err
    assert run("remove-node", web.id, other.instance("n1"), "-y").status == ExitCode.REFUSED


def test_remove_node_uninstalls_a_reporting_node_and_keeps_what_the_active_node_needs(
    run: Run, web: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = read_setup(join_and_settle(run, web))
    install_agent(tmp_path, CLEAN.replace("web", web.id).encode())
    FakeCommands(tmp_path, monkeypatch).install("dpkg", f'echo "$@" > {tmp_path}/last-call')

    def report_and_run(script: str) -> Any:
        web.local.deliver(web.stands_by("n2"), 60)
        for directory in ("/etc/eip-agent", "/usr/lib/eip-agent"):
            script = script.replace(directory, str(tmp_path))
        return run_on_node(script)

    web.aws.ssm.shells[web.instance("n2")] = report_and_run
    assert run("remove-node", web.id, "n1", "-y").status == ExitCode.REFUSED
    assert run("remove-node", web.id, "n2", "-y", "--state-only").status == ExitCode.OK
    assert (read_setup(web), (tmp_path / "last-call").exists()) == (before, False)
    web.local.deliver(web.stands_by("n2"), 60)
    web.world.tag("n1", "eip-arbiter:cluster", None)
    assert run("remove-node", web.id, "n2", "-y").status == ExitCode.OK
    assert set(read_setup(web)) == {"n1-interface", "eip", "policy"}
    assert read_policies(web) == expected_policies(web, "n1")
    assert (tmp_path / "last-call").read_text() == "-r eip-agent\n"
    assert set(web.snapshot.nodes) == {web.instance("n1")}


def test_remove_node_refuses_a_node_of_a_cluster_in_another_stack(run: Run, web: Cluster) -> None:
    run(*join_args(web))
    tags = [{"Key": "eip-arbiter:stack", "Value": "production"}]
    ec2(web).create_tags(Resources=[web.world.addresses["eip"].allocation_id], Tags=tags)
    since = web.aws.journal.now()
    result = run("remove-node", web.id, web.instance("n1"), "-y")
    assert (result.status, list_writes(web.aws, since)) == (ExitCode.REFUSED, [])
    assert "--stack production" in result.err


def test_join_refuses_before_any_change_if_it_would_have_to_downgrade_an_agent(
    run: Run, web: Cluster
) -> None:
    join_and_settle(run, web)
    web.send(web.stands_by("n2", agent_version="99.0.0"))
    web.aws.ssm.shells[web.instance("n2")] = run_on_node
    since = web.aws.journal.now()
    result = run(*join_args(web))
    assert (result.status, list_writes(web.aws, since)) == (ExitCode.REFUSED, [])
    assert run(*join_args(web, "--paste")).status == ExitCode.OK


def test_join_plans_to_create_the_bucket_only_if_it_is_missing(run: Run, web: Cluster) -> None:
    web.aws.faults.set("error", operation="GetBucketTagging", code="NoSuchBucket", status=404)
    assert "create the private bucket" in run(*join_args(web)).err
    web.aws.faults.clear()
    assert "create the private bucket" not in run(*join_args(web)).err
