"""Runs Pacemaker's tools on a CIB, and reads from its scheduler where the resources run.

This module must not import the product, not even its XML parser. Otherwise, a defect could change
the expected result together with the actual result.
"""

from __future__ import annotations

import functools
import os
import subprocess
import tempfile
import xml.etree.ElementTree as ET
from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

TOOLS = ("cibadmin", "crm_attribute", "crm_mon", "crm_resource", "crm_simulate")
PROMOTED_SCORE, UNPROMOTED_SCORE = "10", "5"
"""The promotion scores that `ocf:pacemaker:Stateful` sets."""

_ACTIVE_ROLES = ("Started", "Promoted", "Master")  # Some builds have the old role names.
_FILE = "cib.xml"
_SIMULATE = (
    "crm_simulate",
    "--simulate",
    "--output-as=xml",
    f"--xml-file={_FILE}",
    f"--save-output={_FILE}",
)
_INJECT = ("crm_simulate", f"--xml-file={_FILE}", f"--save-input={_FILE}")
_MAX_TRANSITIONS = 6
"""A cluster that needs more transitions than this keeps moving its resources."""


class ToolError(Exception):
    """One of Pacemaker's tools has failed."""


class ToolResult(NamedTuple):
    """The CIB after one of Pacemaker's tools has run, and the tool's standard output."""

    cib: str
    output: str


@dataclass(frozen=True)
class State:
    """A cluster after Pacemaker has finished reacting.

    Attributes:
        cib: The CIB.
        places: Each (resource, node) that is started or promoted and has not failed, except for the
            fence device. The set is empty if Pacemaker never comes to rest, because then nothing
            runs reliably.
        is_settled: False if Pacemaker never comes to rest.
    """

    cib: str
    places: frozenset[tuple[str, str]]
    is_settled: bool = True

    @property
    def server(self) -> str:
        """The node that has both the IP and the application, or "" if no node does."""
        nodes = (node for name, node in self.places if name == "ip")
        return next((node for node in nodes if ("app", node) in self.places), "")

    @property
    def nodes(self) -> list[str]:
        """The names of all nodes."""
        return [each.attrib["uname"] for each in parse(self.cib).iterfind("*/nodes/node")]

    @property
    def running(self) -> set[str]:
        """The resources that are started or promoted on any node."""
        return {name for name, _ in self.places}

    def has_moved_from(self, before: State, except_for: Collection[str] = ()) -> bool:
        """Return True if another node serves, and all that ran on the old node still runs."""
        on_old_node = {name for name, node in before.places if node == before.server}
        stopped = on_old_node.difference(self.running, except_for)
        return self.server not in ("", before.server) and not stopped

    def after(self, *commands: Sequence[str]) -> State:
        """Run commands on a copy of the CIB, and return the state once the scheduler is idle."""
        cib = self.cib
        for command in commands:
            cib = run_tool(cib, *command).cib
        return settle(cib)

    def with_standby(self, *nodes: str) -> State:
        """Put exactly these nodes in standby mode, and let Pacemaker react."""
        return settle(set_standby(self.cib, *nodes))


def settle(cib: str, *events: str) -> State:
    """Inject events (options of `crm_simulate`), and run transitions until none is left."""
    for _ in range(_MAX_TRANSITIONS):
        try:
            cib, output = run_tool(cib, *_SIMULATE, *events)
        except ToolError:  # The scheduler has produced a transition that cannot finish.
            # The failed run has saved nothing, so the events would be lost.
            cib = run_tool(cib, *_INJECT, *events).cib if events else cib
            break
        result = parse(output)
        places = frozenset(
            (resource.attrib["id"], node.attrib["name"])
            for resource in result.iterfind("revised_cluster_status/resources//resource")
            if resource.get("role") in _ACTIVE_ROLES and resource.get("id") != "fence"
            if resource.get("failed") != "true"
            for node in resource.iterfind("node")
        )
        if result.find("actions/*") is None:
            return State(cib, places)
        cib, events = _update_promotion_scores(cib, places), ()
    return State(cib, frozenset(), is_settled=False)


def list_later(cib: str, name: str) -> set[str]:
    """Return the resources that Pacemaker starts or promotes only after the start of `name`.

    The result comes from the graph of the next transition, so no resource may be running yet.
    """
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "graph.xml")
        run_tool(cib, *_SIMULATE, f"--save-graph={path}")
        graph = parse(path.read_text())
    successors, actions = defaultdict(set), {}
    for synapse in graph.iterfind("synapse"):
        (action,) = synapse.iterfind("action_set/*")
        primitive = action.find("primitive")
        resource = "" if primitive is None else primitive.attrib["id"]
        actions[action.attrib["id"]] = resource, action.attrib["operation"]
        for trigger in synapse.iterfind("inputs/trigger/*"):
            successors[trigger.attrib["id"]].add(action.attrib["id"])
    pending = [id_ for id_, action in actions.items() if action == (name, "start")]
    later = []
    while pending:
        pending += successors.pop(id_ := pending.pop(), ())
        later.append(actions[id_])
    return {each for each, operation in later if operation in ("start", "promote")} - {name, ""}


def _update_promotion_scores(cib: str, places: frozenset[tuple[str, str]]) -> str:
    """Stand in for the resource agents, which give the promoted instance the highest score.

    If a stopped instance kept the highest score, the scheduler could restart the promoted
    instance forever, with or without `awseip`.
    """
    root = parse(cib)
    for node in root.iterfind("status/node_state"):
        for pair in node.iterfind("transient_attributes//nvpair"):
            prefix, _, name = pair.attrib["name"].partition("-")
            if prefix == "master":
                is_promoted = (name, node.attrib["uname"]) in places
                pair.set("value", PROMOTED_SCORE if is_promoted else UNPROMOTED_SCORE)
    return ET.tostring(root, "unicode")


def set_standby(cib: str, *nodes: str) -> str:
    """Return a CIB in which exactly these nodes are in standby mode."""
    root = parse(cib)
    for node in root.iterfind("configuration/nodes/node"):
        name = node.attrib["uname"]
        del node[:]
        if name in nodes:
            pairs = ET.SubElement(node, "instance_attributes", id=f"{name}-attributes")
            ET.SubElement(pairs, "nvpair", id=f"{name}-standby", name="standby", value="on")
    return ET.tostring(root, "unicode")


@functools.lru_cache(maxsize=200)
def run_tool(cib: str, *command: str) -> ToolResult:
    """Run one of Pacemaker's tools on a CIB, or raise `ToolError`.

    Starting these processes takes almost all the time of a run, so the results are cached.
    """
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, _FILE)
        path.write_text(cib)
        environment = {**os.environ, "CIB_file": str(path), "CIB_shadow_dir": folder}
        environment.pop("CIB_shadow", None)
        process = subprocess.run(
            command, cwd=folder, env=environment, capture_output=True, text=True, check=False
        )
        if process.returncode:
            raise ToolError(f"{command[0]}: exit status {process.returncode}: {process.stderr}")
        return ToolResult(path.read_text(), process.stdout)


def parse(text: str) -> ET.Element:
    """Parse XML without losing its comments."""
    parser = ET.XMLParser(target=ET.TreeBuilder(insert_comments=True))  # noqa: S314
    return ET.fromstring(text, parser)  # noqa: S314 - trusted output of Pacemaker
