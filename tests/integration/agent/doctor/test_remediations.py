"""A failure's remedy is that of the very error, for each error that AWS can answer."""

from __future__ import annotations

import dataclasses
import errno
import json
import socket
import ssl
from collections.abc import Callable, Iterable
from typing import Any
from unittest.mock import Mock

import pytest
from botocore.session import Session
from eip_agent.arbiter import AwsArbiterClient
from eip_agent.aws.client import AwsClock
from eip_agent.aws.errors import ErrorCode, classify_aws_error
from eip_agent.aws.http import AwsError, HttpConnection
from eip_agent.aws.imds import CredentialCache, ImdsClient
from eip_agent.tools.doctor import aws
from eip_agent.tools.doctor import node as local
from eip_agent.tools.doctor.findings import DYNAMODB, EVENTS, METADATA, UNKNOWN, Finding, remedy
from integration.agent.aws.test_client import KEYS
from integration.agent.doctor.test_node import agent_says
from support.agent.doctor_samples import SETTINGS, bad
from support.agent.fake_node import FakeNode
from support.agent.hostile import build_response
from unit.agent.test_report_fields import report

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
    status, aws_code = (int(code[5:]), "") if code.startswith("HTTP ") else (400, code)
    assert says in remedy(classify_aws_error(status, aws_code, "some message"), of)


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
        assert remedy(classify_aws_error(400, code, ""), service) != UNKNOWN


ON_GET_ITEM = (
    "User: arn:aws:sts::1:assumed-role/r/i-1 is not authorized to perform: dynamodb:GetItem"
)
DENIED, BAD_SIGNATURE = "AccessDeniedException", "InvalidSignatureException"


def read_state(node: FakeNode) -> None:
    settings = dataclasses.replace(SETTINGS, region="eu-central-1", endpoint_url=node.url)
    keyring = CredentialCache(ImdsClient(node.url), KEYS)
    AwsArbiterClient(settings, keyring, AwsClock()).get_status(consistent=True)


def remedy_for(call: Callable[[], object], service: str) -> str:
    """Return the remediation for the error that a call raises."""
    with pytest.raises(AwsError) as caught:
        call()
    return remedy(caught.value.code, service)


@pytest.mark.parametrize(
    ("aws_code", "message", "says"),
    [
        (BAD_SIGNATURE, "Signature expired: 20261129T100000Z is now earlier than", "set the clock"),
        (BAD_SIGNATURE, "Signature not yet current", "set the clock"),
        (BAD_SIGNATURE, "Credential should be scoped to a valid region", "correct `region`"),
        (DENIED, f"{ON_GET_ITEM} because no identity-based policy allows", "NodePolicy"),
        (
            DENIED,
            f"{ON_GET_ITEM} with an explicit deny in a service control policy",
            "denies dynamodb:GetItem",
        ),
        (
            DENIED,
            f"{ON_GET_ITEM} because no VPC endpoint policy allows",
            "VPC endpoint's policy allow dynamodb:GetItem",
        ),
        (DENIED, "KMS key: not authorized to perform: kms:Decrypt", "kms:Decrypt"),
        # Names that the user chose must not select the remediation.
        (DENIED, ON_GET_ITEM.replace("/r/", "/kms/"), "NodePolicy"),
        (DENIED, f"{ON_GET_ITEM} on resource: table/ExpiredToken", "NodePolicy"),
        ("ResourceNotFoundException", "Table AccessDenied not found", "correct `table`"),
    ],
)
def test_remediation_uses_the_aws_message_only_if_the_aws_code_is_ambiguous(
    node: FakeNode, aws_code: str, message: str, says: str
) -> None:
    body = json.dumps({"__type": f"com.amazon#{aws_code}", "message": message}).encode()
    node.region.rewrite_response = lambda *_: iter([build_response(400, body)])
    assert says in remedy_for(lambda: read_state(node), DYNAMODB)


@pytest.mark.parametrize(
    ("response", "says"),
    [
        (build_response(429, b""), "quota"),
        (build_response(200, b'{"Item": {}}'), "same version"),
        (build_response(200, b"<html>"), "something else than AWS"),
        (b"", "end before the answer"),
    ],
)
def test_remediation_matches_a_response_without_an_aws_code(
    node: FakeNode, response: bytes, says: str
) -> None:
    node.region.rewrite_response = lambda *_: iter([response])
    assert says in remedy_for(lambda: read_state(node), DYNAMODB)


def test_remediation_matches_the_error_of_a_rejected_eventbridge_entry(node: FakeNode) -> None:
    node.region.behavior = "reject"
    settings = dataclasses.replace(SETTINGS, region="eu-central-1", endpoint_url=node.url)
    exchange = AwsArbiterClient(settings, CredentialCache(ImdsClient(node.url), KEYS), AwsClock())
    assert "AWS Health" in remedy_for(lambda: exchange.put_report("source", report()), EVENTS)


def certificate_error(verify_code: int) -> ssl.SSLError:
    error = ssl.SSLCertVerificationError(1, "certificate verify failed")
    error.verify_code = verify_code
    return error


@pytest.mark.parametrize(
    ("of", "error", "says"),
    [
        (EVENTS, socket.gaierror(socket.EAI_NONAME, "x"), "enableDnsSupport"),
        (EVENTS, OSError(errno.ENETUNREACH, "x"), "give the subnet a route"),
        (EVENTS, OSError(errno.EHOSTUNREACH, "x"), "give the subnet a route"),
        (EVENTS, OSError(errno.ECONNREFUSED, "x"), "refused, not lost"),
        (EVENTS, TimeoutError(), "security groups let"),
        (EVENTS, certificate_error(20), "ca-certificates"),
        (EVENTS, certificate_error(9), "set the clock"),
        (EVENTS, certificate_error(62), "correct `endpoint_url`"),
        (EVENTS, ssl.SSLError(1, "wrong version number"), "something else"),
        (METADATA, OSError(errno.ECONNREFUSED, "x"), "HttpEndpoint"),
        (METADATA, TimeoutError(), "HttpEndpoint"),
    ],
)
def test_remediation_matches_the_error_of_a_failed_connection(
    monkeypatch: pytest.MonkeyPatch, of: str, error: OSError, says: str
) -> None:
    monkeypatch.setattr(HttpConnection, "_open", Mock(side_effect=error))
    channel = HttpConnection("http://127.0.0.1:1", 1.0, 1.0)
    assert says in remedy_for(lambda: channel.request("GET", "/", None, {}), of)


@pytest.mark.parametrize(
    ("kind", "says"), [("timeout", "security group"), ("credentials", "metadata service")]
)
def test_remediation_follows_the_kind_if_there_is_no_specific_code(kind: str, says: str) -> None:
    assert says in remedy(AwsError(kind, "x").code, EVENTS)


@pytest.mark.parametrize(
    ("path", "response", "says"),
    [
        ("credentials/", (404, ""), "attach an instance profile"),
        ("credentials/node", (200, "{}"), "still exist"),
        ("credentials/node", (200, '{"Code": "InstanceProfileNotFound"}'), "attach an instance"),
        ("credentials/node", (200, '{"Code": "AssumeRoleUnauthorizedAccess"}'), "sts:AssumeRole"),
        ("document", (403, ""), "--http-endpoint enabled"),
        ("document", (400, ""), "`metadata_endpoint`"),
        ("document", (401, ""), "`metadata_endpoint`"),
        ("document", (404, ""), "`metadata_endpoint`"),
        ("document", (503, ""), "it throttles"),
        ("document", (500, ""), "stop and start"),
        ("document", (200, "<html>"), "`metadata_endpoint`"),
        ("document", None, "HopLimit to 2"),
    ],
)
def test_remediation_matches_the_imds_response(
    node: FakeNode, path: str, response: tuple[int, str] | None, says: str
) -> None:
    node.region.metadata_faults = {path: response}
    service = ImdsClient(node.url)
    call = service.identity if path == "document" else service.credentials
    assert says in remedy_for(call, METADATA)


def test_remediation_is_generic_for_a_code_of_another_version() -> None:
    assert remedy("added_later", EVENTS) == UNKNOWN


def todo(findings: Iterable[Finding]) -> str:
    """The one thing to do."""
    (only,) = [finding.todo for finding in findings if finding.level == "failure"]
    return only


def test_what_the_running_agent_met_has_the_same_remedy() -> None:
    for says, call, code in (
        ("correct `bus`", "publishing", "not_found"),
        ("have the keys renewed", "state_reads", "credentials_expired"),
        ("enableDnsSupport", "publishing", "dns"),
    ):
        assert says in todo(local.check_agent(agent_says(error_codes={call: code})))


def test_what_the_doctor_meets_itself_has_the_same_remedy(monkeypatch: pytest.MonkeyPatch) -> None:
    def refused(_self: AwsArbiterClient, **_: Any) -> None:
        raise AwsError("refused", "x", ErrorCode.CLOCK_SKEW)

    monkeypatch.setattr(AwsArbiterClient, "get_status", refused)
    findings: list[Finding] = []
    keyring = CredentialCache(ImdsClient("http://127.0.0.1:1"), None)
    assert aws._read_table(findings, SETTINGS, keyring) is None  # noqa: SLF001
    assert todo(findings).startswith("set the clock")


def test_a_role_without_keys_leaves_the_metadata_service_well(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    def no_role(_self: ImdsClient) -> None:
        raise AwsError("credentials", "this instance has no IAM role")

    monkeypatch.setattr(ImdsClient, "credentials", no_role)
    settings = dataclasses.replace(SETTINGS, metadata_endpoint=node.url)
    findings = aws.examine(settings, None, {})
    levels = {f.check: f.level for f in findings}
    assert (levels["Metadata service"], levels["Credentials"]) == ("ok", "failure")
    assert [f.check for f in findings].count("Metadata service") == 1


def test_why_the_role_gives_no_keys_is_kept(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    said = '{"Code": "AssumeRoleUnauthorizedAccess", "Message": "EC2 cannot assume the role."}'
    service = ImdsClient(node.url)
    monkeypatch.setattr(
        "eip_agent.aws.imds._Session.get",
        lambda _self, path, **_: "role" if path.endswith("credentials/") else said,
    )
    with pytest.raises(AwsError) as caught:
        service.credentials()
    assert "AssumeRoleUnauthorizedAccess EC2 cannot assume the role." in str(caught.value)
    assert "sts:AssumeRole" in remedy(caught.value.code, METADATA)


def test_which_proxy_counts_is_told() -> None:
    assert aws.judge_proxies({"no_proxy": "x"}, "") == []
    (found,) = aws.judge_proxies({"HTTPS_PROXY": "http://proxy:3128"}, "")
    assert (found.level, bad([found])) == ("note", [])
    assert "HTTPS_PROXY is set, and the agent does not look at it" in found.found
    (found,) = aws.judge_proxies({}, "http://proxy:3128")
    assert "http://proxy:3128 is asked" in found.found
