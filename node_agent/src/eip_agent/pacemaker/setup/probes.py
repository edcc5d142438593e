"""Tests whether a resource's new agent would find its IP, before setup changes anything."""

from __future__ import annotations

import os
import tempfile
import xml.etree.ElementTree as ET

from eip_agent.cluster import ClusterError
from eip_agent.pacemaker import manager, own_agents, runner
from eip_agent.pacemaker.movers import STOCK_AGENTS, identify_agent
from eip_agent.pacemaker.setup import SetupError, ec2_checks, parameters
from eip_agent.pacemaker.setup.definitions import SAVED_DEFINITION_SECTION, get_agent
from eip_agent.pacemaker.setup.edits import COMMAND_TIMEOUT_SECONDS, Probe


def check_new_agent(probe: Probe, cluster_id: str) -> None:
    """Raise `SetupError` if an agent fails, as a stock agent does without its EC2 permissions."""
    primitive, cib = probe.primitive, runner.query_cib()
    name = primitive.attrib["id"]
    values = parameters.read_parameters(cib, primitive, manager.read_node_name())
    # `--force-check` does not evaluate the rules for a node, so pass their result. Other users can
    # see arguments, so pass nothing else.
    keys = {pair.get("name") for pair in primitive.iterfind("instance_attributes[rule]/nvpair")}
    overrides = [f"{key}={value}" for key, value in values.items() if key in keys]
    check = "crm_resource", "--force-check", "--resource", name
    with tempfile.TemporaryDirectory() as folder:
        path = os.path.join(folder, "cib.xml")
        ET.ElementTree(cib).write(path, encoding="utf-8")

        def run_on_copy(*command: str) -> None:
            environment = {"CIB_file": path}
            runner.run(*command, timeout_seconds=COMMAND_TIMEOUT_SECONDS, environment=environment)

        run_on_copy(*probe.patch)
        try:
            run_on_copy(*check, *overrides, *own_agents.list_overrides(primitive))
            fault = ec2_checks.find_fault(identify_agent(primitive), values, cluster_id)
        except ClusterError as error:
            raise SetupError(
                f"The new agent of {name} does not find the IP on this node ({error}).\n"
                f"Nothing was changed. {_describe_needs(primitive, values.get('ip', ''))}"
            ) from error
    if fault:
        raise SetupError(
            f"{get_agent(primitive)} would fail after the change, because {fault}.\n"
            f"Nothing was changed. To correct a parameter, see {SAVED_DEFINITION_SECTION}."
        )


def _describe_needs(primitive: ET.Element, ip: str) -> str:
    """Return what a resource's agent needs in order to find its IP."""
    if own_agents.is_own(primitive):
        return f"{ip} must be on a network interface that is up. Run: ip -brief address"
    needs = (
        f"{get_agent(primitive)} needs its programs, such as the AWS CLI, and its EC2 "
        "permissions on every node. If the IP was released, or if the resource's parameters "
        f"are outdated, see {SAVED_DEFINITION_SECTION}."
    )
    if identify_agent(primitive) in STOCK_AGENTS:
        return needs
    return (
        f"{needs} If its monitor checks a state file, delete that file on all other nodes, "
        "and create it on this node."
    )
