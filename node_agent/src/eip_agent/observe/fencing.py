"""Whether what is left of the cluster could fence a node: until then Pacemaker waits, for ever.

The scheduler's simulation lets each fencing succeed. Two others know better: the fencer that runs
here says which devices it has for a node; the scheduler says which of them would run afterwards, as
one that is disabled, banned or failed does not. What neither can say is no yes.
"""

from __future__ import annotations

import dataclasses
import re
import xml.etree.ElementTree as ET
from collections.abc import Iterable, Mapping
from typing import Optional

from eip_contract.report import ReasonCode

from eip_agent.calls.commands import CommandError, check_command
from eip_agent.observe.cib import parse_xml
from eip_agent.observe.simulating import Scenario, Simulation, SimulationResult, failed_starts
from eip_agent.observe.why_not import Reason, failure_of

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

    def fence(self, case: Scenario, *more: str) -> FenceResult:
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
                text = check_command(
                    self._cib.settings.stonith_admin, *query, seconds=_FENCER_SECONDS
                ).output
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
        check = self._cib.parameter(device, "pcmk_host_check")
        if check == "none":
            return True
        hosts = _BETWEEN.split(self._cib.parameter(device, "pcmk_host_list"))
        pairs = _BETWEEN.split(self._cib.parameter(device, "pcmk_host_map"))
        names = {name.lower() for name in (*hosts, *(re.split("[:=]", pair)[0] for pair in pairs))}
        if check in ("", "static-list") and names - {""}:
            return target.lower() in names
        return None

    def _has_watchdog(self, target: str, devices: Mapping[str, frozenset[str]]) -> bool:
        """Whether the node's own watchdog does it, which the others only wait for."""
        seconds = self._cib.option("stonith-watchdog-timeout")
        if _OFF.match(seconds) or self._cib.option("have-watchdog") != "true":
            return False
        return _WATCHDOG not in devices or self._covers(_WATCHDOG, target) is not False


def _matches(pattern: str, name: str) -> bool:
    """Whether a pattern of Pacemaker's finds something in a name; an empty one is none."""
    try:
        return bool(pattern) and re.search(pattern, name) is not None
    except re.error:
        return True  # Who cannot read it does not say that there is no such level.
