"""A migrated cluster follows the runbook after the arbiter's stack or table has been lost."""

from __future__ import annotations

from typing import Any

from tests import ROOT
from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.procedures import (
    Procedure,
    expect_no_down,
    finish_chain,
    install_agents,
    lose_power,
    migrate,
)
from tests.cluster.harness.scenario import scenario
from tools.lab.deployment import CLUSTER_ID
from tools.lab.emulator.stack import Stack
from tools.lab.emulator.translate import translate

PAGE = "runbook.md"


def delete_stack(cluster: Cluster) -> None:
    """Imitate a deletion, which the emulator lacks. The table remains, as it does on AWS."""
    for service in ("lambda", "events"):
        cluster.fail_aws_service(service)
    policy = {"RoleName": cluster.world.role, "PolicyArn": cluster.aws.outputs["NodePolicyArn"]}
    cluster.aws.client("iam").detach_role_policy(**policy)


def deploy_new_stack(cluster: Cluster) -> None:
    """Imitate a new stack of the same name with an update that creates another table."""
    aws, translation = cluster.aws, translate(ROOT / "template.yaml")
    translation.template["Resources"]["Table"]["Properties"]["TableName"] = "second-table"
    del aws.stack.resources["Table"]
    stack = Stack(translation, aws.context, former=aws.stack)
    stack.deploy()
    aws.stack = stack
    cluster.restore_aws()


def read_table(cluster: Cluster) -> list[Any]:
    dynamodb, table = cluster.aws.client("dynamodb"), cluster.aws.outputs["TableName"]
    return list(dynamodb.scan(TableName=table)["Items"])


def replace_items(cluster: Cluster, items: list[Any]) -> None:
    """Replace the table's items. No item that has a replacement is missing in between."""
    dynamodb, table = cluster.aws.client("dynamodb", "seeder"), cluster.aws.outputs["TableName"]
    kept = [(item["pk"], item["sk"]) for item in items]
    for item in read_table(cluster):
        if (item["pk"], item["sk"]) not in kept:
            dynamodb.delete_item(TableName=table, Key={"pk": item["pk"], "sk": item["sk"]})
    for item in items:
        dynamodb.put_item(TableName=table, Item=item)


def switch_over(cluster: Cluster) -> None:
    cluster.wait_until_ready()
    cluster.switch_over()
    cluster.wait_until_unbanned()
    cluster.wait_until_ready()


@scenario("web", migrates_from="awseip", downtime_seconds=110, moves=4, restarts=4)
def test_cluster_fails_over_without_its_stack_and_joins_a_new_one(cluster: Cluster) -> None:
    migrate(cluster)
    delete_stack(cluster)
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)
    cluster.rejoin()
    with cluster.expect_no_gap():
        deploy_new_stack(cluster)
        page = Procedure(cluster, PAGE, "Stack deleted")
        for node in cluster.nodes:
            page.run_on_node(node, "sudo sed")
        install_agents(cluster, page.run("eip-arbiter join"))
        cluster.wait_until_ready()
    assert "second-table" in cluster.run("cat /etc/eip-agent/eip-agent.conf")
    assert cluster.read_status()["fallback"]["state"] == "ready"
    assert cluster.run_cli("doctor", CLUSTER_ID).returncode == 0
    switch_over(cluster)
    finish_chain(cluster)


@scenario("web", migrates_from="awseip", downtime_seconds=150, moves=7, restarts=8)
def test_cluster_survives_an_emptied_table_and_an_old_backup(cluster: Cluster) -> None:
    """The cluster has no fallback, so that each move shows that the arbiter works.

    The backup names the survivor as the holder, so nginx starts there before the IP has arrived.
    The agent therefore restarts it once.
    """
    migrate(cluster, "--no-fallback")
    with cluster.expect_no_gap(), expect_no_down(cluster):
        replace_items(cluster, [])
        cluster.wait_until_ready()
    backup = read_table(cluster)
    switch_over(cluster)

    replace_items(cluster, backup)
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)
    cluster.rejoin()
    switch_over(cluster)
    lose_power(cluster)

    with cluster.expect_no_gap(), expect_no_down(cluster):
        replace_items(cluster, backup)
        assert cluster.request_move().returncode != 0
        values = {"$TABLE": cluster.aws.outputs["TableName"]}
        Procedure(cluster, PAGE, "Table emptied or restored", values).run("aws dynamodb")
        cluster.wait_until_ready()
    switch_over(cluster)
    finish_chain(cluster)
