"""If another tool removes what `join` has set, the problem names it, and `join` restores it."""

from __future__ import annotations

from typing import Any

import pytest
from eip_arbiter_cli.client.errors import ExitCode

from tests.support.cli.fallback import get_refusal, read_policies
from tests.support.cli.lost_tags import JoinedCluster, join_web
from tests.support.cli.onboarding import VIP, ec2, fake_installer, has_policy, mixed, web
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster

pytestmark = pytest.mark.slow

__all__ = ["fake_installer", "mixed", "web"]

CLUSTER_TAG = "eip-arbiter:cluster"
UNNAMED_TAGS = ("eip-arbiter:stack", "eip-arbiter:private-ip:site")
"""Tags whose loss is no problem, because a cluster that was tagged by hand may lack them too."""


@pytest.fixture(autouse=True)
def enforce_iam(aws: Any, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> None:
    """Apply the functions' IAM policy to the in-process arbiter, which sends no session token."""
    # The policy also applies to the calls that create the cluster, so those must come first.
    for name in {"web", "mixed", "secondary"}.intersection(request.fixturenames):
        request.getfixturevalue(name)
    roles = aws.context.function_roles
    monkeypatch.setitem(roles, "", roles[aws.functions.get("Reconciler").spec.name])


@pytest.fixture
def secondary(web: Cluster) -> dict[str, str]:
    """Put the Elastic IP on a secondary private IP of a second interface. Return the interfaces."""
    interface_ids, private_ips = {}, {"n1": "10.0.0.50", "n2": "10.0.1.50"}
    for index, name in enumerate(web.world.nodes, 1):
        (node,) = ec2(web).describe_instances(InstanceIds=[web.instance(name)])["Reservations"]
        new = ec2(web).create_network_interface(
            SubnetId=node["Instances"][0]["SubnetId"], PrivateIpAddress=f"10.0.{index - 1}.40"
        )
        interface_ids[name] = new["NetworkInterface"]["NetworkInterfaceId"]
        interface = {"NetworkInterfaceId": interface_ids[name]}
        ec2(web).attach_network_interface(
            **interface, InstanceId=web.instance(name), DeviceIndex=index
        )
        ec2(web).assign_private_ip_addresses(**interface, PrivateIpAddresses=[private_ips[name]])
    # The device indexes differ, so `join` cannot infer the interface of n2 from that of n1.
    web.world.tag("n2", "eip-arbiter:interface", interface_ids["n2"])
    ec2(web).associate_address(
        AllocationId=web.world.addresses["eip"].allocation_id,
        NetworkInterfaceId=interface_ids["n1"],
        PrivateIpAddress=private_ips["n1"],
        AllowReassociation=True,
    )
    return interface_ids


def select_tags(joined: JoinedCluster, *resource_ids: str) -> list[tuple[str, str]]:
    return [tag for tag in joined.read_tags() if tag[0] in resource_ids]


@pytest.mark.usefixtures("secondary")
@pytest.mark.parametrize("name", ["n1", "n2", "eip"])
def test_each_tag_of_an_instance_or_elastic_ip_is_named_and_restored(
    run: Run, web: Cluster, name: str
) -> None:
    joined, is_ip = join_web(run, web).start(), name == "eip"
    resource_id = web.world.addresses[name].allocation_id if is_ip else web.instance(name)
    subject, tags = web.public_ip if is_ip else resource_id, select_tags(joined, resource_id)
    assert len(tags) == (4 if is_ip else 3)
    for tag in tags:
        problems = joined.lose_and_restore([tag])
        if tag[1] in UNNAMED_TAGS:
            assert problems == ""
        else:
            assert (tag[1] in problems, subject in problems) == (True, True), problems
    problems = joined.lose_and_restore(tags)
    assert (CLUSTER_TAG in problems, subject in problems) == (True, True), problems


@pytest.mark.parametrize("has_peers", [True, False])
def test_tags_of_all_nodes_are_named_and_restored(
    run: Run, web: Cluster, *, has_peers: bool
) -> None:
    joined = join_web(run, web)
    joined.has_peers = has_peers
    joined.start()
    nodes = web.world.nodes.values()
    ids = [id_ for node in nodes for id_ in (node.instance_id, node.interface_id)]
    # `join` authorizes nodes that are not confirmed members only if the user names them.
    options = [] if has_peers else [f"--node={node.instance_id}" for node in nodes]
    problems = joined.lose_and_restore(select_tags(joined, *ids), *options)
    for node in nodes:
        assert f"{CLUSTER_TAG}={web.id} is missing on {node.instance_id}" in problems
    assert "no other node" not in problems


def test_join_restores_all_tags_and_both_policies(
    run: Run, web: Cluster, secondary: dict[str, str]
) -> None:
    joined, role = join_web(run, web).start(), f"role-of-{web.id}"
    policies, iam = read_policies(web), web.aws.client("iam", "lab")
    web.world.revoke_fallback()
    iam.detach_role_policy(RoleName=role, PolicyArn=web.aws.outputs["NodePolicyArn"])
    ids = [*map(web.instance, secondary), *secondary.values()]
    tags = select_tags(joined, *ids, web.world.addresses["eip"].allocation_id)
    problems = joined.lose_and_restore(tags, "--fallback")
    assert f"{web.public_ip} has lost its {CLUSTER_TAG} tag" in problems
    assert (read_policies(web), has_policy(web, role)) == (policies, True)
    assert policies


def test_denied_dry_run_names_the_interface_and_ends_with_join(
    run: Run, web: Cluster, secondary: dict[str, str]
) -> None:
    joined = join_web(run, web).start()
    joined.remove_tags(select_tags(joined, secondary["n2"]))
    checks = run("doctor", web.id, "--json").response["checks"]
    targets = f"{web.public_ip}, {web.instance('n2')} or {secondary['n2']}"
    expected = f"{CLUSTER_TAG} tag may be missing on {targets}"
    assert expected in joined.scheduled.problems
    (message,) = (check["message"] for check in checks if check["check"] == "tags")
    command = message.partition("Run: eip-arbiter ")[2]
    assert command == f"join {web.id} --stack eip-arbiter --region {web.aws.region}"
    assert run(*command.split(), "--yes").status == ExitCode.OK
    assert joined.scheduled.problems == "", "the reconciler must not have to repeat the dry run"


@pytest.mark.usefixtures("secondary")
def test_lost_tags_change_nothing_before_the_first_grant_or_after_an_agent_restart(
    run: Run, web: Cluster
) -> None:
    joined = join_web(run, web)
    joined.report_fields["externally_managed"] = ("site",)
    joined.report_fields["state"] = "stopped"
    joined.check()
    before = joined.read_mapping()
    assert not web.snapshot.addresses["site"].decision.rule
    tags = select_tags(joined, web.instance("n2"), web.world.addresses["eip"].allocation_id)
    joined.remove_tags([tag for tag in tags if tag[1] != CLUSTER_TAG])
    joined.report_fields["incarnation"] = 2
    web.local.wait(600)  # The backoff of the EC2 lookups has ended.
    joined.send_reports()
    assert joined.read_mapping() == before
    assert f"{web.public_ip} has lost its eip-arbiter:resource tag" in joined.check()
    assert joined.read_mapping() == before


def test_tags_of_route_tables_are_named_and_restored(run: Run, mixed: Cluster) -> None:
    joined = JoinedCluster(run, mixed, {mixed.public_ip: "eip", VIP: "vip"}).start()
    tables = mixed.world.overlays["vip"].tables
    of_first, of_all = select_tags(joined, tables[0]), select_tags(joined, *tables)
    for tags in ([of_first[0]], [of_first[1]], of_first, of_all):
        problems = joined.lose_and_restore(tags)
        assert all(table in problems and key in problems for table, key in tags), problems
    joined.remove_tags(of_first)
    ec2(mixed).delete_route(RouteTableId=tables[0], DestinationCidrBlock=f"{VIP}/32")
    assert (joined.check(), joined.join()["changes"]) == ("", []), "the table was retired"


def test_lost_policy_for_route_tables_needs_the_option_again(run: Run, mixed: Cluster) -> None:
    joined = JoinedCluster(run, mixed, {mixed.public_ip: "eip", VIP: "vip"}, "--fallback")
    joined.report_fields["has_fallback"] = True
    policies = read_policies(joined.start().cluster)
    mixed.world.revoke_fallback()
    refusal = get_refusal(run, mixed, "join", mixed.id, "--yes", "--json")
    assert refusal.endswith("Pass --fallback or --no-fallback.")
    joined.join("--fallback")
    assert read_policies(mixed) == policies


def test_plain_join_does_not_undo_no_fallback_while_the_agents_have_the_old_setting(
    run: Run, web: Cluster
) -> None:
    joined = join_web(run, web).start()
    joined.join("--no-fallback")
    result = run("join", web.id, "--yes", "--json")
    assert (read_policies(web), result.status) == ({}, ExitCode.REFUSED)
    assert result.response["message"].endswith("Pass --fallback or --no-fallback.")


def test_report_of_one_node_does_not_enable_the_fallback(run: Run, web: Cluster) -> None:
    joined = join_web(run, web, "--no-fallback").start()
    joined.send_reports(has_fallback=True)
    assert (joined.join()["settings"]["fallback"], read_policies(web)) == ("off", {})


@pytest.mark.parametrize("is_terminated", [False, True])
def test_removed_or_terminated_node_has_no_tag_problem(
    run: Run, web: Cluster, *, is_terminated: bool
) -> None:
    joined = join_web(run, web).start()
    if is_terminated:
        joined.remove_tags(select_tags(joined, web.instance("n2")))
        assert CLUSTER_TAG in joined.check()
        ec2(web).terminate_instances(InstanceIds=[web.instance("n2")])
        web.local.arbiter.on_instance_state(web.instance("n2"), "terminated", web.local.now_ms)
    else:
        assert run("remove-node", web.id, "n2", "--yes").status == ExitCode.OK
    joined.scheduled.run_once(1)
    assert "tag" not in joined.scheduled.problems


def test_member_that_lost_its_tag_before_its_first_report_is_named(run: Run, web: Cluster) -> None:
    joined = JoinedCluster(run, web, {web.public_ip: "eip"})
    joined.remove_tags(select_tags(joined, web.instance("n2")))
    web.local.deliver(web.runs("n1", peers=(web.instance("n2"),), pending_claims=("eip",)))
    expected = f"{web.instance('n2')} has not registered, and may lack the {CLUSTER_TAG} tag"
    assert expected in joined.scheduled.problems
