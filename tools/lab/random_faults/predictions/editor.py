"""The Pacemaker commands from which the changes of a prediction run are built."""

from __future__ import annotations

import itertools
import random
from contextlib import ExitStack

from tools.lab.random_faults.predictions.cluster import GROUP, PredictionLab

DATABASE = "db"
DUMMY_AGENT = "class='ocf' provider='pacemaker' type='Dummy'"


class ClusterEditor:
    """Changes the cluster during one run.

    Attributes:
        holder: The active node.
        standby_nodes: All other nodes.
        stopped_nodes: The standby nodes that a change has stopped or powered off.
        ip: The IP's Pacemaker resource.
        service: The resource that Pacemaker places: the IP's group if it has one, or else the IP.
            Methods with an optional `resource` argument use it as the default.
        rng: Draws the details of the changes.
        undo: Callbacks that revert the changes outside the CIB's configuration section. The run
            restores that section from a saved copy.
    """

    def __init__(self, lab: PredictionLab, holder: str, rng: random.Random) -> None:
        self.lab, self.cluster, self.rng = lab, lab.cluster, rng
        self.holder = holder
        self.standby_nodes = [node for node in lab.cluster.nodes if node != holder]
        self.stopped_nodes: set[str] = set()
        self.ip = lab.spec.resource
        self.service = GROUP if lab.spec.group_position else self.ip
        self.undo = ExitStack()
        self._ids = itertools.count(1)
        self._has_database = False

    @property
    def live_standby_nodes(self) -> list[str]:
        """The standby nodes that no change has stopped."""
        return [node for node in self.standby_nodes if node not in self.stopped_nodes]

    def pick(self, *values: str) -> str:
        """Return one of the values at random."""
        return self.rng.choice(values)

    def pick_standby(self) -> str:
        """Return a random standby node, and prefer one that is running."""
        return self.rng.choice(self.live_standby_nodes or self.standby_nodes)

    def refresh_holder(self) -> None:
        """Update the roles of the nodes if a change has moved the IP to a running standby node."""
        holder = self.lab.get_holder()
        if holder in self.live_standby_nodes:
            self.standby_nodes = [n for n in (self.holder, *self.standby_nodes) if n != holder]
            self.holder = holder

    def create_id(self) -> str:
        """Return an unused ID for an element of the CIB."""
        return f"change-{next(self._ids)}"

    def run(self, *command: str) -> None:
        """Run a command on the active node, which no change stops."""
        self.cluster.run(self.holder, command)

    def add_xml(self, section: str, xml: str) -> None:
        """Add an element to a section of the CIB."""
        self.run("cibadmin", "--create", "-o", section, "--xml-text", xml)

    def add_database(self) -> None:
        """Add the dummy resource `DATABASE`, unless an earlier change has added it."""
        if not self._has_database:
            self.add_xml("resources", f"<primitive id='{DATABASE}' {DUMMY_AGENT}/>")
            self._has_database = True

    def add_constraint(self, tag: str, attributes: str, content: str = "") -> None:
        """Add a constraint with these XML attributes and child elements."""
        self.add_xml(
            "constraints", f"<{tag} id='{self.create_id()}' {attributes}>{content}</{tag}>"
        )

    def add_location(self, node: str, score: str, resource: str = "") -> None:
        """Add a location constraint."""
        attributes = f"rsc='{resource or self.service}' node='{node}' score='{score}'"
        self.add_constraint("rsc_location", attributes)

    def ban_standby(self, resource: str = "") -> None:
        """Ban a resource from a random standby node."""
        self.add_location(self.pick_standby(), "-INFINITY", resource)

    def colocate(self, resource: str, other: str, score: str) -> None:
        """Make the location of `resource` depend on the location of `other`."""
        self.add_constraint(
            "rsc_colocation", f"rsc='{resource}' with-rsc='{other}' score='{score}'"
        )

    def set_property(self, name: str, value: str) -> None:
        """Set a cluster property."""
        self.run("crm_attribute", "-t", "crm_config", "-n", name, "-v", value)

    def set_meta(self, name: str, value: str, resource: str = "") -> None:
        """Set a meta attribute of a resource."""
        self.run("crm_resource", "--meta", "-r", resource or self.service, "-p", name, "-v", value)

    def set_attribute(self, node: str, name: str, value: str) -> None:
        """Set a permanent node attribute."""
        self.run("crm_attribute", "-t", "nodes", "-N", node, "-n", name, "-v", value)

    def set_transient(self, node: str, name: str, value: str) -> None:
        """Set a transient node attribute, which lasts until the node reboots."""
        command = ("attrd_updater", "-n", name, "-N", node)
        self.run(*command, "-U", value)
        self.undo.callback(self._run_on_any_node, *command, "-D")

    def _run_on_any_node(self, *command: str) -> None:
        """Run a cleanup command. If it fails, the health check after the run detects that."""
        for node in self.cluster.nodes:
            if self.cluster.view(node) is not None:
                self.cluster.run(node, command, check=False)
                return
