"""Predicts whether fencing would succeed, which `crm_simulate` always assumes."""

from __future__ import annotations

import dataclasses
import re
import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterable, Mapping
from typing import Optional

from eip_contract.report import ReasonCode

from eip_agent.node_state import Reason
from eip_agent.pacemaker.cib import parse_xml
from eip_agent.pacemaker.crm_mon import find_failed_starts
from eip_agent.pacemaker.forecast.simulation import Scenario, Simulation, SimulationResult
from eip_agent.pacemaker.reasons import explain_failed_start
from eip_agent.system import CommandError, check_command

_MAX_FENCING_DEVICES = 8
"""Limits the devices that are checked for a node, because each can take several commands."""
_FENCER_TIMEOUT_SECONDS = 12
"""Allows time for Pacemaker's fencer daemon to ask a device which nodes it can fence."""
_STONITH_ADMIN_TIMEOUT_SECONDS = _FENCER_TIMEOUT_SECONDS + 3.0

_WATCHDOG_DEVICE = "watchdog"
_ZERO_OR_UNSET_DURATION = re.compile(r"0*[a-z]*\Z")
_LIST_SEPARATOR = re.compile(r"[\s,;]+")


FenceResult = tuple[Optional[bool], Optional[Reason]]
"""A pair (can_fence, reason). `can_fence` is True if fencing would succeed, False if it would fail,
and None if the outcome is unknown. `reason` explains a result of False or None."""


class FencingForecast:
    """Predicts whether the surviving nodes could fence a failed node.

    If they cannot, Pacemaker never recovers that node's resources. The prediction has two sources.
    The local fencer (`pacemaker-fenced`) lists the devices that can fence a node. The simulation
    shows which devices would still run, because they are not disabled, banned or failed.
    """

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._cib = simulation.cib
        self._devices_by_target: dict[str, frozenset[str]] = {}
        self._fencer_error = ""

    def predict(self, scenario: Scenario, *extra_targets: str) -> FenceResult:
        """Predict whether all fencing that a scenario requires would succeed.

        `extra_targets` are nodes to check even if the simulation does not fence them.

        Returns:
            (True, None) if every target could be fenced.
            (False, reason) if a target could not be fenced.
            (None, reason) if the outcome is unknown. For example, Pacemaker may be retrying the
            failed start of a required device.
        """
        status = self._simulation.initial_status
        result = self._simulation.run(scenario)
        targets = result.fenced.union(extra_targets)
        can_fence, reason = self._check_targets(targets, result)
        failures = frozenset(
            (name, node) for name, node in find_failed_starts(status) if name in result.devices
        )
        if can_fence and targets and failures:
            # A simulated retry always succeeds. Check again with these failures made permanent.
            with_bans = self._simulation.run(dataclasses.replace(scenario, banned=failures))
            can_still_fence, _ = self._check_targets(targets, with_bans)
            if not can_still_fence:
                return None, explain_failed_start(status, *min(failures))
        return can_fence, reason

    def _check_targets(self, targets: Iterable[str], result: SimulationResult) -> FenceResult:
        """Predict whether all the nodes in `targets` could be fenced.

        Return (False, reason) if any target could not be fenced. Otherwise, return (None, reason)
        if the outcome for any target is unknown, and (True, None) if all could be fenced.
        """
        # Map each fencing device to the surviving nodes on which it would run.
        devices = {name: nodes - result.fenced for name, nodes in result.devices.items()}
        results = [self._check_target(target, devices) for target in sorted(targets)]
        for worst in (False, None):
            for can_fence, reason in results:
                if can_fence is worst:
                    return can_fence, reason
        return True, None

    def _check_target(self, target: str, devices: Mapping[str, frozenset[str]]) -> FenceResult:
        """Predict whether the node `target` could be fenced.

        `devices` maps each fencing device to the nodes on which it would run. The first item of the
        result is True (fencing would succeed), False (it would fail) or None (unknown).
        """
        # A device counts only if it would run on a node other than the one to be fenced.
        running = {name: nodes - {target} for name, nodes in devices.items() if nodes - {target}}
        # The devices that this node's fencer lists for the target, or None if the query failed.
        local_devices = self._query_fencer(target) if running else frozenset()
        # By device, whether it can fence the target. None means unknown.
        can_fence: dict[str, bool | None] = {}
        for name, nodes in sorted(running.items())[:_MAX_FENCING_DEVICES]:
            if local_devices and name in local_devices:
                can_fence[name] = True
            elif nodes == {self._cib.settings.node_name}:
                # The device would run only on this node, whose fencer did not list it.
                can_fence[name] = False
            else:
                # The device would run on another node, so rely on its configured host list.
                can_fence[name] = self._is_configured_for(name, target)
        usable = {name for name in can_fence if can_fence[name]}
        if local_devices is not None and self._has_enough_devices(target, usable):
            return True, None
        if self._has_watchdog(target, devices):
            return True, None
        if local_devices is None:
            message = f"whether {target} can be fenced is not known: {self._fencer_error}"
            return None, Reason(ReasonCode.FENCING_UNKNOWN, message)
        if unknown := [name for name in can_fence if can_fence[name] is None]:
            message = (
                f"only another node can check whether {' and '.join(unknown)} can fence {target}"
            )
            return None, Reason(ReasonCode.FENCING_UNKNOWN, message)
        if running:
            message = f"nothing could fence {target}: no device or fencing level for it is usable"
        else:
            message = f"nothing could fence {target}: no fencing device would run"
        return False, Reason(ReasonCode.NO_FENCING, message)

    def _has_enough_devices(self, target: str, usable: set[str]) -> bool:
        """Return True if the `usable` fencing devices are enough to fence the node `target`.

        If the node has fencing levels, all devices of one level must be usable. Otherwise, one
        usable device is enough.
        """
        levels: dict[str, set[str]] = {}
        for level in self._find_fencing_levels(target):
            devices = _LIST_SEPARATOR.split(level.get("devices", "").strip())
            levels.setdefault(level.get("index", ""), set()).update(devices)
        if levels:
            return any(devices <= usable for devices in levels.values())
        return bool(usable)

    def _find_fencing_levels(self, target: str) -> list[ET.Element]:
        """Return the `<fencing-level>` elements that apply to the node `target`.

        Levels that name the node take precedence over levels that match by pattern or attribute.
        """
        cib = self._cib.root
        levels = cib.findall("configuration/fencing-topology/fencing-level")
        by_name = [level for level in levels if level.get("target", "").lower() == target.lower()]
        pairs = cib.iterfind(
            f"configuration/nodes/node[@uname='{target}']/instance_attributes/nvpair"
        )
        attributes = {(pair.get("name"), pair.get("value")) for pair in pairs}
        return by_name or [
            level
            for level in levels
            if _matches_target_pattern(level.get("target-pattern", ""), target)
            or (level.get("target-attribute"), level.get("target-value")) in attributes
        ]

    def _query_fencer(self, target: str) -> frozenset[str] | None:
        """Ask the local fencer which devices can fence a node. Results are cached.

        Return None if the fencer cannot be queried. `_fencer_error` then has the error message.
        """
        # After one failure, skip further queries to avoid waiting for another timeout.
        if target not in self._devices_by_target and not self._fencer_error:
            query = "--list", target, f"--timeout={_FENCER_TIMEOUT_SECONDS}", "--output-as=xml"
            try:
                result = check_command(
                    "stonith_admin", *query, timeout_seconds=_STONITH_ADMIN_TIMEOUT_SECONDS
                )
                items = parse_xml(result.output, "stonith_admin").iter("item")
                devices = frozenset((item.text or "").strip() for item in items)
                self._devices_by_target[target] = devices
            except CommandError as error:
                self._fencer_error = str(error)
        return self._devices_by_target.get(target)

    def _is_configured_for(self, device: str, target: str) -> bool | None:
        """Return whether a fencing device's parameters allow it to fence the node `target`.

        Return None if the device uses no static host list. Only querying the device could then
        show which nodes it can fence.
        """
        host_check = self._cib.get_parameter(device, "pcmk_host_check")
        # With `none`, Pacemaker assumes that the device can fence every node.
        if host_check == "none":
            return True
        hosts = _LIST_SEPARATOR.split(self._cib.get_parameter(device, "pcmk_host_list"))
        mappings = _LIST_SEPARATOR.split(self._cib.get_parameter(device, "pcmk_host_map"))
        hosts += [re.split("[:=]", mapping)[0] for mapping in mappings]
        if host_check in ("", "static-list") and any(hosts):
            return target.lower() in {host.lower() for host in hosts}
        return None

    def _has_watchdog(self, target: str, devices: Collection[str]) -> bool:
        """Return True if watchdog self-fencing (SBD) is enabled for the node `target`.

        `devices` holds the names of all configured fencing devices.
        """
        timeout = self._cib.get_option("stonith-watchdog-timeout")
        if (
            _ZERO_OR_UNSET_DURATION.match(timeout)
            or self._cib.get_option("have-watchdog") != "true"
        ):
            return False
        if _WATCHDOG_DEVICE not in devices:
            return True
        # A device named `watchdog` can restrict self-fencing to a list of nodes. False means that
        # the list omits the target. None means that there is no list, so every node is covered.
        return self._is_configured_for(_WATCHDOG_DEVICE, target) is not False


def _matches_target_pattern(pattern: str, node: str) -> bool:
    """Return True if a fencing level's `target-pattern` ("" if it has none) selects a node."""
    try:
        return bool(pattern) and re.search(pattern, node) is not None
    except re.error:
        return True  # Pacemaker may accept a pattern that Python rejects, so assume a match.
