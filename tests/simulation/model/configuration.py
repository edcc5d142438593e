"""The Pacemaker configuration of a cluster, as operators and health checks have set it.

In this model, all partitions see a change immediately. Many settings are counters instead of flags,
because faults can overlap.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field

MIN_MAJORITY_SIZE = 3
GROUP = "service"


@dataclass
class Configuration:
    """The configuration of a cluster.

    Attributes:
        names: The configured nodes.
        blocks_multiple_active: True for `multiple-active=block`, the documented setting, and False
            for `stop_unexpected`.
        third_party: Resources that use a resource agent other than `eip`.
        group: Empty, or two resources. The second starts after the first, on the same node.
        blocks_group: True if the group itself has `multiple-active=block`, as `setup` configures.
        device: True if the cluster uses corosync-qdevice, with a `qnetd` that never fails.
        runs_on_unhealthy_nodes: True if the resources have `allow-unhealthy-nodes`.
        absent: Resources that are not configured yet.
        unhealthy: Nodes that fail a health check, with `node-health-strategy=migrate-on-red`.
        partial_groups: Groups whose later members cannot run.
        clones: Resources that run on every node.
    """

    names: list[str]
    stops_without_quorum: bool
    blocks_multiple_active: bool
    third_party: frozenset[str] = frozenset()
    group: tuple[str, ...] = ()
    blocks_group: bool = True

    device: bool = False
    runs_on_unhealthy_nodes: bool = False
    disabled: set[str] = field(default_factory=set)
    absent: set[str] = field(default_factory=set)

    unmanaged: Counter[str] = field(default_factory=Counter)
    maintenance: int = 0
    standby: Counter[str] = field(default_factory=Counter)
    bans: Counter[tuple[str, str]] = field(default_factory=Counter)
    unhealthy: Counter[str] = field(default_factory=Counter)
    partial_groups: Counter[str] = field(default_factory=Counter)

    clones: Counter[str] = field(default_factory=Counter)

    @property
    def requires_quorum(self) -> bool:
        """True if a partition that loses quorum stops its resources."""
        return self.stops_without_quorum and self.mode != "two_node"

    @property
    def mode(self) -> str:
        """The quorum mode that `corosync-quorumtool` reports."""
        if self.device:
            return "device"
        return "two_node" if len(self.names) < MIN_MAJORITY_SIZE else "majority"

    def manages(self, resource: str) -> bool:
        """Return True if Pacemaker may start and stop a resource."""
        return not self.maintenance and self.unmanaged[resource] <= 0

    def excludes_node(self, name: str) -> bool:
        """Return True if a node may not run any resource."""
        return self.standby[name] > 0 or (
            self.unhealthy[name] > 0 and not self.runs_on_unhealthy_nodes
        )

    def forbids(self, resource: str, name: str) -> bool:
        """Return True if a node may not run this resource."""
        is_excluded = self.excludes_node(name) or self.bans[resource, name] > 0
        return is_excluded or resource in self.disabled or resource in self.absent

    def state_of(self, name: str) -> str:
        """Return the state that `crm_mon` shows for a node that is a member."""
        if self.maintenance:
            return "maintenance"
        return "standby" if self.standby[name] > 0 else "online"

    def heal(self) -> None:
        """Undo the effects of faults, except for bans, which stay until they are cleared."""
        self.maintenance = 0
        for counter in (
            self.unmanaged,
            self.standby,
            self.unhealthy,
            self.partial_groups,
            self.clones,
        ):
            counter.clear()
