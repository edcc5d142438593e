"""The output of `crm_mon` for the simulated Pacemaker."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.simulation.model.configuration import GROUP
from tests.simulation.model.pacemaker_state import Peer, state_of
from tests.simulation.product import (
    UNREACHABLE_SUFFIX,
    ClusterView,
    Grant,
    MoveBan,
    NodeMembership,
    ResourceStatus,
)

if TYPE_CHECKING:
    from tests.simulation.model.pacemaker_transitions import Transitions

HEALTH_PROBLEMS = ("Pacemaker node health is red",)


def build_view(cluster: Transitions, peer: Peer) -> ClusterView:
    """Return what `crm_mon` shows on a node, in the form that the agent's parser produces."""
    if peer.stack in ("down", "crashed"):
        return ClusterView(state="offline")
    if peer.stack == "dead":
        return ClusterView(state="unknown")
    partition = peer.partition
    names = cluster.configuration.names
    if peer.unprobed and len(partition.members) == 1 and cluster.now < partition.ready_at:
        ids = {name: cluster.peers[name].number for name in names}
        others = frozenset(names) - {peer.name}
        roles = dict.fromkeys(peer.resources, "stopped")
        return ClusterView(
            state="pending",
            membership=NodeMembership(shut_down=others, node_ids=ids),
            resources=ResourceStatus(roles=roles),
        )
    lost = frozenset(n for n in names if n not in partition.members and n not in partition.cib.left)
    roles, running_on, failed_here, incomplete = {}, {}, set(), {}
    for resource, local in peer.resources.items():
        roles[resource] = state_of(local)
        is_partial = cluster.configuration.partial_groups[resource] > 0
        if is_partial and roles[resource] == "started":
            # Only the first members of the group are running, and the others may never start.
            roles[resource], incomplete[resource] = "starting", "started"
        running_on[resource] = frozenset(
            name
            for name in partition.members
            if not is_partial
            and state_of(cluster.peers[name].resources[resource]) == "started"
            and not (peer.pending and name != peer.name)
        )
        if (resource, peer.name) in partition.cib.failures:
            failed_here.add(resource)
    top_level = {name: GROUP if cluster.configuration.group else name for name in peer.resources}
    online = [cluster.peers[name] for name in partition.members]
    attributes = {p.name: p.attribute[1] for p in online if p.attribute[0] == p.generation}
    merge_bans = cluster.list_merge_bans(partition)
    banned = [
        name
        for name in top_level
        if cluster.configuration.bans[name, peer.name] or (name, peer.name) in merge_bans
    ]
    duplicates = _find_duplicates(cluster, peer)
    missing = [name for name in cluster.configuration.group if roles[name] != "started"]
    has_group_failed = any(roles[name] == "stopped" and name in failed_here for name in missing)
    return ClusterView(
        state="pending" if peer.pending else cluster.configuration.state_of(peer.name),
        is_in_transition=any(
            cluster.peers[name].resources[resource].role in ("Starting", "Stopping")
            for name in partition.members
            for resource in peer.resources
        ),
        health_problems=HEALTH_PROBLEMS if cluster.configuration.unhealthy[peer.name] > 0 else (),
        membership=NodeMembership(
            dc=partition.dc,
            quorate=cluster.quorate(partition),
            members=partition.members,
            instance_ids=tuple(value.partition("@")[0] for value in attributes.values()),
            reporting=frozenset(
                name for name, value in attributes.items() if not value.endswith(UNREACHABLE_SUFFIX)
            ),
            without_aws=frozenset(
                name for name, value in attributes.items() if value.endswith(UNREACHABLE_SUFFIX)
            ),
            online=frozenset(
                n for n in partition.members if cluster.configuration.state_of(n) == "online"
            ),
            grants=_parse_grants(attributes),
            lost=lost,
            shut_down=frozenset(partition.cib.left - set(partition.members)),
            node_ids={name: cluster.peers[name].number for name in names},
        ),
        resources=ResourceStatus(
            roles=roles,
            running_on=running_on,
            starting_on={
                resource: frozenset(
                    each.name
                    for each in ([peer] if peer.pending else online)
                    if each.resources[resource].role == "Starting"
                )
                for resource in peer.resources
            },
            ip_resources=frozenset(peer.resources) - cluster.configuration.third_party,
            duplicates=duplicates,
            blocked=frozenset(
                r for r in peer.resources if duplicates and cluster.is_blocked(partition, r)
            ),
            merge_bans=merge_bans,
            top_level=top_level,
            incomplete_groups=frozenset([GROUP] if missing else []),
            failed_groups=frozenset([GROUP] if has_group_failed else []),
            banned_here={
                top_level[r]: frozenset(b for b in banned if top_level[b] == top_level[r])
                for r in banned
            },
            failed_here=frozenset(failed_here),
            partially_started=incomplete,
            stopping=frozenset(
                r for r, local in peer.resources.items() if local.role == "Stopping"
            ),
            failed_starts=frozenset(
                (name, node)
                for (resource, node), action in partition.cib.failures.items()
                if action == "start"
                for name in (resource, top_level[resource])
            ),
            move_bans={
                ban.request_id: MoveBan(frozenset([parent]), frozenset(names) - {ban.target})
                for resource, parent in top_level.items()
                if (ban := cluster.find_move_ban(partition, resource))
            },
        ),
    )


def _find_duplicates(cluster: Transitions, peer: Peer) -> dict[str, dict[str, str]]:
    """Return the state of each duplicate by node. Instances appear once their node has joined."""
    duplicates = {}
    for resource in peer.resources:
        states = {
            name: state_of(local)
            for name, local in cluster.list_instances(peer.partition, resource).items()
            if not cluster.peers[name].pending
        }
        if len(states) > 1 and not peer.pending and cluster.configuration.clones[resource] <= 0:
            duplicates[resource] = states
    return duplicates


def _parse_grants(attributes: dict[str, str]) -> dict[tuple[str, str], Grant]:
    """Return the grants in the instance attribute of each node, by resource and node."""
    grants = {}
    for node, value in attributes.items():
        for text in value.removesuffix(UNREACHABLE_SUFFIX).split(",")[1:]:
            resource, table_id, term = text.split(":")
            grants[resource, node] = Grant(table_id, int(term))
    return grants
