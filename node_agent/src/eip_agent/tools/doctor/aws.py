"""Checks of this node's access to AWS.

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
import sys
import time
from collections.abc import Iterator, Mapping
from urllib.parse import urlsplit

from eip_contract.state import ClusterStatus

from eip_agent.arbiter_client import AwsArbiterClient
from eip_agent.aws.client import AwsClock, CredentialProvider, Credentials, ServiceClient
from eip_agent.aws.errors import ErrorCode
from eip_agent.aws.http import AwsError, EndpointSelector, HttpConnection
from eip_agent.aws.imds import CredentialCache, Identity, ImdsClient
from eip_agent.config import Settings
from eip_agent.system import QUERY_TIMEOUT_SECONDS, run_command
from eip_agent.timing import CONNECT_TIMEOUT_SECONDS, READ_TIMEOUT_SECONDS
from eip_agent.tools.doctor.arbiter_state import ARBITER_CHECK, CLUSTER_TAG, check_arbiter_state
from eip_agent.tools.doctor.findings import (
    DYNAMODB,
    EVENTS,
    METADATA,
    SYNC_CLOCK,
    AgentStatus,
    Finding,
    failure,
    get_remediation,
    note,
    ok,
    warning,
)
from eip_agent.tools.doctor.outbound_route import (
    RouteFacts,
    add_elastic_ips,
    check_route,
    find_source_ip,
)

CLUSTER_CHECK = "Cluster"
"""The check name under which the doctor shows the arbiter's list of problems."""
_IMDS_CHECK = "Metadata service"
_SERVICE_NAMES = {EVENTS: "EventBridge", DYNAMODB: "DynamoDB"}
_PROXY_VARIABLES = ("https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY")

_CLOCK_SKEW_WARNING_SECONDS = 30.0
_MAX_SIGNATURE_SKEW_SECONDS = 300.0

_UNPRIVILEGED_ID = 65534  # The conventional user ID and group ID without any permissions.
_CONNECT_SCRIPT = "import socket, sys; socket.create_connection((sys.argv[1], int(sys.argv[2])), 1)"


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
        route = add_elastic_ips(route, status, identity.instance_id)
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
    check = f"Tag {CLUSTER_TAG}"
    try:
        value = imds.tag(CLUSTER_TAG)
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
                CONNECT_TIMEOUT_SECONDS,
                READ_TIMEOUT_SECONDS,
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
            f"Tag the floating IP and the instances with {CLUSTER_TAG}, then start the agents."
        )
        findings.append(failure(ARBITER_CHECK, message, remediation))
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
