"""Asks Pacemaker's scheduler where a resource would run, and why not.

What has to run with a resource for it to be of use, by the constraints as Pacemaker has them.

Why Pacemaker would not run a resource on a node: a reason code and a message.

The scheduler has already decided. This module only searches the output of `crm_mon` for the most
likely reason.

Whether what is left of the cluster could fence a node: until then Pacemaker waits, for ever.

The scheduler's simulation lets each fencing succeed. Two others know better: the fencer that runs
here says which devices it has for a node; the scheduler says which of them would run afterwards, as
one that is disabled, banned or failed does not. What neither can say is no yes.

Asks Pacemaker's own scheduler what it would do if nodes failed.

Rules, templates, scores, fail counts, bans, groups and colocations are for Pacemaker to weigh, and
so is fencing. A command that fails leaves the answer unknown, with its reason, and never makes it a
yes or a no.
"""

from __future__ import annotations

import dataclasses
import itertools
import re
import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple, Optional

from eip_contract.report import ReasonCode
from eip_contract.validation import NAME_PATTERN

from eip_agent.pacemaker.cib import (
    Cib,
    ClusterTooLargeError,
    Scenario,
    Simulation,
    SimulationResult,
    check_cib_complete,
    failed_starts,
    parse_xml,
    remotes,
)
from eip_agent.pacemaker.corosync import is_quorate_without
from eip_agent.pacemaker.crm_mon import (
    find_assigned_nodes,
    find_group_or_self,
    find_related_names,
    find_running_nodes,
    find_top_level,
    get_base_name,
    get_cluster_options,
    is_unpromoted,
    parse_crm_mon,
)
from eip_agent.state import Placement
from eip_agent.system import CommandError, check_command

_INFINITY = 1_000_000
_PROMOTED = ("Promoted", "Master")
"""Pacemaker's name for the role, and its former one."""


def tied_to(names: Collection[str], stack: ET.Element) -> frozenset[str]:
    """What belongs to these resources without being one of them.

    That is whatever must run where one of them does, and what must run where that does; and a
    promoted role that one of them follows, however weak the score: an address is of no use without
    the database that it stands for.

    Args:
        names: resources, and the group that they are in.
        stack: what `crm_resource --stack --output-as=xml` prints of one of them.
    """
    colocations = list(stack.iterfind("constraints/rsc_colocation"))
    musts = [each for each in colocations if score(each.get("score", "")) >= _INFINITY]
    found, before = set(names), 0
    while len(found) > before:
        before = len(found)
        found |= {each.get("rsc", "") for each in musts if each.get("with-rsc", "") in found}
    followed = (
        each.get("with-rsc", "")
        for each in colocations
        if each.get("rsc", "") in names
        and score(each.get("score", "")) > 0
        and each.get("with-rsc-role") in _PROMOTED
    )
    return frozenset(found.union(followed).difference(names))


def score(text: str) -> float:
    """One of Pacemaker's scores or counts as a number; 0 for anything else."""
    return min(float(text), _INFINITY) if re.fullmatch(r"[+-]?([0-9]+|INFINITY)", text) else 0


_PARTS = ("resource", "group", "clone", "bundle")
_CLUSTER_OPTIONS = {
    "maintenance-mode": ReasonCode.MAINTENANCE_MODE,
    "stop-all-resources": ReasonCode.STOP_ALL_RESOURCES,
}
_NODE_STATES = {
    "standby_onfail": ReasonCode.NODE_STANDBY,
    "standby": ReasonCode.NODE_STANDBY,
    "maintenance": ReasonCode.NODE_MAINTENANCE,
    "shutdown": ReasonCode.NODE_SHUTDOWN,
}
_COMMAND_CONSTRAINT_PREFIXES = ("cli-ban-", "cli-prefer-")
"""Pacemaker's prefixes for the IDs of the constraints that `crm_resource` creates."""


class Reason(NamedTuple):
    """Why a resource would not run, or why the agent cannot tell.

    Attributes:
        code: The reason, for programs.
        message: The reason, for display.
    """

    code: ReasonCode
    message: str


def why_not(root: ET.Element, name: str, node: str) -> Reason:
    """The likeliest reason; `root` is what `crm_mon` showed before anything was simulated."""
    top = find_top_level(root, name)
    if top is None:
        return Reason(ReasonCode.RESOURCE_MISSING, f"Pacemaker has no resource {name}")
    reasons = itertools.chain(
        _of_the_node(root, node), _of_the_resource(root, top, node), _of_its_copies(top, node)
    )
    default = Reason(ReasonCode.LEFT_STOPPED, "the scheduler leaves it stopped: see `pcs status`")
    return next(reasons, default)


def failure_of(root: ET.Element, name: str, node: str) -> Reason:
    """That a resource failed on a node when it last started or was promoted, and is tried again."""
    found = root.iterfind(f"node_history/node[@name='{node}']/resource_history")
    counts = (each.get("fail-count", "") for each in found if get_base_name(each) == name)
    count = next((f" (fail count {count})" for count in counts if count), "")
    message = f"a start or promotion of {name} failed on {node}{count}, and it is tried again"
    return Reason(ReasonCode.START_RETRYING, message)


def _of_the_node(root: ET.Element, node: str) -> Iterator[Reason]:
    """What speaks against any resource on the node, the widest first."""
    for option, code in _CLUSTER_OPTIONS.items():
        if get_cluster_options(root).get(option) == "true":
            yield Reason(code, f"{option} is true")
    for here in root.iterfind(f"nodes/node[@name='{node}']"):
        for state, code in _NODE_STATES.items():
            if here.get(state) == "true":
                yield Reason(code, f"the node is in {state}")
        if here.get("health") in ("red", "yellow"):
            yield Reason(
                ReasonCode.NODE_UNHEALTHY, f"Pacemaker node health is {here.get('health')}"
            )


def _of_the_resource(root: ET.Element, top: ET.Element, node: str) -> Iterator[Reason]:
    """What speaks against the resource, or what belongs to it, on the node."""
    parts = [part for part in top.iter() if part.tag in _PARTS]
    for part in parts:
        if part.get("target_role", "").lower() == "stopped":
            yield Reason(
                ReasonCode.RESOURCE_DISABLED, f"target-role of {get_base_name(part)} is Stopped"
            )
        # What is blocked is not managed either.
        if part.get("blocked") == "true":
            yield Reason(
                ReasonCode.RESOURCE_BLOCKED,
                f"{get_base_name(part)} is blocked: it could not be stopped, or runs more than once",
            )
        elif part.get("managed") == "false":
            yield Reason(ReasonCode.RESOURCE_UNMANAGED, f"{get_base_name(part)} is not managed")
    names = set(map(get_base_name, parts))
    for failed in root.iterfind(f"node_history/node[@name='{node}']/resource_history"):
        count, threshold = failed.get("fail-count", "0"), failed.get("migration-threshold", "")
        if get_base_name(failed) in names and score(count) >= score(threshold or "INFINITY"):
            yield Reason(
                ReasonCode.RESOURCE_FAILED,
                f"{get_base_name(failed)} has failed (fail count {count})",
            )
    for ban in root.iterfind(f"bans/ban[@node='{node}']"):
        if ban.get("resource") in names:
            is_manual = ban.get("id", "").startswith(_COMMAND_CONSTRAINT_PREFIXES)
            code = ReasonCode.BANNED_BY_COMMAND if is_manual else ReasonCode.BANNED_BY_CONSTRAINT
            yield Reason(code, f"constraint {ban.get('id')} keeps {ban.get('resource')} off")


def _of_its_copies(top: ET.Element, node: str) -> Iterator[Reason]:
    """That a copy runs on the node, which is not enough."""
    for copy in top.iter("resource"):
        if is_unpromoted(copy) and copy.find(f"node[@name='{node}']") is not None:
            yield Reason(ReasonCode.NOT_PROMOTED, f"{get_base_name(copy)} would not be promoted")


FenceResult = tuple[Optional[bool], Optional[Reason]]
"""Whether it would be fenced, and why not; None where nobody here knows, and why."""

_FENCER_SECONDS = 15.0
"""The fencer may have to ask a device first which nodes it can fence."""

_MOST_DEVICES = 8
_WATCHDOG = "watchdog"

_OFF = re.compile(r"0*[a-z]*\Z")
_BETWEEN = re.compile(r"[\s,;]+")


class FencingForecast:
    """What fences nodes, as seen from one node."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation, self._cib = simulation, simulation.cib
        self._listed: dict[str, frozenset[str]] = {}
        self._trouble = ""

    def predict(self, case: Scenario, *more: str) -> FenceResult:
        """Whether all nodes would be fenced that have to be, before anything else starts.

        A device that has failed to start, and is tried again, may be of no use.
        """
        found = self._simulation.after(case)
        targets = found.fenced.union(more)
        verdict = self._all(targets, found)
        failed = {each for each in failed_starts(self._simulation.now) if each[0] in found.devices}
        if verdict[0] and targets and failed:
            again = self._simulation.after(dataclasses.replace(case, banned=frozenset(failed)))
            if not self._all(targets, again)[0]:
                return None, failure_of(self._simulation.now, *min(failed))
        return verdict

    def _all(self, targets: Iterable[str], found: SimulationResult) -> FenceResult:
        left = {name: nodes - found.fenced for name, nodes in found.devices.items()}
        verdicts = [self._one(node, left) for node in sorted(targets)]
        return next((v for worst in (False, None) for v in verdicts if v[0] is worst), (True, None))

    def _one(self, target: str, devices: Mapping[str, frozenset[str]]) -> FenceResult:
        """Whether one node would be fenced; `devices` tells on which nodes each would run."""
        running = {name: nodes - {target} for name, nodes in devices.items()}
        running = {name: nodes for name, nodes in running.items() if nodes}
        listed = self._list(target) if running else frozenset()
        known = frozenset() if isinstance(listed, str) else listed
        covers: dict[str, bool | None] = {
            name: True if name in known else self._covers_elsewhere(name, target, nodes)
            for name, nodes in sorted(running.items())[:_MOST_DEVICES]
        }
        if not isinstance(listed, str) and self._is_enough(target, covers):
            return True, None
        if self._has_watchdog(target, devices):
            return True, None
        if isinstance(listed, str):
            message = f"whether {target} can be fenced is not known: {listed}"
            return None, Reason(ReasonCode.FENCING_UNKNOWN, message)
        if None in covers.values():
            names = " and ".join(name for name, does in covers.items() if does is None)
            message = f"whether {names} can fence {target} is for another node to say"
            return None, Reason(ReasonCode.FENCING_UNKNOWN, message)
        if running:
            message = f"no fencing device that would run could fence {target}"
        else:
            message = f"nothing could fence {target}: no fencing device would run"
        return False, Reason(ReasonCode.NO_FENCING, message)

    def _is_enough(self, target: str, covers: Mapping[str, bool | None]) -> bool:
        """Whether a device fences it; where there are levels for it, all devices of one level."""
        levels: dict[str, set[str]] = {}
        for level in self._levels_for(target):
            devices = _BETWEEN.split(level.get("devices", "").strip())
            levels.setdefault(level.get("index", ""), set()).update(devices)
        able = {name for name, does in covers.items() if does}
        if levels:
            return any(devices <= able for devices in levels.values())
        return bool(able)

    def _levels_for(self, target: str) -> list[ET.Element]:
        """The fencing levels by the node's name; else those by a pattern or by an attribute."""
        cib = self._cib.root
        levels = cib.findall("configuration/fencing-topology/fencing-level")
        named = [each for each in levels if each.get("target", "").lower() == target.lower()]
        pairs = cib.iterfind(
            f"configuration/nodes/node[@uname='{target}']/instance_attributes/nvpair"
        )
        has = {(pair.get("name"), pair.get("value")) for pair in pairs}
        return named or [
            each
            for each in levels
            if _matches(each.get("target-pattern", ""), target)
            or (each.get("target-attribute"), each.get("target-value")) in has
        ]

    def _list(self, target: str) -> frozenset[str] | str:
        """The devices that this node's fencer has for a node, or why it does not say."""
        # One that does not answer is not waited for a second time.
        if target not in self._listed and not self._trouble:
            query = "--list", target, f"--timeout={_FENCER_SECONDS - 3:.0f}", "--output-as=xml"
            try:
                text = check_command("stonith_admin", *query, seconds=_FENCER_SECONDS).output
                found = parse_xml(text, "stonith_admin").iter("item")
                self._listed[target] = frozenset((item.text or "").strip() for item in found)
            except CommandError as error:
                self._trouble = str(error)
        return self._listed.get(target, self._trouble)

    def _covers_elsewhere(self, device: str, target: str, nodes: frozenset[str]) -> bool | None:
        """What a device says by itself that another node's fencer would have; None: nothing.

        This node's own fencer has spoken of what would run here.
        """
        if nodes <= {self._cib.settings.node_name}:
            return False
        return self._covers(device, target)

    def _covers(self, device: str, target: str) -> bool | None:
        check = self._cib.get_parameter(device, "pcmk_host_check")
        if check == "none":
            return True
        hosts = _BETWEEN.split(self._cib.get_parameter(device, "pcmk_host_list"))
        pairs = _BETWEEN.split(self._cib.get_parameter(device, "pcmk_host_map"))
        names = {name.lower() for name in (*hosts, *(re.split("[:=]", pair)[0] for pair in pairs))}
        if check in ("", "static-list") and names - {""}:
            return target.lower() in names
        return None

    def _has_watchdog(self, target: str, devices: Mapping[str, frozenset[str]]) -> bool:
        """Whether the node's own watchdog does it, which the others only wait for."""
        seconds = self._cib.get_option("stonith-watchdog-timeout")
        if _OFF.match(seconds) or self._cib.get_option("have-watchdog") != "true":
            return False
        return _WATCHDOG not in devices or self._covers(_WATCHDOG, target) is not False


def _matches(pattern: str, name: str) -> bool:
    """Whether a pattern of Pacemaker's finds something in a name; an empty one is none."""
    try:
        return bool(pattern) and re.search(pattern, name) is not None
    except re.error:
        return True  # Who cannot read it does not say that there is no such level.


_LONGEST_TEXT, _MOST_SUSPECTS = 120, 4
_MAYBE_PROMOTED = Reason(
    ReasonCode.PROMOTION_UNKNOWN,
    "it would start; whether it is promoted then is for its resource agent",
)
_STOPPED = Reason(ReasonCode.LEFT_STOPPED, "Pacemaker's scheduler would leave it stopped")
_NO_SUCH, _USAGE = 105, 64
"""`crm_resource`'s exit status for a resource that there is not, and for options that are new."""


def predict_placements(cib: Cib, holders: Mapping[str, str]) -> dict[str, Placement]:
    """What the scheduler would make of each watched resource; raises what `Cib` does.

    `holders` has by resource the node that holds its address, where that is known.
    """
    check_cib_complete(cib.root)
    question = _Question(cib, holders)
    return {name: question.chance(name) for name in cib.settings.resources}


def build_unknown_placements(resources: Iterable[str], error: Exception) -> dict[str, Placement]:
    """Return an unknown result for each resource, with the error as its reason."""
    is_too_large = isinstance(error, ClusterTooLargeError)
    code = ReasonCode.CLUSTER_TOO_LARGE if is_too_large else ReasonCode.SCHEDULER_UNAVAILABLE
    return dict.fromkeys(resources, Placement(reason=_printable(str(error)), reason_code=code))


class _Question:
    """One copy of the CIB, and what it comes to in each case that is asked for."""

    def __init__(self, cib: Cib, holders: Mapping[str, str]) -> None:
        self._cib, self._holders, settings = cib, holders, cib.settings
        self._root = cib.status
        self._view = parse_crm_mon(cib.crm_mon, settings.node_name, settings.resources)
        if self._view.state in ("offline", "unknown"):
            raise CommandError(f"crm_mon does not say how {settings.node_name} is")
        # What starts and stops with a resource has to run as well.
        self._parts = {name: self._parts_of(name) for name in settings.resources}
        self._simulation = Simulation(cib, self._root, set().union(*self._parts.values()))
        self._fencers = FencingForecast(self._simulation)
        # It exits with an error where the cluster is not quorate, which is an answer too.
        self._quorumtool = check_command("corosync-quorumtool", "-s", good=(0, 1, 2)).output

    def _parts_of(self, name: str) -> tuple[str, ...]:
        """A resource, its group, and what is tied to it and runs with it now."""
        whole = find_group_or_self(self._root, name)
        query = "--resource", name, "--stack", "--output-as=xml"
        done = self._cib.run("crm_resource", *query, good=(0, _NO_SUCH, _USAGE))
        # Pacemaker 2.0 cannot say it so: there only the group counts.
        text = "" if done.status == _USAGE else done.output
        stack = parse_xml(text or "<none/>", "crm_resource")
        tied = tied_to(find_related_names(self._root, name), stack)
        here = find_running_nodes(self._root, name)
        return (
            name,
            whole,
            *sorted(each for each in tied if here & find_running_nodes(self._root, each)),
        )

    def chance(self, name: str) -> Placement:
        """What would become of one resource."""
        could_run, why_here = self._could_run(name)
        next_node, why = self._next(name)
        reason = why_here or why
        if reason is None:
            return Placement(could_run, next_node)
        return Placement(could_run, next_node, _printable(reason.message), reason.code)

    def _could_run(self, name: str) -> tuple[bool | None, Reason | None]:
        """Whether it would run on this node alone, or beside the nodes that a failover leaves.

        As if quorate and as if the others were fenced: this is about the node. What the rest can do
        without others is for `_next`.
        """
        node, parts = self._cib.settings.node_name, self._parts[name]
        alone = Scenario(
            frozenset(self._view.membership.members) - {node}, True, aside=remotes(self._root)
        )
        for case in (alone, dataclasses.replace(alone, failed=self._lost(name)[0] - {node})):
            if all(node in self._simulation.after(case).running[each] for each in parts):
                why = self._fails_again(parts, case, node)
                return (None, why) if why else (True, None)
        found = self._simulation.after(alone)
        missing = [each for each in parts if node not in found.running[each]]
        if all(node in found.hoped[each] for each in parts):
            return None, _MAYBE_PROMOTED
        reasons = {each: why_not(self._root, each, node) for each in missing}
        part = min(missing, key=lambda each: reasons[each].code is ReasonCode.LEFT_STOPPED)
        if part in parts[:2]:
            return False, reasons[part]
        code, message = reasons[part]
        if code is ReasonCode.BANNED_BY_COMMAND:
            code = ReasonCode.DEPENDENCY_BANNED_BY_COMMAND
        return False, Reason(code, f"{part} has to run with it: {message}")

    def _fails_again(self, names: Iterable[str], case: Scenario, node: str) -> Reason | None:
        """What may keep them from running on a node: a start that has failed, and is tried again.

        The simulation lets each start succeed. Of several, one that does so alone is named.
        """
        failed = sorted(failed_starts(self._root), key=lambda each: (each[1] != node, each))
        if not failed or self._runs_without(failed, names, case, node):
            return None
        alone = (
            e for e in failed[:_MOST_SUSPECTS] if not self._runs_without([e], names, case, node)
        )
        return failure_of(self._root, *next(alone, failed[0]))

    def _runs_without(
        self, banned: Iterable[tuple[str, str]], names: Iterable[str], case: Scenario, node: str
    ) -> bool:
        """Whether they run on a node in a case where these have failed for good."""
        found = self._simulation.after(dataclasses.replace(case, banned=frozenset(banned)))
        return all(node in found.running[name] for name in names)

    def _next(self, name: str) -> tuple[str | None, Reason | None]:
        """Where it would be without the node that the address is lost with; else why not."""
        failed, unclear = self._lost(name)
        if unclear:
            return None, unclear
        ids = [self._view.membership.node_ids.get(node, 0) for node in failed]
        quorate = (
            is_quorate_without(self._quorumtool, ids) if failed else self._view.membership.quorate
        )
        cases = (True, False) if quorate is None else (quorate,)
        found = [self._placed(name, Scenario(failed, case)) for case in cases]
        without = f"without {' and '.join(sorted(failed))}, " if failed else ""
        if len({place for place, _ in found}) > 1:
            message = f"{without}it depends on the quorum, of which Corosync says too little"
            return None, Reason(ReasonCode.QUORUM_UNKNOWN, message)
        place, why = found[0]
        if quorate is False and why and why.code is ReasonCode.LEFT_STOPPED:
            return "", Reason(ReasonCode.NO_QUORUM, f"{without}the cluster would not be quorate")
        return place, why

    def _lost(self, name: str) -> tuple[frozenset[str], Reason | None]:
        """The node whose loss is the question, none if it is lost; or why that is not clear."""
        members, holder = frozenset(self._view.membership.members), self._holders.get(name, "")
        if holder in self._view.membership.node_ids:
            return members & {holder}, None
        placed = (
            find_running_nodes(self._root, name) or find_assigned_nodes(self._root, name)
        ) & members
        if len(placed) > 1:
            where = " and ".join(sorted(placed))
            why = f"it is on {where}, and which of them holds the address is not known"
            return frozenset(), Reason(ReasonCode.ACTIVE_NODE_UNKNOWN, why)
        return placed, None

    def _placed(self, name: str, case: Scenario) -> tuple[str | None, Reason | None]:
        found = self._simulation.after(case)
        places, hoped = found.running[name], found.hoped[name]
        if not places:
            return (None, _MAYBE_PROMOTED) if hoped else ("", _STOPPED)
        place = min(places)
        if not NAME_PATTERN.match(place):
            message = "it would run on a node whose name no report can carry"
            return None, Reason(ReasonCode.NODE_NAME_UNSUPPORTED, message)
        fenced, why = self._fencers.predict(case)
        if not fenced:
            return (None if fenced is None else ""), why
        why = self._fails_again((name,), case, place)
        return (None, why) if why else (place, None)


def _printable(text: str) -> str:
    """As a report may carry it: printable ASCII, and not longer than it may be."""
    plain = re.sub(r"[^\x20-\x7e]", "?", text)
    return plain if len(plain) <= _LONGEST_TEXT else f"{plain[: _LONGEST_TEXT - 3]}..."
