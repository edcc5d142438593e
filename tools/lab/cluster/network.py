"""The lab's two networks: the Corosync ring, and the network for AWS and client traffic.

Each network is a bridge in the sandbox. A node connects to each bridge through a veth pair. A third
bridge holds the ring links of the nodes that are partitioned from the rest.
"""

from __future__ import annotations

import re
import subprocess
from typing import TYPE_CHECKING, Literal

if TYPE_CHECKING:
    from tools.lab.cluster.protocol import AwsBlockMode

AWS_ADDRESS = "10.78.0.254"
"""The sandbox's IP address, on which the AWS emulator listens."""

_PUBLIC_IP_CHAIN = "public-ip"
AWS_INTERFACE = "aws0"
"""The interface through which a node reaches AWS and serves clients."""

METADATA_ADDRESS = "169.254.169.254"
METADATA_TRAFFIC = f"-i lo -d {METADATA_ADDRESS} -p tcp --dport 80"
"""The iptables options that match a node's requests to its instance metadata service."""

RING_BRIDGE = "ring"
PARTITION_BRIDGE = "partition"
_BRIDGES = (RING_BRIDGE, PARTITION_BRIDGE, "aws")


def get_ring_address(number: int) -> str:
    """Return a node's IP address on the Corosync ring."""
    return f"10.77.0.{number}"


def get_aws_address(number: int) -> str:
    """Return a node's IP address on the AWS network."""
    return f"10.78.0.{number}"


def get_aws_mac(number: int) -> str:
    """Return a node's MAC address on the AWS network."""
    return _build_mac(number, 2)


def create_bridges() -> None:
    """Create the bridges, and give the sandbox its address on the AWS network."""
    lines = [f"link add {name} type bridge forward_delay 0" for name in _BRIDGES]
    # By default, a bridge uses the lowest MAC address of its ports. Removing a node could change
    # that address, and the other nodes would use the old one until their ARP caches expired.
    lines += [f"link set {name} address {_build_mac(0, 0)} up" for name in _BRIDGES]
    _run_ip([*lines, f"addr add {AWS_ADDRESS}/24 dev aws"])


def remove_bridges() -> None:
    """Remove the bridges, so that another cluster can be created in this sandbox."""
    _run_ip([f"link del {name}" for name in _BRIDGES])


def connect_node(number: int, pid: int) -> None:
    """Connect a booted node to both networks. `pid` is the node's init process."""
    ring = f"ring0 address {_build_mac(number, 1)}"
    aws = f"{AWS_INTERFACE} address {get_aws_mac(number)}"
    _run_ip(
        [
            f"link add n{number}-ring type veth peer name {ring} netns {pid}",
            f"link add n{number}-aws type veth peer name {aws} netns {pid}",
            f"link set n{number}-ring master {RING_BRIDGE} up",
            f"link set n{number}-aws master aws up",
        ]
    )
    _run_ip(
        [
            "link set lo up",
            f"addr add {METADATA_ADDRESS}/32 dev lo",
            f"addr add {get_ring_address(number)}/24 dev ring0",
            f"addr add {get_aws_address(number)}/24 dev {AWS_INTERFACE}",
            "link set ring0 up",
            f"link set {AWS_INTERFACE} up",
        ],
        pid=pid,
    )


def connect_client(name: str, number: int, pid: int) -> None:
    """Connect the network namespace of process `pid` to the AWS network."""
    _run_ip(
        [f"link add {name} type veth peer name eth0 netns {pid}", f"link set {name} master aws up"]
    )
    _run_ip(
        ["link set lo up", f"addr add {get_aws_address(number)}/24 dev eth0", "link set eth0 up"],
        pid,
    )


def disconnect_client(name: str) -> None:
    """Remove a client's link now, because the kernel deletes a namespace only after a delay."""
    _run_ip([f"link del {name}"])


def set_client_route(pid: int, destination: str, number: int | None) -> None:
    """Route a client's packets for `destination` to node `number`, or drop them if it is None."""
    route = f"{destination} via {get_aws_address(number)}" if number else f"blackhole {destination}"
    _run_ip([f"route replace {route}"], pid)


def translate_client_source(pid: int, source: str) -> None:
    """Make a client's connections come from `source`, except those to the nodes' own addresses."""
    rule = f"-t nat -A POSTROUTING ! -d {AWS_ADDRESS}/24 -o eth0 -j SNAT --to-source {source}"
    _run(["nsenter", "-t", str(pid), "-n", "--", "iptables", "-w", *rule.split()])


def translate_client_traffic(pid: int, destination: str, target: str) -> None:
    """Send a client's connections for `destination` to `target`, and drop those to other IPs."""
    rules = (
        f"*nat\n-F OUTPUT\n-A OUTPUT -d {destination} -j DNAT --to-destination {target}\nCOMMIT\n"
        f"*filter\n-F OUTPUT\n-A OUTPUT ! -d {target} -j DROP\nCOMMIT\n"
    )
    _run(["nsenter", "-t", str(pid), "-n", "--", "iptables-restore", "-w", "--noflush"], rules)


def _build_mac(number: int, link: int) -> str:
    """Return a MAC address that stays the same across reboots, as it does on EC2."""
    return f"02:00:00:00:{number:02x}:{link:02x}"


def disconnect_node(number: int) -> None:
    """Remove both links of a node, as a power loss does."""
    # Deleting a link takes time. In the opposite order, a database could acknowledge a write after
    # it had lost its replica, so the number of lost writes would depend on chance.
    _run_ip([f"link del n{number}-aws", f"link del n{number}-ring"])


def move_to_bridge(numbers: list[int], bridge: str) -> None:
    """Attach the nodes' ring links to a bridge. The links stay up, as in a partition on AWS."""
    _run_ip([f"link set n{number}-ring master {bridge}" for number in numbers])


def block_aws(number: int, mode: AwsBlockMode) -> None:
    """Block a node's access to AWS. Clients can still reach the node."""
    _change_aws_rule("-A", number, mode)


def restore_aws(number: int, mode: AwsBlockMode) -> None:
    """Undo a call to `block_aws` with the same mode."""
    _change_aws_rule("-D", number, mode)


def add_public_ip_chain() -> None:
    """Create the iptables chain for `lose_public_ip`."""
    _run(["iptables", "-w", "-N", _PUBLIC_IP_CHAIN])
    _run(["iptables", "-w", "-A", "INPUT", "-i", "aws", "-j", _PUBLIC_IP_CHAIN])


def remove_public_ip_chain() -> None:
    """Remove that chain and its rules, which would otherwise affect the next cluster."""
    _run(["iptables", "-w", "-D", "INPUT", "-i", "aws", "-j", _PUBLIC_IP_CHAIN])
    _run(["iptables", "-w", "-F", _PUBLIC_IP_CHAIN])
    _run(["iptables", "-w", "-X", _PUBLIC_IP_CHAIN])


def lose_public_ip(number: int) -> None:
    """Drop a node's packets to AWS, and make AWS reset its current connections afterward."""
    address = get_aws_address(number)
    _run(["iptables", "-w", "-I", _PUBLIC_IP_CHAIN, "-s", address, "-j", "DROP"])
    sockets = _run(["ss", "-Htn", "state", "established", "dst", address])
    for port in re.findall(rf"{re.escape(address)}\]?:(\d+)", sockets):
        rule = f"-s {address} -p tcp --sport {port} -j REJECT --reject-with tcp-reset"
        _run(["iptables", "-w", "-A", _PUBLIC_IP_CHAIN, *rule.split()])


def regain_public_ip(number: int) -> None:
    """Undo a call to `lose_public_ip` for the node's new connections."""
    _run(["iptables", "-w", "-D", _PUBLIC_IP_CHAIN, "-s", get_aws_address(number), "-j", "DROP"])


def block_input(pid: int, match: str, mode: Literal["DROP", "REJECT"] = "DROP") -> None:
    """Block incoming packets on the node of process `pid`. `match` holds iptables options."""
    _run_iptables_on_node(pid, "-I", match, "-j", mode)


def unblock_input(pid: int, match: str, mode: Literal["DROP", "REJECT"] = "DROP") -> int:
    """Undo the latest `block_input`, and return the number of packets that it blocked."""
    counters = _run_iptables_on_node(pid, "-v", "-x", "-n", "-L", "INPUT", "1").split()
    _run_iptables_on_node(pid, "-D", match, "-j", mode)
    return int(counters[0])


def match_ring_traffic(sender: int | None = None) -> str:
    """Return the iptables options that match ring traffic from one node, or from all nodes."""
    return "-i ring0" if sender is None else f"-i ring0 -s {get_ring_address(sender)}"


def _run_iptables_on_node(pid: int, action: str, *options: str) -> str:
    chain = [] if "-L" in options else ["INPUT"]
    arguments = " ".join([action, *chain, *options]).split()
    return _run(["nsenter", "-t", str(pid), "-n", "--", "iptables", "-w", *arguments])


def _change_aws_rule(action: str, number: int, mode: AwsBlockMode) -> None:
    rule = f"INPUT -i aws -s {get_aws_address(number)} -p tcp -j"
    target = "DROP" if mode == "blackhole" else "REJECT --reject-with tcp-reset"
    _run(["iptables", "-w", action, *rule.split(), *target.split()])


def _run_ip(lines: list[str], pid: int | None = None) -> None:
    nsenter = ["nsenter", "-t", str(pid), "-n", "--"] if pid is not None else []
    _run([*nsenter, "ip", "-batch", "-"], "\n".join(lines) + "\n")


def _run(argv: list[str], stdin: str = "") -> str:
    result = subprocess.run(argv, input=stdin, check=False, capture_output=True, text=True)
    if result.returncode != 0:
        raise OSError(f"{' '.join(argv)}: {result.stderr.strip()}\n{stdin}")
    return result.stdout
