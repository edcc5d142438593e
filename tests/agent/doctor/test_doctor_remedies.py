"""A failure's remedy is that of the very error, for each error that AWS can answer."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable
from typing import Any

import pytest
from agent.doctor.doctor_samples import SETTINGS, bad
from agent.doctor.test_doctor_node import agent_says
from agent.fakes import FakeNode
from botocore.session import Session
from eip_agent.calls.channel import ExchangeError
from eip_agent.calls.exchange import Exchange
from eip_agent.doctor import local, region
from eip_agent.doctor.finding import Finding
from eip_agent.doctor.remedies import DYNAMODB, EVENTS, METADATA, UNKNOWN, remedy
from eip_agent.observe.metadata import Keyring, MetadataService

COMMON = {
    "AccessDeniedException": "NodePolicy",
    "AccessDenied": "NodePolicy",
    "NotAuthorized": "NodePolicy",
    "UnauthorizedOperation": "NodePolicy",
    "ExpiredTokenException": "have the keys renewed",
    "ExpiredToken": "have the keys renewed",
    "RequestExpired": "set the clock",
    "RequestTimeTooSkewed": "set the clock",
    "IncompleteSignature": "secret key",
    "IncompleteSignatureException": "secret key",
    "InvalidSignatureException": "secret key",
    "SignatureDoesNotMatch": "secret key",
    "MissingAuthenticationToken": "secret key",
    "MissingAuthenticationTokenException": "secret key",
    "UnrecognizedClientException": "keys that this region knows",
    "InvalidClientTokenId": "keys that this region knows",
    "OptInRequired": "enable the region",
    "ThrottlingException": "quota",
    "Throttling": "quota",
    "TooManyRequestsException": "quota",
    "InternalFailure": "AWS Health",
    "InternalServerError": "AWS Health",
    "ServiceUnavailable": "AWS Health",
    "ServiceUnavailableException": "AWS Health",
    "ValidationError": "upgrade the agent",
    "ValidationException": "upgrade the agent",
    "SerializationException": "upgrade the agent",
    "UnknownOperationException": "upgrade the agent",
    "InvalidAction": "upgrade the agent",
    "HTTP 200": "something else than AWS",
    "HTTP 302": "something else than AWS",
    "HTTP 403": "something else than AWS",
    "HTTP 407": "without a password",
    "HTTP 503": "AWS Health",
}
"""Of every AWS service: its API reference's common errors, and answers that are not AWS's."""

OF_EVENTS = {
    "InternalException": "AWS Health",
    "ResourceNotFoundException": "`bus`",
    "InvalidAccountIdException": "`bus`",
    "InvalidArgument": "`bus`",
    "MalformedDetail": "upgrade the agent",
    "RedactionFailure": "upgrade the agent",
    "NotAuthorizedForSourceException": "NodePolicy",
    "NotAuthorizedForDetailTypeException": "NodePolicy",
}
OF_DYNAMODB = {
    "ResourceNotFoundException": "`table`",
    "ProvisionedThroughputExceededException": "quota",
    "RequestLimitExceeded": "quota",
    "InternalServerError": "AWS Health",
}


@pytest.mark.parametrize(
    ("of", "code", "says"),
    [
        *((of, *row) for of in (EVENTS, DYNAMODB) for row in COMMON.items()),
        *((EVENTS, *row) for row in OF_EVENTS.items()),
        *((DYNAMODB, *row) for row in OF_DYNAMODB.items()),
    ],
)
def test_each_error_code_has_its_remedy(of: str, code: str, says: str) -> None:
    assert says in remedy(f"refused: {code} some message", of)
    assert says in remedy(f"refused: EventBridge did not take the entry: {code} x", of)


@pytest.mark.parametrize(
    ("service", "operation", "known"),
    [("events", "PutEvents", OF_EVENTS), ("dynamodb", "GetItem", OF_DYNAMODB)],
)
def test_no_error_of_the_services_own_models_is_left_out(
    service: str, operation: str, known: dict[str, str]
) -> None:
    model = Session().get_service_model(service).operation_model(operation)
    for shape in model.error_shapes:
        code = shape.metadata.get("error", {}).get("code") or shape.name
        assert code in {**COMMON, **known}, f"{code} needs a row here"
        assert remedy(f"refused: {code}", service) != UNKNOWN


UNTRUSTED = "tls: x: [SSL: CERTIFICATE_VERIFY_FAILED] certificate verify failed"
ON_GET_ITEM = (
    "User: arn:aws:sts::1:assumed-role/r/i-1 is not authorized to perform: dynamodb:GetItem"
)


@pytest.mark.parametrize(
    ("of", "trouble", "says"),
    [
        # A signature that is minutes off has the same code as a wrong key.
        (
            DYNAMODB,
            (
                "refused: InvalidSignatureException Signature expired: 20261129T100000Z is now"
                " earlier than 20261129T101000Z"
            ),
            "set the clock",
        ),
        (EVENTS, "refused: InvalidSignatureException Signature not yet current", "set the clock"),
        (
            EVENTS,
            "refused: InvalidSignatureException Credential should be scoped to a valid region",
            "correct `region`",
        ),
        (
            EVENTS,
            (
                "refused: UnrecognizedClientException The security token included in the request is"
                " invalid."
            ),
            "keys that this region knows",
        ),
        (
            EVENTS,
            "refused: ExpiredTokenException The security token included in the request is expired",
            "have the keys renewed",
        ),
        (
            DYNAMODB,
            f"refused: AccessDeniedException {ON_GET_ITEM} because no identity-based policy allows",
            "NodePolicy",
        ),
        (
            DYNAMODB,
            (
                f"refused: AccessDeniedException {ON_GET_ITEM} with an explicit deny in a service"
                " control policy"
            ),
            "denies dynamodb:GetItem",
        ),
        (
            DYNAMODB,
            f"refused: AccessDeniedException {ON_GET_ITEM} because no VPC endpoint policy allows",
            "VPC endpoint's policy allow dynamodb:GetItem",
        ),
        (
            DYNAMODB,
            "refused: AccessDeniedException KMS key: not authorized to perform: kms:Decrypt",
            "kms:Decrypt",
        ),
        (DYNAMODB, "http: the state item cannot be read (KeyError: 'v')", "same version"),
        (EVENTS, "throttled: HTTP 429", "quota"),
        (EVENTS, "credentials: the metadata service has given none so far", "metadata service"),
        (EVENTS, "dns: events.x: Name or service not known", "enableDnsSupport"),
        (EVENTS, "connect: events.x: Network is unreachable", "give the subnet a route"),
        (EVENTS, "connect: events.x: No route to host", "give the subnet a route"),
        (EVENTS, "connect: events.x: Connection refused", "refused, not lost"),
        (EVENTS, "connect: events.x took no connection within 0.5 s", "security groups let"),
        (EVENTS, "timeout: events.x did not answer within 1.5 s", "security group"),
        (EVENTS, "connection: Connection reset by peer", "end before the answer"),
        (
            EVENTS,
            (f"{UNTRUSTED}: unable to get local issuer certificate (_ssl.c:992)"),
            "ca-certificates",
        ),
        (
            EVENTS,
            (f"{UNTRUSTED}: certificate is not yet valid (_ssl.c:992)"),
            "set the clock",
        ),
        (
            EVENTS,
            (f"{UNTRUSTED}: Hostname mismatch, certificate is not valid for 'x'. (_ssl.c:992)"),
            "correct `endpoint_url`",
        ),
        (EVENTS, "tls: x: [SSL: WRONG_VERSION_NUMBER] wrong version number", "something else"),
        (METADATA, "credentials: this instance has no IAM role", "attach an instance profile"),
        (METADATA, "credentials: role 'r' has no usable keys", "still exist"),
        (
            METADATA,
            "credentials: role 'r' gives no keys: AssumeRoleUnauthorizedAccess EC2 cannot assume",
            "sts:AssumeRole",
        ),
        (METADATA, "http: the metadata service gives no token (403)", "--http-endpoint enabled"),
        (METADATA, "http: the metadata service gives no token (400)", "`metadata_endpoint`"),
        (METADATA, "http: the metadata service answers 401 to x", "`metadata_endpoint`"),
        (METADATA, "http: the metadata service answers 404 to x", "`metadata_endpoint`"),
        (METADATA, "http: the metadata service answers 503 to x", "it throttles"),
        (METADATA, "http: the metadata service answers 500 to x", "stop and start"),
        (METADATA, "http: the identity document cannot be read", "`metadata_endpoint`"),
        (METADATA, "timeout: 169.254.169.254 did not answer within 1 s", "HopLimit to 2"),
        (METADATA, "connect: 169.254.169.254: Connection refused", "HttpEndpoint"),
        (METADATA, "connect: 169.254.169.254 took no connection within 1 s", "HttpEndpoint"),
    ],
)
def test_where_the_code_does_not_tell_the_message_does(of: str, trouble: str, says: str) -> None:
    assert says in remedy(trouble, of)


def todo(findings: Iterable[Finding]) -> str:
    """The one thing to do."""
    (only,) = [finding.todo for finding in findings if finding.level == "failure"]
    return only


def test_what_the_running_agent_met_has_the_same_remedy() -> None:
    for says, changes in (
        ("correct `bus`", {"publishing": "refused: ResourceNotFoundException x"}),
        ("have the keys renewed", {"reading": "refused: ExpiredTokenException x"}),
        ("enableDnsSupport", {"publishing": "dns: x", "reports_sent": 0}),
    ):
        assert says in todo(local.check_agent(agent_says(**changes)))


def test_what_the_doctor_meets_itself_has_the_same_remedy(monkeypatch: pytest.MonkeyPatch) -> None:
    def refused(_self: Exchange, **_: Any) -> None:
        raise ExchangeError("refused", "InvalidSignatureException Signature expired: x")

    monkeypatch.setattr(Exchange, "get_status", refused)
    findings: list[Finding] = []
    keyring = Keyring(MetadataService("http://127.0.0.1:1"), None)
    assert region._read_table(findings, SETTINGS, keyring) is None  # noqa: SLF001
    assert todo(findings).startswith("set the clock")


def test_a_role_without_keys_leaves_the_metadata_service_well(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    def no_role(_self: MetadataService) -> None:
        raise ExchangeError("credentials", "this instance has no IAM role")

    monkeypatch.setattr(MetadataService, "credentials", no_role)
    settings = dataclasses.replace(SETTINGS, metadata_endpoint=node.url)
    findings = region.examine(settings, None, {})
    levels = {f.check: f.level for f in findings}
    assert (levels["Metadata service"], levels["Credentials"]) == ("ok", "failure")
    assert [f.check for f in findings].count("Metadata service") == 1


def test_why_the_role_gives_no_keys_is_kept(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    said = '{"Code": "AssumeRoleUnauthorizedAccess", "Message": "EC2 cannot assume the role."}'
    service = MetadataService(node.url)
    monkeypatch.setattr(
        "eip_agent.observe.metadata._Session.get",
        lambda _self, path, **_: "role" if path.endswith("credentials/") else said,
    )
    with pytest.raises(ExchangeError) as caught:
        service.credentials()
    assert "AssumeRoleUnauthorizedAccess EC2 cannot assume the role." in str(caught.value)
    assert "sts:AssumeRole" in remedy(str(caught.value), METADATA)


def test_which_proxy_counts_is_told() -> None:
    assert region.judge_proxies({"no_proxy": "x"}, "") == []
    (found,) = region.judge_proxies({"HTTPS_PROXY": "http://proxy:3128"}, "")
    assert (found.level, bad([found])) == ("note", [])
    assert "HTTPS_PROXY is set, and the agent does not look at it" in found.found
    (found,) = region.judge_proxies({}, "http://proxy:3128")
    assert "http://proxy:3128 is asked" in found.found
