"""The nodes' ways to AWS where each talks by the public IPv4 address that it was given.

EC2 releases that address when an Elastic IP comes to the interface, and packets flow by the Elastic
IP only some seconds later. When the Elastic IP leaves, EC2 gives another address within a few
minutes; until then nothing of the node reaches AWS, while the metadata service goes on to answer.
"""

from __future__ import annotations

import random
from collections.abc import Iterable
from typing import TYPE_CHECKING

from tests.simulation.ec2 import Landing
from tests.simulation.node import Node
from tests.simulation.product import Address, Association, ClusterState, Phase
from tools.lab.limits import Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.watch import Watch
    from tests.simulation.world import SimulatedCluster

MAPPING_SECONDS = (3.0, 20.0)
"""From AssociateAddress until packets flow by the address: what people measured."""

NEW_ADDRESS_SECONDS = (60.0, 200.0)
"""From the loss of an Elastic IP until EC2 gives the interface an address of its own again."""


class PublicWays:
    """Cuts the ways of who gains or loses an Elastic IP on its primary private address."""

    def __init__(self, clusters: Iterable[SimulatedCluster], seed: int) -> None:
        self._nodes = {node.interface_id: node for each in clusters for node in each.nodes}
        self._rng = random.Random(f"{seed} ways")  # noqa: S311 - a run must be repeatable

    def landed(self, landing: Landing) -> None:
        """EC2 changed an association."""
        before, after = self._node(landing.before), self._node(landing.after)
        if before is after:
            return
        for node, seconds in ((before, NEW_ADDRESS_SECONDS), (after, MAPPING_SECONDS)):
            if node is not None:
                lasts = self._rng.uniform(*seconds)
                node.way_back_at = landing.at + lasts
                node.say(f"has no way to AWS for {lasts:.1f} s")

    def _node(self, association: Association | None) -> Node | None:
        """Whose primary private address it is on; others leave the node's own address alone."""
        if association is None or association.private_ip.split(".")[2] != "0":
            return None
        return self._nodes[association.interface_id]


def is_cut_by_its_own_move(node: Node) -> bool:
    """Whether a move alone keeps this node from AWS."""
    return node.cuts_from_aws == 0 and node.loop.now < node.way_back_at


def i2_mute_by_a_move_to_it(
    watch: Watch, before: ClusterState, old: Address, after: Address
) -> str | None:
    """A holder is not taken for dead while a move to it, of any address, has cut its way to AWS.

    One that had long been silent when that move was settled, as by a second try, may be; so may one
    that spoke since, and was made mute by something else. Nor is it known that a move which EC2 has
    not answered has cut anything.
    """
    unsettled = old.phase is not Phase.SETTLED
    if after.rule != "R070" or old.holder in (None, after.holder) or unsettled:
        return None
    holder = watch.node(old.holder or "")
    there = [each for each in before.addresses.values() if each.holder == old.holder]
    last = max((a for a in there if a.phase is Phase.SETTLED), key=lambda a: a.changed_at_ms)
    held_ms = after.changed_at_ms - last.changed_at_ms
    mute = is_cut_by_its_own_move(holder) and held_ms < 1000 * Limit.PATH_CUT.seconds
    if not mute or not _lives_with(holder, old.resource) or _has_long_waited(watch, after):
        return None
    heard = watch.heard.get(holder.instance_id)
    granted_at, _ = watch.last_granted.get(last.allocation_id, (0.0, None))
    long_ago = watch.now - held_ms / 1000 - Limit.MOVE_DEADLINE.seconds
    long_ago += Allowance.EVENT_TIMESTAMP.seconds
    if heard is None or not long_ago <= heard.at <= granted_at + Limit.REPORT_DURING_MOVE.seconds:
        return None
    what = f"{held_ms} ms after {last.resource} came there"
    return f"R070 took {old.resource} off {holder.key}, {what}"


def _lives_with(node: Node, resource: str) -> bool:
    """Whether all is well with a node that starts or runs this, but for its way."""
    here, up = node.peer.resources[resource], node.powered and node.peer.stack == "up"
    runs = not here.failed and (here.busy or here.role == "Started")
    return up and runs and node.agent is not None and not node.is_frozen


def _has_long_waited(watch: Watch, after: Address) -> bool:
    claim = watch.heard.get(after.holder or "")
    state = claim.report.resources[after.resource] if claim else None
    if state is None or state.state != "starting":
        return False
    allowance = Allowance.NEW_ACTIVE_NODE
    return watch.allowances.allows(allowance, state.for_ms >= 1000 * allowance.seconds)
