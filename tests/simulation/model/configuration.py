"""A cluster's configuration: what operators and health checks have written into it.

Every side of a split cluster hears of it at once here. Counters, since faults overlap.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field

REAL_QUORUM_SIZE = 3
GROUP = "service"


@dataclass
class Configuration:
    """The configuration of a cluster.

    `names` are the configured nodes;
    `third_party` are resources that are not of our resource
    agent.

    `blocks_multiple_active`: whether `multiple-active` is `block`, as documented, or
    `stop_unexpected`. `unhealthy` are
    nodes that health checks found unhealthy, with `node-health-strategy=migrate-on-red`; where
    `runs_on_unhealthy_nodes`, the resources have `allow-unhealthy-nodes` and run there all the
    same.
    """

    names: list[str]
    stops_without_quorum: bool
    blocks_multiple_active: bool
    third_party: frozenset[str] = frozenset()
    group: tuple[str, ...] = ()
    """Two resources of which the second runs where the first does, and after it; or none."""

    device: bool = False
    runs_on_unhealthy_nodes: bool = False
    disabled: set[str] = field(default_factory=set)
    absent: set[str] = field(default_factory=set)
    """Resources that are not configured yet."""

    unmanaged: Counter[str] = field(default_factory=Counter)
    maintenance: int = 0
    standby: Counter[str] = field(default_factory=Counter)
    bans: Counter[tuple[str, str]] = field(default_factory=Counter)
    unhealthy: Counter[str] = field(default_factory=Counter)
    partial_groups: Counter[str] = field(default_factory=Counter)
    """Groups of which the later members cannot run."""

    clones: Counter[str] = field(default_factory=Counter)
    """Resources that run on every node."""

    @property
    def requires_quorum(self) -> bool:
        """Whether what lost its quorum stops."""
        return self.stops_without_quorum and self.mode != "two_node"

    @property
    def mode(self) -> str:
        """What `corosync-quorumtool` tells of the cluster."""
        if self.device:
            return "device"
        return "two_node" if len(self.names) < REAL_QUORUM_SIZE else "majority"

    def manages(self, resource: str) -> bool:
        """Whether Pacemaker does anything about a resource."""
        return not self.maintenance and self.unmanaged[resource] <= 0

    def excludes_node(self, name: str) -> bool:
        """Whether a node is to run nothing."""
        return self.standby[name] > 0 or (
            self.unhealthy[name] > 0 and not self.runs_on_unhealthy_nodes
        )

    def forbids(self, resource: str, name: str) -> bool:
        """Whether a node is not to run a resource."""
        kept_off = self.excludes_node(name) or self.bans[resource, name] > 0
        return kept_off or resource in self.disabled or resource in self.absent

    def state_of(self, name: str) -> str:
        """What `crm_mon` says of a node that is online."""
        if self.maintenance:
            return "maintenance"
        return "standby" if self.standby[name] > 0 else "online"

    def heal(self) -> None:
        """Takes everything back but bans, which stay until somebody takes them away."""
        self.maintenance = 0
        for counter in (
            self.unmanaged,
            self.standby,
            self.unhealthy,
            self.partial_groups,
            self.clones,
        ):
            counter.clear()
