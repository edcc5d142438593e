"""A cluster before the fault of its promise round: what twists change it with, and put back."""

from __future__ import annotations

import contextlib
import random
from collections.abc import Callable
from dataclasses import dataclass, field

from tools.lab.cluster.real import RealCluster
from tools.lab.emulator.world import World
from tools.lab.promises.draw import Kind

GROUP, PART, OTHER = "web", "app", "db"
DUMMY = "class='ocf' provider='pacemaker' type='Dummy'"


@dataclass
class Scene:
    """A cluster before its round's fault, and how what is not in its CIB is put back."""

    cluster: RealCluster
    world: World
    verb: Callable[..., dict[str, object]]
    kind: Kind
    holder: str
    standbys: tuple[str, ...]
    chance: random.Random
    back: contextlib.ExitStack
    dead: set[str] = field(default_factory=set)
    ids: int = 0
    has_other: bool = False

    @property
    def top(self) -> str:
        """The resource that Pacemaker places: the group, if there is one."""
        return GROUP if self.kind.part else self.kind.resource

    @property
    def standby(self) -> str:
        """One of the nodes that do not hold the address, one that is up if there is one."""
        return self.chance.choice(self.up or list(self.standbys))

    @property
    def up(self) -> list[str]:
        """The nodes that do not hold the address and have not been stopped."""
        return [node for node in self.standbys if node not in self.dead]

    def follow(self, holder: str | None) -> None:
        """Takes another node for the holder from now on; None leaves it as it is."""
        if holder in self.up:
            others = (node for node in (self.holder, *self.standbys) if node != holder)
            self.holder, self.standbys = holder, tuple(others)

    def new(self) -> str:
        """An id that this CIB does not have."""
        self.ids += 1
        return f"twist-{self.ids}"

    def run(self, *command: str) -> None:
        """Runs a command where the cluster certainly is."""
        self.cluster.run(self.holder, command)

    def create(self, section: str, xml: str) -> None:
        """Adds an element to a section of the CIB."""
        self.run("cibadmin", "--create", "-o", section, "--xml-text", xml)

    def location(self, inside: str, resource: str = "") -> None:
        """Adds a location constraint."""
        name = self.new()
        xml = f"<rsc_location id='{name}' rsc='{resource or self.top}' {inside.format(id=name)}"
        self.create("constraints", xml)

    def option(self, name: str, value: str) -> None:
        """Sets a property of the cluster."""
        self.run("crm_attribute", "-t", "crm_config", "-n", name, "-v", value)

    def meta(self, name: str, value: str, resource: str = "") -> None:
        """Sets a meta attribute of a resource."""
        resource = resource or self.top
        self.run("crm_resource", "--meta", "-r", resource, "-p", name, "-v", value)

    def attribute(self, node: str, name: str, value: str) -> None:
        """Sets a permanent attribute of a node."""
        self.run("crm_attribute", "-t", "nodes", "-N", node, "-n", name, "-v", value)

    def passing(self, node: str, name: str, value: str) -> None:
        """Sets an attribute of a node that a reboot forgets."""
        where = ("-n", name, "-N", node)
        self.run("attrd_updater", *where, "-U", value)
        self.back.callback(self.anyone, "attrd_updater", *where, "-D")

    def anyone(self, *command: str) -> None:
        """Runs a command on any node of the cluster; a failure of it is seen by the next round."""
        for node in self.cluster.nodes:
            if self.cluster.view(node) is not None:
                self.cluster.run(node, command, check=False)
                return

    def other(self) -> str:
        """A resource beside the one that this is about, the same for all twists."""
        if not self.has_other:
            self.create("resources", f"<primitive id='{OTHER}' {DUMMY}/>")
            self.has_other = True
        return OTHER
