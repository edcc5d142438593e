"""Checks of this node: software versions, the running agent, and its access to Pacemaker.

`agent_status` is the running agent's response to a `status` request. The agent sends reports about
this node to the arbiter, the service on AWS that moves the floating IPs. A "refused start" is a
start of a floating IP's resource that the agent did not allow. Pacemaker records it as a failure.
"""

from __future__ import annotations

import re
import stat
import xml.etree.ElementTree as ET
from collections.abc import Iterator

from eip_agent import __version__, system
from eip_agent.node_state import ClusterView
from eip_agent.pacemaker.cib import Cib, parse_xml
from eip_agent.pacemaker.multiple_active import STOP_UNEXPECTED_MIN_VERSION
from eip_agent.tools.doctor.findings import (
    DYNAMODB,
    ENABLE_AGENT,
    EVENTS,
    READ_AGENT_LOG,
    RESTART_AGENT,
    AgentStatus,
    Finding,
    failure,
    get_remediation,
    note,
    ok,
    warning,
)
from eip_agent.tools.doctor.resource_checks import TRUE_VALUES
from eip_agent.tools.status import (
    AgentUnavailableError,
    describe_problems,
    find_service_problems,
)

# Each entry is (minimum version, level of the finding, limitation of older versions), oldest first.
_VERSION_REQUIREMENTS = {
    "Pacemaker": [
        ((2, 0, 3), "failure", "does not print its status in a format that the agent can read"),
        (
            STOP_UNEXPECTED_MIN_VERSION,
            "note",
            (
                "does not support multiple-active=stop_unexpected, so after a Corosync crash, the"
                " resources that run with the floating IP also restart on the healthy node"
            ),
        ),
    ],
    "Corosync": [
        ((3, 1, 1), "warning", "cannot show its links, which the agent uses to detect a lost node")
    ],
}
_SOCKET_MODE = 0o660
_STATE_REMEDIATIONS = {
    "standby": "Clean up any failure with on-fail=standby. Then run: pcs node unstandby",
    "maintenance": "Unless the whole cluster is in maintenance mode, run: pcs node unmaintenance",
}

_AGENT_USER = "eip-agent"
_ACL_PERMISSIONS = (
    "read xpath /cib write xpath /cib/configuration/constraints write xpath /cib/status"
)
_ACL_NAMESPACE = "http://clusterlabs.org/ns/pacemaker/access/"
# The agent writes constraints for a switchover, and the status to clean up a refused start.
_WRITTEN_CIB_SECTIONS = ("configuration/constraints", "status")


def check_versions(pacemaker_output: str, corosync_output: str) -> Iterator[Finding]:
    """Check the versions in the output of `crm_mon --version` and `corosync -v`."""
    yield _check_version("Pacemaker", pacemaker_output, package="pacemaker-cli-utils")
    yield _check_version("Corosync", corosync_output, package="corosync")


def _check_version(product: str, output: str, package: str) -> Finding:
    """Compare the version number in a command's `output` with the product's requirements.

    `package` is the operating system package that provides the command.
    """
    check = f"{product} version"
    match = re.search(r"\b[0-9]+(?:\.[0-9]+)+", output)
    if not match:
        return warning(check, "cannot determine the version", f"Install the {package} package.")
    version_text = match[0]
    version = tuple(int(part) for part in version_text.split("."))
    for minimum, level, limitation in _VERSION_REQUIREMENTS[product]:
        if version < minimum:
            minimum_text = ".".join(str(part) for part in minimum)
            remediation = f"Upgrade {product} to {minimum_text} or later."
            return Finding(level, check, f"{product} {version_text} {limitation}", remediation)
    return ok(check, version_text)


def check_agent(agent_status: AgentStatus) -> Iterator[Finding]:
    """Check the version of the running agent and the problems that it reports.

    Each loop over `describe_problems` runs once if that status key shows a problem, and otherwise
    not at all.
    """
    check = "Agent"
    version = agent_status["version"]
    if version == __version__:
        yield ok(check, f"version {version} is running")
    else:
        message = f"version {version} is running, but {__version__} is installed"
        yield warning(check, message, RESTART_AGENT)
    # The agent numbers its reports in ascending order. If the arbiter has stored a report for this
    # node with a higher number than the running agent has used, another process sent that report.
    for message in describe_problems(agent_status, "conflicting_report"):
        remediation = "Check for a wrong clock or a second agent that reports as this instance."
        yield warning(check, message, remediation)
    yield from _check_aws_calls(agent_status)
    # The agent caches the arbiter's state on disk for `eip-agent break-glass`, the emergency
    # tool that prints the commands for a manual failover.
    for message in describe_problems(agent_status, "cache_writes"):
        remediation = "Check that `state_dir` is writable and has free space. Break-glass needs it."
        yield warning(check, message, remediation)
    for task, error in agent_status.get("task_errors", {}).items():
        yield warning(check, f"the task {task} is failing: {error}", "Run: journalctl -u eip-agent")
    # `links` maps the Corosync ID of each other node to whether that node is reachable.
    links = agent_status.get("links") or {}
    unreachable_ids = sorted(node_id for node_id, is_up in links.items() if not is_up)
    if unreachable_ids:
        message = f"Corosync cannot reach node {', '.join(unreachable_ids)}"
        yield warning("Corosync links", message, "Run: corosync-cfgtool -n")
    # A refused start is a Pacemaker start operation that failed because the eip-agent daemon did
    # not allow this node to run the floating IP's resource.
    for resource in agent_status["refused_starts"]:
        message = (
            f"the agent refused to let Pacemaker start {resource} on this node, and will clean up"
            " the failed start when the cause is resolved"
        )
        yield note(check, message)


def _check_aws_calls(agent_status: AgentStatus) -> Iterator[Finding]:
    """Check the results of the running agent's calls to EventBridge and DynamoDB.

    "publishing" means sending reports to EventBridge, and "state_reads" means reading the arbiter's
    state from DynamoDB. `error_codes` has an entry only for an operation that is failing.
    """
    codes = agent_status.get("error_codes", {})
    for message in describe_problems(agent_status, "publishing"):
        yield failure("Publishing", message, get_remediation(codes["publishing"], EVENTS))
    for message in describe_problems(agent_status, "state_reads"):
        yield failure("State reads", message, get_remediation(codes["state_reads"], DYNAMODB))
    if "publishing" in codes:
        return  # The first loop has already reported the publishing error.
    if agent_status["reports_sent"]:
        yield ok("Publishing", f"EventBridge has accepted {agent_status['reports_sent']} reports")
    else:
        message = "EventBridge has not yet accepted or rejected a report from this agent"
        yield failure("Publishing", message, "Run the doctor again in a few seconds.")


def check_agent_view(agent_status: AgentStatus, doctor_view: ClusterView) -> Iterator[Finding]:
    """Check that the running agent and the doctor see the same state and name for this node.

    `doctor_view` comes from the doctor's own run of `crm_mon`. The agent runs `crm_mon` as a
    different user, so Pacemaker's ACLs can hide data from the agent that the doctor can read.
    """
    check = "Agent view"
    # If ACLs are the cause, `check_acls` reports that.
    remediation = f"If Pacemaker is still starting, wait. Otherwise, read the log. {READ_AGENT_LOG}"
    # "cluster_polls" shows a problem if the agent cannot read Pacemaker's status.
    if poll_errors := describe_problems(agent_status, "cluster_polls"):
        yield failure(check, poll_errors[0], remediation)
        return
    report = agent_status.get("report")
    if not report:
        return  # The agent has no report for the arbiter yet, so there is nothing to compare.
    reported_state = report.get("pacemaker", {}).get("state", "unknown")
    reported_name = report.get("node_name")
    unavailable_states = ("unknown", "offline")
    if reported_state in unavailable_states and doctor_view.state not in unavailable_states:
        message = (
            f"this node's state is {doctor_view.state}, but the agent reports {reported_state}"
        )
        yield failure(check, message, remediation)
    elif doctor_view.node_name and reported_name != doctor_view.node_name:
        message = (
            f"the agent reports as {reported_name}, but Pacemaker calls this node"
            f" {doctor_view.node_name}"
        )
        yield failure(check, message, RESTART_AGENT)
    else:
        yield ok(check, f"the agent reports this node's state as {reported_state}")


def check_serving(agent_status: AgentStatus) -> Iterator[Finding]:
    """Warn if the agent does not see a service running on the node that has its IP."""
    for message in find_service_problems(agent_status):
        yield warning("Serving", message, "Run: crm_mon -1")


def diagnose_unavailable_agent(error: AgentUnavailableError) -> Finding:
    """Return the finding for a failed status request to the eip-agent daemon."""
    if error.is_permission_denied:  # The agent may be running normally.
        return warning("Agent", str(error), "Run the doctor as root or as a member of haclient.")
    return failure("Agent", str(error), ENABLE_AGENT)


def check_socket(mode: int, group: str) -> Iterator[Finding]:
    """Check the permissions of the agent's socket, given its `st_mode` and its group's name."""
    check = "Socket"
    permissions = stat.S_IMODE(mode)
    if group != "haclient":
        message = f"the socket's group is {group}, so the alert agent (hacluster) cannot connect"
        yield warning(check, message, "Use eip-agent.service, which sets Group=haclient.")
    elif permissions != _SOCKET_MODE:
        message = f"the socket's mode is {permissions:04o} instead of {_SOCKET_MODE:04o}"
        yield warning(check, message, RESTART_AGENT)
    else:
        yield ok(check, "only root, the haclient group and the agent's user can connect")


def check_service(unit_state: str) -> Iterator[Finding]:
    """Check that the agent starts at boot.

    `unit_state` is the output of `systemctl is-enabled`, or "" on a host without systemd.
    """
    if unit_state in ("disabled", "masked"):
        message = f"eip-agent.service is {unit_state}, so the agent will not start after a reboot"
        yield warning("Service", message, ENABLE_AGENT)
    elif unit_state:
        yield ok("Service", f"eip-agent.service is {unit_state}")


def check_node_names(
    view: ClusterView, lookup_error: str, configured_name: str
) -> Iterator[Finding]:
    """Check the names of this node and of the other cluster members.

    This node's name in Pacemaker should match the configured name. Every member's name must fit the
    format of the reports that the agent sends to the arbiter.

    Args:
        view: The parsed output of `crm_mon`.
        lookup_error: The error from asking Pacemaker for this node's name, or "".
        configured_name: The `node_name` setting.
    """
    if lookup_error:
        message = f"cannot get this node's name from Pacemaker: {lookup_error}"
        yield note("Node name", f"{message}; using {configured_name}")
    elif view.node_name and view.node_name.lower() != configured_name.lower():
        yield note(
            "Node name", f"Pacemaker calls this node {view.node_name}, not {configured_name}"
        )
    if view.membership.invalid_names:
        names = ", ".join(ascii(name) for name in view.membership.invalid_names)
        remediation = "Use node names of at most 64 letters, digits, dots, hyphens and underscores."
        yield warning("Node names", f"reports omit nodes with invalid names: {names}", remediation)


def check_node_state(view: ClusterView) -> Iterator[Finding]:
    """Check that Pacemaker considers this node online and healthy.

    `view.state` is "offline" if Pacemaker is not running, and "unknown" if the doctor could not
    read this node's status.
    """
    check = "This node"
    if view.state == "offline":
        message = "Pacemaker is not responding on this node"
        yield failure(check, message, "Run: systemctl start pacemaker")
    elif view.state == "unknown":
        message = f"cannot find this node in Pacemaker's status: {view.error}"
        yield failure(check, message, "If this persists, check `node_name`, and run as root.")
    elif view.state != "online":
        remediation = _STATE_REMEDIATIONS.get(view.state, "Wait until the node is online.")
        yield warning(check, f"this node cannot take over in the state {view.state}", remediation)
    elif view.health_problems:
        message = "a node health attribute is red, so Pacemaker may keep resources off this node"
        yield warning(check, message, "Run: cibadmin --query | grep '#health'")
    else:
        yield ok(check, "this node is online in Pacemaker")


def get_output(*command: str) -> str:
    """Run a command and return its standard output, regardless of its exit status."""
    return system.run_command(list(command), system.QUERY_TIMEOUT_SECONDS).output


def check_acls(cib: Cib) -> Iterator[Finding]:
    """Check that Pacemaker's ACLs, if enabled, give the agent's user the access that it needs.

    Pacemaker evaluates the ACLs itself: `cibadmin --show-access=namespace` prints the CIB with
    elements in XML namespaces that end in `denied`, `readable` or `writable`.

    Raises:
        CommandError: A Pacemaker command failed.
    """
    check = "Pacemaker ACLs"
    if not cib.get_option("enable-acl").lower().startswith(TRUE_VALUES):
        return
    result = cib.run("cibadmin", "--query", "--user", _AGENT_USER, "--show-access=namespace")
    annotated_cib = parse_xml(result.output, "cibadmin")
    read_only = [path for path in _WRITTEN_CIB_SECTIONS if not _is_writable(annotated_cib, path)]
    if denied_tag := _find_denied_tag(annotated_cib):
        message = (
            f"ACLs hide {denied_tag} from the user {_AGENT_USER}, so the agent may predict a"
            " failover incorrectly"
        )
        yield failure(check, message, _build_acl_remediation(cib))
    elif read_only:
        message = (
            f"the user {_AGENT_USER} can read but not write {' and '.join(read_only)}; the agent"
            " needs write access to run a switchover and to clean up a refused start"
        )
        yield failure(check, message, _build_acl_remediation(cib))
    else:
        yield ok(check, f"ACLs are enabled, and the user {_AGENT_USER} has the required access")


def _find_denied_tag(annotated_cib: ET.Element) -> str:
    """Return the tag of the first element that the agent's user cannot read, or "" if none.

    In `annotated_cib`, the XML namespace of an element shows that user's access to the element.
    """
    prefix = "{" + _ACL_NAMESPACE + "denied}"
    for element in annotated_cib.iter():
        if element.tag.startswith(prefix):
            return element.tag.removeprefix(prefix)
    return ""


def _is_writable(annotated_cib: ET.Element, path: str) -> bool:
    """Return True if the agent's user can write the CIB element at `path`.

    In `annotated_cib`, the XML namespace of an element shows that user's access to the element. An
    element without such a namespace inherits the access of its parent.
    """
    elements_on_path = [annotated_cib]
    for tag in path.split("/"):
        elements_on_path += elements_on_path[-1].findall("{*}" + tag)  # {*} matches any namespace.
    for element in reversed(elements_on_path):
        if _ACL_NAMESPACE in element.tag:
            return f"{_ACL_NAMESPACE}writable" in element.tag
    return False


def _build_acl_remediation(cib: Cib) -> str:
    """Return the remediation that gives the agent's user the required access to the CIB."""
    # pcs refuses to create an existing ACL user, so extend the user's role if there is one.
    role = cib.root.find(f"configuration/acls/acl_target[@id='{_AGENT_USER}']/role")
    if role is not None:
        return f"Run: pcs acl permission add {role.get('id')} {_ACL_PERMISSIONS}"
    return (
        f"Run: pcs acl role create eip-agent-role {_ACL_PERMISSIONS};"
        f" pcs acl user create {_AGENT_USER} eip-agent-role"
    )
