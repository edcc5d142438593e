"""Tests whether a resource's new agent works on this node, before setup changes anything."""

from __future__ import annotations

import os
import tempfile
import xml.etree.ElementTree as ET
from collections.abc import Mapping

from eip_agent.cluster import ClusterError
from eip_agent.config import Settings
from eip_agent.pacemaker import manager, own_agents, runner
from eip_agent.pacemaker.movers import STOCK_AGENTS, identify_agent
from eip_agent.setup import SetupError
from eip_agent.setup.probes import callers, ec2_checks
from eip_agent.setup.swap import parameters
from eip_agent.setup.swap.definitions import (
    SAVED_DEFINITION_SECTION,
    find_primitives,
    get_agent,
    is_replacement,
)
from eip_agent.setup.swap.edits import (
    COMMAND_TIMEOUT_SECONDS,
    ID_PREFIX,
    RC_RUNNING,
    RC_STOPPED,
    Probe,
    build_attribute_set,
)


def check_new_agent(probe: Probe, settings: Settings) -> None:
    """Raise `SetupError` if an agent fails, as a stock agent does without its EC2 permissions."""
    primitive, cib = probe.primitive, runner.query_cib()
    name = primitive.attrib["id"]
    values = parameters.read_parameters(cib, primitive, manager.read_node_name())
    if not is_replacement(primitive):
        ec2_checks.check(probe, values, settings)  # This comes first, because it names the cause.
    check = "crm_resource", "--force-check", "--resource", name
    # The IP of a stopped resource can still be on any node.
    elsewhere = (RC_STOPPED,) if probe.is_running_elsewhere else (RC_RUNNING, RC_STOPPED)
    with tempfile.TemporaryDirectory() as folder:
        path = os.path.join(folder, "cib.xml")
        ET.ElementTree(cib).write(path, encoding="utf-8")
        environment = {"CIB_file": path, **callers.ENVIRONMENT}
        if probe.patch:
            runner.run(
                *probe.patch, timeout_seconds=COMMAND_TIMEOUT_SECONDS, environment=environment
            )
        _replace_rules(path, name, values)
        try:
            runner.run(
                *check,
                *own_agents.list_overrides(primitive),
                timeout_seconds=COMMAND_TIMEOUT_SECONDS,
                successes=(RC_RUNNING,) if probe.is_running else elsewhere,
                environment=environment,
            )
        except ClusterError as error:
            problem = "does not find the IP" if probe.is_running else "fails, or claims to run,"
            raise SetupError(
                f"The new agent of {name} {problem} on this node ({error}).\n"
                f"Nothing was changed. {_describe_needs(primitive, values.get('ip', ''))}"
            ) from error


def _replace_rules(path: str, name: str, values: Mapping[str, str]) -> None:
    """Give a primitive in a CIB file these parameters, if rules select its current ones.

    `--force-check` does not evaluate the rules for a node. It accepts parameters as arguments, but
    every user could see those.
    """
    with open(path, encoding="utf-8") as file:
        cib = runner.parse_xml(file.read(), "cibadmin")
    primitive = find_primitives(cib)[name]
    if primitive.find("instance_attributes/rule") is None:
        return
    primitive[:] = [each for each in primitive if each.tag != "instance_attributes"]
    primitive.append(build_attribute_set("instance_attributes", f"{ID_PREFIX}probe", dict(values)))
    cib.set("validate-with", "none")  # The rest of the CIB can refer to the removed elements.
    ET.ElementTree(cib).write(path, encoding="utf-8")


def _describe_needs(primitive: ET.Element, ip: str) -> str:
    """Return what a resource's agent needs in order to find its IP."""
    if own_agents.is_own(primitive):
        return f"{ip} must be on a network interface that is up. Run: ip -brief address"
    needs = (
        f"{get_agent(primitive)} needs its script, its programs and its EC2 permissions on every "
        f"node. If the resource's parameters are outdated, see {SAVED_DEFINITION_SECTION}."
    )
    if identify_agent(primitive) in STOCK_AGENTS:
        return needs
    return (
        f"{needs} If its monitor checks a state file, delete that file on all other nodes, "
        "and create it on the active node."
    )
