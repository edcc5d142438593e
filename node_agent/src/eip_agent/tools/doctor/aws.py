"""Checks of this node's access to AWS, and of the arbiter's state for this node.

The checks change nothing on AWS. Testing the permission to publish would require a new report, so
the doctor instead verifies that the running agent's reports reach the arbiter.

The arbiter is the service on AWS that moves each floating IP between the cluster's nodes. A
floating IP is an Elastic IP or an overlay IP, which is an address that VPC route tables direct to
an instance. The holder of an IP is the instance to which the arbiter has assigned it. Each node's
agent sends reports to the arbiter via EventBridge, or via a Lambda function URL as a second
transport. The arbiter stores its state (`ClusterStatus`) in a DynamoDB table. `agent_status` is the
running agent's response to a `status` request, and is empty if the agent is unavailable.
"""

from __future__ import annotations

import calendar
import contextlib
import dataclasses
import email.utils
import os
import re
import socket
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from eip_contract.state import ClusterStatus

from eip_agent.arbiter_client import AwsArbiterClient
from eip_agent.aws.client import AwsClock, CredentialProvider, Credentials, ServiceClient
from eip_agent.aws.errors import ErrorCode
from eip_agent.aws.http import (
    AwsError,
    EndpointSelector,
    HttpConnection,
    find_source_address,
    is_vpc_address,
)
from eip_agent.aws.imds import CredentialCache, Identity, ImdsClient, Interface
from eip_agent.config import Settings
from eip_agent.system import QUERY_TIMEOUT_SECONDS, run_command
from eip_agent.tools.doctor.findings import (
    DYNAMODB,
    ENABLE_AGENT,
    EVENTS,
    METADATA,
    RESTART_AGENT,
    SYNC_CLOCK,
    AgentStatus,
    Finding,
    failure,
    get_remediation,
    note,
    ok,
    warning,
)
from eip_agent.tools.status import describe_problems

CLUSTER_CHECK = "Cluster"
"""The check name under which the doctor shows the arbiter's list of problems."""
_ARBITER_CHECK = "Arbiter"
_IMDS_CHECK = "Metadata service"
_ROUTE_CHECK = "Route to AWS"

_CLUSTER_TAG = "eip-arbiter:cluster"
_SERVICE_NAMES = {EVENTS: "EventBridge", DYNAMODB: "DynamoDB"}
_PROXY_VARIABLES = ("https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY")

_CLOCK_SKEW_WARNING_SECONDS = 30.0
_MAX_SIGNATURE_SKEW_SECONDS = 300.0
# The agent keeps reporting after the doctor has read its status, so the arbiter can be ahead of
# that status. The agent cannot send more than this number of reports during one run of the doctor.
_MAX_REPORTS_DURING_RUN = 1000

_UNPRIVILEGED_ID = 65534  # The conventional user ID and group ID without any permissions.
_CONNECT_SCRIPT = "import socket, sys; socket.create_connection((sys.argv[1], int(sys.argv[2])), 1)"
_ROUTE_LOOKUP_PORT = 9  # Any port works, because a route lookup sends no packet.

# Network services that an interface file enables: (file pattern under /etc, variable).
_IFCFG_SERVICES = {
    "cloud-netconfig": ("sysconfig/network/ifcfg-*", "CLOUD_NETCONFIG_MANAGE"),
    "ec2-net-utils": ("sysconfig/network-scripts/ifcfg-*", "EC2SYNC"),
}
# Network services that a systemd timer runs.
_TIMER_SERVICES = {
    "nm-cloud-setup": "nm-cloud-setup.timer",
    "amazon-ec2-net-utils": "refresh-policy-routes@*.timer",
}


def check_aws(
    settings: Settings, credentials: Credentials | None, agent_status: AgentStatus
) -> list[Finding]:
    """Run all checks that need the instance metadata service (IMDS) or an AWS API.

    The checks make about ten requests, each of which is limited by the configured timeouts.

    Args:
        settings: The agent's settings. IMDS supplies the region and domain if they are not set.
        credentials: Credentials from the environment, or None to use the instance role.
        agent_status: The running agent's status, which is empty if the agent is unavailable.
    """
    findings = check_proxy(os.environ, settings.proxy)
    imds = ImdsClient(settings.metadata_endpoint)
    credential_cache = CredentialCache(imds, credentials)
    identity, imds_findings = _check_imds(imds, credential_cache, settings)
    findings += imds_findings
    if identity is not None:
        settings = dataclasses.replace(
            settings,
            region=settings.region or identity.region,
            domain=settings.domain or identity.domain,
        )
    has_explicit_endpoints = all(settings.get_endpoint_url(service) for service in _SERVICE_NAMES)
    if not settings.region and not has_explicit_endpoints:
        return findings  # The remaining checks need endpoint URLs, which depend on the region.

    connections, endpoint_findings = check_endpoints(settings)
    findings += endpoint_findings
    if not connections:
        # EventBridge and DynamoDB are both unreachable. The function URL has its own host name and
        # route, so it may still work.
        return [*findings, check_function_url(settings, credential_cache, agent_status)]
    first_connection = next(iter(connections.values()))
    findings.append(check_clock(first_connection.server_date, time.time()))
    status, table_findings = _check_table(settings, credential_cache)
    findings += table_findings
    findings.append(check_function_url(settings, credential_cache, agent_status))

    # Collect the input of the route check from the connections, the arbiter's state and IMDS.
    endpoint_ips = {service: connection.peer for service, connection in connections.items()}
    route = RouteFacts(endpoint_ips, interfaces=(), source_ip=find_source_ip(endpoint_ips.values()))
    if status is not None and identity is not None:
        findings += check_arbiter_state(status, settings, identity.instance_id, agent_status)
        route = _add_elastic_ips(route, status, identity.instance_id)
    with contextlib.suppress(AwsError):  # `_check_imds` reports an unavailable metadata service.
        route = dataclasses.replace(route, interfaces=imds.interfaces())
        findings.append(check_route(route))
    return findings


# Instance metadata and credentials


def _check_imds(
    imds: ImdsClient, credential_cache: CredentialCache, settings: Settings
) -> tuple[Identity | None, list[Finding]]:
    """Check the instance's identity, cluster tag and credentials in the metadata service.

    This function also fills `credential_cache`, which the later checks use to sign requests.

    Returns:
        The instance's identity (None if it cannot be read), and the findings.
    """
    try:
        identity = imds.identity()
    except AwsError as error:
        # The credentials may still be available. If they are not, the later checks report that.
        with contextlib.suppress(AwsError):
            credential_cache.refresh()
        return None, [failure(_IMDS_CHECK, str(error), get_remediation(error.code, METADATA))]
    return identity, [
        ok(_IMDS_CHECK, f"IMDSv2 reports {identity.instance_id} in {identity.availability_zone}"),
        _check_cluster_tag(imds, settings.cluster_id),
        _check_credentials(credential_cache),
        *_check_unprivileged_imds_access(settings.metadata_endpoint),
    ]


def _check_cluster_tag(imds: ImdsClient, cluster_id: str) -> Finding:
    """Check that the instance's cluster tag matches the `cluster_id` setting."""
    check = f"Tag {_CLUSTER_TAG}"
    try:
        value = imds.tag(_CLUSTER_TAG)
    except AwsError:
        value = None  # The agent does not read tags, so a failover does not depend on this call.
    if value is None:
        remediation = "To enable this check, allow access to tags in instance metadata."
        return note(check, "the tag is not visible in instance metadata", remediation)
    if value != cluster_id:
        message = f"the instance is tagged for {value!a}, but `cluster_id` is {cluster_id!a}"
        return failure(check, message, "Set the tag and `cluster_id` to the same value.")
    return ok(check, f"the instance is tagged for {cluster_id}")


def _check_credentials(credential_cache: CredentialCache) -> Finding:
    check = "Credentials"
    try:
        credential_cache.refresh()
        expires_at = credential_cache.current().expires_at
    except AwsError as error:
        return failure(check, str(error), get_remediation(error.code, METADATA))
    if expires_at is None:  # Only the instance role's credentials have an expiration time.
        return note(check, "the credentials come from the environment, not from the instance role")
    remaining_hours = (expires_at - time.time()) / 3600
    if remaining_hours <= 0:
        message = "the instance role's credentials in the metadata service have expired"
        return failure(check, message, get_remediation(ErrorCode.CREDENTIALS_EXPIRED, METADATA))
    return ok(check, f"the instance role's credentials are valid for {remaining_hours:.1f} hours")


def _check_unprivileged_imds_access(endpoint: str) -> Iterator[Finding]:
    """Connect to IMDS as an unprivileged user, to see whether any process can get credentials."""
    url = urlsplit(endpoint)
    host, port = url.hostname or "", url.port or 80
    result = run_command(
        [sys.executable, "-IS", "-c", _CONNECT_SCRIPT, host, str(port)],
        QUERY_TIMEOUT_SECONDS,
        user=_UNPRIVILEGED_ID,
        group=_UNPRIVILEGED_ID,
        extra_groups=[],
    )
    if result.status is None:
        return  # The command timed out or could not start. Only root can switch to another user.
    if result.status == 0:  # The unprivileged user was able to connect.
        message = "any local process can get the role's credentials and report as this node"
        remediation = "Enable eip-metadata-guard.service to restrict access. See man eip-agent."
        yield note(_IMDS_CHECK, message, remediation)
    else:
        yield ok(_IMDS_CHECK, "instance metadata is blocked for unprivileged users")


# Connectivity


def check_proxy(environment: Mapping[str, str], proxy: str) -> list[Finding]:
    """Return a note about this node's proxy configuration, if it has any.

    `proxy` is the agent's setting of that name. The agent uses only that setting, and ignores
    environment variables such as `https_proxy`.
    """
    if proxy:
        return [note("Proxy", f"all AWS requests use {proxy}, so a failover depends on the proxy")]
    variables = [name for name in _PROXY_VARIABLES if environment.get(name)]
    if not variables:
        return []
    message = f"the agent ignores {', '.join(variables)} and connects to AWS directly"
    return [
        note("Proxy", message, "If this node needs a proxy, set `proxy`. See man eip-agent.conf.")
    ]


def check_endpoints(settings: Settings) -> tuple[dict[str, HttpConnection], list[Finding]]:
    """Check that this node can reach EventBridge and DynamoDB.

    A service can have a default endpoint and an IPv6 endpoint. The check stops at the first one
    that responds. Errors are warnings if an endpoint of the service responds, and failures if none
    does.

    Returns:
        The working connection for each reachable service, and the findings.
    """
    connections: dict[str, HttpConnection] = {}
    findings = []
    for service, service_name in _SERVICE_NAMES.items():
        check = f"{service_name} endpoint"
        errors = []
        for endpoint in EndpointSelector(service, settings).order():
            connection = HttpConnection(
                endpoint.url,
                settings.connect_seconds,
                settings.read_seconds,
                endpoint.family,
                endpoint.proxy,
            )
            started_at = time.monotonic()
            try:
                # The request is unsigned, because any HTTP response proves connectivity.
                connection.request("GET", "/", None, {})
            except AwsError as error:
                errors.append(error)
                continue
            elapsed_ms = (time.monotonic() - started_at) * 1000
            findings.append(ok(check, f"{connection.host} responded in {elapsed_ms:.0f} ms"))
            connections[service] = connection
            break
        level = "warning" if service in connections else "failure"
        findings += [
            Finding(level, check, str(error), get_remediation(error.code, service))
            for error in errors
        ]
    return connections, findings


def check_clock(date_header: str, now: float) -> Finding:
    """Compare `now`, in Unix seconds, with the `Date` header of an AWS response."""
    check = "Clock"
    aws_time = email.utils.parsedate(date_header)
    if aws_time is None:
        return note(check, "not checked, because the response from AWS has no date")
    skew_seconds = now - calendar.timegm(aws_time)
    direction = "ahead of" if skew_seconds > 0 else "behind"
    message = f"the clock is {abs(skew_seconds):.0f} s {direction} AWS"
    if abs(skew_seconds) > _MAX_SIGNATURE_SKEW_SECONDS:
        message += ", which rejects signatures that are off by more than 5 minutes"
        return failure(check, message, SYNC_CLOCK)
    if abs(skew_seconds) > _CLOCK_SKEW_WARNING_SECONDS:
        return warning(check, message, SYNC_CLOCK)
    return ok(check, "the clock is in sync with AWS")


def check_function_url(
    settings: Settings, credentials: CredentialProvider, agent_status: AgentStatus
) -> Finding:
    """Test the arbiter's Lambda function URL by resending the agent's last report.

    The test is safe, because the arbiter ignores duplicate reports.
    """
    check = "Function URL"
    if not settings.function_url:
        message = "no function URL is configured, so an EventBridge outage prevents a failover"
        return note(check, message, "Set `function_url` to the stack's FunctionUrl output.")
    report = agent_status.get("report")
    if not report:
        return note(check, "not checked, because there is no report from the agent to resend")
    try:
        # The empty strings are the JSON protocol version and the operation name, which a function
        # URL does not use.
        ServiceClient("lambda", "", settings, credentials, AwsClock()).call("", report)
    except AwsError as error:
        # A report that the arbiter rejects as stale or duplicate proves that the URL works.
        if error.code is not ErrorCode.REPORT_SUPERSEDED:
            return _diagnose_function_url(check, error)
    return ok(check, "the function URL accepts reports")


def _diagnose_function_url(check: str, error: AwsError) -> Finding:
    """Return the finding, named `check`, for a failed request to the function URL."""
    if error.code is ErrorCode.CREDENTIALS:
        return note(check, "not checked, because the doctor has no credentials")
    if error.code is ErrorCode.THROTTLED:
        message = f"the function URL responds, but it throttled the report: {error}"
        return warning(check, message, "If the error persists, check the Lambda quotas.")
    if error.code is ErrorCode.REPORT_REJECTED:
        message = f"the function URL responds, but the arbiter rejected the report: {error}"
        return warning(check, message, "Check the arbitration function's log.")
    message = f"the function URL does not accept reports: {error}"
    if error.code is ErrorCode.CLOCK_SKEW:
        return warning(check, message, SYNC_CLOCK)
    remediation = (
        "Compare `function_url` with the stack's FunctionUrl output. The URL requires internet"
        " access and a role with the stack's NodePolicy."
    )
    return warning(check, message, remediation)


# The arbiter's state


def _check_table(
    settings: Settings, credential_cache: CredentialCache
) -> tuple[ClusterStatus | None, list[Finding]]:
    """Read the cluster's state from DynamoDB, which also tests the role's read permission.

    Returns:
        The state (None if the read fails or the cluster is not registered), and the findings.
    """
    client = AwsArbiterClient(settings, credential_cache, AwsClock())
    try:
        status = client.get_status(consistent=True)
    except AwsError as error:
        return None, [failure("Table", str(error), get_remediation(error.code, DYNAMODB))]
    findings = [ok("Table", f"{settings.table} is readable")]
    findings += _list_cluster_problems(client, settings.cluster_id)
    if status is None:
        message = f"the arbiter has not accepted any report for cluster {settings.cluster_id}"
        remediation = (
            f"Tag the floating IP and the instances with {_CLUSTER_TAG}, then start the agents."
        )
        findings.append(failure(_ARBITER_CHECK, message, remediation))
    return status, findings


def _list_cluster_problems(client: AwsArbiterClient, cluster_id: str) -> Iterator[Finding]:
    """Yield a note for each problem that the arbiter has found in the cluster.

    Notes do not affect the exit status. That is intended, because a problem can be a minute old and
    may concern another node. An error while reading the problem list is also only a note, because a
    failover does not need the list.
    """
    try:
        for problem in client.get_problems():
            message = f"{problem['message']} {problem['details']}".rstrip()
            remediation = f"Run: {problem['command']}" if problem["command"] else ""
            yield note(CLUSTER_CHECK, message, remediation)
    except AwsError as error:
        yield note(CLUSTER_CHECK, str(error), f"Run: eip-arbiter status {cluster_id}")


def check_arbiter_state(
    status: ClusterStatus, settings: Settings, instance_id: str, agent_status: AgentStatus
) -> Iterator[Finding]:
    """Check the arbiter's records of the floating IPs, this instance and the other nodes."""
    yield from check_addresses(status, settings, instance_id)
    if status.paused_until_ms > time.time() * 1000:
        until = time.strftime("%Y-%m-%d %H:%M:%SZ", time.gmtime(status.paused_until_ms / 1000))
        message = f"automatic failover of {settings.cluster_id} is paused until {until}"
        yield warning("Pause", message, f"Run: eip-arbiter resume {settings.cluster_id}")
    node = status.node(instance_id)
    if node.nofailover:
        message = f"{instance_id} is tagged eip-arbiter:nofailover, so automatic failover skips it"
        yield warning("Tag nofailover", message, "Remove the tag if it is no longer needed.")
    if node.tag_errors:
        yield warning("Tags", f"{instance_id}: {node.tag_errors}", "Correct the instance's tags.")
    if node.last_report is None:  # The arbiter has no report from this instance.
        yield _diagnose_unregistered_node(settings.cluster_id, instance_id, agent_status)
        return
    if node.name != settings.node_name:
        message = f"the arbiter knows this node as {node.name}, not as {settings.node_name}"
        yield warning(_ARBITER_CHECK, message, RESTART_AGENT)
    # An instance has a name in the arbiter's state only after its agent has reported.
    peer_names = sorted(
        peer.name for peer_id, peer in status.nodes.items() if peer.name and peer_id != instance_id
    )
    if not peer_names:
        message = "no other node is registered with the arbiter, so no node could take over"
        yield failure(_ARBITER_CHECK, message, "Install the agent on the other nodes.")
    yield _check_report_delivery(node.last_report, agent_status, peer_names)


def _diagnose_unregistered_node(
    cluster_id: str, instance_id: str, agent_status: AgentStatus
) -> Finding:
    """Return a failure that explains why the arbiter has no report from this instance.

    The agent's `reports_sent` counter is the number of reports that EventBridge has accepted.
    """
    tag = f"{_CLUSTER_TAG}={cluster_id}"
    if not agent_status.get("reports_sent"):
        message = f"the arbiter has accepted no report from {instance_id}"
        return failure(
            _ARBITER_CHECK, message, f"Tag the instance with {tag}, then start the agent."
        )
    message = (
        f"EventBridge accepts reports from {instance_id}, but the arbiter does not. The instance"
        f" probably lacks the tag {tag}, which takes up to a minute to apply. The arbitration"
        " function's log shows other causes."
    )
    remediation = (
        f"You need ec2:CreateTags. Run: aws ec2 create-tags --resources {instance_id}"
        f" --tags Key={_CLUSTER_TAG},Value={cluster_id}"
    )
    return failure(_ARBITER_CHECK, message, remediation)


def _check_report_delivery(
    last_accepted: tuple[int, int], agent_status: AgentStatus, peer_names: list[str]
) -> Finding:
    """Compare the last report that the arbiter accepted with the last one that the agent sent.

    A report's number is the pair (incarnation, sequence). The incarnation increases when the agent
    restarts, and the sequence increases with each report.

    Args:
        last_accepted: The number of the last report that the arbiter accepted from this node.
        agent_status: The running agent's status. Its `report` key holds the agent's last report.
        peer_names: The names of the other registered nodes, which are only used in the message.
    """
    accepted = f"the arbiter last accepted report {last_accepted[0]}.{last_accepted[1]}"
    report = agent_status.get("report")
    if not report:
        message = f"{accepted}; the permission to publish cannot be verified without an agent"
        return warning(_ARBITER_CHECK, message, ENABLE_AGENT)
    incarnation, sequence = report["incarnation"], report["seq"]
    sent = f"{incarnation}.{sequence}"
    age_seconds = max(0.0, time.time() - report["observed_at_ms"] / 1000)
    # The agent has sent more reports since the doctor read `agent_status`, so `last_accepted` may
    # be slightly higher. A much higher value must have come from another agent process.
    if last_accepted > (incarnation, sequence + _MAX_REPORTS_DURING_RUN):
        message = f"{accepted}, which is ahead of {sent}, so it rejects the agent's current reports"
        remediation = (
            "Rule out a wrong clock and a second agent that reports as this instance. Then run:"
            " eip-arbiter remove-node CLUSTER NODE"
        )
        return failure(_ARBITER_CHECK, message, remediation)
    if last_accepted < (incarnation, sequence - 1):  # The latest report may still be in transit.
        message = f"{accepted}, but the agent sent {sent} {age_seconds:.0f} s ago"
        remediation = (
            "Check the EventBridge rule, the dead-letter queue and the arbitration function's log."
        )
        return failure(_ARBITER_CHECK, message, remediation)
    message = f"{accepted} ({age_seconds:.0f} s old)"
    if peer_names:
        message += f"; other registered nodes: {', '.join(peer_names)}"
    return ok(_ARBITER_CHECK, message)


# Floating IPs


def check_addresses(
    status: ClusterStatus, settings: Settings, instance_id: str
) -> Iterator[Finding]:
    """Check that each configured resource has a floating IP that would work on this instance."""
    for resource in sorted(set(settings.resources) - set(status.addresses)):
        tags = f"{_CLUSTER_TAG}={settings.cluster_id}"
        if resource != "eip":  # An IP without a resource tag belongs to the resource "eip".
            tags += f" and eip-arbiter:resource={resource}"
        message = f"the arbiter has no floating IP for resource {resource}"
        remediation = (
            f"Tag the Elastic IP with {tags}. For an overlay IP, see OVERLAY IPS in man eip-agent."
        )
        yield failure("Address", message, remediation)

    has_overlay_ip = False
    for resource, address in status.addresses.items():
        is_overlay = not address.elastic_ip  # `elastic_ip` is set only for an Elastic IP.
        has_overlay_ip = has_overlay_ip or is_overlay
        holder_name = status.node(address.holder).name or address.holder or "no node"
        if resource in settings.resources:
            location = f"{address.ip} ({resource}) is on {holder_name}"
            problem = status.interface_problem(instance_id, resource)
            yield _check_interface(location, problem, is_overlay=is_overlay)
        # For an overlay IP, `address.ip` is the destination of a VPC route, which can be the ID of
        # a prefix list. Skip a prefix list, because only EC2 knows which addresses it contains.
        if is_overlay and not address.ip.startswith("pl-"):
            is_holder = address.holder == instance_id
            yield _check_overlay_ip(address.ip, resource, holder_name, is_holder=is_holder)
    if has_overlay_ip:
        yield from check_network_services()

    # EC2 allows one Elastic IP per private IP, so a floating IP that moves here can displace this
    # node's own Elastic IP. `endangered_ip` is the Elastic IP at risk, or "" if there is none.
    endangered_ip = status.node(instance_id).endangered_ip
    # Reuse the message of `eip-agent status`. `describe_problems` expects a status response and the
    # key to describe, so wrap the value in a dictionary. An empty value produces no message.
    for message in describe_problems({"endangered_ip": endangered_ip}, "endangered_ip"):
        remediation = f"Associate {endangered_ip} with another private IP address."
        yield failure("Node's Elastic IP", message, remediation)


def _check_interface(location: str, problem: str, *, is_overlay: bool) -> Finding:
    """Return a finding that shows whether this instance's interface can accept a floating IP.

    Args:
        location: The start of the message, such as "203.0.113.10 (eip) is on n1".
        problem: The reason why the network interface cannot accept the IP, or "" if it can.
        is_overlay: True for an overlay IP, which requires the source/destination check to be off.
            False for an Elastic IP, which requires a private IP to associate with.
    """
    if not problem:
        return ok("Address", location)
    if is_overlay:
        remediation = (
            "You need ec2:ModifyNetworkInterfaceAttribute. Run: aws ec2"
            " modify-network-interface-attribute --no-source-dest-check --network-interface-id ID"
        )
    else:
        remediation = (
            "Use aws ec2 assign-private-ip-addresses to add the private IP that the Elastic IP's"
            " eip-arbiter:private-ip-index tag selects. You need ec2:AssignPrivateIpAddresses."
        )
    message = f"{location} and cannot move to this instance, which {problem}"
    return warning("Address", message, remediation)


def _check_overlay_ip(ip: str, resource: str, holder_name: str, *, is_holder: bool) -> Finding:
    """Check that the local interfaces match the VPC route of an overlay IP.

    The route points to the active node, `holder_name`. That node must have the IP on an interface,
    and the other nodes must not. `is_holder` is True if this node is the active node.
    """
    check = "Overlay IP"
    family = socket.AF_INET6 if ":" in ip else socket.AF_INET
    # For a local destination, the kernel selects the destination itself as the source address.
    is_local = find_source_address(family, (ip, _ROUTE_LOOKUP_PORT)) == ip
    if is_holder and not is_local:
        message = f"{ip} is routed to this node, but it is not on any local interface"
        remediation = (
            f"Add an ocf:heartbeat:IPaddr2 resource with ip={ip} to the group of {resource}. If it"
            " exists, a network service is removing the IP: see OVERLAY IPS in man eip-agent."
        )
        return failure(check, message, remediation)
    if is_local and not is_holder:
        message = f"{ip} is on a local interface, but {holder_name} is the active node"
        remediation = (
            "Remove the IP from the interface, unless crm_mon shows the service on this node."
        )
        return warning(check, message, remediation)
    if is_holder:
        return ok(check, f"{ip} is on a local interface")
    return ok(check, f"{ip} is not on a local interface, as expected on a standby node")


def check_network_services(etc_dir: str = "/etc") -> Iterator[Finding]:
    """Warn about enabled network services that would remove an overlay IP from its interface.

    Some Linux cloud images include a service that removes every IP that EC2 did not assign.
    """
    check = "Network service"
    effect = "removes the overlay IP from its interface"
    for name, (file_pattern, variable) in _IFCFG_SERVICES.items():
        enabled_line = re.compile(rf"^{variable}=['\"]?yes", re.MULTILINE)
        for path in sorted(Path(etc_dir).glob(file_pattern)):
            if os.access(path, os.R_OK) and enabled_line.search(path.read_text(errors="replace")):
                remediation = f"Run: sed -i 's/^{variable}=.*/{variable}=no/' {path}"
                yield warning(check, f"{name} {effect}", remediation)
    for name, timer in _TIMER_SERVICES.items():
        if run_command(["systemctl", "is-active", timer], QUERY_TIMEOUT_SECONDS).status == 0:
            # For example, "name@*.timer" becomes the template unit name "name@".
            unit = timer.replace("*", "").removesuffix(".timer")
            remediation = (
                f"Run: systemctl stop '{timer}'; systemctl mask {unit}.timer {unit}.service"
            )
            yield warning(check, f"{name} {effect}", remediation)


# The route to AWS after a failover


@dataclass(frozen=True)
class RouteFacts:
    """The addresses that determine whether a failover would interrupt this node's access to AWS.

    Attributes:
        endpoint_ips: The IP address at which each service (`EVENTS`, `DYNAMODB`) responded.
        interfaces: This instance's network interfaces, according to IMDS.
        cluster_eips: The Elastic IPs that the arbiter moves between the cluster's nodes.
        source_ip: The private source address of traffic to public IPv4 endpoints, or "" if there
            is no such endpoint or no route to it.
        node_eips: Maps private IPs to this node's own Elastic IPs, which the arbiter never moves.
        endangered_eip: The IP in `node_eips` that a failover to this node would displace, or "".
        has_only_overlay_ips: True if all floating IPs are overlay IPs, so that a failover affects
            no public IP.
    """

    endpoint_ips: Mapping[str, str]
    interfaces: tuple[Interface, ...]
    cluster_eips: frozenset[str] = frozenset()
    source_ip: str = ""
    node_eips: Mapping[str, str] = field(default_factory=dict)
    endangered_eip: str = ""
    has_only_overlay_ips: bool = False


def find_source_ip(endpoint_ips: Iterable[str]) -> str:
    """Return the local address from which this node connects to the first public IPv4 endpoint.

    The result is "" if there is no such endpoint or no route to it.
    """
    for ip in endpoint_ips:
        if not _describe_independent_route(ip):  # Neither IPv6 nor a VPC endpoint.
            return find_source_address(socket.AF_INET, (ip, 443)) or ""
    return ""


def _add_elastic_ips(route: RouteFacts, status: ClusterStatus, instance_id: str) -> RouteFacts:
    """Return a copy of `route` that includes the Elastic IPs from the arbiter's state.

    `own_elastic_ips` belong to the node and never move. `endangered_ip` is one of them, if its
    private IP is also the target of a floating IP. EC2 would disassociate it during a failover.
    """
    cluster_eips = frozenset(
        address.elastic_ip for address in status.addresses.values() if address.elastic_ip
    )
    node = status.node(instance_id)
    return dataclasses.replace(
        route,
        cluster_eips=cluster_eips,
        node_eips=node.own_elastic_ips,
        endangered_eip=node.endangered_ip,
        has_only_overlay_ips=bool(status.addresses) and not cluster_eips,
    )


def check_route(route: RouteFacts) -> Finding:  # noqa: PLR0911 - one return per outcome
    """Check that this node can still reach AWS after an Elastic IP moves to it or away from it.

    A node cannot read its subnet's route table, so some results are inconclusive.
    """
    # An independent route needs no public IPv4 address, so a failover cannot affect it. Each value
    # is "IPv6", "VPC endpoints", or "" if the service responded at a public IPv4 address.
    independent_routes = {
        service: _describe_independent_route(ip) for service, ip in route.endpoint_ips.items()
    }
    if all(independent_routes.values()):
        names = " and ".join(sorted(set(independent_routes.values())))
        return ok(_ROUTE_CHECK, f"traffic uses {names}, which a failover does not affect")

    public_ips = _find_outbound_public_ips(route)
    if not public_ips:
        source = f"the source address {route.source_ip}" if route.source_ip else "this node"
        message = f"traffic uses a NAT gateway or a VPC endpoint, because {source} has no public IP"
        return ok(_ROUTE_CHECK, message)
    ip_list = ", ".join(sorted(public_ips))
    if route.has_only_overlay_ips:
        return ok(_ROUTE_CHECK, f"traffic uses {ip_list}, which an overlay IP does not affect")
    if independent_routes.get(EVENTS):
        # Only DynamoDB responded at a public address. That is inconclusive, because DynamoDB keeps
        # its public address even if the traffic goes through a gateway VPC endpoint.
        message = (
            f"EventBridge traffic uses {independent_routes[EVENTS]}, but the doctor cannot detect"
            " whether DynamoDB traffic uses a gateway endpoint"
        )
        remediation = "Check that the subnet has a route to a DynamoDB gateway endpoint."
        return note(_ROUTE_CHECK, message, remediation)
    node_eip = route.node_eips.get(route.source_ip)
    if node_eip and node_eip != route.endangered_eip:
        message = (
            f"traffic uses this node's Elastic IP {node_eip}, which a failover does not affect"
        )
        return ok(_ROUTE_CHECK, message)
    # If all of the public IPs are floating IPs, this is the active node. The doctor cannot see how
    # the node would reach AWS without them.
    if public_ips <= route.cluster_eips:
        message = f"cannot detect whether traffic uses the floating IP {ip_list} or a NAT gateway"
        return note(_ROUTE_CHECK, message, "Run the doctor on a standby node.")
    return _diagnose_public_ip_loss(route, public_ips - route.cluster_eips)


def _describe_independent_route(endpoint_ip: str) -> str:
    """Return the name of the route to an endpoint, if the route is independent of Elastic IPs.

    The result is "IPv6" for an IPv6 address, and "VPC endpoints" for an address in the VPC. It is
    "" for a public IPv4 address, because traffic to such an address may use an Elastic IP.
    """
    if ":" in endpoint_ip:
        return "IPv6"
    return "VPC endpoints" if is_vpc_address(endpoint_ip) else ""


def _find_outbound_public_ips(route: RouteFacts) -> frozenset[str]:
    """Return the public IPs that traffic to AWS may use.

    This is normally the public IP of the source address. If the source address is unknown or is on
    no EC2 interface, as in a container, the traffic may use any public IP of the instance.
    """
    is_source_known = any(
        route.source_ip in interface.private_ips for interface in route.interfaces
    )
    return frozenset(
        public_ip
        for interface in route.interfaces
        for public_ip, private_ip in interface.public.items()
        if private_ip == route.source_ip or not is_source_known
    )


def _diagnose_public_ip_loss(route: RouteFacts, public_ips: frozenset[str]) -> Finding:
    """Describe the risk for a node that reaches AWS via public IPs that a failover would remove.

    `public_ips` are the public IPs that the node's traffic may use, excluding floating IPs.
    """
    remediation = (
        "Connect to AWS via IPv6, VPC endpoints (events, dynamodb) or a NAT gateway. See NETWORK"
        " ACCESS in man eip-agent."
    )
    # `check_route` calls this function only if the outbound IP is at risk. That IP is either the
    # node's own Elastic IP or, in the cases below, an auto-assigned public IP.
    if node_eip := route.node_eips.get(route.source_ip):
        message = (
            f"traffic uses this node's Elastic IP {node_eip}, which EC2 permanently disassociates"
            " when the floating IP moves to the same private IP"
        )
        return warning(_ROUTE_CHECK, message, remediation)
    message = (
        "unless the subnet routes via a NAT gateway, traffic uses the public IP"
        f" {', '.join(sorted(public_ips))}, which EC2 releases when the Elastic IP moves here."
    )
    if reason := _explain_permanent_ip_loss(route):
        message += f" EC2 will not assign a new public IP, because {reason}."
        return failure(_ROUTE_CHECK, message, remediation)
    message += (
        " After the Elastic IP moves on, this node cannot report or take over for several minutes,"
        " until EC2 assigns a new public IP."
    )
    return warning(_ROUTE_CHECK, message, remediation)


def _explain_permanent_ip_loss(route: RouteFacts) -> str:
    """Return the reason why EC2 would not replace a released public IP, or "" if it would.

    EC2 releases an auto-assigned public IP when an Elastic IP is associated. Some minutes after
    the Elastic IP is disassociated, EC2 assigns a new public IP, unless the instance has multiple
    network interfaces or has an Elastic IP on a secondary private address:
    https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/using-instance-addressing.html
    """
    if len(route.interfaces) > 1:
        return f"the node has {len(route.interfaces)} network interfaces"
    for interface in route.interfaces:
        primary_ip = interface.private_ips[0] if interface.private_ips else None
        for public_ip, private_ip in sorted(interface.public.items()):
            if private_ip != primary_ip:
                return f"{public_ip} is on a secondary private address"
    if len(route.cluster_eips) > 1:
        return "the cluster has several Elastic IPs, which use secondary private addresses"
    return ""
