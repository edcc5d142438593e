"""`break-glass`: the commands with which a person moves an address where the functions cannot.

`eip-agent break-glass` says the same on a node, from its own memory, while nothing here answers.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from eip_contract.by_hand import clear_command, move_command, start_command

from eip_arbiter.arbitrate import narrating
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.decision.history import HistoryFacts
from eip_arbiter.decision.snapshot import ClusterState, Node
from eip_arbiter.operate.requests import (
    Payload,
    RefusedError,
    find_address,
    find_node,
    load_cluster,
    require_committed,
)
from eip_arbiter.ports import StoreError


def break_glass(arbiter: Arbiter, region: str, payload: Mapping[str, Any]) -> dict[str, Any]:
    """Says what to type, and notes in the history who asked; it moves nothing."""
    fields, now = Payload("break-glass", payload), arbiter.clock()
    resource = fields.resource()
    name = fields.name("target", "the node that is to serve")
    author = fields.author()
    snapshot = load_cluster(arbiter.store, fields)
    address, target = find_address(snapshot, resource), find_node(snapshot, name)
    resource, it = address.resource, narrating.describe_address(address)
    if lacks := target.interface_problem(address.private_ip_index):
        raise RefusedError(f"{it} cannot come to {target.name}, which {lacks}")
    private_ip = target.private_ip(address.private_ip_index)
    ec2 = move_command(address.allocation_id, target.interface_id, private_ip, region)
    moves_from = _runs_on(snapshot, resource, target)
    pacemaker = start_command(resource, target.name, moves_from)
    said = f"somebody asked for the commands that move {it} to {target.name} by hand"
    facts = HistoryFacts(node=target.name, by=fields.by)
    line = narrating.build_entry(snapshot, address, now, "break-glass", said + author, facts=facts)
    is_noted = True
    try:
        after = require_committed(arbiter.store.commit(snapshot, address, (), line))
        arbiter.outbox.flush(after, after.outbox)
    except StoreError:
        is_noted = False  # whoever needs them now is not to wait for the history
    return {
        "outcome": "ok",
        "pacemaker": pacemaker,
        "ec2": ec2,
        "afterwards": clear_command(resource, moves_from) if moves_from else "",
        "previous_node": moves_from or None,
        "noted": is_noted,
        "sentence": f"to bring {it} to {target.name}, type there as root: {pacemaker}; then, "
        f"within a minute, where you have EC2's rights: {ec2}",
    }


def _runs_on(snapshot: ClusterState, resource: str, target: Node) -> str:
    """The other node on which the resource runs in the target's sight, "" for none."""
    seen = target.report
    for node in snapshot.verified_nodes.values():
        state = node.report.resources.get(resource) if node.report else None
        in_sight = seen and node.name in seen.members and node.name not in seen.suspects
        if node is not target and in_sight and state and state.state == "started":
            return node.name
    return ""
