"""The interface that real and simulated clusters share, so that a scenario can run on either."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from tools.lab.cluster.status import ClusterView

Kind = Literal["real", "simulated"]
AwsBlockMode = Literal["unreachable", "refuse", "blackhole"]
"""How access to AWS fails: the link is down, connections are reset, or packets are dropped."""


class ClusterError(Exception):
    """A cluster operation failed or timed out."""


class Cluster(Protocol):
    """A Pacemaker cluster of two or three nodes, with methods to inject faults."""

    @property
    def kind(self) -> Kind:
        """Whether Corosync and Pacemaker are real or simulated."""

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

    def block_aws(self, node: str, how: AwsBlockMode = "unreachable") -> None:
        """Block access to AWS from a node. Instance metadata stays reachable, as it does on EC2."""

    def restore_aws(self, node: str) -> None:
        """Restore access to AWS from a node."""

    def kill_corosync(self, node: str) -> None:
        """Kill only Corosync, with SIGKILL."""

    def kill_pacemaker(self, node: str) -> None:
        """Kill all Pacemaker daemons with SIGKILL. The resources keep running."""

    def restart_cluster_stack(self, node: str) -> None:
        """Kill any remaining Pacemaker and Corosync processes on a node, and start both again."""

    def freeze(self, node: str) -> None:
        """Suspend all processes of a node. Its kernel still responds on the network."""

    def thaw(self, node: str) -> None:
        """Resume the processes of a frozen node."""

    def view(self, node: str) -> ClusterView | None:
        """Return the cluster status on a node, or None if Pacemaker does not respond."""

    def clean_up(self, resource: str, node: str | None = None) -> None:
        """Clear the failures of a resource on one node, or on all nodes by default."""

    def wait_until(self, condition: Callable[[], bool], what: str, seconds: float = 30.0) -> float:
        """Poll until a condition is true, and return the elapsed seconds.

        Raises:
            ClusterError: The wait timed out. The message includes `what`, which describes the
                condition, and the cluster status on each node.
        """
