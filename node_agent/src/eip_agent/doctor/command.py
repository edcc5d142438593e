"""`eip-agent doctor`: checks what a failover needs and the cluster's own status does not show.

The `check_` functions are pure, and the other functions gather their facts. The cluster manager
supplies its own checks. The command changes nothing, and it sends no report, because the arbiter
would take that for a report of the daemon.
"""

# ruff: noqa: T201 - printing is the purpose of the command

from __future__ import annotations

import contextlib
import json
import os
import socket
import subprocess
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Callable

from eip_contract.address import ElasticIp
from eip_contract.state import ClusterState
from eip_contract.takeovers import Takeovers

from eip_agent import __version__
from eip_agent.aws.arbiter_client import AwsArbiterClient
from eip_agent.aws.ec2 import Ec2, Ec2Client, check_access
from eip_agent.aws.http import (
    AwsError,
    EndpointSelector,
    HttpConnection,
    find_source_address,
    is_vpc_address,
)
from eip_agent.aws.session import open_session
from eip_agent.cluster import LocalIp
from eip_agent.config import Settings, SettingsError, load_settings
from eip_agent.finding import Finding, Level
from eip_agent.ipc import followed_file
from eip_agent.ipc.status import AgentStatus
from eip_agent.ipc.status_reader import StatusError, to_printable, wait_for_status
from eip_agent.rules import fallback
from eip_agent.rules.pending import STARTUP_SECONDS
from eip_agent.rules.snapshot import find_local_ips

ClusterChecks = Callable[[Settings, Mapping[str, str], Mapping[str, LocalIp]], Iterable[Finding]]
"""Runs the cluster manager's checks. The mappings are by followed resource: its floating IP, and
where its traffic would arrive here."""

SYSTEMD_DIRECTORY = "/run/systemd/system"
"""A directory that exists only if the node has booted with systemd. See sd_booted(3)."""
_EXIT_STATUSES = {Level.FAILURE: 1, Level.WARNING: 2, Level.NOTE: 0, Level.OK: 0}
_TIMEOUT_SECONDS = 5.0
_HTTPS_PORT = 443
_SERVICES = {"events": ("EventBridge", "report"), "ec2": ("EC2", "take it back")}
"""The name of each AWS service whose route is checked, and what a node needs the service for."""


def run(
    config_path: str, run_cluster_checks: ClusterChecks, *, as_json: bool, verbose: bool
) -> int:
    """Run all checks and print their findings. Return 1 for a failure, 2 for a warning, or 0."""
    findings = list(_run_checks(config_path, run_cluster_checks))
    findings.sort(key=lambda finding: list(Level).index(finding.level))
    if as_json:
        entries = [{**each._asdict(), "level": each.level.value} for each in findings]
        print(json.dumps({"findings": entries}, indent=2))
    else:
        for line in _format(findings, verbose=verbose):
            print(to_printable(line))
    return _EXIT_STATUSES[findings[0].level]


def _format(findings: Sequence[Finding], *, verbose: bool) -> Iterator[str]:
    for finding in findings:
        if verbose or finding.level is not Level.OK:
            yield f"{finding.level.value:<8} {finding.check}: {finding.message}"
            if finding.remediation:
                yield f"{'':<8} {finding.remediation}"
    counts = Counter(finding.level for finding in findings)
    if not counts[Level.FAILURE] and not counts[Level.WARNING]:
        yield "No obstacle to a failover is known on this node. Only a drill tests a failover."
    yield (
        f"Failures: {counts[Level.FAILURE]}, warnings: {counts[Level.WARNING]}, "
        f"passed: {counts[Level.OK]}."
    )


def _run_checks(config_path: str, run_cluster_checks: ClusterChecks) -> Iterator[Finding]:
    """Yield all findings. A check is skipped only if an earlier failure has left it no facts."""
    try:
        settings = followed_file.apply_saved(load_settings(config_path, os.environ))
    except SettingsError as error:
        remediation = "Correct the settings, and restart the agent. Run: man eip-agent.conf"
        yield Finding(Level.FAILURE, "Settings", str(error), remediation)
        return
    yield Finding(Level.OK, "Settings", f"{config_path} is valid")
    try:
        yield from check_daemon(settings, wait_for_status(settings, STARTUP_SECONDS))
    except StatusError as error:
        yield Finding(Level.FAILURE, "Agent", error.fact, f"Run: {error.command}")
    if os.path.isdir(SYSTEMD_DIRECTORY):
        yield check_unit(_read_unit_state())
    findings, ips, local_ips = _run_aws_checks(settings)
    yield from findings
    yield from run_cluster_checks(settings, ips, local_ips)


def _read_unit_state() -> str:
    command = ["systemctl", "is-enabled", "eip-agent.service"]
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        result = subprocess.run(
            command, capture_output=True, text=True, timeout=_TIMEOUT_SECONDS, check=False
        )
        return result.stdout.strip() or "unknown"
    return "unknown"


def _run_aws_checks(settings: Settings) -> tuple[list[Finding], dict[str, str], dict[str, LocalIp]]:
    """Return the findings, and the two mappings for `ClusterChecks`, which are empty if unknown."""
    try:
        settings, identity, credentials, clock = open_session(settings)
    except AwsError as error:
        message = f"cannot read the instance's identity and credentials: {error}"
        remediation = (
            "The instance needs the metadata service and an IAM role, and the metadata guard "
            "admits only root and the agent. See PERMISSIONS. Run: man eip-agent"
        )
        return [Finding(Level.FAILURE, "Instance metadata", message, remediation)], {}, {}
    instance_id = identity.instance_id
    findings = [Finding(Level.OK, "Instance metadata", f"{instance_id} has credentials")]
    arbiter = AwsArbiterClient(settings, identity, credentials, clock)
    try:
        state, takeovers = arbiter.read_state(), arbiter.read_takeovers()
    except AwsError as error:
        message = f"cannot read the cluster from {settings.table} in {settings.region}: {error}"
        remediation = (
            "Compare the settings with the stack's outputs, and see PERMISSIONS and NETWORK "
            "ACCESS. Run: man eip-agent"
        )
        return [*findings, Finding(Level.FAILURE, "Arbiter", message, remediation)], {}, {}
    findings += check_registration(settings, state, instance_id)
    findings += (describe_takeover(takeovers, name, instance_id) for name in settings.resources)
    for service in ("events", "ec2") if settings.has_fallback else ("events",):
        endpoint_ip = _find_endpoint_ip(service, settings)
        source_ip = _find_source_ip(endpoint_ip)
        findings.append(check_route(state, instance_id, endpoint_ip, source_ip, service))
    ec2 = Ec2Client(settings, credentials, clock)
    findings += _run_fallback_checks(settings, state, instance_id, ec2)
    ips = {name: each.ip for name, each in state.addresses.items() if name in settings.resources}
    return findings, ips, find_local_ips(state, instance_id)


def _run_fallback_checks(
    settings: Settings, state: ClusterState, instance_id: str, ec2: Ec2
) -> Iterator[Finding]:
    check, remediation = "Fallback", "See FALLBACK. Run: man eip-agent"
    if not settings.has_fallback:
        message = "the fallback is disabled, so the agent moves no IP while the arbiter is down"
        yield Finding(Level.NOTE, check, message, remediation)
        return
    # Only the daemon knows its peers. If it has none, its own check fails.
    state = fallback.reduce_state(state, instance_id, has_peer=True)
    for name in settings.resources:
        if problem := fallback.find_setup_problem(state, instance_id, name):
            yield Finding(Level.FAILURE, check, problem, remediation)
            continue
        address = state.addresses[name]
        try:
            check_access(ec2, address, state.nodes[instance_id])
        except AwsError as error:
            message = f"this node could not move {address.ip} to itself: {error}"
            yield Finding(Level.FAILURE, check, message, remediation)
        else:
            yield Finding(Level.OK, check, f"EC2 would let this node move {address.ip} to itself")


def _find_endpoint_ip(service: str, settings: Settings) -> str:
    """Return the IP at which an AWS service or the proxy responds, or "" if neither does."""
    for endpoint in EndpointSelector(service, settings).order():
        timeouts = _TIMEOUT_SECONDS, _TIMEOUT_SECONDS
        connection = HttpConnection(
            endpoint.url, *timeouts, endpoint.family, endpoint.proxy, ca_bundle=endpoint.ca_bundle
        )
        with contextlib.suppress(AwsError):
            connection.request("GET", "/", None, {})  # An error response also proves the route.
            return connection.peer
    return ""


def _find_source_ip(destination: str) -> str:
    family = socket.AF_INET6 if ":" in destination else socket.AF_INET
    return (destination and find_source_address(family, (destination, _HTTPS_PORT))) or ""


def check_daemon(settings: Settings, status: AgentStatus) -> Iterator[Finding]:
    """Check the daemon's status. The daemon tests its transports and Corosync's library."""
    restart = "Run: systemctl restart eip-agent"
    if status.version != __version__:
        message = f"version {status.version} is running, but {__version__} is installed"
        yield Finding(Level.WARNING, "Agent", message, restart)
    # The daemon lists no resources until it has read the instance's identity.
    resources = set(status.resources or settings.resources)
    if status.cluster_id != settings.cluster_id or resources != set(settings.resources):
        message = "cluster_id or resources has changed since the agent started"
        yield Finding(Level.FAILURE, "Agent", message, restart)
    for problem in status.problems:
        yield Finding(Level.FAILURE, "Agent", problem, "Run: journalctl -u eip-agent")
    if not status.problems:
        yield Finding(Level.OK, "Agent", "the agent is running, and has detected no problem")


def check_unit(state: str) -> Finding:
    """Check that the agent starts at boot. `state` is the output of `systemctl is-enabled`."""
    if state == "enabled":
        return Finding(Level.OK, "Start at boot", "eip-agent.service is enabled")
    message = f"the state of eip-agent.service is {state}, not enabled"
    return Finding(Level.WARNING, "Start at boot", message, "Run: systemctl enable --now eip-agent")


def check_registration(
    settings: Settings, state: ClusterState, instance_id: str
) -> Iterator[Finding]:
    """Check that the arbiter knows this instance, and that each floating IP could move to it."""
    node, cluster_id = state.nodes.get(instance_id), settings.cluster_id
    remediation = f"Continue on your workstation. Run: eip-arbiter doctor {cluster_id}"
    if node is None:
        message = f"the arbiter has not found the tag eip-arbiter:cluster={cluster_id} on "
        yield Finding(Level.FAILURE, "Arbiter", message + instance_id, remediation)
        return
    if node.tag_errors:
        message = f"{instance_id} has invalid tags: {node.tag_errors}"
        yield Finding(Level.FAILURE, "Arbiter", message, remediation)
    else:
        yield Finding(Level.OK, "Arbiter", f"{instance_id} is registered in {cluster_id}")
    for name in settings.resources:
        if name not in state.addresses:
            known = ", ".join(sorted(state.addresses)) or "none"
            message = f"no floating IP is tagged to follow {name} (resources in tags: {known})"
            yield Finding(Level.FAILURE, "Floating IP", message, remediation)
        elif problem := node.interface_problem(state.addresses[name].floating_ip):
            message = f"{state.addresses[name].ip} cannot move here, because this node {problem}"
            yield Finding(Level.FAILURE, "Floating IP", message, remediation)
        else:
            message = f"{node.interface_id} can accept {state.addresses[name].ip} for {name}"
            yield Finding(Level.OK, "Floating IP", message)
    elsewhere = (ip for ip in state.addresses.values() if ip.decision.holder != instance_id)
    displaced_ips = (node.displaced_elastic_ip(ip.floating_ip) for ip in elsewhere)
    for own_ip in filter(None, displaced_ips):
        message = (
            f"a failover would disassociate this node's own Elastic IP {own_ip}, "
            "because a floating IP maps to the same private IP"
        )
        yield Finding(Level.FAILURE, "Floating IP", message, remediation)


def describe_takeover(takeovers: Takeovers, resource: str, instance_id: str) -> Finding:
    """Return a note about this node's last takeover. A missing takeover is not a problem."""
    at_ms = takeovers.get(resource, {}).get(instance_id)
    at = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(at_ms / 1000)) if at_ms else "none"
    return Finding(
        Level.NOTE, "History", f"last recorded takeover of {resource} by this node: {at}"
    )


def check_route(
    state: ClusterState,
    instance_id: str,
    endpoint_ip: str,
    source_ip: str,
    service: str = "events",
) -> Finding:
    """Check that this node would still reach an AWS service after an Elastic IP has moved away.

    DynamoDB is not checked, because a node cannot tell whether it uses a gateway endpoint.

    Args:
        state: The cluster's state.
        instance_id: This instance's ID.
        endpoint_ip: The IP at which the service or the proxy has responded, or "" if neither has.
        source_ip: The local IP from which this node connects to `endpoint_ip`.
        service: A key of `_SERVICES`.
    """
    title, purpose = _SERVICES[service]
    check, remediation = "Route to AWS", "See NETWORK ACCESS. Run: man eip-agent"
    if not endpoint_ip:
        return Finding(Level.FAILURE, check, f"{title} does not respond", remediation)
    node = state.nodes.get(instance_id)
    is_public_ipv4 = ":" not in endpoint_ip and not is_vpc_address(endpoint_ip)
    for address in state.addresses.values():
        ip = address.floating_ip
        if node is None or not isinstance(ip, ElasticIp):
            continue
        if is_public_ipv4 and source_ip == node.chosen_private_ip(ip.private_ip_index):
            message = (
                f"this node reaches {title} via the public IP of {source_ip}, to which "
                f"{address.ip} maps. After that IP moves away, the node may be unable to {purpose}"
            )
            return Finding(Level.WARNING, check, message, remediation)
    message = f"{title} responds at {endpoint_ip}, via a route that needs no floating IP"
    return Finding(Level.OK, check, message)
