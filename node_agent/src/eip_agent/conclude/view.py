"""What a node makes of Pacemaker's view: which peers are lost, and what runs where."""

from __future__ import annotations

from eip_contract.state import AddressStatus

from eip_agent.remember.sight import Sight

SETTLING_SECONDS = 15.0
"""For so long Pacemaker's view may contradict the resource agent's last word."""


SETTLED_STATES = ("online", "standby", "maintenance")
"""States in which Pacemaker's view of resources here is to be believed; a node that is joining
shows an empty or another partition's view."""


def lost_peers(s: Sight) -> frozenset[str]:
    """Peers that Pacemaker lost, or that Corosync's links do not reach; a clean leave is neither.

    A peer that was never seen since this agent's start counts only if Pacemaker expects it up.
    """
    unreachable = {
        name
        for name, node_id in s.pacemaker.node_ids.items()
        if s.links is not None
        and s.links.get(node_id) is False
        and name != s.node_name
        and name not in s.pacemaker.left
        and name in s.ever_seen
    }
    return s.pacemaker.lost | unreachable


def resource_state(s: Sight, resource: str) -> str:
    """The report's state of a resource here.

    The resource agent's word goes before Pacemaker's view, which lags behind running operations;
    Pacemaker adds failures, and speaks alone for a resource without our resource agent.
    """
    word = s.words.get(resource)
    # Before Pacemaker's first settled word nothing is known, which is not that nothing runs.
    role = s.last_roles.get(resource, "unknown")
    if word is not None and word.state in ("starting", "stopped"):
        return word.state
    if s.pacemaker.state in ("offline", "unknown"):
        never = word is None and role == "stopped"
        return "stopped" if never and s.pacemaker.state == "offline" else "unknown"
    if word is None and role == "stopped" and s.pacemaker_trouble:
        # Pacemaker may have started it since the view that stands; it is not given up by that.
        return "unknown"
    # A failure that was seen before the service started here last is over.
    if word is None or (role == "failed" and s.pacemaker_at > word.at):
        return role
    if _is_stranded(s, resource, word.at):
        return "failed"
    since = max(word.at, s.contradicted_since.get(resource, s.pacemaker_at))
    return "stopped" if s.pacemaker_at - since > SETTLING_SECONDS else "started"


def _is_stranded(s: Sight, resource: str, started_at: float) -> bool:
    """Whether the service behind an address has failed, and Pacemaker sees no node to move it to.

    In a split-brain the other side may then have it. Only a group that has run as a whole counts,
    or one that fails everywhere would send the address back and forth.
    """
    is_down = s.pacemaker.tops.get(resource) in s.pacemaker.broken and not s.pacemaker.under_way
    has_served = s.whole_at.get(resource, started_at) > started_at
    return is_down and has_served and bool(lost_peers(s)) and not s.pacemaker_trouble


def holder_runs_it(s: Sight, resource: str, address: AddressStatus) -> bool:
    """Whether the holder is a member in sight on which Pacemaker already runs the resource."""
    name = s.holder_name(address)
    return (
        name != s.node_name
        and name in s.pacemaker.members
        and name not in lost_peers(s)
        and name in s.pacemaker.running_on.get(resource, frozenset())
    )
