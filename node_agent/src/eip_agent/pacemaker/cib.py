"""A private copy of the CIB, and `crm_simulate` runs on it.

A copy of the CIB, and what Pacemaker's own tools make of it. The live cluster is not touched.

Rules, templates, defaults, several sets of one thing and former names are for Pacemaker to resolve.
Each question raises `CommandError` if a tool fails, and `OSError` if the folder does.

Lets Pacemaker's scheduler play what would follow on one copy of the CIB.

`crm_simulate` takes nodes away from the copy, and what is left is read as any output of `crm_mon`.
Nothing here touches the live cluster.
"""

from __future__ import annotations

import copy
import os
import re
import time
import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property

from eip_agent.config import Settings
from eip_agent.pacemaker.crm_mon import (
    REMOTE_AGENT,
    find_running_nodes,
    find_unpromoted,
    get_base_name,
    get_cluster_options,
    is_true,
)
from eip_agent.system import CommandError, CommandResult, check_command

_MOST_TRANSITIONS = 4
"""What has to start first may be promoted, or followed, in a transition of its own."""

_FEW, _MANY = 50, 150
"""The scheduler's time grows with the square of the resources: 1 s for 100, 23 s for 400."""
_PRUNED = ("resources", "constraints", "tags")
_REFERRING = ("configuration/*/*", "id-ref"), (".//acl_permission", "reference")
_NAMING = ("id", "rsc", "with-rsc", "first", "then", "template", "id-ref")
_MATTERS = re.compile(r'"stonith"|type="(remote|eip|aws[\w-]*)"|remote-node|<bundle|rsc-pattern')
"""What counts without a constraint: fencing, other nodes, other movers of addresses, patterns."""

_UNSET = (6, 105)
"""How a query ends whose value is not set."""


class ClusterTooLargeError(CommandError):
    """The CIB has too many related resources to simulate it in reasonable time."""


class Cib:
    """One file in a folder that nobody else may read, since a CIB has passwords."""

    def __init__(
        self, settings: Settings, folder: str, name: str, root: ET.Element | None = None
    ) -> None:
        self.settings, self._folder = settings, folder
        self.path = os.path.join(folder, f"{name}.xml")
        if root is not None:  # else `crm_simulate` writes it
            ET.ElementTree(root).write(self.path, encoding="utf-8")
            self.root = root

    @classmethod
    def copy_live(cls, settings: Settings, folder: str) -> Cib:
        """A copy of what the cluster has now; of a large one, what bears on the resources."""
        root = parse_xml(check_command("cibadmin", "--query").output, "cibadmin")
        if _size(root) > _FEW:
            _leave_out_unrelated(root, settings.resources)
        return cls(settings, folder, "cib", root)

    @cached_property
    def root(self) -> ET.Element:
        """The CIB itself, for what no tool resolves."""
        return _simulated(self.path)

    @cached_property
    def crm_mon(self) -> str:
        """What `crm_mon` prints of it."""
        return self.run("crm_mon", "-1", "--output-as=xml").output

    @cached_property
    def status(self) -> ET.Element:
        """The same, parsed."""
        return parse_xml(self.crm_mon, "crm_mon")

    def run(self, program: str, *arguments: str, good: Collection[int] = (0,)) -> CommandResult:
        """Has one of Pacemaker's tools read this copy."""
        places = {"CIB_file": self.path, "CIB_shadow_dir": self._folder, "TMPDIR": self._folder}
        return check_command(program, *arguments, good=good, environment=places)

    def get_option(self, name: str) -> str:
        """A cluster option; empty where it is not set."""
        return self._value("crm_attribute", "--type=crm_config", "--query", "--quiet", "-n", name)

    def get_parameter(self, resource: str, name: str, *options: str) -> str:
        """A resource's parameter in force; empty where it is not set."""
        query = "--resource", resource, *options, "--get-parameter", name
        return self._value("crm_resource", *query)

    def get_meta(self, resource: str, name: str) -> str:
        """The same for a meta attribute."""
        return self.get_parameter(resource, name, "--meta")

    def with_attributes(self, name: str, values: Mapping[str, Mapping[str, str]]) -> Cib:
        """Another copy under that name, in which nodes have these attributes."""
        changed = copy.deepcopy(self.root)
        for node, attributes in values.items():
            _set_attributes(changed, node, attributes, f"eip-agent-{name}-{node}")
        return Cib(self.settings, self._folder, name, changed)

    def simulate(self, failed: Iterable[str] = (), quorate: bool = True) -> Iterator[Cib]:
        """The CIB after each transition if these nodes failed; each lasts until the next one."""
        if (size := _size(self.root)) > _MANY:
            raise ClusterTooLargeError(
                "the cluster is too large to ask Pacemaker's scheduler: "
                f"{size} resources bear on each other, {_MANY} may"
            )
        before, failing = self, [f"--node-fail={node}" for node in sorted(failed)]
        options = "--simulate", f"--quorum={'true' if quorate else 'false'}"
        for number in range(_MOST_TRANSITIONS):
            after = Cib(self.settings, self._folder, f"after-{number % 2}")
            files = f"--xml-file={before.path}", f"--save-output={after.path}"
            graph = f"--save-graph={after.path}.graph"
            before.run("crm_simulate", *options, *files, graph, *failing)
            yield after
            before, failing = after, []

    def read_graph(self) -> ET.Element:
        """What Pacemaker did in the transition that led to this copy."""
        return _simulated(f"{self.path}.graph")

    def _value(self, program: str, *arguments: str) -> str:
        done = self.run(program, *arguments, good=(0, *_UNSET))
        return done.output.strip() if done.status == 0 else ""


def parse_xml(text: str, command: str) -> ET.Element:
    """The XML that a command printed; anything else is no answer."""
    try:
        return ET.fromstring(text)  # noqa: S314 - Pacemaker's own
    except ET.ParseError:
        raise CommandError(f"{command} prints no XML: {' '.join(text.split())[:60]}") from None


def _size(cib: ET.Element) -> int:
    return len(cib.findall("configuration/resources//primitive"))


def _leave_out_unrelated(cib: ET.Element, watched: Iterable[str]) -> None:
    """Removes what nothing ties to the watched resources, unless they compete for capacity."""
    if cib.find("configuration/nodes//utilization") is not None:
        return
    sections = [s for s in cib.iterfind("configuration/*") if s.tag in _PRUNED]
    left = {
        part: {each.get(key, "") for each in part.iter() for key in _NAMING} - {""}
        for section in sections
        for part in section
    }
    kept = {
        *watched,
        *(each.get(key, "") for path, key in _REFERRING for each in cib.findall(path)),
    }
    kept.update(*(left[part] for part in left if _MATTERS.search(ET.tostring(part, "unicode"))))
    while tied := [part for part, names in left.items() if names & kept]:
        kept.update(*map(left.pop, tied))
    for section in sections:
        section[:] = [part for part in section if part not in left]
    gone = set[str]().union(*left.values())
    for known in cib.iter("lrm_resources"):
        known[:] = [each for each in known if get_base_name(each) not in gone]


def _simulated(path: str) -> ET.Element:
    with open(path, encoding="utf-8") as file:
        return parse_xml(file.read(), "crm_simulate")


def _set_attributes(cib: ET.Element, node: str, values: Mapping[str, str], identity: str) -> None:
    """Gives a node attributes instead of those that it has by the same names."""
    nodes = cib.find("configuration/nodes")
    found = [each for each in cib.iterfind("configuration/nodes/node") if each.get("uname") == node]
    if not found and nodes is not None:
        found = [ET.SubElement(nodes, "node", id=node, uname=node, type="remote")]
    passing = [e for e in cib.iterfind("status/node_state") if e.get("uname") == node]
    for around in (*found, *passing):
        for those in around.iter("instance_attributes"):
            for pair in [pair for pair in those if pair.get("name") in values]:
                those.remove(pair)
    for each in found[:1]:
        own = ET.SubElement(each, "instance_attributes", id=identity)
        for number, (name, value) in enumerate(sorted(values.items())):
            ET.SubElement(own, "nvpair", id=f"{identity}-{number}", name=name, value=value)


_SECTIONS = ("crm_config", "nodes", "resources", "constraints")
_FENCING = "stonith:"
_NOT_FAILED = ("0", "193")
"""How a start ended well, or has not ended."""


@dataclass(frozen=True)
class Scenario:
    """What is supposed.

    `failed` are members that fail, `aside` other nodes that take no part. `banned` are resources,
    each with the node on which it has failed for good.
    """

    failed: frozenset[str]
    quorate: bool
    aside: frozenset[str] = frozenset()
    banned: frozenset[tuple[str, str]] = frozenset()


@dataclass(frozen=True)
class SimulationResult:
    """What the cluster comes to; nodes of any kind.

    `running` has for each resource where it runs, and `hoped` where it would if the copies that
    only start now were promoted, which no simulation can know: a copy gives itself the score by
    which it is promoted, but not before it runs. `fenced` are the nodes that Pacemaker fences on
    the way, `devices` tells where fencing devices run.
    """

    running: Mapping[str, frozenset[str]]
    hoped: Mapping[str, frozenset[str]]
    fenced: frozenset[str]
    devices: Mapping[str, frozenset[str]]


class Simulation:
    """What becomes of the resources `names` in each case; `now` is what `crm_mon` shows now."""

    def __init__(self, cib: Cib, now: ET.Element, names: Collection[str]) -> None:
        self.cib, self.now, self._names = cib, now, names
        self._known: dict[Scenario, SimulationResult] = {}

    def after(self, case: Scenario) -> SimulationResult:
        """What the cluster comes to in a case."""
        if case not in self._known:
            self._known[case] = self._play(case)
        return self._known[case]

    def _play(self, case: Scenario) -> SimulationResult:
        values = {node: {"standby": "on"} for node in case.aside}
        for name, node in case.banned:
            values.setdefault(node, {})[f"fail-count-{name}#start_0"] = "INFINITY"
            # Not so long ago that it has expired.
            values[node][f"last-failure-{name}#start_0"] = str(int(time.time()))
        supposed = self.cib.with_attributes("supposed", values) if values else self.cib
        after, fenced = self._converged(supposed, case)
        hoped = self._places(self._promoted(after, case).status, case)
        return SimulationResult(
            self._places(after.status, case), hoped, fenced, devices(after.status)
        )

    def _promoted(self, after: Cib, case: Scenario) -> Cib:
        """What follows if the copies that only start now get a score for their promotion."""
        scores: dict[str, dict[str, str]] = {}
        for name, node in find_unpromoted(after.status) - find_unpromoted(self.now):
            if node not in find_running_nodes(self.now, name):
                scores.setdefault(node, {})[f"master-{name}"] = "1"
        if not scores or all(find_running_nodes(after.status, name) for name in self._names):
            return after
        scored = after.with_attributes("hoped", scores)
        return self._converged(scored, Scenario(frozenset(), case.quorate))[0]

    def _places(self, shown: ET.Element, case: Scenario) -> dict[str, frozenset[str]]:
        """What cannot be fenced looks as if it ran on where it failed."""
        return {name: find_running_nodes(shown, name) - case.failed for name in self._names}

    def _converged(self, cib: Cib, case: Scenario) -> tuple[Cib, frozenset[str]]:
        """The CIB once nothing is left to do, and the nodes that are fenced on the way."""
        before, fenced = None, frozenset[str]()
        for after in cib.simulate(case.failed, case.quorate):
            if get_cluster_options(self.now).get(get_fencing_option_name(self.now)) == "true":
                fenced |= _fenced(after.read_graph())
            places = self._places(after.status, case), find_unpromoted(after.status)
            if places == before:
                return after, fenced
            before = places
        raise CommandError("crm_simulate comes to no end")


def check_cib_complete(cib: ET.Element) -> None:
    """Refuses a CIB that is not whole: from a part the scheduler would be wrong.

    Of an element that ACLs hide and a part of which they show, there is nothing but the name.
    """
    if not cib.get("validate-with"):
        raise CommandError("cibadmin shows no cib as a whole: ACLs hide a part of it")
    hidden = [name for name in _SECTIONS if cib.find(f"configuration/{name}") is None]
    hidden += [] if cib.find("status") is not None else ["status"]
    if hidden:
        raise CommandError(f"cibadmin shows no {', '.join(hidden)}: ACLs hide them")


def get_fencing_option_name(crm_mon: ET.Element) -> str:
    """The option that enables fencing; only versions that know its newer name show that."""
    return (
        "fencing-enabled"
        if "fencing-enabled" in get_cluster_options(crm_mon)
        else "stonith-enabled"
    )


def devices(crm_mon: ET.Element) -> dict[str, frozenset[str]]:
    """All fencing devices, each with the nodes on which it runs unharmed."""
    found: dict[str, frozenset[str]] = {}
    for each in crm_mon.iterfind("resources//resource"):
        if each.get("resource_agent", "").startswith(_FENCING):
            well = each.get("role") == "Started" and not is_true(each, "failed")
            nodes = frozenset(place.get("name", "") for place in each.iterfind("node"))
            name = get_base_name(each)
            found[name] = found.get(name, frozenset()) | (nodes if well else frozenset())
    return found


def remotes(crm_mon: ET.Element) -> frozenset[str]:
    """The remote and guest nodes, but for those that a bundle's replicas are."""
    own = {
        each.get("id", "")
        for each in crm_mon.iterfind("resources/bundle/replica/resource")
        if each.get("resource_agent") == REMOTE_AGENT
    }
    nodes = crm_mon.iterfind("nodes/node")
    return frozenset(
        node.get("name", "") for node in nodes if node.get("type", "member") != "member"
    ).difference(own)


def failed_starts(crm_mon: ET.Element) -> frozenset[tuple[str, str]]:
    """The resources whose last start or promotion failed, which Pacemaker counts: with the node.

    One that has expired counts until Pacemaker has forgotten it: it is tried again just then.
    """
    return frozenset(
        (get_base_name(history), node.get("name", ""))
        for node in crm_mon.iterfind("node_history/node")
        for history in node.iterfind("resource_history")
        if history.get("fail-count", "0") != "0"
        and any(_last(history, task) not in _NOT_FAILED for task in ("start", "promote"))
    )


def _last(history: ET.Element, task: str) -> str:
    """How the last start or promotion ended."""
    found = history.findall(f"operation_history[@task='{task}']")
    last = max(found, key=lambda each: int(each.get("call", "0")), default=None)
    return "0" if last is None else last.get("rc", "0")


def _fenced(graph: ET.Element) -> set[str]:
    """The nodes that a graph has switched off; one that joins may have to be switched on."""
    return {
        event.get("on_node", "")
        for event in graph.iter("crm_event")
        if event.get("operation") == "stonith"
        and event.find("attributes[@CRM_meta_stonith_action='on']") is None
    }
