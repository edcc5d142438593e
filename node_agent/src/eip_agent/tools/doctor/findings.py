"""The result of a check, and the remediation for each error of an AWS call."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from eip_agent.aws.errors import ErrorCode

AgentStatus = Mapping[str, Any]
"""The running agent's response to a `status` request. It is empty if the agent is unavailable."""

LEVELS = ("failure", "warning", "note", "ok")
"""The levels of a finding, most severe first."""
_EXIT_STATUS = {"failure": 1, "warning": 2, "note": 0, "ok": 0}


@dataclass(frozen=True)
class Finding:
    """One result of a check. The field names are also the keys in the output of `--json`.

    Attributes:
        level: One of `LEVELS`.
        check: The name of the check. A check can have several findings.
        message: The fact that the check found.
        remediation: The operator's next step, as a sentence or as `Run: <command>`. It is empty if
            no action is needed.
    """

    level: str
    check: str
    message: str
    remediation: str = ""


def failure(check: str, message: str, remediation: str) -> Finding:
    """Return a finding for a problem that prevents a failover."""
    return Finding("failure", check, message, remediation)


def warning(check: str, message: str, remediation: str) -> Finding:
    """Return a finding for a problem that makes a failover slow, disruptive or uncertain."""
    return Finding("warning", check, message, remediation)


def note(check: str, message: str, remediation: str = "") -> Finding:
    """Return an informational finding, which does not affect the exit status."""
    return Finding("note", check, message, remediation)


def ok(check: str, message: str) -> Finding:
    """Return a finding for a passed check."""
    return Finding("ok", check, message)


def get_worst_level(findings: Iterable[Finding]) -> str:
    """Return the most severe level among the findings, or "ok" if there are no findings."""
    return min((finding.level for finding in findings), key=LEVELS.index, default="ok")


def get_exit_status(findings: Iterable[Finding]) -> int:
    """Return 1 if the worst finding is a failure, 2 if it is a warning, and otherwise 0."""
    return _EXIT_STATUS[get_worst_level(findings)]


def get_remediation(code: str, service: str) -> str:
    """Return the remediation for a failed call.

    Args:
        code: An `ErrorCode`, or its string value.
        service: The service that was called: `METADATA` (IMDS), `EVENTS` (EventBridge) or
            `DYNAMODB`.
    """
    templates = _IMDS_REMEDIATIONS if service == METADATA else _API_REMEDIATIONS
    try:
        template = templates[ErrorCode(code)]
    except (KeyError, ValueError):
        # KeyError: the code has no template. ValueError: the code is from another agent version.
        return READ_AGENT_LOG
    return template.format(setting=_SERVICE_SETTINGS[service], action=_IAM_ACTIONS[service])


METADATA = "metadata"
EVENTS = "events"
DYNAMODB = "dynamodb"

# The values of {setting} and {action} in the templates below.
_SERVICE_SETTINGS = {EVENTS: "`bus`", DYNAMODB: "`table`", METADATA: "`metadata_endpoint`"}
_IAM_ACTIONS = {EVENTS: "events:PutEvents", DYNAMODB: "dynamodb:GetItem", METADATA: ""}

# Remediations that several checks or error codes share.
ENABLE_AGENT = "Run: systemctl enable --now eip-agent"
RESTART_AGENT = "Run: systemctl restart eip-agent"
READ_AGENT_LOG = "Run: journalctl -u eip-agent"
SYNC_CLOCK = "Synchronize the clock, for example with chrony and the server 169.254.169.123."
TEST_WITH_SWITCHOVER = "Test the failover with a switchover."
_NOT_AWS = "Check {setting} and the network path. The response did not come from AWS."
_NOT_IMDS = "Check {setting}. The response did not come from the metadata service."
_TRUST_POLICY = "Allow ec2.amazonaws.com to call sts:AssumeRole in the role's trust policy."
_IMDS_UNREACHABLE = (
    "Check that the metadata service is enabled (HttpEndpoint) and that no firewall or route"
    " blocks {setting}."
)

_IMDS_REMEDIATIONS = {
    ErrorCode.ROLE_NOT_ASSUMABLE: _TRUST_POLICY,
    ErrorCode.CREDENTIALS_EXPIRED: _TRUST_POLICY,
    ErrorCode.NO_ROLE: "Attach an instance profile whose role has the stack's NodePolicy.",
    ErrorCode.CREDENTIALS: (
        "Check that the instance profile and its role still exist, and that the role trusts"
        " ec2.amazonaws.com."
    ),
    ErrorCode.IMDS_DISABLED: (
        "You need ec2:ModifyInstanceMetadataOptions."
        " Run: aws ec2 modify-instance-metadata-options --http-endpoint enabled --instance-id ID"
    ),
    ErrorCode.THROTTLED: "Find the process that exceeds the metadata service's request limit.",
    ErrorCode.SERVER_ERROR: "If the error persists, stop and start the instance.",
    ErrorCode.UNEXPECTED_RESPONSE: _NOT_IMDS,
    ErrorCode.HTTP: _NOT_IMDS,
    ErrorCode.TIMEOUT: (
        "Check that no firewall drops the response. In a container, set HttpPutResponseHopLimit"
        " to 2."
    ),
    ErrorCode.DNS: _IMDS_UNREACHABLE,
    ErrorCode.CONNECT: _IMDS_UNREACHABLE,
    ErrorCode.NO_ROUTE: _IMDS_UNREACHABLE,
    ErrorCode.CONNECTION_REFUSED: _IMDS_UNREACHABLE,
    ErrorCode.CONNECTION: _IMDS_UNREACHABLE,
    ErrorCode.TLS: _IMDS_UNREACHABLE,
    ErrorCode.CERTIFICATE_DATES: _NOT_IMDS,
    ErrorCode.CERTIFICATE_NAME: _NOT_IMDS,
    ErrorCode.CERTIFICATE_UNTRUSTED: _NOT_IMDS,
}
_API_REMEDIATIONS = {
    # The proxy.
    ErrorCode.PROXY_AUTHENTICATION: "Allow this node to use the proxy without a password.",
    ErrorCode.PROXY_REJECTED: "Allow CONNECT to AWS endpoints on port 443 in the proxy.",
    ErrorCode.PROXY_FAILED: "Check the proxy's log. The proxy is overloaded or cannot reach AWS.",
    ErrorCode.PROXY_UNREACHABLE: "Check that a proxy is running at the address in `proxy`.",
    # Authentication.
    ErrorCode.CREDENTIALS: "Fix the failure to get credentials from the metadata service first.",
    ErrorCode.CLOCK_SKEW: SYNC_CLOCK,
    ErrorCode.CREDENTIALS_EXPIRED: (
        "Restart the agent to renew its credentials. AWS_ACCESS_KEY_ID must not be set in its"
        " environment, and the role must trust ec2.amazonaws.com."
    ),
    ErrorCode.WRONG_REGION: "Set `region` to the region of the endpoint.",
    ErrorCode.CREDENTIALS_UNKNOWN: (
        "Use credentials that are valid in this region, which must be enabled for the account."
        " AWS_ACCESS_KEY_ID and AWS_SESSION_TOKEN in the agent's environment override the role."
    ),
    ErrorCode.SIGNATURE_INVALID: (
        "Check for a wrong secret key in the agent's environment or a proxy that alters requests."
    ),
    ErrorCode.REGION_DISABLED: "Enable the region for the account.",
    # Authorization.
    ErrorCode.DENIED_BY_KMS: "Allow kms:Decrypt for the role in the policy of the table's KMS key.",
    ErrorCode.DENIED_BY_ENDPOINT_POLICY: "Allow {action} in the VPC endpoint policy.",
    ErrorCode.DENIED_BY_OTHER_POLICY: (
        "Change the policy that denies {action}. The error message names the type of policy."
    ),
    ErrorCode.ACCESS_DENIED: (
        "Attach the stack's NodePolicy to the instance role. The policy applies only if {setting}"
        " and `region` match the stack's outputs. See PERMISSIONS in man eip-agent."
    ),
    # The service.
    ErrorCode.NOT_FOUND: "Set {setting} and `region` to the values in the stack's outputs.",
    ErrorCode.STATE_UNREADABLE: (
        "Upgrade the stack and the agents to the same release, and undo any edit of the table."
    ),
    ErrorCode.THROTTLED: "If the error persists, check the account's quota usage in this region.",
    ErrorCode.SERVER_ERROR: "If the error persists, check the AWS Health Dashboard.",
    ErrorCode.INVALID_REQUEST: "If {setting} and `endpoint_url` are correct, upgrade the agent.",
    ErrorCode.UNEXPECTED_RESPONSE: _NOT_AWS,
    # The network path.
    ErrorCode.CERTIFICATE_DATES: (
        f"{SYNC_CLOCK} If the clock is correct, the server's certificate has expired."
    ),
    ErrorCode.CERTIFICATE_NAME: "Correct `endpoint_url`. The certificate is for another host name.",
    ErrorCode.CERTIFICATE_UNTRUSTED: (
        "Install the ca-certificates package. If it is already installed, exempt AWS endpoints"
        " from TLS inspection."
    ),
    ErrorCode.TLS: _NOT_AWS,
    ErrorCode.DNS: (
        "Check the VPC's enableDnsSupport attribute, /etc/resolv.conf and the spelling of `region`."
    ),
    ErrorCode.NO_ROUTE: "Give the subnet a route to AWS. See NETWORK ACCESS in man eip-agent.",
    ErrorCode.CONNECTION_REFUSED: (
        "Check for a wrong `endpoint_url` or a firewall that rejects the connection."
    ),
    ErrorCode.CONNECT: (
        "Check that the route table, the network ACL and the security groups allow outbound"
        " traffic on port 443. See NETWORK ACCESS in man eip-agent."
    ),
    ErrorCode.TIMEOUT: (
        "Check whether the VPC endpoint's security group or a firewall drops the traffic."
    ),
    ErrorCode.CONNECTION: "Check whether a firewall or a NAT gateway closes connections early.",
}
