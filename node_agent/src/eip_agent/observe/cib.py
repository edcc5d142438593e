"""A copy of the CIB, and what Pacemaker's own tools make of it. The live cluster is not touched.

Rules, templates, defaults, several sets of one thing and former names are for Pacemaker to resolve.
Each question raises `CommandError` if a tool fails, and `OSError` if the folder does.
"""

from __future__ import annotations

import copy
import os
import re
import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import cached_property

from eip_agent.calls.commands import CommandError, CommandResult, check_command
from eip_agent.observe.roles import get_base_name
from eip_agent.settings import Settings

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
    def live(cls, settings: Settings, folder: str) -> Cib:
        """A copy of what the cluster has now; of a large one, what bears on the resources."""
        root = parse_xml(check_command(settings.cibadmin, "--query").output, "cibadmin")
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
        return self.ask(self.settings.crm_mon, "-1", "--output-as=xml").output

    @cached_property
    def shown(self) -> ET.Element:
        """The same, parsed."""
        return parse_xml(self.crm_mon, "crm_mon")

    def ask(self, program: str, *arguments: str, good: Collection[int] = (0,)) -> CommandResult:
        """Has one of Pacemaker's tools read this copy."""
        places = {"CIB_file": self.path, "CIB_shadow_dir": self._folder, "TMPDIR": self._folder}
        return check_command(program, *arguments, good=good, environment=places)

    def option(self, name: str) -> str:
        """A cluster option; empty where it is not set."""
        return self._value("crm_attribute", "--type=crm_config", "--query", "--quiet", "-n", name)

    def parameter(self, resource: str, name: str, *options: str) -> str:
        """A resource's parameter in force; empty where it is not set."""
        query = "--resource", resource, *options, "--get-parameter", name
        return self._value(self.settings.crm_resource, *query)

    def meta(self, resource: str, name: str) -> str:
        """The same for a meta attribute."""
        return self.parameter(resource, name, "--meta")

    def with_attributes(self, name: str, values: Mapping[str, Mapping[str, str]]) -> Cib:
        """Another copy under that name, in which nodes have these attributes."""
        changed = copy.deepcopy(self.root)
        for node, attributes in values.items():
            _set_attributes(changed, node, attributes, f"eip-agent-{name}-{node}")
        return Cib(self.settings, self._folder, name, changed)

    def transitions(self, failed: Iterable[str] = (), quorate: bool = True) -> Iterator[Cib]:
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
            before.ask(self.settings.crm_simulate, *options, *files, graph, *failing)
            yield after
            before, failing = after, []

    def graph(self) -> ET.Element:
        """What Pacemaker did in the transition that led to this copy."""
        return _simulated(f"{self.path}.graph")

    def _value(self, program: str, *arguments: str) -> str:
        done = self.ask(program, *arguments, good=(0, *_UNSET))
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
