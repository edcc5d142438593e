"""Runs the commands of docs/two-instances.md on two nodes that boot a real systemd.

pcsd, the units of Corosync and Pacemaker, and the agent's unit are real. The Debian packages are
already installed, so the nodes boot with the services that an installation would have started.
To see the output of the commands, run pytest with `-rP`.
"""

from __future__ import annotations

import contextlib
import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.cluster.harness.client_network import ClientNetwork
from tests.cluster.harness.terminal import Terminal, find_install_command
from tests.docs.pages import read_blocks
from tools.lab.cluster import network, sandbox
from tools.lab.cluster.real import RealCluster
from tools.lab.cluster.systemd_node import SystemdNode
from tools.lab.deployment import CLUSTER_ID, ROOT
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.connectivity import LAYOUTS
from tools.lab.emulator.world import Address, World
from tools.lab.environment import Environment, PublicIpFilter

pytestmark = [pytest.mark.real_cluster, pytest.mark.nightly, pytest.mark.timeout(1500)]

PAGE = "two-instances.md"
WAIT_SECONDS = 300
METADATA_PORT = 8169
PREPARE_DISK = """
echo {hostname} > /etc/hostname
hostname {hostname}
rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*
systemctl --quiet enable corosync pacemaker pcsd nginx
mkdir -p /etc/eip-agent
printf '[agent]\\nendpoint_url = {endpoint_url}\\n' > /etc/eip-agent/eip-agent.conf
"""
"""The script that prepares a node's disk before the first boot.

The script also writes the emulator's URL to the agent's configuration. The agent's installer keeps
that setting, so the agent calls the emulator instead of AWS.
"""


@pytest.fixture
def instances() -> Iterator[Environment]:
    """Yield two instances with auto-assigned addresses, and without a role, tags or Elastic IP."""
    cluster, work_dir = RealCluster(2, node_class=SystemdNode), sandbox.STATE / "aws"
    with contextlib.ExitStack() as stack:
        aws = AwsEmulator(ROOT / "template.yaml", work_dir=work_dir, bind=network.AWS_ADDRESS)
        stack.enter_context(aws)
        stack.callback(cluster.tear_down)
        world = World(
            aws,
            work_dir / "metadata",
            cluster_id=CLUSTER_ID,
            role="web",
            resources=(),
            macs={name: network.get_aws_mac(cluster.node(name).number) for name in cluster.nodes},
            layout=LAYOUTS["auto-assigned"],
        )
        world.add_internet_route()
        world.remove_traces_of_join()
        public_ips = stack.enter_context(contextlib.closing(PublicIpFilter(cluster, aws)))
        world.connectivity_observers.append(public_ips.set_connected)
        environment = Environment(cluster, aws, world, at_boot=[])
        for name in cluster.nodes:
            stack.enter_context(boot(environment, name))
        yield environment


@contextlib.contextmanager
def boot(environment: Environment, name: str) -> Iterator[None]:
    """Act as EC2: boot a node with its host name and private IP, and serve its metadata."""
    node, instance = environment.cluster.node(name), environment.world.nodes[name]
    assert isinstance(node, SystemdNode)
    node.prepare = PREPARE_DISK.format(
        hostname=get_hostname(environment, name), endpoint_url=environment.aws.endpoint_url
    )
    node.boot()
    node.run(["ip", "address", "add", f"{instance.private_ip}/16", "dev", "ring0"])
    # The lab serves the metadata on the node itself, where nginx needs port 80.
    redirect = f"-d {network.METADATA_ADDRESS} -p tcp --dport 80 -j DNAT --to :{METADATA_PORT}"
    environment.cluster.shell(name, f"iptables -t nat -A OUTPUT {redirect}")
    in_network = ["nsenter", "-t", str(node.pid), "-n", "--", sys.executable, "-m"]
    imds = [
        "tools.lab.emulator.imds",
        f"--port={METADATA_PORT}",
        f"--metadata={instance.metadata_file}",
    ]
    with subprocess.Popen([*in_network, *imds], cwd=ROOT) as server:
        try:
            yield
        finally:
            server.kill()


def get_hostname(environment: Environment, name: str) -> str:
    """Return the host name that EC2 gives an instance, which differs from the node's name."""
    return "ip-" + environment.world.nodes[name].private_ip.replace(".", "-")


def find_security_group(environment: Environment) -> str:
    ec2, ids = environment.aws.client("ec2", "lab"), [environment.world.nodes["n1"].interface_id]
    (interface,) = ec2.describe_network_interfaces(NetworkInterfaceIds=ids)["NetworkInterfaces"]
    in_vpc = [{"Name": "vpc-id", "Values": [interface["VpcId"]]}]
    (group,) = ec2.describe_security_groups(Filters=in_vpc)["SecurityGroups"]
    return str(group["GroupId"])


def enforce_security_group(environment: Environment, group_id: str) -> None:
    """Let the nodes accept only connections to the ports that a security group names."""
    ec2 = environment.aws.client("ec2", "lab")
    (group,) = ec2.describe_security_groups(GroupIds=[group_id])["SecurityGroups"]
    matches = ["-i lo", "-m conntrack --ctstate ESTABLISHED,RELATED"]
    for rule in group["IpPermissions"]:
        if "FromPort" in rule:
            link = network.AWS_INTERFACE if rule["IpRanges"] else "ring0"
            matches.append(f"-i {link} -p {rule['IpProtocol']} --dport {rule['FromPort']}")
    commands = [f"iptables -A INPUT {match} -j ACCEPT" for match in matches]
    for node in environment.cluster.nodes:
        environment.cluster.shell(node, "\n".join([*commands, "iptables -P INPUT DROP"]))


def leave(environment: Environment, user: Terminal) -> None:
    """Follow docs/leave.md in a cluster that has never had a resource agent for its IP."""
    _, usual, on_workstation = read_blocks("leave.md", "Remove a cluster")
    (with_option,) = read_blocks("leave.md", "If there is no resource agent to restore")
    assert "Nothing was changed" in user.run_on_node("n2", f"! {usual.text.strip()}")
    for node in ("n2", "n1"):
        assert "nothing moves its floating IP" in user.run_on_node(node, with_option.text)
    user.run_on_workstation(on_workstation.text)
    for node in environment.cluster.nodes:
        user.run_on_node(node, "sudo /usr/lib/eip-agent/uninstall")


def test_tutorial_leads_from_two_instances_to_a_failover(instances: Environment) -> None:
    add_role, add_rules, associate = read_blocks(PAGE, "1. Prepare the instances")
    install, create_cluster = read_blocks(PAGE, "2. Create the cluster")
    join, setup = read_blocks(PAGE, "3. Add EIP Arbiter")
    check, stop_corosync, check_again, start_node, wait = read_blocks(PAGE, "4. Test a failover")
    user, world, group_id = (
        Terminal(instances, print),
        instances.world,
        find_security_group(instances),
    )

    user.run_on_workstation(add_role.text)
    user.run_on_workstation(add_rules.text.replace("sg-0123456789abcdef0", group_id))
    enforce_security_group(instances, group_id)
    (address,) = instances.aws.client("ec2", "lab").describe_addresses()["Addresses"]
    world.addresses["nginx"] = Address("nginx", address["AllocationId"], address["PublicIp"])
    user.run_on_workstation(
        associate.text.replace("eipalloc-0123456789abcdef0", address["AllocationId"])
    )

    for node in instances.cluster.nodes:
        user.run_on_node(node, install.text)
    user.run_on_node("n1", create_cluster.text)

    with contextlib.closing(ClientNetwork(instances)) as user.network:
        output = user.run_on_workstation(join.text)
        assert "must change first" not in output
        for node in instances.cluster.nodes:
            assert "not confirmed" not in user.run_on_node(node, find_install_command(output))
        user.run_on_node("n1", setup.text)

        assert get_hostname(instances, "n1") in user.run_on_workstation(check.text)
        user.run_on_node("n1", stop_corosync.text)
        assert get_hostname(instances, "n2") in user.run_on_workstation(check_again.text)
        # nginx responds just before Pacemaker has recorded its start.
        instances.cluster.wait_until(
            lambda: "web is at risk" in user.run_on_workstation("! eip-arbiter status web"),
            "the status warns",
            WAIT_SECONDS,
        )
        user.run_on_node("n2", start_node.text)
        assert "nginx runs on n2" in user.run_on_workstation(wait.text)

        leave(instances, user)
        assert get_hostname(instances, "n2") in user.run_on_workstation("curl http://203.0.113.1/")

    moves = world.moves("nginx")
    assert [move.principal for move in moves] == ["operator", "Arbitration"]
