"""Who belongs to a real cluster, changed while it runs: as `pcs cluster node remove` and `add` do.

pcs itself wants its daemon, with passwords, on every node; what it does there is these steps.
"""

from __future__ import annotations

import re
import shutil
import time
from typing import TYPE_CHECKING

from tools.lab.cluster.config import corosync_conf

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tools.lab.cluster.real import RealCluster

_FORGET_SECONDS, _STAYS_SECONDS, _AGAIN_SECONDS = 15.0, 2.0, 0.3
_FORGOTTEN = ("var/lib/pacemaker/cib", "var/lib/corosync", "var/lib/eip-agent")
"""What a new machine's disk has nothing in."""


def remove(cluster: RealCluster, gone: str) -> None:
    """Takes a node without power out of the others' configuration, and empties its disk of them."""
    left = [name for name in cluster.nodes if name != gone]
    _configure(cluster, left, left)
    # Late news of its end makes Pacemaker know it again.
    unknown_since = began = time.monotonic()
    while time.monotonic() < min(unknown_since + _STAYS_SECONDS, began + _FORGET_SECONDS):
        known = cluster.run(left[0], ["crm_node", "--list"], check=False).stdout
        if f" {gone} " in known or describe_stale_membership(cluster, gone):
            cluster.run(left[0], ["crm_node", "--force", "--remove", gone])
            unknown_since = time.monotonic()
        time.sleep(_AGAIN_SECONDS)
    for folder in _FORGOTTEN:
        for entry in (cluster.node(gone).disk / folder).glob("*"):
            shutil.rmtree(entry) if entry.is_dir() else entry.unlink()


def add(cluster: RealCluster, joins: str) -> None:
    """Tells the running nodes of one more, and boots it."""
    _configure(cluster, cluster.nodes, [name for name in cluster.nodes if name != joins])
    cluster.power_on(joins)


def describe_stale_membership(cluster: RealCluster, gone: str) -> str:
    """How another node still counts it; empty if it does not.

    Pacemaker may list it as lost again at any time, which makes it no member.
    """
    other = next(name for name in cluster.nodes if name != gone)
    known = cluster.run(other, ["crm_node", "--list"], check=False).stdout
    votes = cluster.run(other, ["corosync-quorumtool", "-s"], check=False).stdout
    expected = len(cluster.nodes) - 1
    if f" {gone} member" not in known and re.search(rf"Expected votes: +{expected}\b", votes):
        return ""
    return f"{other} knows {gone}: {known} {votes}"


def _configure(cluster: RealCluster, members: Sequence[str], running: Sequence[str]) -> None:
    """Writes everybody the configuration of these members; those that run take it up at once."""
    numbers = {name: cluster.node(name).number for name in members}
    text = corosync_conf(numbers, cluster.token_ms)
    for name in cluster.nodes:
        cluster.node(name).install("/etc/corosync/corosync.conf", text)
    # One node has all of them reload it.
    cluster.run(running[0], ["corosync-cfgtool", "-R"])
