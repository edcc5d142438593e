"""Applies a failure `Scenario` to a copy of the CIB with `crm_simulate`, and reads the result.

A simulation raises `CommandError` if a tool fails, and `OSError` if a file is inaccessible.
"""

from __future__ import annotations

import time
import xml.etree.ElementTree as ET
from collections.abc import Collection, Mapping
from dataclasses import dataclass

from eip_agent.pacemaker.cib import Cib, get_fencing_option_name
from eip_agent.pacemaker.crm_mon import (
    find_running_nodes,
    find_unpromoted,
    get_base_name,
    get_cluster_options,
    is_true,
)
from eip_agent.system import CommandError


@dataclass(frozen=True)
class Scenario:
    """Node and resource failures to simulate.

    Attributes:
        failed: The cluster nodes that fail.
        quorate: Whether the remaining nodes have quorum.
        standby_nodes: The nodes to put in standby mode, so that they run no resources.
        banned: (resource, node) pairs. Each resource is treated as unable to start on that node.
    """

    failed: frozenset[str]
    quorate: bool
    standby_nodes: frozenset[str] = frozenset()
    banned: frozenset[tuple[str, str]] = frozenset()


@dataclass(frozen=True)
class SimulationResult:
    """The final state of the cluster in a scenario. Nodes include remote and guest nodes.

    Attributes:
        running: By resource, the nodes on which it runs (or is promoted, if it is promotable).
        running_if_promoted: Like `running`, but assuming that newly started clone instances can be
            promoted. A simulation cannot determine that, because a resource agent sets the
            promotion score only after the instance has really started.
        fenced: The nodes that Pacemaker fences during the simulation.
        devices: By fencing device, the nodes on which it runs.
    """

    running: Mapping[str, frozenset[str]]
    running_if_promoted: Mapping[str, frozenset[str]]
    fenced: frozenset[str]
    devices: Mapping[str, frozenset[str]]


class Simulation:
    """Simulates where the given resources run in different scenarios.

    Attributes:
        cib: The CIB from which each scenario starts.
        initial_status: The parsed output of `crm_mon` for that CIB.
    """

    def __init__(self, cib: Cib, initial_status: ET.Element, resources: Collection[str]) -> None:
        self.cib = cib
        self.initial_status = initial_status
        self._resources = resources
        self._results: dict[Scenario, SimulationResult] = {}

    def run(self, scenario: Scenario) -> SimulationResult:
        """Return the final state of the cluster in a scenario. Results are cached."""
        if scenario not in self._results:
            self._results[scenario] = self._run_uncached(scenario)
        return self._results[scenario]

    def _run_uncached(self, scenario: Scenario) -> SimulationResult:
        """Simulate a scenario. Standby mode and bans are applied by setting node attributes."""
        attributes = {node: {"standby": "on"} for node in scenario.standby_nodes}
        for name, node in scenario.banned:
            attributes.setdefault(node, {}).update(build_ban_attributes(name))
        # "supposed" is only the file name of the modified copy.
        initial = self.cib.with_attributes("supposed", attributes) if attributes else self.cib
        final, fenced = self._run_until_stable(initial, scenario)
        promoted = self._promote_new_instances(final, scenario)
        return SimulationResult(
            running=self._locate_resources(final.status, scenario),
            running_if_promoted=self._locate_resources(promoted.status, scenario),
            fenced=fenced,
            devices=_find_fencing_devices(final.status),
        )

    def _run_until_stable(self, cib: Cib, scenario: Scenario) -> tuple[Cib, frozenset[str]]:
        """Run transitions until no resource moves. Return the final CIB and the fenced nodes."""
        options = get_cluster_options(self.initial_status)
        is_fencing_enabled = options.get(get_fencing_option_name(self.initial_status)) == "true"
        fenced = frozenset[str]()
        previous_state = None
        for result in cib.simulate(scenario.failed, scenario.quorate):
            if is_fencing_enabled:
                fenced |= _find_fenced_nodes(result.read_graph())
            state = self._locate_resources(result.status, scenario), find_unpromoted(result.status)
            if state == previous_state:
                return result, fenced
            previous_state = state
        raise CommandError("crm_simulate did not reach a stable state")

    def _promote_new_instances(self, cib: Cib, scenario: Scenario) -> Cib:
        """Give newly started clone instances a promotion score, and continue the simulation.

        Return `cib` unchanged if there are no such instances, or if all resources already run.
        """
        scores: dict[str, dict[str, str]] = {}
        # Find the instances that are unpromoted now, but were not before the simulation. Each was
        # either newly started or demoted. `find_running_nodes` shows where a clone was promoted.
        for name, node in find_unpromoted(cib.status) - find_unpromoted(self.initial_status):
            was_demoted = node in find_running_nodes(self.initial_status, name)
            if not was_demoted:
                # The node attribute `master-<resource>` holds the promotion score.
                scores.setdefault(node, {})[f"master-{name}"] = "1"
        if not scores or all(find_running_nodes(cib.status, name) for name in self._resources):
            return cib
        no_new_failures = Scenario(failed=frozenset(), quorate=scenario.quorate)
        # "hoped" is only the file name of the modified copy.
        final, _ = self._run_until_stable(cib.with_attributes("hoped", scores), no_new_failures)
        return final

    def _locate_resources(
        self, status: ET.Element, scenario: Scenario
    ) -> dict[str, frozenset[str]]:
        """Map each simulated resource to the nodes that run it in `status` (`crm_mon` output)."""
        # Exclude failed nodes: Pacemaker shows their resources as running until they are fenced.
        return {
            name: find_running_nodes(status, name) - scenario.failed for name in self._resources
        }


def build_ban_attributes(resource: str) -> dict[str, str]:
    """Return the node attributes of a failed start, which ban a resource from the node."""
    # Use the current time, so that `failure-timeout` does not expire the failure.
    now = str(int(time.time()))
    return {f"fail-count-{resource}#start_0": "INFINITY", f"last-failure-{resource}#start_0": now}


def _find_fencing_devices(crm_mon: ET.Element) -> dict[str, frozenset[str]]:
    """Map every fencing device to the nodes on which it is started and has not failed."""
    devices: dict[str, frozenset[str]] = {}
    for resource in crm_mon.iterfind("resources//resource"):
        if resource.get("resource_agent", "").startswith("stonith:"):
            name = get_base_name(resource)
            devices.setdefault(name, frozenset())
            if resource.get("role") == "Started" and not is_true(resource, "failed"):
                devices[name] |= {node.get("name", "") for node in resource.iterfind("node")}
    return devices


def _find_fenced_nodes(graph: ET.Element) -> set[str]:
    """Return the nodes that a transition fences, ignoring unfencing (the action `on`)."""
    return {
        event.get("on_node", "")
        for event in graph.iter("crm_event")
        if event.get("operation") == "stonith"
        and event.find("attributes[@CRM_meta_stonith_action='on']") is None
    }
