"""The state of the simulated Pacemaker: nodes, their resources, partitions and CIBs."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from tests.simulation.model.clock import Process
from tools.lab.simulated.constraints import Ban, MergeBans
from tools.lab.simulated.plan import Role


@dataclass
class LocalResource:
    """One resource on one node."""

    role: Role = "Stopped"
    since: float = 0.0
    failed: bool = False
    busy: bool = False
    monitors: int = 0
    waiting: list[Callable[[], None]] = field(default_factory=list)
    """The queue of operations, starting with the one that is running."""

    survived_crash: bool = False
    """True if the resource kept running when Pacemaker crashed, and has not been probed since."""

    kill: Callable[[], None] | None = None
    """Kills the running operation."""


@dataclass
class Cib:
    """The cluster information base (CIB) that the nodes of one partition share.

    Attributes:
        failures: The action that failed, by resource and node.
        last_on: The node that last ran each resource.
        move_constraints: For an administrator's move, the preferred node, banned node and
            expiration time, by resource.
        move_bans: The bans of failover requests, by top-level resource.
        merge_bans: The bans that keep a resource in place after a merge.
        epoch: The version of the configuration on disk. The highest one wins in a merge.
        left: The nodes that shut down cleanly.
    """

    failures: dict[tuple[str, str], str] = field(default_factory=dict)
    last_on: dict[str, str] = field(default_factory=dict)
    move_constraints: dict[str, tuple[str | None, str | None, float]] = field(default_factory=dict)
    epoch: int = 0

    left: set[str] = field(default_factory=set)
    move_bans: dict[str, Ban] = field(default_factory=dict)
    merge_bans: MergeBans = field(default_factory=dict)


@dataclass
class Partition:
    """Nodes that agree on their membership."""

    members: tuple[str, ...]
    dc: str
    ready_at: float
    cib: Cib
    waits_for: list[Peer] = field(default_factory=list)
    """Nodes whose operations must finish before the other nodes can join."""


class Peer:
    """Corosync and Pacemaker on one node.

    Attributes:
        stack: `up`, `down`, `dead` (only Corosync has died) or `crashed` (only Pacemaker has).
        view: The Corosync membership as this node knows it.
        generation: The number of times that Pacemaker has started on this node.
    """

    def __init__(self, name: str, number: int, resources: Sequence[str]) -> None:
        self.name, self.number = name, number
        self.stack, self.stack_since = "down", 0.0
        self.process = Process(f"{name} pacemaker")
        self.view: tuple[str, ...] = ()
        self.left_cleanly = False
        self.leaving = False
        self.pending = False
        self.unprobed = False
        """True until Pacemaker probes this node. Until then, it shows all resources as stopped."""

        self.generation = 0
        self.attribute = (-1, "")
        """The generation that set the transient instance ID attribute, and its value."""
        self.partition = Partition((name,), name, 0.0, Cib())
        self.resources = {resource: LocalResource() for resource in resources}


def state_of(local: LocalResource) -> str:
    if local.failed:
        return "failed"
    return {"Stopped": "stopped", "Starting": "starting"}.get(local.role, "started")


def is_busy(peer: Peer) -> bool:
    return any(local.busy for local in peer.resources.values())


def merge_cibs(nodes: Sequence[Peer], sources: list[Partition], chosen: Partition) -> Cib:
    """Merge the CIBs of several partitions. A node's failures come from its own partition."""
    newest = max(sources, key=lambda partition: (partition.cib.epoch, partition is chosen)).cib
    # Do not use `Partition.members`, which is out of date in a partition that was frozen.
    owner = {node.name: node.partition for node in nodes}
    cib = Cib(
        {},
        dict(chosen.cib.last_on),
        dict(newest.move_constraints),
        newest.epoch,
        set(chosen.cib.left),
        dict(newest.move_bans),
        dict(newest.merge_bans),
    )
    for partition in sources:
        for (resource, name), action in partition.cib.failures.items():
            if owner.get(name, chosen) is partition:
                cib.failures[resource, name] = action
        for resource, name in partition.cib.last_on.items():
            cib.last_on.setdefault(resource, name)
    return cib
