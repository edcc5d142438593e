"""What the modelled Pacemaker remembers: resources on nodes, sides of a cluster and their CIBs."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from tests.simulation.model.clock import Process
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
    """The operation that runs now, and those after it."""

    found_stopped: bool = False
    """Its monitor said that it does not run here: it is no second copy any more."""

    survived_crash: bool = False
    """It goes on by itself, well, since Pacemaker died: nobody has looked at it yet."""

    kill: Callable[[], None] | None = None
    """Ends the operation that runs now where it stands."""


@dataclass
class Cib:
    """What one side of a cluster remembers in common."""

    failures: dict[tuple[str, str], str] = field(default_factory=dict)
    last_on: dict[str, str] = field(default_factory=dict)
    move_constraints: dict[str, tuple[str | None, str | None, float]] = field(default_factory=dict)
    epoch: int = 0
    """Of the configuration, which is on disk: where two differ, the higher one wins."""

    left: set[str] = field(default_factory=set)


@dataclass
class Partition:
    """Nodes that agree on their membership."""

    members: tuple[str, ...]
    dc: str
    ready_at: float
    cib: Cib
    waits_for: list[Peer] = field(default_factory=list)
    """Nodes whose operations have to end before the others may join."""


class Peer:
    """Corosync and Pacemaker on one node.

    `stack` is `up`, `down`, `dead` where Corosync is gone under Pacemaker, and `crashed` where
    Pacemaker is gone and Corosync is not.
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
        """Whether Pacemaker has yet to look at what runs here: so long it shows nothing."""

        self.generation = 0
        self.attribute = (-1, "")
        """The transient attribute with the instance id, and in which life it was set."""
        self.partition = Partition((name,), name, 0.0, Cib())
        self.resources = {resource: LocalResource() for resource in resources}


def state_of(here: LocalResource) -> str:
    if here.failed:
        return "failed"
    return {"Stopped": "stopped", "Starting": "starting"}.get(here.role, "started")


def is_busy(peer: Peer) -> bool:
    return any(here.busy for here in peer.resources.values())


def merge_cibs(nodes: Sequence[Peer], sources: list[Partition], chosen: Partition) -> Cib:
    """One CIB of several; of its failures, each node's own word takes priority."""
    newest = max(sources, key=lambda partition: (partition.cib.epoch, partition is chosen)).cib
    # Not by what a side thinks its members are: one that stood still thinks of long ago.
    owner = {node.name: node.partition for node in nodes}
    cib = Cib(
        {},
        dict(chosen.cib.last_on),
        dict(newest.move_constraints),
        newest.epoch,
        set(chosen.cib.left),
    )
    for partition in sources:
        for (resource, name), action in partition.cib.failures.items():
            if owner.get(name, chosen) is partition:
                cib.failures[resource, name] = action
        for resource, name in partition.cib.last_on.items():
            cib.last_on.setdefault(resource, name)
    return cib
