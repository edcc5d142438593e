"""Asks Pacemaker's scheduler whether a service would run on a node. The cluster is not changed."""

from __future__ import annotations

import contextlib
import copy
import os
import tempfile
import time
import xml.etree.ElementTree as ET
from collections.abc import Callable, Iterable

from eip_contract.service import ServiceState

from eip_agent.cluster import ClusterError
from eip_agent.pacemaker import constraints, runner
from eip_agent.pacemaker.cib import Configuration
from eip_agent.pacemaker.services import ClusterView

_MAX_TRANSITIONS = 3
"""A move can take several transitions, for example to promote and then to start the dependents."""
_TIMEOUT_SECONDS = 30.0
"""A simulation takes about 1 s for 100 resources, and 23 s for 400."""


def could_run(view: ClusterView, name: str, node: str, folder: str) -> bool:
    """Return True if a move would run every enabled part of a service on a node.

    The move's constraints are added to a copy of the CIB, which `crm_simulate` then runs.

    Args:
        view: The cluster to start from.
        name: The followed resource.
        node: The target of the move.
        folder: A private directory for temporary files. A CIB can contain passwords.

    Raises:
        ClusterError: The result is unknown.
        OSError: The directory is not writable.
    """
    if error := view.build_cluster(node, [name]).services[name].error:
        raise ClusterError(error)

    def is_served(result: ClusterView) -> bool:
        service = result.build_cluster(node, [name]).services[name]
        complete = (ServiceState.RUNNING, ServiceState.DISABLED)
        return node in service.active_on and service.instances[node].state in complete

    return _simulate(_add_move(view.configuration, name, node), is_served, folder)


def find_remote_hosts(view: ClusterView, names: Iterable[str]) -> dict[str, str]:
    """Return a remote node for each followed resource that would run there as a last resort.

    Raises:
        ClusterError: A simulation has failed.
    """
    with tempfile.TemporaryDirectory(prefix="eip-agent-") as folder:
        return {
            name: node
            for name in names
            if name in view.configuration.top_levels
            for node in view.remote_nodes
            if _could_run_remotely(view, name, node, folder)
        }


def _could_run_remotely(view: ClusterView, name: str, node: str, folder: str) -> bool:
    cib = _add_move(view.configuration, name, node)
    return _simulate(cib, lambda result: result.is_active(name, node), folder)


def _simulate(cib: ET.Element, is_reached: Callable[[ClusterView], bool], folder: str) -> bool:
    """Run the scheduler on a CIB, and return True as soon as a transition reaches a goal."""
    path = os.path.join(folder, "simulation.xml")
    # An operator's shadow CIB would take precedence over `CIB_file`.
    environment = {"CIB_file": path, "CIB_shadow": "", "CIB_shadow_dir": folder, "TMPDIR": folder}
    simulate = ("crm_simulate", "--simulate", f"--xml-file={path}", f"--save-output={path}")
    try:
        ET.ElementTree(cib).write(path, encoding="utf-8")
        for _ in range(_MAX_TRANSITIONS):
            runner.run(*simulate, timeout_seconds=_TIMEOUT_SECONDS, environment=environment)
            with open(path, encoding="utf-8") as file:
                result = runner.parse_xml(file.read(), "crm_simulate")
            if is_reached(ClusterView(result, runner.query_status(environment))):
                return True
        return False
    finally:
        with contextlib.suppress(FileNotFoundError):
            os.remove(path)


def _add_move(configuration: Configuration, name: str, node: str) -> ET.Element:
    """Return a copy of the CIB with the constraints of a move, in place of any earlier move."""
    edit = constraints.build_move(configuration, name, node, "simulation", time.time())
    removed_ids = edit.list_removed_ids()
    cib = copy.deepcopy(configuration.cib)
    for section in cib.iterfind("configuration/constraints"):
        section[:] = [
            *edit.create,
            *(each for each in section if each.get("id") not in removed_ids),
        ]
    return cib
