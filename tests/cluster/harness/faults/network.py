"""Network faults on the Corosync ring, and between a node and AWS or its metadata service."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Literal

from tests.cluster.harness.faults.base import PROBE_TIMEOUT_SECONDS, Verifier, verify_frozen
from tools.lab.cluster import network
from tools.lab.cluster.protocol import AwsBlockMode
from tools.lab.environment import Environment

_CLOSED_PORT = 9
_PROBE_SCRIPT = f"""import socket, sys
try:
    socket.create_connection((sys.argv[1], int(sys.argv[2])), {PROBE_TIMEOUT_SECONDS})
except (ConnectionRefusedError, ConnectionResetError):
    print("refused")
except OSError:
    print("unreachable")
else:
    print("open")
"""


@contextmanager
def partition(lab: Environment, node: str) -> Iterator[Verifier]:
    """Disconnect a node from all other nodes."""
    lab.cluster.partition(node)
    peers = [lab.cluster.node(name) for name in lab.cluster.nodes if name != node]
    results = {
        _probe(lab, node, network.get_ring_address(peer.number), _CLOSED_PORT)
        for peer in peers
        if peer.is_powered_on
    }
    yield lambda: "" if results <= {"unreachable", "powered off"} else f"ring probes: {results}"
    lab.cluster.heal()


@contextmanager
def drop_ring_packets(
    lab: Environment, node: str, direction: Literal["in", "out"]
) -> Iterator[Verifier]:
    """Drop all of a node's incoming or outgoing packets on the Corosync ring."""
    # Always filter at the receiver. A filter at the sender would return an error to Corosync.
    sender = lab.cluster.node(node).number if direction == "out" else None
    traffic = network.match_ring_traffic(sender)
    receivers = [node] if direction == "in" else [n for n in lab.cluster.nodes if n != node]
    pids = [lab.cluster.node(name).pid for name in receivers]
    for pid in pids:
        network.block_input(pid, traffic)
    dropped: list[int] = []

    def remove_filters() -> None:
        if not dropped:
            dropped.extend(network.unblock_input(pid, traffic) for pid in pids)

    def verify() -> str:
        """Check the packet counters. This ends the fault, because it must remove the filters."""
        corosync_pids = lab.cluster.node(node).pids("corosync")
        is_sending = corosync_pids and verify_frozen(corosync_pids) != ""
        remove_filters()
        if direction == "out" and not is_sending:
            return ""  # Another fault stopped or froze Corosync, so there was nothing to drop.
        return "" if all(dropped) else f"packets dropped per receiver: {dropped}"

    yield verify
    remove_filters()


@contextmanager
def block_aws(
    lab: Environment, node: str, mode: AwsBlockMode, *, all_nodes: bool = False
) -> Iterator[Verifier]:
    """Block access to AWS from one node or from all nodes. The metadata service keeps working."""
    nodes = lab.cluster.nodes if all_nodes else [node]
    for name in nodes:
        lab.cluster.block_aws(name, mode)
    port = int(lab.aws.endpoint_url.rpartition(":")[2])
    results = {_probe(lab, name, network.AWS_ADDRESS, port) for name in nodes}
    expected = {"refused" if mode == "refuse" else "unreachable", "powered off"}
    yield lambda: "" if results <= expected else f"AWS probes: {results}"
    for name in nodes:
        lab.cluster.restore_aws(name)


@contextmanager
def block_metadata(
    lab: Environment, node: str, action: Literal["DROP", "REJECT"]
) -> Iterator[Verifier]:
    """Drop or reject a node's connections to the instance metadata service."""
    pid = lab.cluster.node(node).pid
    network.block_input(pid, network.METADATA_TRAFFIC, action)
    result = _probe(lab, node, network.METADATA_ADDRESS, 80)
    expected = "unreachable" if action == "DROP" else "refused"
    yield lambda: "" if result == expected else f"metadata service probe: {result}"
    network.unblock_input(pid, network.METADATA_TRAFFIC, action)


def _probe(lab: Environment, node: str, address: str, port: int) -> str:
    """Try a TCP connection from a node, and return "open", "refused" or "unreachable".

    The result is "powered off" if another fault powers the node off before or during the probe.
    """
    if not lab.cluster.node(node).is_powered_on:
        return "powered off"
    command = ["python3", "-IS", "-c", _PROBE_SCRIPT, address, str(port)]
    result = lab.cluster.run(node, command, check=False)
    return "powered off" if result.returncode == -signal.SIGKILL else result.stdout.strip()
