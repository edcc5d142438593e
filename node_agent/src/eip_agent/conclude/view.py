"""What a node makes of Pacemaker's view: which peers are lost, and what runs where."""

from __future__ import annotations

from eip_contract.state import AddressStatus

from eip_agent.remember.sight import NodeState

SETTLING_SECONDS = 15.0
"""For so long Pacemaker's view may contradict the resource agent's last word."""


SETTLED_STATES = ("online", "standby", "maintenance")
"""States in which Pacemaker's view of resources here is to be believed; a node that is joining
shows an empty or another partition's view."""


def find_lost_peers(snapshot: NodeState) -> frozenset[str]:
    """Peers that Pacemaker lost, or that Corosync's links do not reach; a clean leave is neither.

    A peer that was never seen since this agent's start counts only if Pacemaker expects it up.
    """
    unreachable = {
        name
        for name, node_id in snapshot.pacemaker.node_ids.items()
        if snapshot.links is not None
        and snapshot.links.get(node_id) is False
        and name != snapshot.node_name
        and name not in snapshot.pacemaker.left
        and name in snapshot.ever_seen
    }
    return snapshot.pacemaker.lost | unreachable


def get_resource_state(snapshot: NodeState, resource: str) -> str:
    """The report's state of a resource here.

    The resource agent's word goes before Pacemaker's view, which lags behind running operations;
    Pacemaker adds failures, and speaks alone for a resource without our resource agent.
    """
    word = snapshot.last_actions.get(resource)
    # Before Pacemaker's first settled word nothing is known, which is not that nothing runs.
    role = snapshot.last_roles.get(resource, "unknown")
    if word is not None and word.state in ("starting", "stopped"):
        return word.state
    if snapshot.pacemaker.state in ("offline", "unknown"):
        never = word is None and role == "stopped"
        return "stopped" if never and snapshot.pacemaker.state == "offline" else "unknown"
    if word is None and role == "stopped" and snapshot.cluster_error:
        # Pacemaker may have started it since the view that stands; it is not given up by that.
        return "unknown"
    # A failure that was seen before the service started here last is over.
    if word is None or (role == "failed" and snapshot.pacemaker_at > word.at):
        return role
    if _is_stranded(snapshot, resource, word.at):
        return "failed"
    since = max(word.at, snapshot.contradicted_since.get(resource, snapshot.pacemaker_at))
    return "stopped" if snapshot.pacemaker_at - since > SETTLING_SECONDS else "started"


def _is_stranded(snapshot: NodeState, resource: str, started_at: float) -> bool:
    """Whether the service behind an address has failed, and Pacemaker sees no node to move it to.

    In a split-brain the other side may then have it. Only a group that has run as a whole counts,
    or one that fails everywhere would send the address back and forth.
    """
    is_down = (
        snapshot.pacemaker.top_level.get(resource) in snapshot.pacemaker.broken
        and not snapshot.pacemaker.is_in_transition
    )
    has_served = snapshot.whole_at.get(resource, started_at) > started_at
    return is_down and has_served and bool(find_lost_peers(snapshot)) and not snapshot.cluster_error


def is_running_on_holder(snapshot: NodeState, resource: str, address: AddressStatus) -> bool:
    """Whether the holder is a member in sight on which Pacemaker already runs the resource."""
    name = snapshot.holder_name(address)
    return (
        name != snapshot.node_name
        and name in snapshot.pacemaker.members
        and name not in find_lost_peers(snapshot)
        and name in snapshot.pacemaker.running_on.get(resource, frozenset())
    )
