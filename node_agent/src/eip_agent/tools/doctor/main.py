"""The entry point of `eip-agent doctor`, which runs all checks and prints the findings."""

from __future__ import annotations

import dataclasses
import grp
import json
import os
import sys
import tempfile
from collections import Counter
from collections.abc import Mapping

from eip_agent import system
from eip_agent.aws.client import Credentials
from eip_agent.config import Settings, SettingsError, load_settings
from eip_agent.node_state import ClusterView
from eip_agent.pacemaker.cib import Cib
from eip_agent.pacemaker.cluster_monitor import CrmMonCommand
from eip_agent.pacemaker.crm_mon import get_cluster_options, is_fencing_disabled
from eip_agent.tools.doctor import aws, cluster, node
from eip_agent.tools.doctor.findings import (
    LEVELS,
    AgentStatus,
    Finding,
    failure,
    get_exit_status,
    get_worst_level,
    ok,
)
from eip_agent.tools.doctor.resource_checks import EXCLUDED_NODE_CHECK
from eip_agent.tools.status import AgentUnavailableError, query_agent, sanitize

_ANSI_COLORS = {"ok": "32", "note": "36", "warning": "33", "failure": "31"}
_LEVEL_WIDTH = max(len(level) for level in LEVELS)


def run_doctor(
    config_path: str, credentials: Credentials | None, *, as_json: bool, verbose: bool
) -> int:
    """Run all checks and print the findings to standard output.

    Args:
        config_path: The agent's configuration file. An invalid file is reported as a failure.
        credentials: Credentials from the environment, or None to use the instance role.
        as_json: Print `{"result": <worst level>, "findings": [...]}`, including passed checks.
        verbose: Include passed checks in the text output.

    Returns:
        The exit status: 1 if a check failed, 2 if there are only warnings, and otherwise 0.
    """
    findings = run_checks(config_path, credentials)
    if as_json:
        document = {
            "result": get_worst_level(findings),
            "findings": [dataclasses.asdict(finding) for finding in findings],
        }
        sys.stdout.write(json.dumps(document, indent=2) + "\n")
    else:
        use_color = sys.stdout.isatty() and "NO_COLOR" not in os.environ
        sys.stdout.write(format_report(findings, verbose=verbose, use_color=use_color))
    return get_exit_status(findings)


def run_checks(config_path: str, credentials: Credentials | None) -> list[Finding]:
    """Run all checks and return their findings. The arguments are those of `run_doctor`."""
    findings: list[Finding] = []
    is_config_valid = True
    try:
        settings = load_settings(config_path, os.environ)
        findings.append(ok("Settings", f"{config_path}: cluster {settings.cluster_id}"))
    except SettingsError as error:
        remediation = f"Correct {config_path}. See man eip-agent.conf."
        findings.append(failure("Settings", str(error), remediation))
        # The local checks also work with the default settings. The AWS checks do not.
        settings = Settings(node_name=os.uname().nodename)
        is_config_valid = False

    findings += node.check_versions(
        node.get_output("crm_mon", "--version"), node.get_output("corosync", "-v")
    )
    crm_mon = CrmMonCommand(settings)
    # `view` is the parsed cluster status. The raw XML is not needed.
    view, _xml = crm_mon.poll(settings.node_name)
    try:
        # The checks run inside the `with` block, where `query_agent` converts errors from a
        # malformed status, such as KeyError, to AgentUnavailableError.
        with query_agent("status", settings.socket) as agent_status:
            holders = _get_holders(agent_status)
            refused_starts = list(agent_status.get("refused_starts", ()))
            findings += [
                *node.check_agent(agent_status),
                *node.check_serving(agent_status),
                *node.check_agent_view(agent_status, view),
                *cluster.check_unknown_agents(agent_status.get("addresses", {})),
            ]
    except AgentUnavailableError as error:
        agent_status, holders, refused_starts = {}, {}, []
        findings.append(node.diagnose_unavailable_agent(error))
    findings += _run_socket_check(settings.socket)
    unit_state = node.get_output("systemctl", "is-enabled", "eip-agent.service").strip()
    findings += node.check_service(unit_state)
    findings += node.check_node_names(view, crm_mon.name_query.error, settings.node_name)

    # Like the agent, the remaining checks prefer Pacemaker's name for this node.
    settings = dataclasses.replace(settings, node_name=view.node_name or settings.node_name)
    findings += _run_cluster_checks(settings, view, holders, refused_starts)
    findings += node.check_node_state(view)
    if is_config_valid:
        findings += aws.check_aws(settings, credentials, agent_status)
    # List the problems that the arbiter found first. Their sort key is False, which sorts before
    # True. All other findings keep their order.
    return sorted(findings, key=lambda finding: finding.check != aws.CLUSTER_CHECK)


def _get_holders(agent_status: AgentStatus) -> dict[str, str]:
    """Map each resource to the name of the node that has its floating IP, or to "" if none does.

    In the agent's status, `active_node` is an EC2 instance ID, and `node_names` maps instance IDs
    to Pacemaker node names.
    """
    names_by_instance = agent_status.get("node_names", {})
    return {
        resource: str(names_by_instance.get(address["active_node"], ""))
        for resource, address in agent_status.get("addresses", {}).items()
    }


def _run_socket_check(path: str) -> list[Finding]:
    """Check the mode and the group of the agent's Unix socket at `path`."""
    try:
        file_status = os.lstat(path)
        group = grp.getgrgid(file_status.st_gid).gr_name
    except (OSError, KeyError):
        return []  # The "Agent" check has already reported a missing socket.
    return list(node.check_socket(file_status.st_mode, group))


def _run_cluster_checks(
    settings: Settings, view: ClusterView, holders: Mapping[str, str], refused_starts: list[str]
) -> list[Finding]:
    """Read the configuration of Corosync and Pacemaker, and check both.

    `view` is the parsed output of `crm_mon`. `holders` maps each resource to the name of the node
    that has its floating IP. The agent will clean up the failures of `refused_starts`.
    """
    no_quorum_policy = ""  # An empty value means that the policy is unknown.
    may_fence = True
    with tempfile.TemporaryDirectory(prefix="eip-agent-doctor-") as directory:
        try:
            cib = Cib.copy_live(settings, directory)
            no_quorum_policy = get_cluster_options(cib.status).get("no-quorum-policy", "")
            may_fence = not is_fencing_disabled(cib.status)
            pacemaker_findings = list(cluster.check_pacemaker(cib, view, holders, refused_starts))
        except (system.CommandError, OSError) as error:
            message = f"cannot read the CIB: {error}"
            remediation = "Run the doctor as root while Pacemaker is running."
            pacemaker_findings = [failure("Pacemaker", message, remediation)]
    corosync_findings = cluster.check_corosync(
        node.get_output("corosync-cmapctl"),
        node.get_output("corosync-quorumtool", "-s"),
        no_quorum_policy,
        may_fence=may_fence,
    )
    return [*corosync_findings, *pacemaker_findings]


def format_report(findings: list[Finding], *, verbose: bool, use_color: bool) -> str:
    """Format the findings as text, most severe first, followed by a summary.

    Each finding takes one line, and its remediation takes the next line.

    Passed checks are listed only if `verbose` is True.
    """
    shown = [finding for finding in findings if verbose or finding.level != "ok"]
    shown.sort(key=lambda finding: LEVELS.index(finding.level))
    check_width = max((len(finding.check) for finding in shown), default=0)
    # Skip the level and check columns, so that a remediation lines up with its message.
    indent = " " * (_LEVEL_WIDTH + 2 + check_width)
    lines = []
    for finding in shown:
        level = finding.level.ljust(_LEVEL_WIDTH)
        if use_color:
            level = f"\x1b[{_ANSI_COLORS[finding.level]}m{level}\x1b[0m"
        # Text can come from other machines, so `sanitize` replaces its control characters.
        lines.append(f"{level}  {finding.check.ljust(check_width)}  {sanitize(finding.message)}")
        if finding.remediation:
            lines.append(f"{indent}  {sanitize(finding.remediation)}")
    if shown:
        lines.append("")
    lines.append(_format_summary(findings))
    return "\n".join(lines) + "\n"


def _format_summary(findings: list[Finding]) -> str:
    counts = Counter(finding.level for finding in findings)
    failed_checks = {finding.check for finding in findings if finding.level == "failure"}
    if failed_checks == {cluster.SETUP_CHECK}:
        conclusion = "This node has joined, but the cluster is not set up yet."
    elif failed_checks:
        conclusion = "This node is not ready for a failover."
    elif any(finding.check == EXCLUDED_NODE_CHECK for finding in findings):
        conclusion = "Pacemaker's configuration excludes this node, but another node can take over."
    elif counts["warning"]:
        conclusion = "This node is set up for a failover, but review the warnings."
    else:
        conclusion = "This node is set up for a failover."
    return (
        f"{conclusion} Failures: {counts['failure']}, warnings: {counts['warning']},"
        f" passed: {counts['ok']}."
    )
