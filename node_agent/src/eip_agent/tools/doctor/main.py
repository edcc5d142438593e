"""`eip-agent doctor`: runs the checks and prints them.

Asks the programs and services, has the answers judged, and prints. All judging is elsewhere.
"""

from __future__ import annotations

import dataclasses
import grp
import json
import os
import sys
import tempfile
from collections import Counter
from collections.abc import Mapping
from typing import Any

from eip_agent import system
from eip_agent.aws.client import Credentials
from eip_agent.config import Settings, SettingsError, load_settings
from eip_agent.pacemaker.cib import Cib
from eip_agent.pacemaker.crm_mon import OUTVOTED_CONSTRAINT, get_cluster_options
from eip_agent.pacemaker.monitor import CrmMonCommand
from eip_agent.state import ClusterView
from eip_agent.tools.doctor import aws, cluster, node
from eip_agent.tools.doctor.findings import LEVELS, Finding, exit_status, failure, ok, worst
from eip_agent.tools.status import AgentUnavailableError, query_agent, sanitize

_ANSI_COLORS = {"ok": "32", "note": "36", "warning": "33", "failure": "31"}
_LEVEL_WIDTH = max(len(level) for level in LEVELS)


def run_doctor(
    config_path: str, credentials: Credentials | None, *, as_json: bool, verbose: bool
) -> int:
    """Checks everything and prints it; the exit status says whether a failover would work."""
    findings = examine(config_path, credentials)
    if as_json:
        plain = [dataclasses.asdict(finding) for finding in findings]
        text = json.dumps({"verdict": worst(findings), "findings": plain}, indent=2)
        sys.stdout.write(f"{text}\n")
    else:
        use_color = sys.stdout.isatty() and "NO_COLOR" not in os.environ
        sys.stdout.write(format_report(findings, verbose=verbose, use_color=use_color))
    return exit_status(findings)


def examine(config: str, fixed: Credentials | None) -> list[Finding]:
    """All findings: the arbiter's list of problems, then those of this machine."""
    findings: list[Finding] = []
    usable = True
    try:
        settings = load_settings(config, os.environ)
        findings.append(ok("Settings", f"{config}: cluster {settings.cluster_id}"))
    except SettingsError as error:
        findings.append(failure("Settings", str(error), f"edit {config}: see eip-agent.conf(5)"))
        settings, usable = Settings(node_name=os.uname().nodename), False
    versions = _ask("crm_mon", "--version"), _ask("corosync", "-v")
    findings += node.check_versions(*versions)
    looking = CrmMonCommand(settings)
    view, _ = looking.poll(settings.node_name)
    try:
        with query_agent("status", settings.socket) as answer:
            holders = _holders(answer)
            findings += [*node.check_agent(answer), *node.judge_agents_sight(answer, view)]
    except AgentUnavailableError as error:
        answer, holders = {}, {}
        findings.append(node.no_agent(str(error), refused=error.refused))
    findings += _about_the_socket(settings.socket)
    findings += node.check_service(_ask("systemctl", "is-enabled", "eip-agent.service").strip())
    findings += node.judge_names(view, looking.naming.error, settings.node_name)
    settings = dataclasses.replace(settings, node_name=view.node_name or settings.node_name)
    findings += _about_the_cluster(settings, view, holders)
    findings += node.check_here(view)
    findings += aws.examine(settings, fixed, answer) if usable else []
    return sorted(findings, key=lambda finding: finding.check != aws.CLUSTER_CHECK)


def _about_the_cluster(
    settings: Settings, view: ClusterView, holders: Mapping[str, str]
) -> list[Finding]:
    """What Corosync's and Pacemaker's tools say."""
    policy, has_parts = "", os.path.exists(cluster.UNIT)
    with tempfile.TemporaryDirectory(prefix="eip-agent-doctor-") as folder:
        try:
            cib = Cib.copy_live(settings, folder)
            policy = get_cluster_options(cib.status).get("no-quorum-policy", "")
            has_parts &= cib.root.find(f".//rsc_location[@id='{OUTVOTED_CONSTRAINT}']") is not None
            found = list(cluster.check_pacemaker(cib, view, holders))
        except (system.CommandError, OSError) as error:
            todo = "systemctl start pacemaker; run doctor as root"
            found = [failure("Pacemaker", f"its configuration cannot be read: {error}", todo)]
    cmap, quorum = _ask("corosync-cmapctl"), _ask("corosync-quorumtool", "-s")
    return [*cluster.check_corosync(cmap, quorum, policy, has_parts), *found]


def _holders(answer: Mapping[str, Any]) -> dict[str, str]:
    """By resource, the node that holds its address as the running agent knows it."""
    names, addresses = answer.get("node_names", {}), answer.get("addresses", {})
    return {name: str(names.get(raw["active_node"], "")) for name, raw in addresses.items()}


def _ask(program: str, *arguments: str) -> str:
    return system.run_command([program, *arguments], system.QUERY_TIMEOUT_SECONDS).output


def _about_the_socket(path: str) -> list[Finding]:
    try:
        found = os.lstat(path)
        group = grp.getgrgid(found.st_gid).gr_name
    except (OSError, KeyError):
        return []  # that nobody answers is said already
    return list(node.check_socket(found.st_mode, group))


def format_report(findings: list[Finding], *, verbose: bool, use_color: bool) -> str:
    """Format the findings as text, most severe first, followed by a summary.

    Each finding takes one line, and its remediation takes the next line.
    """
    shown = [finding for finding in findings if verbose or finding.level != "ok"]
    shown.sort(key=lambda finding: LEVELS.index(finding.level))
    check_width = max((len(finding.check) for finding in shown), default=0)
    indent = " " * (_LEVEL_WIDTH + 2 + check_width)
    lines = []
    for finding in shown:
        level = finding.level.ljust(_LEVEL_WIDTH)
        if use_color:
            level = f"\x1b[{_ANSI_COLORS[finding.level]}m{level}\x1b[0m"
        lines.append(f"{level}  {finding.check.ljust(check_width)}  {sanitize(finding.found)}")
        if finding.todo:
            lines.append(f"{indent}  {sanitize(finding.todo)}")
    if shown:
        lines.append("")
    lines.append(_format_summary(findings))
    return "\n".join(lines) + "\n"


def _format_summary(findings: list[Finding]) -> str:
    counts = Counter(finding.level for finding in findings)
    if counts["failure"]:
        conclusion = "This node is not ready for a failover."
    elif counts["warning"]:
        conclusion = "This node is set up for a failover, but review the warnings."
    else:
        conclusion = "This node is set up for a failover."
    return (
        f"{conclusion} Failures: {counts['failure']}, warnings: {counts['warning']},"
        f" passed: {counts['ok']}."
    )
