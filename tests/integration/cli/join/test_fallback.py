"""Tests how `join`, `leave` and `remove-node` manage the permissions for the fallback."""

from __future__ import annotations

import json
import re
import time
from contextlib import suppress
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
from eip_arbiter_cli.client.errors import ExitCode
from eip_arbiter_cli.diagnose.network import check_ec2_access

from tests import ROOT
from tests.support.cli.fallback import expected_policies, get_refusal, read_policies
from tests.support.cli.onboarding import (
    GATEWAY_ROUTE,
    VIP,
    ec2,
    fake_installer,
    join_args,
    mixed,
    read_setup,
    register_nodes,
    reset_setup,
    web,
)
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.stack_fixtures import NewCluster

pytestmark = pytest.mark.slow

__all__ = ["fake_installer", "mixed", "web"]


def join(run: Run, *arguments: str) -> tuple[str, str]:
    """Run a `join` that must succeed, and return its `fallback` setting and its warnings."""
    result = run(*arguments)
    assert result.status == ExitCode.OK, result.err
    return result.response["settings"]["fallback"], " ".join(result.response["warnings"])


def omit(arguments: list[str], text: str) -> list[str]:
    return [argument for argument in arguments if text not in argument]


def use_role(cluster: Cluster, node: str, role: str) -> None:
    """Give a node another role, and create that role unless it exists."""
    iam, profile = cluster.aws.client("iam", "lab"), f"profile-of-{role}"
    with suppress(iam.exceptions.EntityAlreadyExistsException):
        iam.create_role(RoleName=role, AssumeRolePolicyDocument="{}")
        iam.create_instance_profile(InstanceProfileName=profile)
        iam.add_role_to_instance_profile(InstanceProfileName=profile, RoleName=role)
    filters = [{"Name": "instance-id", "Values": [cluster.instance(node)]}]
    response = ec2(cluster).describe_iam_instance_profile_associations(Filters=filters)
    (association_id,) = (
        item["AssociationId"]
        for item in response["IamInstanceProfileAssociations"]
        if item["InstanceId"] == cluster.instance(node)
    )
    ec2(cluster).disassociate_iam_instance_profile(AssociationId=association_id)
    ec2(cluster).associate_iam_instance_profile(
        InstanceId=cluster.instance(node), IamInstanceProfile={"Name": profile}
    )


def test_join_enables_the_fallback_for_an_elastic_ip_and_leave_removes_it(
    run: Run, web: Cluster
) -> None:
    iam, role = web.aws.client("iam", "lab"), f"role-of-{web.id}"
    statement = '{"Effect": "Allow", "Action": "ec2:StopInstances", "Resource": "*"}'
    document = f'{{"Version": "2012-10-17", "Statement": [{statement}]}}'
    iam.put_role_policy(RoleName=role, PolicyName="fencing", PolicyDocument=document)
    unrelated = read_policies(web)
    assert join(run, *join_args(web))[0] == "on"
    assert read_policies(web) == unrelated | expected_policies(web)
    assert run(*join_args(web)).response["changes"] == []
    assert run("leave", web.id, "--yes").status == ExitCode.OK
    assert (read_policies(web), read_setup(web)) == (unrelated, {})


def test_join_without_an_option_keeps_the_earlier_choice(run: Run, web: Cluster) -> None:
    for option, setting in [("--no-fallback", "off"), ("--fallback", "on")] * 2:
        assert join(run, *join_args(web, option))[0] == setting
        response = run(*join_args(web)).response
        assert (response["settings"]["fallback"], response["changes"]) == (setting, [])
        assert bool(read_policies(web)) == (setting == "on")


@pytest.mark.parametrize("setting", ["on", "off"])
def test_new_node_and_elastic_ip_follow_the_earlier_choice(
    run: Run, new_cluster: NewCluster, setting: str
) -> None:
    three = reset_setup(new_cluster(3, resources=("eip", "second")))
    role, ip = f"other-role-of-{three.id}", three.world.addresses["second"].public_ip
    use_role(three, "n3", role)
    option = "--fallback" if setting == "on" else "--no-fallback"
    join(run, *omit(omit(join_args(three, option), three.instance("n3")), ip))
    assert join(run, *join_args(three, "--resource=eip", "--resource=second"))[0] == setting
    expected = [expected_policies(three, "n1", "n2"), expected_policies(three, "n3")]
    policies = [read_policies(three), read_policies(three, role)]
    assert policies == (expected if setting == "on" else [{}, {}])


def test_overlay_ip_gets_the_fallback_only_with_the_option(run: Run, mixed: Cluster) -> None:
    setting, warnings = join(run, *join_args(mixed))
    assert (setting, read_policies(mixed)) == ("off", {})
    assert re.search("change any route in rtb-.*pass --fallback", warnings)
    setting, warnings = join(run, *join_args(mixed, "--fallback"))
    assert (setting, "change any route" in warnings) == ("on", True)
    register_nodes(mixed)
    assert join(run, "join", mixed.id, "--yes", "--json")[0] == "on"
    assert read_policies(mixed) == expected_policies(mixed)


def report_leaving(cluster: Cluster, *nodes: str, has_agents: bool = True) -> None:
    """Deliver the last reports of some nodes just now. The other reports have expired."""
    cluster.local.now_ms = int(time.time() * 1000) - 120_000
    register_nodes(cluster)
    cluster.local.now_ms = int(time.time() * 1000)
    restored = cluster.world.resources if has_agents else ()
    for node in nodes:
        report = replace(cluster.stands_by(node), has_left=True, externally_managed=restored)
        cluster.local.deliver(replace(report, next_report_within_ms=60_000))


def test_leave_needs_no_pause_and_deletes_the_policy_of_an_overlay_ip(
    run: Run, mixed: Cluster
) -> None:
    join(run, *join_args(mixed, "--fallback"))
    report_leaving(mixed, "n1", "n2")
    result = run("leave", mixed.id, "--yes")
    assert (result.status, "WARNING" in result.err) == (ExitCode.OK, False)
    assert read_policies(mixed) == {}


@pytest.mark.parametrize("has_agents", [True, False])
def test_leave_keeps_a_policy_that_could_have_deceived_the_check_of_a_resource_agent(
    run: Run, mixed: Cluster, has_agents: bool
) -> None:
    join(run, *join_args(mixed, "--fallback"))
    ((name, policy),) = read_policies(mixed).items()
    for statement in policy["Statement"]:
        del statement["Condition"]["StringNotLike"]
    mixed.aws.client("iam", "lab").put_role_policy(
        RoleName=f"role-of-{mixed.id}", PolicyName=name, PolicyDocument=json.dumps(policy)
    )
    report_leaving(mixed, "n1", "n2", has_agents=has_agents)
    result = run("leave", mixed.id, "--yes")
    assert result.status == ExitCode.OK
    assert bool(read_policies(mixed)) == ("aws iam delete-role-policy" in result.err) == has_agents


@pytest.mark.parametrize("is_running", [True, False])
def test_leave_keeps_the_policy_for_a_running_node_that_has_not_left(
    run: Run, mixed: Cluster, is_running: bool
) -> None:
    join(run, *join_args(mixed, "--fallback"))
    report_leaving(mixed, "n1")
    if not is_running:
        ec2(mixed).stop_instances(InstanceIds=[mixed.instance("n2")])
    result = run("leave", mixed.id, "--yes")
    assert result.status == ExitCode.OK, result.err
    assert bool(read_policies(mixed)) == ("aws iam delete-role-policy" in result.err) == is_running


def test_extending_the_fallback_to_another_route_table_requires_an_option(
    run: Run, mixed: Cluster
) -> None:
    assert join(run, *omit(join_args(mixed), VIP))[0] == "on"
    before = read_policies(mixed)
    assert "Pass --fallback or --no-fallback" in get_refusal(run, mixed, *join_args(mixed))
    assert read_policies(mixed) == before
    join(run, *join_args(mixed, "--fallback"))
    (reservation,) = ec2(mixed).describe_instances(InstanceIds=[mixed.instance("n1")])[
        "Reservations"
    ]
    response = ec2(mixed).create_route_table(VpcId=reservation["Instances"][0]["VpcId"])
    table = response["RouteTable"]["RouteTableId"]
    assert table in get_refusal(run, mixed, *join_args(mixed, "--route-table", table))
    # Anyone who may edit tags can declare the overlay IP in another table.
    tags = [{"Key": f"eip-arbiter:route:{VIP}/32", "Value": f"{mixed.id} resource=vip"}]
    ec2(mixed).create_tags(Resources=[table], Tags=tags)
    assert table in get_refusal(run, mixed, *omit(join_args(mixed), VIP))
    assert read_policies(mixed) == expected_policies(mixed)


def test_clusters_that_share_a_role_have_separate_policies(
    run: Run, web: Cluster, new_cluster: NewCluster
) -> None:
    other = reset_setup(new_cluster(), f"role-of-{web.id}")
    assert [join(run, *join_args(cluster))[0] for cluster in (web, other)] == ["on", "on"]
    assert read_policies(web) == expected_policies(web) | expected_policies(other)
    assert run("leave", web.id, "--yes").status == ExitCode.OK
    assert read_policies(web) == expected_policies(other)


def test_repeated_join_does_not_authorize_an_instance_that_only_has_the_tag_and_has_reported(
    run: Run, web: Cluster, new_cluster: NewCluster
) -> None:
    assert run(*join_args(web)).status == ExitCode.OK
    policies = read_policies(web)
    # The installation has failed on n2, so the cluster has no confirmed members.
    web.local.deliver(web.runs("n1", peers=()))
    other = new_cluster(1)
    other.world.make_unmanaged("role-of-stranger")
    other.world.tag("n1", "eip-arbiter:cluster", web.id)
    web.local.deliver(replace(other.stands_by("n1", peers=()), cluster_id=web.id, node_name="x"))

    refusal = get_refusal(run, web, *join_args(web))

    assert other.instance("n1") in refusal
    assert "is not a confirmed member" in refusal
    assert (read_policies(web), read_policies(web, "role-of-stranger")) == (policies, {})


def test_join_names_a_replacement_instead_of_the_terminated_node(run: Run, web: Cluster) -> None:
    join(run, *join_args(web))
    register_nodes(web)
    replacement = web.world.replace("n2").instance_id
    profile = {"Name": f"profile-of-role-of-{web.id}"}
    ec2(web).associate_iam_instance_profile(InstanceId=replacement, IamInstanceProfile=profile)
    join(run, "join", web.id, "--node", replacement, "--yes", "--json")
    assert read_policies(web) == expected_policies(web)


def test_join_changes_nothing_if_the_inline_policies_would_exceed_the_size_limit(
    run: Run, web: Cluster
) -> None:
    def fill_role(total_size: int) -> None:
        statement = {"Sid": "", "Effect": "Allow", "Action": "ec2:StopInstances", "Resource": "*"}
        other = {"Version": "2012-10-17", "Statement": [statement]}
        policies = [other, *expected_policies(web).values()]
        size = sum(len(json.dumps(policy, separators=(",", ":"))) for policy in policies)
        statement["Sid"] = "x" * (total_size - size)
        web.aws.client("iam", "lab").put_role_policy(
            RoleName=f"role-of-{web.id}",
            PolicyName="other",
            PolicyDocument=json.dumps(other, indent=2),
        )

    fill_role(10_241)
    assert "10241 characters, but IAM allows 10240" in get_refusal(run, web, *join_args(web))
    fill_role(10_240)
    join(run, *omit(join_args(web), web.instance("n2")))
    # The old version of the policy does not count, because the new version replaces it.
    join(run, *join_args(web))
    assert read_policies(web).items() >= expected_policies(web).items()


def test_fallback_is_refused_for_route_tables_of_another_account(
    run: Run, mixed: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    role = "arn:aws:iam::444455556666:role/routes"
    monkeypatch.setitem(mixed.aws.stack.outputs, "RouteTablesRole", role)
    mixed.world.share_vpc()
    assert "shared VPC" in get_refusal(run, mixed, *join_args(mixed, "--fallback"))
    setting, warnings = join(run, *join_args(mixed))
    assert (setting, "--fallback" in warnings, read_policies(mixed)) == ("off", False, {})


def test_join_changes_nothing_if_the_user_may_not_write_the_policy(run: Run, web: Cluster) -> None:
    web.aws.faults.set("error", operation="PutRolePolicy", code="AccessDenied", status=403)
    result = run(*join_args(web))
    assert (result.status, read_setup(web)) == (ExitCode.UNREACHABLE, {})
    assert re.match(
        "Missing permission iam:PutRolePolicy.*--no-fallback", result.response["message"]
    )
    assert join(run, *join_args(web, "--no-fallback"))[0] == "off"


def test_remove_node_removes_the_node_from_the_policy_and_deletes_a_policy_without_nodes(
    run: Run, new_cluster: NewCluster
) -> None:
    three = reset_setup(new_cluster(3, overlays={"vip": VIP}))
    role = f"other-role-of-{three.id}"
    use_role(three, "n3", role)
    join(run, *join_args(three, "--fallback"))
    assert run("remove-node", three.id, three.instance("n3"), "-y").status == ExitCode.OK
    assert read_policies(three, role) == {}
    assert read_policies(three) == expected_policies(three, "n1", "n2")
    assert run("remove-node", three.id, three.instance("n2"), "-y").status == ExitCode.OK
    assert read_policies(three) == expected_policies(three, "n1")


def test_remove_node_removes_a_terminated_node_from_the_policy(run: Run, web: Cluster) -> None:
    join(run, *join_args(web))
    register_nodes(web)
    ec2(web).terminate_instances(InstanceIds=[web.instance("n2")])
    assert run("remove-node", web.id, "n2", "-y").status == ExitCode.OK
    assert read_policies(web) == expected_policies(web, "n1")


def test_documented_iam_permissions_match_the_calls_of_join_and_leave(
    run: Run, web: Cluster
) -> None:
    since = web.aws.journal.now()
    for arguments in (join_args(web), join_args(web), ["leave", web.id, "--yes"]):
        assert run(*arguments).status == ExitCode.OK
    calls = web.aws.journal.calls(since=since, principal="operator")
    documented = re.findall(r"`iam:(\w+)`", (ROOT / "docs/deploy.md").read_text())
    assert set(documented) == {call.operation for call in calls if call.service == "iam"}


IPV6 = {"DestinationIpv6CidrBlock": "::/0"}
NAT = {"DestinationCidrBlock": "0.0.0.0/0", "NatGatewayId": "nat-1"}
IPV4_ONLY_REGION = "xx-example-1"
"""A region that botocore does not know. AWS keeps adding dual-stack endpoints to the real ones."""


@pytest.mark.parametrize(
    ("region", "routes", "endpoints", "cause"),
    [
        ("eu-central-1", [IPV6, GATEWAY_ROUTE], [], ""),
        (IPV4_ONLY_REGION, [IPV6, GATEWAY_ROUTE], [], "no known IPv6 endpoint"),
        (IPV4_ONLY_REGION, [IPV6, GATEWAY_ROUTE], ["ec2"], ""),
        (IPV4_ONLY_REGION, [IPV6, NAT], [], ""),
        ("eu-central-1", [], ["events", "dynamodb"], "no VPC endpoint for ec2"),
        ("eu-central-1", [], ["events", "dynamodb", "ec2"], ""),
    ],
)
def test_network_check_warns_if_a_node_reaches_the_arbiter_but_not_ec2(
    region: str, routes: list[Any], endpoints: list[str], cause: str
) -> None:
    vpc = {"VpcId": "vpc-1"}
    interface = {
        "Attachment": {"DeviceIndex": 0},
        "Ipv6Addresses": [{}],
        "Association": {"PublicIp": "198.51.100.1", "IpOwnerId": "amazon"},
    }
    node = {**vpc, "InstanceId": "i-1", "SubnetId": "subnet-1", "NetworkInterfaces": [interface]}
    table = {**vpc, "RouteTableId": "rtb-1", "Associations": [{"Main": True}], "Routes": routes}
    endpoint = {**vpc, "State": "available", "PrivateDnsEnabled": True}
    fake_account: Any = SimpleNamespace(
        control_plane=SimpleNamespace(region_name=region),
        find_vpc_endpoints=lambda _: [{**endpoint, "ServiceName": name} for name in endpoints],
    )
    warnings = check_ec2_access(fake_account, [node], [table], ["203.0.113.10"])
    assert [cause in warning["message"] for warning in warnings] == ([True] if cause else [])
