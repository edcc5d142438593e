"""Removal and addition of nodes in a running cluster.

The functions have the effect of `pcs cluster node remove` and `pcs cluster node add`. The lab
cannot use those commands, because they need an authenticated pcsd on every node.
"""

from __future__ import annotations

import re
import shutil
import time
from typing import TYPE_CHECKING

from tools.lab.cluster.config import build_corosync_conf

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tools.lab.cluster.real import RealCluster

_REMOVAL_TIMEOUT_SECONDS = 15.0
_STABLE_SECONDS = 2.0
_POLL_SECONDS = 0.3
_STATE_DIRECTORIES = ("var/lib/pacemaker/cib", "var/lib/corosync", "var/lib/eip-agent")
"""Directories that are empty on a new machine."""


def remove(cluster: RealCluster, removed: str) -> None:
    """Remove a powered-off node from the cluster, and erase the cluster state on its disk."""
    remaining = [name for name in cluster.nodes if name != removed]
    _set_members(cluster, remaining, remaining)
    # A late message about the node's failure makes Pacemaker list the node again. Repeat the
    # removal until the node has been absent for a while.
    absent_since = started_at = time.monotonic()
    while time.monotonic() < min(
        absent_since + _STABLE_SECONDS, started_at + _REMOVAL_TIMEOUT_SECONDS
    ):
        node_list = cluster.run(remaining[0], ["crm_node", "--list"], check=False).stdout
        if f" {removed} " in node_list or describe_stale_membership(cluster, removed):
            cluster.run(remaining[0], ["crm_node", "--force", "--remove", removed])
            absent_since = time.monotonic()
        time.sleep(_POLL_SECONDS)
    for folder in _STATE_DIRECTORIES:
        for entry in (cluster.node(removed).disk / folder).glob("*"):
            shutil.rmtree(entry) if entry.is_dir() else entry.unlink()


def add(cluster: RealCluster, new_node: str) -> None:
    """Add a node to the configuration of the running nodes, and boot it."""
    _set_members(cluster, cluster.nodes, [name for name in cluster.nodes if name != new_node])
    cluster.power_on(new_node)


def describe_stale_membership(cluster: RealCluster, removed: str) -> str:
    """Return evidence that the cluster still counts a removed node, or "" if it does not.

    Pacemaker may list a removed node as lost at any time. That does not count as membership.
    """
    other = next(name for name in cluster.nodes if name != removed)
    node_list = cluster.run(other, ["crm_node", "--list"], check=False).stdout
    votes = cluster.run(other, ["corosync-quorumtool", "-s"], check=False).stdout
    expected = len(cluster.nodes) - 1
    if f" {removed} member" not in node_list and re.search(
        rf"Expected votes: +{expected}\b", votes
    ):
        return ""
    return f"{other} still lists {removed}: {node_list} {votes}"


def _set_members(cluster: RealCluster, members: Sequence[str], running: Sequence[str]) -> None:
    """Write a corosync.conf with these members to every node, and reload it on running nodes."""
    numbers = {name: cluster.node(name).number for name in members}
    text = build_corosync_conf(numbers, cluster.token_ms)
    for name in cluster.nodes:
        cluster.node(name).install("/etc/corosync/corosync.conf", text)
    # This command reloads the configuration on all running nodes.
    cluster.run(running[0], ["corosync-cfgtool", "-R"])
