"""What to do about a call that failed, by what was answered: the only place for it.

A trouble is the text of an `ExchangeError`: its kind, then AWS's code and message where AWS
answered. That text is also what a running agent tells of its last call.
"""

from __future__ import annotations

import re

METADATA, EVENTS, DYNAMODB = "metadata", "events", "dynamodb"
_SETTINGS = {EVENTS: "`bus`", DYNAMODB: "`table`", METADATA: "`metadata_endpoint`"}
_RIGHTS = {EVENTS: "events:PutEvents", DYNAMODB: "dynamodb:GetItem", METADATA: ""}

CLOCK = "set the clock: run a time service, for example chrony with 169.254.169.123"
UNKNOWN = "read the error, and journalctl -u eip-agent"
_OTHER_SERVER = "look at {setting} and at what is on the way: something else than AWS answers"
_NO_ROLE = "attach an instance profile whose role has the stack's NodePolicy"

_OF_METADATA = {
    r"AssumeRoleUnauthorizedAccess|have expired": (
        "have the role's trust policy allow ec2.amazonaws.com to call sts:AssumeRole"
    ),
    r"no IAM role|InstanceProfileNotFound": _NO_ROLE,
    r"no usable keys|^credentials: ": (
        "look whether the instance profile and its role still exist, and trust ec2.amazonaws.com"
    ),
    r"\b403\b": (
        "enable the metadata service: aws ec2 modify-instance-metadata-options --http-endpoint"
        " enabled"
    ),
    r"\b(429|503)\b": (
        "find what else on this instance asks the metadata service so often: it throttles"
    ),
    r"\b5[0-9][0-9]\b": "wait; if it lasts, stop and start the instance",
    r"\b4[0-9][0-9]\b|cannot be read|is not an instance id": (
        "look at {setting}: something else than the metadata service answers there"
    ),
    r"^timeout: ": (
        "in a container set HttpPutResponseHopLimit to 2; else let no firewall block the answer"
    ),
    r"^(connect|connection|dns|tls): ": (
        "enable the metadata service (HttpEndpoint), let no firewall or route block it, and look"
        " at {setting}"
    ),
}
_OF_AWS = {
    # What a proxy answers is the proxy's word, whatever it looks like.
    r"(HTTP|proxy .*HTTP/1\.[01]) 407": "let the proxy pass this node without a password",
    r"the proxy does not connect": "let the proxy allow CONNECT to AWS's names on port 443",
    r"through the proxy": "correct `proxy`, or start the proxy: the connection to it fails",
    r"no IAM role|InstanceProfileNotFound": _NO_ROLE,
    r"^credentials: ": (
        "look at what the doctor says of the metadata service, which gives the role's keys"
    ),
    # The request's time and signature.
    r"signature expired|not yet current|RequestTimeTooSkewed|RequestExpired|RequestInTheFuture": (
        CLOCK
    ),
    r"ExpiredToken|token.{0,40} (is|has) expired": (
        "have the keys renewed: take AWS_ACCESS_KEY_ID out of the agent's environment if it is"
        " there; else look at the role's trust in ec2.amazonaws.com, then restart the agent"
    ),
    r"scoped to": "correct `region`: requests are signed for another one than the endpoint's",
    r"UnrecognizedClient|InvalidClientTokenId|InvalidAccessKeyId|InvalidToken"
    r"|security token.{0,30} invalid": (
        "use keys that this region knows: enable the region for the account, and look at"
        " AWS_ACCESS_KEY_ID and AWS_SESSION_TOKEN in the agent's environment"
    ),
    r"InvalidSignature|SignatureDoesNotMatch|IncompleteSignature|MissingAuthenticationToken": (
        "look at the secret key in the agent's environment, and at proxies that change requests"
    ),
    r"OptInRequired|SubscriptionRequired": "enable the region for the account",
    # What is allowed.
    r"\bkms\b": "let the role use the key that encrypts the table: kms:Decrypt in the key's policy",
    r"endpoint policy": "let the VPC endpoint's policy allow {right}",
    r"explicit deny|service control policy|permissions boundary": (
        "find the policy that denies {right}: its kind is in the message"
    ),
    r"AccessDenied|NotAuthorized|UnauthorizedOperation": (
        "attach the stack's NodePolicy to the instance's role, and compare {setting} and `region`"
        " with the stack's outputs: the policy names them"
    ),
    # What is there.
    r"ResourceNotFound|does not exist|InvalidAccountId": (
        "correct {setting} and `region`: the stack's outputs have both"
    ),
    r"the state item cannot be read": (
        "bring agent and control plane to the same version: docs/deploying.md"
    ),
    # What AWS cannot do now.
    r"^throttled: |Throttl|TooManyRequests|LimitExceeded|ThroughputExceeded": (
        "wait; if it lasts, find who else uses up the account's quota in this region, or raise it"
    ),
    r"InternalFailure|InternalException|InternalServerError|InternalError|ServiceUnavailable"
    r"|Unavailable|HTTP 5[0-9][0-9]": "wait: AWS has an error of its own; look at AWS Health",
    r"Validation|InvalidArgument|InvalidParameter|MalformedDetail|MalformedQueryString"
    r"|SerializationException|UnknownOperation|InvalidAction|RedactionFailure|NotFoundException"
    r"|RequestEntityTooLarge": (
        "look at {setting} and `endpoint_url`; if both are right, upgrade the agent"
    ),
    r"HTTP [2-4][0-9][0-9]": _OTHER_SERVER,
    # The way there.
    r"^tls: .*(not yet valid|has expired)": (
        f"{CLOCK}; if it is right, the server's certificate is out of date"
    ),
    r"^tls: .*(mismatch|not valid for|doesn't match)": (
        "correct `endpoint_url`: the certificate is for another name"
    ),
    r"^tls: .*(self.signed|issuer|verify failed)": (
        "install the distribution's ca-certificates; if they are there, something on the way takes"
        " the place of AWS: have it leave AWS's names alone"
    ),
    r"^tls: ": _OTHER_SERVER,
    r"^dns: ": (
        "look at the VPC's DNS (enableDnsSupport), /etc/resolv.conf, and the spelling of `region`"
    ),
    r"unreachable|no route": "give the subnet a route to AWS: IPv6, VPC endpoints or a NAT gateway",
    r"^connect: .*refused": (
        "look at `endpoint_url` and at firewalls: the connection is refused, not lost"
    ),
    r"^connect: ": (
        "look at the route (IPv6, VPC endpoint or NAT gateway), the network ACL, and whether the"
        " security groups let port 443 out"
    ),
    r"^timeout: ": (
        "look at the VPC endpoint's security group and at firewalls: no answer comes back"
    ),
    r"^connection: ": (
        "look at firewalls and NAT gateways on the way: connections end before the answer"
    ),
}
"""By what is in a trouble, what to do. The first one that fits counts."""


def remedy(trouble: str, of: str) -> str:
    """What to do about the trouble of one service: `METADATA`, `EVENTS` or `DYNAMODB`."""
    for pattern, todo in (_OF_METADATA if of == METADATA else _OF_AWS).items():
        if re.search(pattern, trouble, re.IGNORECASE):
            return todo.format(setting=_SETTINGS[of], right=_RIGHTS[of])
    return UNKNOWN
