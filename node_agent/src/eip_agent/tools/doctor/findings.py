"""A check's result, and the remedy for each error of AWS.

What the doctor says of one thing, and how all that it says is weighed.

The remediation for a failed call, chosen by the service and the error code.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from eip_agent.aws.errors import ErrorCode

LEVELS = ("failure", "warning", "note", "ok")
_EXIT_STATUS = {"ok": 0, "note": 0, "warning": 2, "failure": 1}
"""The levels, from harmless to what breaks a failover; a note needs no action."""


@dataclass(frozen=True)
class Finding:
    """One check's outcome: what was found, and what to do about it where it is not well."""

    level: str
    check: str
    found: str
    todo: str = ""


def ok(check: str, found: str) -> Finding:
    """All is well."""
    return Finding("ok", check, found)


def note(check: str, found: str, todo: str = "") -> Finding:
    """Worth knowing."""
    return Finding("note", check, found, todo)


def warning(check: str, found: str, todo: str) -> Finding:
    """A failover works, but slower, or with a disturbance, or it is not proven to work."""
    return Finding("warning", check, found, todo)


def failure(check: str, found: str, todo: str) -> Finding:
    """A failover will not work."""
    return Finding("failure", check, found, todo)


def worst(findings: Iterable[Finding]) -> str:
    """The weightiest level among findings."""
    return max((finding.level for finding in findings), key=list(_EXIT_STATUS).index, default="ok")


def exit_status(findings: Iterable[Finding]) -> int:
    """0: nothing to do, 1: something breaks a failover, 2: warnings only."""
    return _EXIT_STATUS[worst(findings)]


METADATA, EVENTS, DYNAMODB = "metadata", "events", "dynamodb"
_SETTINGS = {EVENTS: "`bus`", DYNAMODB: "`table`", METADATA: "`metadata_endpoint`"}
_RIGHTS = {EVENTS: "events:PutEvents", DYNAMODB: "dynamodb:GetItem", METADATA: ""}

CLOCK = "set the clock: run a time service, for example chrony with 169.254.169.123"
UNKNOWN = "read the error, and journalctl -u eip-agent"
_OTHER_SERVER = "look at {setting} and at what is on the way: something else than AWS answers"
_NOT_IMDS = "look at {setting}: something else than the metadata service answers there"
_TRUST_POLICY = "have the role's trust policy allow ec2.amazonaws.com to call sts:AssumeRole"
_IMDS_UNREACHABLE = (
    "enable the metadata service (HttpEndpoint), let no firewall or route block it, and look"
    " at {setting}"
)

_OF_METADATA = {
    ErrorCode.ROLE_NOT_ASSUMABLE: _TRUST_POLICY,
    ErrorCode.CREDENTIALS_EXPIRED: _TRUST_POLICY,
    ErrorCode.NO_ROLE: "attach an instance profile whose role has the stack's NodePolicy",
    ErrorCode.CREDENTIALS: (
        "look whether the instance profile and its role still exist, and trust ec2.amazonaws.com"
    ),
    ErrorCode.IMDS_DISABLED: (
        "enable the metadata service: aws ec2 modify-instance-metadata-options --http-endpoint"
        " enabled"
    ),
    ErrorCode.THROTTLED: (
        "find what else on this instance asks the metadata service so often: it throttles"
    ),
    ErrorCode.SERVER_ERROR: "wait; if it lasts, stop and start the instance",
    ErrorCode.UNEXPECTED_RESPONSE: _NOT_IMDS,
    ErrorCode.HTTP: _NOT_IMDS,
    ErrorCode.TIMEOUT: (
        "in a container set HttpPutResponseHopLimit to 2; else let no firewall block the answer"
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
_OF_AWS = {
    ErrorCode.PROXY_AUTHENTICATION: "let the proxy pass this node without a password",
    ErrorCode.PROXY_REJECTED: "let the proxy allow CONNECT to AWS's names on port 443",
    ErrorCode.PROXY_UNREACHABLE: "correct `proxy`, or start the proxy: the connection to it fails",
    ErrorCode.CREDENTIALS: (
        "look at what the doctor says of the metadata service, which gives the role's keys"
    ),
    # Authentication.
    ErrorCode.CLOCK_SKEW: CLOCK,
    ErrorCode.CREDENTIALS_EXPIRED: (
        "have the keys renewed: take AWS_ACCESS_KEY_ID out of the agent's environment if it is"
        " there; else look at the role's trust in ec2.amazonaws.com, then restart the agent"
    ),
    ErrorCode.WRONG_REGION: (
        "correct `region`: requests are signed for another one than the endpoint's"
    ),
    ErrorCode.CREDENTIALS_UNKNOWN: (
        "use keys that this region knows: enable the region for the account, and look at"
        " AWS_ACCESS_KEY_ID and AWS_SESSION_TOKEN in the agent's environment"
    ),
    ErrorCode.SIGNATURE_INVALID: (
        "look at the secret key in the agent's environment, and at proxies that change requests"
    ),
    ErrorCode.REGION_DISABLED: "enable the region for the account",
    # Authorization.
    ErrorCode.DENIED_BY_KMS: (
        "let the role use the key that encrypts the table: kms:Decrypt in the key's policy"
    ),
    ErrorCode.DENIED_BY_ENDPOINT_POLICY: "let the VPC endpoint's policy allow {right}",
    ErrorCode.DENIED_BY_OTHER_POLICY: (
        "find the policy that denies {right}: its kind is in the message"
    ),
    ErrorCode.ACCESS_DENIED: (
        "attach the stack's NodePolicy to the instance's role, and compare {setting} and `region`"
        " with the stack's outputs: the policy names them"
    ),
    # The service.
    ErrorCode.NOT_FOUND: "correct {setting} and `region`: the stack's outputs have both",
    ErrorCode.STATE_UNREADABLE: (
        "bring agent and control plane to the same version: docs/deploying.md"
    ),
    ErrorCode.THROTTLED: (
        "wait; if it lasts, find who else uses up the account's quota in this region, or raise it"
    ),
    ErrorCode.SERVER_ERROR: "wait: AWS has an error of its own; look at AWS Health",
    ErrorCode.INVALID_REQUEST: (
        "look at {setting} and `endpoint_url`; if both are right, upgrade the agent"
    ),
    ErrorCode.UNEXPECTED_RESPONSE: _OTHER_SERVER,
    # The network path.
    ErrorCode.CERTIFICATE_DATES: (
        f"{CLOCK}; if it is right, the server's certificate is out of date"
    ),
    ErrorCode.CERTIFICATE_NAME: "correct `endpoint_url`: the certificate is for another name",
    ErrorCode.CERTIFICATE_UNTRUSTED: (
        "install the distribution's ca-certificates; if they are there, something on the way takes"
        " the place of AWS: have it leave AWS's names alone"
    ),
    ErrorCode.TLS: _OTHER_SERVER,
    ErrorCode.DNS: (
        "look at the VPC's DNS (enableDnsSupport), /etc/resolv.conf, and the spelling of `region`"
    ),
    ErrorCode.NO_ROUTE: "give the subnet a route to AWS: IPv6, VPC endpoints or a NAT gateway",
    ErrorCode.CONNECTION_REFUSED: (
        "look at `endpoint_url` and at firewalls: the connection is refused, not lost"
    ),
    ErrorCode.CONNECT: (
        "look at the route (IPv6, VPC endpoint or NAT gateway), the network ACL, and whether the"
        " security groups let port 443 out"
    ),
    ErrorCode.TIMEOUT: (
        "look at the VPC endpoint's security group and at firewalls: no answer comes back"
    ),
    ErrorCode.CONNECTION: (
        "look at firewalls and NAT gateways on the way: connections end before the answer"
    ),
}


def remedy(code: str, service: str) -> str:
    """Return the remediation for a failed call.

    Args:
        code: An `ErrorCode`, or its value. A running agent of another version may send any value.
        service: `METADATA`, `EVENTS` or `DYNAMODB`.
    """
    try:
        template = (_OF_METADATA if service == METADATA else _OF_AWS)[ErrorCode(code)]
    except (KeyError, ValueError):
        return UNKNOWN
    return template.format(setting=_SETTINGS[service], right=_RIGHTS[service])
