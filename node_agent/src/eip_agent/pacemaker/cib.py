"""Runs Pacemaker's tools on a private copy of the CIB (the cluster's configuration and status).

`Cib` queries a copy with Pacemaker's own tools, so that Pacemaker resolves rules, templates,
defaults, multiple attribute sets and legacy names. The live cluster is never modified.

All queries raise `CommandError` if a tool fails, and `OSError` if a file is inaccessible.
"""

from __future__ import annotations

import copy
import os
import re
import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import cached_property

from eip_agent.config import Settings
from eip_agent.pacemaker.crm_mon import REMOTE_AGENT, get_base_name, get_cluster_options
from eip_agent.system import QUERY_TIMEOUT_SECONDS, CommandError, CommandResult, check_command

_MAX_TRANSITIONS = 4
"""A failover can take several transitions, for example to start, promote and start dependents."""
_NO_STATE_CHANGE = re.compile(r"_(cancel_[0-9]+|delete_0|monitor_[1-9][0-9]*)$")
"""Matches the keys of actions that change no resource's state.

`crm_simulate` does not record a cancellation or a deletion, so it can repeat these actions forever.
"""

# The scheduler's run time is quadratic in the number of primitives: 1 s for 100, 23 s for 400.
_PRUNE_ABOVE_PRIMITIVES = 50
_MAX_SIMULATED_PRIMITIVES = 150

_REQUIRED_SECTIONS = ("crm_config", "nodes", "resources", "constraints")
_PRUNABLE_SECTIONS = ("resources", "constraints", "tags")
_ID_ATTRIBUTES = ("id", "rsc", "with-rsc", "first", "then", "template", "id-ref")
"""The XML attributes that define an ID or refer to one."""
_EXTERNAL_REFERENCES = (("configuration/*/*", "id-ref"), (".//acl_permission", "reference"))
"""(XPath, attribute) of references whose targets must be kept for a pruned CIB to be valid."""
_ALWAYS_RELEVANT = re.compile(
    r'"stonith"|type="(remote|eip|aws[\w-]*)"|remote-node|<bundle|rsc-pattern'
)
"""Matches entries that are never pruned: fencing devices, resources that define nodes or move IPs,
and constraints that select resources by pattern."""

_EXIT_VALUE_NOT_SET = (6, 105)
"""The exit statuses of `crm_attribute` and `crm_resource` for a value that is not set."""


class ClusterTooLargeError(CommandError):
    """Too many resources can affect the watched resources to simulate them in reasonable time."""


class Cib:
    """A copy of the CIB in a file. `folder` must be private, because a CIB can hold passwords.

    Attributes:
        settings: The agent's settings, which name this node and the resources that it watches.
        path: The file, `<folder>/<name>.xml`. The constructor writes `root` to it, if given.
        timeout_seconds: The time limit for each tool. Copies of this CIB inherit it.
    """

    timeout_seconds = QUERY_TIMEOUT_SECONDS

    def __init__(
        self, settings: Settings, folder: str, name: str, root: ET.Element | None = None
    ) -> None:
        self.settings = settings
        self._folder = folder
        self.path = os.path.join(folder, f"{name}.xml")
        if root is not None:  # Otherwise, `crm_simulate` writes the file later.
            ET.ElementTree(root).write(self.path, encoding="utf-8")
            self.root = root

    @classmethod
    def copy_live(cls, settings: Settings, folder: str) -> Cib:
        """Copy the live CIB. If it is large, omit resources unrelated to `settings.resources`."""
        return cls(settings, folder, "cib", query_live_cib(settings.resources))

    @cached_property
    def root(self) -> ET.Element:
        """The `<cib>` element, for data that no Pacemaker tool can query.

        If the constructor received no `root`, it is read from the file that `crm_simulate` wrote.
        """
        return _read_simulation_output(self.path)

    @cached_property
    def crm_mon(self) -> str:
        """The XML text that `crm_mon` prints for this copy."""
        return self.run("crm_mon", "-1", "--output-as=xml").output

    @cached_property
    def status(self) -> ET.Element:
        """The parsed output of `crm_mon` for this copy."""
        status = parse_xml(self.crm_mon, "crm_mon")
        # `crm_mon` can exit with status 0 even if the file is missing or is not a CIB.
        if status.find("summary") is None:
            reason = status.findtext(".//error")
            raise CommandError(f"crm_mon cannot read the simulated CIB: {reason}")
        return status

    def run(
        self, program: str, *arguments: str, success_statuses: Collection[int] = (0,)
    ) -> CommandResult:
        """Run a Pacemaker tool on this copy. See `check_command` for the arguments and errors."""
        variables = {"CIB_file": self.path, "CIB_shadow_dir": self._folder, "TMPDIR": self._folder}
        return check_command(
            program,
            *arguments,
            success_statuses=success_statuses,
            timeout_seconds=self.timeout_seconds,
            # An operator's shadow CIB would take precedence over `CIB_file`.
            environment={**variables, "CIB_shadow": ""},
        )

    def get_option(self, name: str) -> str:
        """Return the value of a cluster option, or "" if it is not set."""
        return self._query("crm_attribute", "--type=crm_config", "--query", "--quiet", "-n", name)

    def get_parameter(self, resource: str, name: str, *options: str) -> str:
        """Return the effective value of a resource parameter, or "" if it is not set.

        `options` are additional arguments for `crm_resource`.
        """
        arguments = "--resource", resource, *options, "--get-parameter", name
        return self._query("crm_resource", *arguments)

    def get_meta(self, resource: str, name: str) -> str:
        """Return the effective value of a resource's meta attribute, or "" if it is not set."""
        return self.get_parameter(resource, name, "--meta")

    def with_attributes(self, name: str, values: Mapping[str, Mapping[str, str]]) -> Cib:
        """Return a new copy of this CIB in which the given node attributes are set.

        `values` has the form {node: {attribute: value}}. The copy is saved as `<name>.xml`.
        """
        root = copy.deepcopy(self.root)
        for node, attributes in values.items():
            _set_node_attributes(root, node, attributes, set_id=f"eip-agent-{name}-{node}")
        return self.save_as(name, root)

    def without_constraints(self, *prefixes: str) -> Cib:
        """Return this CIB, or a copy that lacks the constraints whose IDs have these prefixes."""
        constraints = self.root.iterfind("configuration/constraints/*")
        if not any(each.get("id", "").startswith(prefixes) for each in constraints):
            return self
        root = copy.deepcopy(self.root)
        for section in root.iterfind("configuration/constraints"):
            section[:] = [each for each in section if not each.get("id", "").startswith(prefixes)]
        return self.save_as("without-constraints", root)

    def save_as(self, name: str, root: ET.Element | None) -> Cib:
        """Return the CIB `<name>.xml` in the same folder. Write `root` to it, unless it is None."""
        cib = Cib(self.settings, self._folder, name, root)
        cib.timeout_seconds = self.timeout_seconds
        return cib

    def prune(self, resources: Iterable[str]) -> Cib:
        """Return a copy of this CIB. If it is large, omit everything unrelated to `resources`."""
        root = copy.deepcopy(self.root)
        _prune_unrelated_resources(root, resources)
        return self.save_as("pruned", root)

    def run_transition(self, name: str, options: Iterable[str] = (), quorate: bool = True) -> Cib:
        """Run `crm_simulate` once with additional `options`, and save the result as `<name>.xml`.

        There is no size limit, because a transition with few actions is fast in any cluster.
        """
        after = self.save_as(name, None)
        outputs = f"--save-output={after.path}", f"--save-graph={after.path}.graph"
        inputs = f"--quorum={'true' if quorate else 'false'}", f"--xml-file={self.path}"
        self.run("crm_simulate", "--simulate", *inputs, *outputs, *options)
        return after

    def converge(self, options: Iterable[str]) -> Cib:
        """Simulate transitions until no resource action remains. See `simulate` for `options`.

        Use only `root` and `status` of the result, because the next simulation overwrites its file.
        """
        pending: list[str] = []
        for result in self.simulate(options=options):
            actions = result.read_graph().iterfind("synapse/action_set/rsc_op")
            keys = (action.get("operation_key", "") for action in actions)
            if not (pending := [key for key in keys if not _NO_STATE_CHANGE.search(key)]):
                _ = result.root, result.status  # Fill both caches.
                return result
        raise CommandError(
            f"crm_simulate did not reach a stable state, and still plans {pending[0]}. "
            "Check that resource for pending or failed actions"
        )

    def simulate(
        self, failed_nodes: Iterable[str] = (), quorate: bool = True, options: Iterable[str] = ()
    ) -> Iterator[Cib]:
        """Simulate node failures, and yield the CIB after each resulting transition.

        `quorate` is whether the remaining nodes have quorum. Read each yielded CIB before
        requesting the next, because later transitions overwrite its file. `options` are additional
        arguments for `crm_simulate` in the first transition.

        Raises:
            ClusterTooLargeError: The simulation would take too long.
        """
        if (count := _count_primitives(self.root)) > _MAX_SIMULATED_PRIMITIVES:
            raise ClusterTooLargeError(
                "the cluster is too large to ask Pacemaker's scheduler: "
                f"{count} resources are related, and the limit is {_MAX_SIMULATED_PRIMITIVES}"
            )
        cib = self
        options = [*options, *(f"--node-fail={node}" for node in sorted(failed_nodes))]
        for number in range(_MAX_TRANSITIONS):
            cib = cib.run_transition(f"after-{number % 2}", options, quorate)
            yield cib
            options = []  # The nodes fail only in the first transition.

    def read_graph(self) -> ET.Element:
        """Return the graph of the transition that produced this CIB. Use on `simulate` results."""
        return _read_simulation_output(f"{self.path}.graph")

    def _query(self, program: str, *arguments: str) -> str:
        """Return the value that a tool prints, or "" if the requested value is not set."""
        result = self.run(program, *arguments, success_statuses=(0, *_EXIT_VALUE_NOT_SET))
        return result.output.strip() if result.status == 0 else ""


def parse_xml(text: str, command: str) -> ET.Element:
    """Parse the output of `command`. Raise `CommandError` if the output is not XML."""
    try:
        return ET.fromstring(text)  # noqa: S314 - trusted output of Pacemaker
    except ET.ParseError:
        raise CommandError(f"{command} did not return XML: {' '.join(text.split())[:60]}") from None


def query_live_cib(watched: Iterable[str]) -> ET.Element:
    """Return the live CIB's root. If the CIB is large, omit everything unrelated to `watched`."""
    root = parse_xml(check_command("cibadmin", "--query").output, "cibadmin")
    _prune_unrelated_resources(root, watched)
    return root


def check_cib_complete(cib: ET.Element) -> None:
    """Raise `CommandError` if ACLs hide part of the CIB, which would make simulations wrong."""
    # If ACLs allow access only to an element's children, Pacemaker strips the element's attributes.
    if not cib.get("validate-with"):
        raise CommandError("the CIB is incomplete: ACLs hide the attributes of its root element")
    hidden = [name for name in _REQUIRED_SECTIONS if cib.find(f"configuration/{name}") is None]
    if cib.find("status") is None:
        hidden.append("status")
    if hidden:
        raise CommandError(f"the CIB is incomplete: ACLs hide {', '.join(hidden)}")


def get_fencing_option_name(crm_mon: ET.Element) -> str:
    """Return `fencing-enabled` if Pacemaker uses that newer option name, else `stonith-enabled`."""
    has_new_name = "fencing-enabled" in get_cluster_options(crm_mon)
    return "fencing-enabled" if has_new_name else "stonith-enabled"


def find_remote_nodes(crm_mon: ET.Element) -> frozenset[str]:
    """Return the names of the remote and guest nodes, excluding the containers of bundles."""
    bundle_nodes = {
        resource.get("id", "")
        for resource in crm_mon.iterfind("resources/bundle/replica/resource")
        if resource.get("resource_agent") == REMOTE_AGENT
    }
    nodes = crm_mon.iterfind("nodes/node")
    return frozenset(
        node.get("name", "") for node in nodes if node.get("type", "member") != "member"
    ).difference(bundle_nodes)


def _count_primitives(cib: ET.Element) -> int:
    return len(cib.findall("configuration/resources//primitive"))


def _prune_unrelated_resources(cib: ET.Element, watched: Iterable[str]) -> None:
    """Remove the resources, constraints and tags that cannot affect the watched resources."""
    if _count_primitives(cib) <= _PRUNE_ABOVE_PRIMITIVES:
        return
    if cib.find("configuration/nodes//utilization") is not None:
        return  # All resources compete for node capacity, so they are all related.
    sections = [
        child for child in cib.iterfind("configuration/*") if child.tag in _PRUNABLE_SECTIONS
    ]
    # An entry is a top-level resource, a constraint or a tag. `candidates` maps each entry that may
    # still be removed to the IDs that the entry defines or refers to.
    candidates = {
        entry: {element.get(key, "") for element in entry.iter() for key in _ID_ATTRIBUTES} - {""}
        for section in sections
        for entry in section
    }
    kept_ids = set(watched)
    for path, attribute in _EXTERNAL_REFERENCES:
        kept_ids.update(element.get(attribute, "") for element in cib.findall(path))
    for entry, ids in candidates.items():
        if _ALWAYS_RELEVANT.search(ET.tostring(entry, "unicode")):
            kept_ids |= ids
    # Keep every entry that is connected to a kept ID, directly or through other entries.
    while related := [entry for entry, ids in candidates.items() if ids & kept_ids]:
        for entry in related:
            kept_ids |= candidates.pop(entry)

    for section in sections:
        # The remaining candidates are unrelated. Remove them, and later their operation history.
        section[:] = [entry for entry in section if entry not in candidates]
    removed_ids = set[str]().union(*candidates.values())
    for history in cib.iter("lrm_resources"):
        history[:] = [entry for entry in history if get_base_name(entry) not in removed_ids]


def _read_simulation_output(path: str) -> ET.Element:
    with open(path, encoding="utf-8") as file:
        return parse_xml(file.read(), "crm_simulate")


def _set_node_attributes(
    cib: ET.Element, node: str, values: Mapping[str, str], set_id: str
) -> None:
    """Set a node's attributes, replacing permanent and transient attributes of the same names.

    `set_id` is the XML ID of the new `<instance_attributes>` element.
    """
    section = cib.find("configuration/nodes")
    all_entries = cib.iterfind("configuration/nodes/node")
    entries = [entry for entry in all_entries if entry.get("uname") == node]
    if not entries and section is not None:  # Remote and guest nodes may have no entry yet.
        entries = [ET.SubElement(section, "node", id=node, uname=node, type="remote")]
    states = [state for state in cib.iterfind("status/node_state") if state.get("uname") == node]
    for parent in (*entries, *states):
        for attribute_set in parent.iter("instance_attributes"):
            attribute_set[:] = [pair for pair in attribute_set if pair.get("name") not in values]
    if entries:
        new_set = ET.SubElement(entries[0], "instance_attributes", id=set_id)
        for number, (name, value) in enumerate(sorted(values.items())):
            ET.SubElement(new_set, "nvpair", id=f"{set_id}-{number}", name=name, value=value)
