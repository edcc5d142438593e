"""Tests what the policies and tags of `join` let a node do in EC2."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any

from eip_arbiter_cli.client.errors import ExitCode
from eip_contract.tags import get_tags

from tests.support.cli.fallback import read_policies
from tests.support.cli.onboarding import (
    ec2,
    fake_installer,
    join_args,
    mixed,
    register_nodes,
    reset_setup,
    web,
)
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.iam.evaluator import ACCOUNT, Request, evaluate
from tests.support.iam.service_control_policy import scp
from tests.support.stack_fixtures import NewCluster

__all__ = ["fake_installer", "mixed", "scp", "web"]

EC2 = f"arn:aws:ec2:eu-central-1:{ACCOUNT}"
RESOURCE_TYPES = {
    "eipalloc": "elastic-ip",
    "eni": "network-interface",
    "i": "instance",
    "rtb": "route-table",
}
ASSOCIATE = "ec2:AssociateAddress"
READS = ("ec2:DescribeAddresses", "ec2:DescribeInstances", "ec2:DescribeRouteTables")
Call = tuple[str, ...]
"""An action, followed by the IDs of the resources in the call. IAM must allow all of them."""


@dataclass
class Caller:
    """A node that calls EC2 with the node policy and the inline policies of its role."""

    cluster: Cluster
    name: str
    role: str = ""
    scp: Any = None

    def list_allowed(self, *calls: Call) -> list[Call]:
        """Return the calls that IAM allows, given the tags that the resources have now."""
        node_policy = self.cluster.aws.stack.resources["NodePolicy"].properties["PolicyDocument"]
        policies = [node_policy, *read_policies(self.cluster, self.role).values()]
        requests = [
            (call, self._build_request(call[0], resource_id))
            for call in calls
            for resource_id in call[1:] or [""]
        ]
        results = evaluate([(policies, request) for _, request in requests])
        assert set(results) <= {"Allowed", "ImplicitlyDenied"}
        pairs = zip(requests, results, strict=True)
        denied = {call for (call, _), result in pairs if result != "Allowed"}
        return [call for call in calls if call not in denied]

    def _build_request(self, action: str, resource_id: str) -> Request:
        context = {"ec2:SourceInstanceARN": f"{EC2}:instance/{self.cluster.instance(self.name)}"}
        if not resource_id:
            return Request(action, "*", context, scp=self.scp)
        filters = [{"Name": "resource-id", "Values": [resource_id]}]
        tags = get_tags(ec2(self.cluster).describe_tags(Filters=filters))
        context |= {f"aws:ResourceTag/{key}": value for key, value in tags.items()}
        arn = f"{EC2}:{RESOURCE_TYPES[resource_id.partition('-')[0]]}/{resource_id}"
        return Request(action, arn, context, scp=self.scp)


def get_address(cluster: Cluster) -> str:
    return cluster.world.addresses["eip"].allocation_id


def build_moves(address: str, cluster: Cluster, node: str) -> list[Call]:
    """Return the calls that move an Elastic IP to a node, by interface and by instance."""
    target = cluster.world.nodes[node]
    return [(ASSOCIATE, address, item) for item in (target.interface_id, target.instance_id)]


def join(run: Run, cluster: Cluster, *options: str) -> Cluster:
    result = run(*join_args(cluster, *options))
    assert result.status == ExitCode.OK, result.err
    return cluster


def test_node_may_only_move_its_clusters_elastic_ip_to_itself(
    run: Run, web: Cluster, new_cluster: NewCluster, scp: Any
) -> None:
    other = join(run, reset_setup(new_cluster()))
    address, n2 = get_address(join(run, web)), web.world.nodes["n2"]
    only_tagged = ec2(web).allocate_address()["AllocationId"]
    tags = [{"Key": "eip-arbiter:cluster", "Value": web.id}]
    ec2(web).create_tags(Resources=[only_tagged], Tags=tags)
    allowed = [*((action,) for action in READS), *build_moves(address, web, "n2")]
    denied = [
        *build_moves(get_address(other), web, "n2"),
        *build_moves(only_tagged, web, "n2"),
        *build_moves(address, web, "n1"),
        *build_moves(address, other, "n1"),
        ("ec2:DisassociateAddress", address),
        ("ec2:DisassociateAddress", n2.interface_id),
        ("ec2:ReleaseAddress", address),
        ("ec2:ReplaceRoute", "rtb-1"),
        *(
            (action, resource_id)
            for action in ("ec2:CreateTags", "ec2:DeleteTags")
            for resource_id in (address, n2.instance_id, n2.interface_id, web.instance("n1"))
        ),
    ]
    caller = Caller(web, "n2")
    assert caller.list_allowed(*allowed, *denied) == allowed
    assert replace(caller, scp=scp).list_allowed(*allowed) == allowed


def test_node_without_the_fallback_has_no_ec2_permissions(run: Run, web: Cluster) -> None:
    join(run, join(run, web), "--no-fallback")
    calls = [*((action,) for action in READS), (ASSOCIATE, get_address(web))]
    assert Caller(web, "n2").list_allowed(*calls, ("ec2:ReplaceRoute", "rtb-1")) == []
    policy = web.aws.stack.resources["NodePolicy"].properties["PolicyDocument"]
    assert not any("ec2:" in str(statement["Action"]) for statement in policy["Statement"])


def test_removed_node_cannot_take_the_elastic_ip(run: Run, web: Cluster) -> None:
    register_nodes(join(run, web))
    assert run("remove-node", web.id, "n2", "--yes").status == ExitCode.OK
    moves = {node: build_moves(get_address(web), web, node) for node in ("n1", "n2")}
    assert Caller(web, "n2").list_allowed(*moves["n1"], *moves["n2"]) == []
    assert Caller(web, "n1").list_allowed(*moves["n1"]) == moves["n1"]


def test_only_a_node_may_replace_routes_and_only_in_the_overlay_ips_tables(
    run: Run, mixed: Cluster, new_cluster: NewCluster
) -> None:
    tables = join(run, mixed, "--fallback").world.overlays["vip"].tables
    allowed = [("ec2:ReplaceRoute", table) for table in tables]
    actions = ("CreateRoute", "DeleteRoute", "ReplaceRouteTableAssociation", "CreateTags")
    denied = [("ec2:ReplaceRoute", "rtb-1"), *((f"ec2:{name}", tables[0]) for name in actions)]
    assert Caller(mixed, "n2").list_allowed(*allowed, *denied) == allowed
    assert Caller(new_cluster(), "n1", f"role-of-{mixed.id}").list_allowed(*allowed) == []


def test_shared_role_and_copied_tags_let_no_instance_take_another_clusters_elastic_ip(
    run: Run, web: Cluster, new_cluster: NewCluster
) -> None:
    role = f"role-of-{join(run, web).id}"
    other = join(run, reset_setup(new_cluster(), role), "--fallback")
    outsider = reset_setup(new_cluster(1), role)
    original, copy = web.world.nodes["n1"], outsider.world.nodes["n1"]
    for source, target in (
        (original.instance_id, copy.instance_id),
        (original.interface_id, copy.interface_id),
    ):
        filters = [{"Name": "resource-id", "Values": [source]}]
        tags = get_tags(ec2(web).describe_tags(Filters=filters))
        assert tags["eip-arbiter:cluster"] == web.id
        copied = [{"Key": key, "Value": value} for key, value in tags.items()]
        ec2(web).create_tags(Resources=[target], Tags=copied)
    moves = [
        move
        for owner in (web, other)
        for cluster in (web, other, outsider)
        for node in cluster.world.nodes
        for move in build_moves(get_address(owner), cluster, node)
    ]
    for cluster in (web, other):
        own_moves = build_moves(get_address(cluster), cluster, "n1")
        assert Caller(cluster, "n1", role).list_allowed(*moves) == own_moves
    reads = [(action,) for action in READS]
    assert Caller(outsider, "n1", role).list_allowed(*moves, *reads) == []


def test_permission_depends_on_the_tag_of_the_elastic_ip_but_not_on_the_nodes_tags(
    run: Run, web: Cluster
) -> None:
    address, n2 = get_address(join(run, web)), web.world.nodes["n2"]
    caller, moves = Caller(web, "n2"), build_moves(address, web, "n2")
    tags = [{"Key": "eip-arbiter:cluster"}]
    ec2(web).delete_tags(Resources=[n2.instance_id, n2.interface_id], Tags=tags)
    assert caller.list_allowed(*moves) == moves
    ec2(web).delete_tags(Resources=[address], Tags=tags)
    assert caller.list_allowed(*moves) == []
