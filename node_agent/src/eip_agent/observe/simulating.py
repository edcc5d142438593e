"""Lets Pacemaker's scheduler play what would follow on one copy of the CIB.

`crm_simulate` takes nodes away from the copy, and what is left is read as any output of `crm_mon`.
Nothing here touches the live cluster.
"""

from __future__ import annotations

import time
import xml.etree.ElementTree as ET
from collections.abc import Collection, Mapping
from dataclasses import dataclass

from eip_agent.calls.commands import CommandError
from eip_agent.observe.cib import Cib
from eip_agent.observe.pacemaker import get_cluster_options
from eip_agent.observe.roles import (
    REMOTE_AGENT,
    find_running_nodes,
    find_unpromoted,
    get_base_name,
    is_true,
)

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
        hoped = self._places(self._promoted(after, case).shown, case)
        return SimulationResult(
            self._places(after.shown, case), hoped, fenced, devices(after.shown)
        )

    def _promoted(self, after: Cib, case: Scenario) -> Cib:
        """What follows if the copies that only start now get a score for their promotion."""
        scores: dict[str, dict[str, str]] = {}
        for name, node in find_unpromoted(after.shown) - find_unpromoted(self.now):
            if node not in find_running_nodes(self.now, name):
                scores.setdefault(node, {})[f"master-{name}"] = "1"
        if not scores or all(find_running_nodes(after.shown, name) for name in self._names):
            return after
        scored = after.with_attributes("hoped", scores)
        return self._converged(scored, Scenario(frozenset(), case.quorate))[0]

    def _places(self, shown: ET.Element, case: Scenario) -> dict[str, frozenset[str]]:
        """What cannot be fenced looks as if it ran on where it failed."""
        return {name: find_running_nodes(shown, name) - case.failed for name in self._names}

    def _converged(self, cib: Cib, case: Scenario) -> tuple[Cib, frozenset[str]]:
        """The CIB once nothing is left to do, and the nodes that are fenced on the way."""
        before, fenced = None, frozenset[str]()
        for after in cib.transitions(case.failed, case.quorate):
            if get_cluster_options(self.now).get(get_fencing_option_name(self.now)) == "true":
                fenced |= _fenced(after.graph())
            places = self._places(after.shown, case), find_unpromoted(after.shown)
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
