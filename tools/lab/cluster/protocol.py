"""The types that real and simulated clusters share, and the interface that the demo uses."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from tools.lab.cluster.status import ClusterView

AwsBlockMode = Literal["refuse", "blackhole"]
"""How access to AWS fails: connections are reset, or packets are dropped."""


class ClusterError(Exception):
    """A cluster operation failed or timed out."""


class Cluster(Protocol):
    """A Pacemaker cluster of two or three nodes, with methods to inject faults."""

    @property
    def nodes(self) -> Sequence[str]:
        """The node names, starting with `n1`."""

    def start(self, node: str) -> None:
        """Start Corosync and then Pacemaker on a node that is powered on."""

    def stop(self, node: str) -> None:
        """Stop Pacemaker and then Corosync cleanly, and wait for both to exit."""

    def power_off(self, node: str) -> None:
        """Simulate a power loss: disconnect a node and kill all of its processes."""

    def power_on(self, node: str) -> None:
        """Boot a node and start its services."""

    def partition(self, *nodes: str) -> None:
        """Block Corosync traffic between these nodes and the other nodes."""

    def heal(self) -> None:
        """End the partition."""

    def block_aws(self, node: str, how: AwsBlockMode) -> None:
        """Block access to AWS from a node. Instance metadata stays reachable, as it does on EC2."""

    def restore_aws(self, node: str) -> None:
        """Restore access to AWS from a node."""

    def view(self, node: str) -> ClusterView | None:
        """Return the cluster status on a node, or None if Pacemaker does not respond."""

    def wait_until(self, condition: Callable[[], bool], what: str, seconds: float = 30.0) -> float:
        """Poll until a condition is true, and return the elapsed seconds.

        Raises:
            ClusterError: The wait timed out. The message includes `what`, which describes the
                condition, and the cluster status on each node.
        """
