"""The replacement behaves like the old resource agent on every node."""

from __future__ import annotations

import re

import pytest

from tests.cluster.harness.procedures import (
    add_cluster,
    expect_no_restart,
    leave,
    lose_power,
    migrate,
    move_with_resource_agent,
)
from tests.cluster.harness.scenario import scenario
from tests.cluster.harness.terminal import Terminal
from tests.support.real_cluster.migration import read_configuration
from tools.lab.cluster.network import AWS_INTERFACE

FROM_OVERLAY_AGENT = {"migrates_from": "aws-vpc-move-ip"}
SECONDARY_IPS = {"n1": "10.0.0.200", "n2": "10.0.1.200"}
RULE = """<instance_attributes id="eip-{node}" score="1">
  <rule id="eip-{node}-rule" score="INFINITY">
  <expression id="eip-{node}-name" attribute="#uname" operation="eq" value="{node}"/></rule>
  <nvpair id="eip-{node}-value" name="{name}" value="{value}"/></instance_attributes>"""


def set_on_each_node(cluster, name, values):
    """Give `eip` a parameter that differs by node, as in "Changing a parameter"."""
    sets = "".join(RULE.format(node=node, name=name, value=each) for node, each in values.items())
    cluster.run("crm_attribute --name maintenance-mode --update true; crm_resource --wait")
    cluster.run(
        f"cibadmin --modify --scope resources -X '<primitive id=\"eip\">{sets}</primitive>'"
    )
    cluster.run("crm_resource --wait; crm_resource --refresh --force --resource eip")
    cluster.observe(2)
    cluster.wait_until_idle()
    cluster.run("crm_attribute --name maintenance-mode --delete")


@pytest.mark.parametrize("interface", [AWS_INTERFACE, "lo"])
@scenario("overlay", downtime_seconds=140, moves=2, restarts=2, **FROM_OVERLAY_AGENT)
def test_overlay_ip_in_a_standby_nodes_network_configuration_has_no_effect(cluster, interface):
    add_ip = f"ip address add {cluster.client.network.address}/32 dev {interface}"
    cluster.run(add_ip, cluster.standby)
    migrate(cluster)
    with cluster.expect_no_gap(), expect_no_restart(cluster):
        cluster.stop_corosync(cluster.standby)
        cluster.power_off(cluster.standby)
        cluster.machines.boot(cluster.standby)
        cluster.run(add_ip, cluster.standby)
        cluster.machines.start(cluster.standby)
        cluster.wait_until_ready()
    lose_power(cluster)
    leave(cluster)
    if interface != "lo":  # The stop of aws-vpc-move-ip fails if the IP stays on another interface.
        move_with_resource_agent(cluster)


def rename_interface(cluster, node, old, new):
    cluster.run(f"ip link set {old} down; ip link set {old} name {new} up", node)


@scenario("overlay", downtime_seconds=90, moves=4, restarts=2, **FROM_OVERLAY_AGENT)
def test_service_keeps_running_if_the_targets_interface_has_another_name(cluster):
    migrate(cluster)
    active, standby = cluster.active, cluster.standby
    rename_interface(cluster, standby, AWS_INTERFACE, "enp39s0")
    assert "lacks the network interface" in cluster.run("! eip-agent doctor", standby)
    assert cluster.request_move("--force", command="failover").returncode == 1
    cluster.wait_until_served(active)
    cluster.wait_until_unbanned()

    with cluster.expect_no_gap(), expect_no_restart(cluster):  # The advice of doctor.
        set_on_each_node(cluster, "nic", {standby: "enp39s0"})
        cluster.wait_until_ready()
    assert "lacks the network interface" not in cluster.run("eip-agent doctor || true", standby)
    cluster.switch_over()


@scenario("overlay", downtime_seconds=60, moves=1, restarts=1, **FROM_OVERLAY_AGENT)
def test_overlay_ip_keeps_its_interface_on_each_node(cluster):
    """The standby node's interface is known by an alternative name."""
    cluster.run(f"ip link property add dev {AWS_INTERFACE} altname second", cluster.standby)
    set_on_each_node(cluster, "interface", {cluster.standby: "second"})
    migrate(cluster)
    cluster.switch_over()
    addresses = cluster.run(f"ip -oneline address show dev {AWS_INTERFACE}", cluster.standby)
    assert f"{cluster.client.network.address}/32" in addresses
    assert cluster.pacemaker.list_failed_actions() == []


def set_role(cluster, role):
    cluster.run(f"crm_resource -r website --meta --set-parameter target-role -v {role}")
    cluster.wait_until_idle()


@scenario("web", migrates_from="awseip", downtime_seconds=300, moves=1, restarts=3)
def test_stopped_service_is_migrated_only_with_the_same_private_ips(cluster):
    set_role(cluster, "Stopped")
    cluster.wait(lambda: cluster.world.holder() is None, "awseip has released the IP")
    for node, ip in SECONDARY_IPS.items():
        cluster.aws.client("ec2").assign_private_ip_addresses(
            NetworkInterfaceId=cluster.world.nodes[node].interface_id, PrivateIpAddresses=[ip]
        )
        cluster.world.record_private_ip(node, ip)
        cluster.run(f"ip address add {ip}/32 dev lo", node)
        cluster.run(f"sed -i 's/listen 8080/listen {ip}:8080/' /etc/nginx/nginx.conf", node)
    set_on_each_node(cluster, "private_ip_address", SECONDARY_IPS)
    add_cluster(cluster)
    configuration = read_configuration(cluster)

    def list_advice():
        refusal = cluster.run("! eip-agent setup --yes 2>&1", cluster.active)
        return re.findall("aws ec2 create-tags .*", refusal)

    # setup can compare only the private IPs of nodes whose reports its agent has seen.
    cluster.wait(lambda: len(list_advice()) == len(SECONDARY_IPS), "setup names each node")
    commands = list_advice()
    assert read_configuration(cluster) == configuration

    Terminal(cluster.environment, cluster.log).run_on_workstation("\n".join([*commands, ""]))
    cluster.run_reconciler()
    setup = ["eip-agent", "setup", "--yes"]
    cluster.wait(
        lambda: not cluster.machines.run("n1", setup, check=False).returncode, "setup runs"
    )
    doctor = cluster.machines.run("n1", ["eip-agent", "doctor", "--verbose"], check=False).stdout
    assert "EC2 would let this node move" in doctor
    set_role(cluster, "Started")
    cluster.wait_until_served()
    cluster.has_arbiter = True
    cluster.wait_until_ready()
    assert cluster.world.get_associated_private_ip("eip") == SECONDARY_IPS[cluster.active]
    cluster.switch_over()
    assert cluster.world.get_associated_private_ip("eip") == SECONDARY_IPS[cluster.standby]
