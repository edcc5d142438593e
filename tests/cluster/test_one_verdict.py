"""Whatever fails in a node's `doctor` is also in the status, and the printed advice ends it."""

import ast
import json
import re
from collections import Counter

from eip_agent.config import DEFAULT_PATH

from tests import ROOT
from tests.cluster.harness.procedures import (
    allocate_ip,
    expect_no_restart,
    follow_new_ip,
    leave,
    migrate,
)
from tests.cluster.harness.scenario import scenario
from tests.cluster.harness.verdicts import expect_risk, follow_acceptance, list_failures
from tests.support.real_cluster.change_private_ips import add_second_ip
from tools.lab.deployment import CLUSTER_ID

FAILURES = {
    "_run_checks": (2, "test_faults_of_the_agent"),
    "_run_aws_checks": (2, "test_faults_of_the_agent"),
    "_run_fallback_checks": (2, "test_faults_in_aws"),
    "check_daemon": (2, "test_faults_of_the_agent"),
    "check_registration": (5, "test_faults_in_aws"),
    "check_route": (1, "test_faults_of_the_agent"),
    "run_checks": (4, "test_faults_in_pacemaker"),
    "check_resources": (1, "test_renamed_resource_fails_over_after_one_command"),
    "check_setup": (3, "test_faults_in_pacemaker"),
    "check_fencing": (1, "test_faults_in_pacemaker"),
    "check_risks": (1, "test_faults_in_pacemaker"),
    "check_takeover": (1, "test_faults_in_pacemaker"),
    "_describe_code": (1, "test_faults_in_pacemaker"),
    "check_placement": (1, "test_faults_in_pacemaker"),
}
"""How often each function of `doctor` names a failure, and the scenario that checks the status."""


def test_each_failure_of_doctor_has_a_scenario():
    """A new failure needs a finding in the report, or another way into the status."""
    found = Counter()
    for path in (ROOT / "node_agent/src/eip_agent/doctor").rglob("*.py"):
        for function in ast.walk(ast.parse(path.read_text())):
            if isinstance(function, ast.FunctionDef) and function.name != "_format":
                found[function.name] += ast.unparse(function).count("Level.FAILURE")
    assert +found == {name: count for name, (count, _) in FAILURES.items()}
    scenarios = "".join(path.read_text() for path in (ROOT / "tests/cluster").glob("test_*.py"))
    assert all(f"def {name}(" in scenarios for _, name in FAILURES.values())


@scenario("fenced-web", migrates_from="awseip", downtime_seconds=15, restarts=0, fenced_nodes=1)
def test_faults_in_pacemaker(cluster):
    migrate(cluster)
    active, standby = cluster.active, cluster.standby
    for peer, node in ((standby, active), (active, standby)):
        with expect_risk(cluster, node, "Fencing", f"ID for {peer}"):
            cluster.fencing.set_host_map(**{peer: "i-0123456789abcdef0"})
        cluster.fencing.set_host_map()

    with expect_risk(cluster, active, "Resource", "No application is tied to eip"):
        cluster.run("pcs resource group remove website nginx")
    assert "To accept that" in cluster.run("eip-agent setup --yes", active)
    assert cluster.read_status()["state"] == "at_risk"
    cluster.run("pcs resource group add website nginx")

    with expect_risk(cluster, standby, "Scheduler", "would not run"):
        cluster.ban(standby)
    cluster.run("crm_resource --clear --resource website")

    marker = json.dumps({"node": active, "resources": [], "running": [], "previous_mode": ""})
    with expect_risk(cluster, active, "Setup", "maintenance mode"):
        cluster.run("crm_attribute --name maintenance-mode --update true")
        cluster.run(f"crm_attribute --name eip-agent-setup --update '{marker}'")
    cluster.run("crm_attribute --name maintenance-mode --delete")
    cluster.run("crm_attribute --name eip-agent-setup --delete")

    with expect_risk(cluster, standby, "Pacemaker", standby):
        cluster.stop_corosync(standby)
    cluster.machines.start(standby)

    with expect_risk(cluster, active, "Fencing", f"failed to fence {standby}"):
        cluster.fencing.break_agent()
        cluster.power_off(standby)
    cluster.fencing.install_agent()
    cluster.run("crm_resource --cleanup", active)
    cluster.wait(lambda: cluster.fencing.fenced, "the node is fenced")
    cluster.wait_until_idle()
    cluster.rejoin()
    cluster.wait_until_ready()


@scenario("web", migrates_from="awseip")
def test_faults_of_the_agent(cluster):
    migrate(cluster)
    node = cluster.standby
    cluster.run(f"cp {DEFAULT_PATH} /run/settings", node)
    for check, edit in (("Settings", "$ a fallbak = on"), ("Agent", "s/^resources.*/& eip2/")):
        with expect_risk(cluster, node, check, f"settings on {node}"):
            cluster.run(f"sed -i '{edit}' {DEFAULT_PATH}", node)
        cluster.run(f"cat /run/settings > {DEFAULT_PATH}", node)

    with expect_risk(cluster, node, "Agent", f"{node} stopped reporting"):
        cluster.kill_agent(node)
    cluster.start_agent(node)

    # The function URL still delivers each report, and returns the arbiter's state.
    with expect_risk(cluster, node, "Arbiter", f"eventbridge keeps failing on {node}"):
        for service in ("events", "dynamodb"):
            cluster.aws.faults.set("error", principal=node, service=service, status=503)
    assert "dynamodb keeps failing" in cluster.read_status()["message"]
    cluster.restore_aws()
    cluster.wait_until_ready()


@scenario("web", migrates_from="awseip")
def test_faults_in_aws(cluster):
    migrate(cluster)
    node, ec2 = cluster.standby, cluster.aws.client("ec2")
    with expect_risk(cluster, node, "Fallback", "The fallback might not work"):
        denial = {"code": "UnauthorizedOperation", "status": 403}
        cluster.aws.faults.set("error", principal=node, operation="AssociateAddress", **denial)
        cluster.kill_agent(node)  # Otherwise, its next dry run is due in a day.
        cluster.start_agent(node)
    cluster.restore_aws()
    assert list_failures(cluster, node) == []

    with expect_risk(cluster, node, "Floating IP", "would lose its own Elastic IP"):
        association = ec2.associate_address(
            AllocationId=allocate_ip(cluster).allocation_id,
            NetworkInterfaceId=cluster.world.nodes[node].interface_id,
        )
        cluster.run_reconciler()
    ec2.disassociate_address(AssociationId=association["AssociationId"])
    cluster.run_reconciler()
    cluster.wait_until_ready()


@scenario("writable-redis", migrates_from="awseip")
def test_writable_database_on_nodes_without_nft(cluster):
    cluster.run("cibadmin --query --scope constraints > /run/constraints.xml", "n1")
    cluster.run("cibadmin --delete-all --force --xpath '//rsc_colocation|//rsc_order'")
    cluster.wait_until_idle()
    for node in cluster.nodes:
        cluster.run("rm /usr/sbin/nft", node)
    migrate(cluster)
    with expect_risk(cluster, cluster.active, "Database", "accepts writes before its promotion"):
        cluster.run("cibadmin --replace --scope constraints --xml-file /run/constraints.xml", "n1")
    cluster.wait_until_idle()
    with expect_no_restart(cluster):
        follow_acceptance(cluster, cluster.active)
        attribute = "eip-agent-accept-writable-database"
        with expect_risk(cluster, cluster.active, "Database", "accepts writes"):
            cluster.run(f"crm_resource -r {cluster.service.top_resource} --meta -d {attribute}")
        cluster.run("eip-agent setup --yes --allow-dummy", cluster.active)
        assert cluster.read_status()["state"] == "ok"
    leave(cluster)
    assert "eip-agent-accept" not in cluster.run("cibadmin --query --scope resources")


@scenario("overlay", "hardened-overlay", migrates_from="aws-vpc-move-ip")
def test_node_without_the_interface_is_not_ready(cluster):
    migrate(cluster, "--fallback")
    active, standby = cluster.active, cluster.standby
    cluster.run(
        "ip link add overlay0 type veth peer name overlay1; ip link set overlay0 up", active
    )
    with expect_risk(cluster, standby, "Local address", "lacks the network interface"):
        cluster.run("pcs property set maintenance-mode=true")
        cluster.run("pcs resource update eip nic=overlay0")
        cluster.run("crm_resource --refresh --force --resource eip; crm_resource --wait")
        cluster.run("pcs property set maintenance-mode=false")
    assert "lacks the network interface" in cluster.request_move().stderr
    (entry,) = json.loads(cluster.run_cli("list", "--json").stdout)["clusters"]
    assert (entry["state"], entry["addresses"][0]["failover"]) == ("at_risk", "no")
    cluster.run("ip link add overlay0 type veth peer name overlay1", standby)
    cluster.wait_until_ready()


@scenario("web", migrates_from="awseip", downtime_seconds=90, moves=1, restarts=1)
def test_service_that_keeps_a_replaced_ip_is_at_risk_until_its_restart(cluster):
    migrate(cluster)
    add_second_ip(cluster)
    old, new = cluster.client.network.address, allocate_ip(cluster)
    with expect_risk(cluster, cluster.active, "Resource", "has started without its current IP"):
        options = f"--address={new.public_ip}", f"--replace={old}", "--yes"
        result = cluster.run_cli("join", CLUSTER_ID, *options)
        assert result.returncode == 0
        follow_new_ip(cluster, new)
    (failure,) = list_failures(cluster, cluster.active)
    cluster.run(re.findall("`(.*)`", failure["remediation"])[0])
    cluster.wait_until_ready()
