"""Connectivity of nodes that reach AWS via their auto-assigned public IPv4 addresses.

EC2 releases that address when an Elastic IP is associated with the interface, and the Elastic IP
carries traffic only several seconds later. When the Elastic IP is removed, EC2 assigns a new
address within a few minutes. Until then, the node can reach only the metadata service.
"""

from __future__ import annotations

import random
from collections.abc import Iterable
from typing import TYPE_CHECKING

from tests.simulation.model.ec2 import AssociationChange
from tests.simulation.model.node import Node
from tests.simulation.product import Association

if TYPE_CHECKING:
    from tests.simulation.world import SimulatedCluster

MAPPING_SECONDS = (3.0, 20.0)
"""The time from AssociateAddress until the IP carries traffic, as measured by other AWS users."""

NEW_ADDRESS_SECONDS = (60.0, 200.0)
"""The time from the removal of an Elastic IP until EC2 assigns a new public IP."""


class PublicIpConnectivity:
    """Disconnects a node from AWS when its primary private IP gains or loses an Elastic IP."""

    def __init__(self, clusters: Iterable[SimulatedCluster], seed: int) -> None:
        self._nodes = {node.interface_id: node for each in clusters for node in each.nodes}
        self._rng = random.Random(f"{seed} ways")  # noqa: S311 - runs must be reproducible

    def on_association_changed(self, ip_change: AssociationChange) -> None:
        """Temporarily disconnect the nodes that lost and gained the Elastic IP."""
        before, after = (
            self._find_affected_node(ip_change.before),
            self._find_affected_node(ip_change.after),
        )
        if before is after:
            return
        for node, seconds in ((before, NEW_ADDRESS_SECONDS), (after, MAPPING_SECONDS)):
            if node is not None:
                duration = self._rng.uniform(*seconds)
                node.reconnects_at = ip_change.at + duration
                node.log(f"cannot reach AWS for {duration:.1f} s")

    def _find_affected_node(self, association: Association | None) -> Node | None:
        """Return the node if its primary private IP is affected. Secondary IPs have no effect."""
        if association is None or association.private_ip.split(".")[2] != "0":
            return None
        return self._nodes[association.interface_id]


def is_reconnecting_after_move(node: Node) -> bool:
    """Return True if a move is the only reason why this node cannot reach AWS."""
    return node.aws_disconnections == 0 and node.loop.now < node.reconnects_at
