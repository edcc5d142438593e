"""Each error that AWS can return gets a remediation that is specific to that error."""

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
from eip_agent.arbiter_client import AwsArbiterClient
from eip_agent.aws.client import AwsClock
from eip_agent.aws.errors import ErrorCode, classify_aws_error
from eip_agent.aws.http import AwsError, HttpConnection
from eip_agent.aws.imds import CredentialCache, ImdsClient
from eip_agent.tools.doctor import aws
from eip_agent.tools.doctor import node as node_checks
from eip_agent.tools.doctor.findings import (
    DYNAMODB,
    EVENTS,
    METADATA,
    READ_AGENT_LOG,
    Finding,
    get_remediation,
)

from tests.support.agent.builders import report
from tests.support.agent.doctor_samples import SETTINGS, build_agent_status, list_problems
from tests.support.agent.fake_node import KEYS, FakeNode
from tests.support.agent.hostile import build_response

COMMON_ERRORS = {
    "AccessDeniedException": "NodePolicy",
    "AccessDenied": "NodePolicy",
    "NotAuthorized": "NodePolicy",
    "UnauthorizedOperation": "NodePolicy",
    "ExpiredTokenException": "renew its credentials",
    "ExpiredToken": "renew its credentials",
    "RequestExpired": "Synchronize the clock",
    "RequestTimeTooSkewed": "Synchronize the clock",
    "IncompleteSignature": "secret key",
    "IncompleteSignatureException": "secret key",
    "InvalidSignatureException": "secret key",
    "SignatureDoesNotMatch": "secret key",
    "MissingAuthenticationToken": "secret key",
    "MissingAuthenticationTokenException": "secret key",
    "UnrecognizedClientException": "valid in this region",
    "InvalidClientTokenId": "valid in this region",
    "OptInRequired": "Enable the region",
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
    "HTTP 200": "did not come from AWS",
    "HTTP 302": "did not come from AWS",
    "HTTP 403": "did not come from AWS",
    "HTTP 407": "without a password",
    "HTTP 503": "AWS Health",
}
"""The common errors in every AWS API reference, and HTTP responses without an AWS error code."""

EVENTS_ERRORS = {
    "InternalException": "AWS Health",
    "ResourceNotFoundException": "`bus`",
    "InvalidAccountIdException": "`bus`",
    "InvalidArgument": "`bus`",
    "MalformedDetail": "upgrade the agent",
    "RedactionFailure": "upgrade the agent",
    "NotAuthorizedForSourceException": "NodePolicy",
    "NotAuthorizedForDetailTypeException": "NodePolicy",
}
DYNAMODB_ERRORS = {
    "ResourceNotFoundException": "`table`",
    "ProvisionedThroughputExceededException": "quota",
    "RequestLimitExceeded": "quota",
    "InternalServerError": "AWS Health",
}


@pytest.mark.parametrize(
    ("service", "code", "expected"),
    [
        *((service, *row) for service in (EVENTS, DYNAMODB) for row in COMMON_ERRORS.items()),
        *((EVENTS, *row) for row in EVENTS_ERRORS.items()),
        *((DYNAMODB, *row) for row in DYNAMODB_ERRORS.items()),
    ],
)
def test_each_aws_error_code_has_a_specific_remediation(
    service: str, code: str, expected: str
) -> None:
    status, aws_code = (int(code[5:]), "") if code.startswith("HTTP ") else (400, code)
    assert expected in get_remediation(
        classify_aws_error(status, aws_code, "some message"), service
    )


@pytest.mark.parametrize(
    ("service", "operation", "known"),
    [("events", "PutEvents", EVENTS_ERRORS), ("dynamodb", "GetItem", DYNAMODB_ERRORS)],
)
def test_every_error_in_the_botocore_model_has_a_remediation(
    service: str, operation: str, known: dict[str, str]
) -> None:
    model = Session().get_service_model(service).operation_model(operation)
    for shape in model.error_shapes:
        code = shape.metadata.get("error", {}).get("code") or shape.name
        assert code in {**COMMON_ERRORS, **known}, f"{code} needs a row here"
        assert get_remediation(classify_aws_error(400, code, ""), service) != READ_AGENT_LOG


ON_GET_ITEM = (
    "User: arn:aws:sts::1:assumed-role/r/i-1 is not authorized to perform: dynamodb:GetItem"
)
DENIED, BAD_SIGNATURE = "AccessDeniedException", "InvalidSignatureException"


def read_state(node: FakeNode) -> None:
    settings = dataclasses.replace(SETTINGS, region="eu-central-1", endpoint_url=node.url)
    credential_cache = CredentialCache(ImdsClient(node.url), KEYS)
    AwsArbiterClient(settings, credential_cache, AwsClock()).get_status(consistent=True)


def get_call_remediation(call: Callable[[], object], service: str) -> str:
    """Return the remediation for the error that a call raises."""
    with pytest.raises(AwsError) as caught:
        call()
    return get_remediation(caught.value.code, service)


@pytest.mark.parametrize(
    ("aws_code", "message", "expected"),
    [
        (
            BAD_SIGNATURE,
            "Signature expired: 20261129T100000Z is now earlier than",
            "Synchronize the clock",
        ),
        (BAD_SIGNATURE, "Signature not yet current", "Synchronize the clock"),
        (BAD_SIGNATURE, "Credential should be scoped to a valid region", "Set `region`"),
        (DENIED, f"{ON_GET_ITEM} because no identity-based policy allows", "NodePolicy"),
        (
            DENIED,
            f"{ON_GET_ITEM} with an explicit deny in a service control policy",
            "denies dynamodb:GetItem",
        ),
        (
            DENIED,
            f"{ON_GET_ITEM} because no VPC endpoint policy allows",
            "Allow dynamodb:GetItem in the VPC endpoint policy",
        ),
        (DENIED, "KMS key: not authorized to perform: kms:Decrypt", "kms:Decrypt"),
        # Names that the user chose must not select the remediation.
        (DENIED, ON_GET_ITEM.replace("/r/", "/kms/"), "NodePolicy"),
        (DENIED, f"{ON_GET_ITEM} on resource: table/ExpiredToken", "NodePolicy"),
        ("ResourceNotFoundException", "Table AccessDenied not found", "Set `table`"),
    ],
)
def test_remediation_uses_the_aws_message_only_if_the_aws_code_is_ambiguous(
    node: FakeNode, aws_code: str, message: str, expected: str
) -> None:
    body = json.dumps({"__type": f"com.amazon#{aws_code}", "message": message}).encode()
    node.region.rewrite_response = lambda *_: iter([build_response(400, body)])
    assert expected in get_call_remediation(lambda: read_state(node), DYNAMODB)


@pytest.mark.parametrize(
    ("response", "expected"),
    [
        (build_response(429, b""), "quota"),
        (build_response(200, b'{"Item": {}}'), "same release"),
        (build_response(200, b"<html>"), "did not come from AWS"),
        (b"", "closes connections early"),
    ],
)
def test_remediation_matches_a_response_without_an_aws_code(
    node: FakeNode, response: bytes, expected: str
) -> None:
    node.region.rewrite_response = lambda *_: iter([response])
    assert expected in get_call_remediation(lambda: read_state(node), DYNAMODB)


def test_remediation_matches_the_error_of_a_rejected_eventbridge_entry(node: FakeNode) -> None:
    node.region.behavior = "reject"
    settings = dataclasses.replace(SETTINGS, region="eu-central-1", endpoint_url=node.url)
    client = AwsArbiterClient(settings, CredentialCache(ImdsClient(node.url), KEYS), AwsClock())
    assert "AWS Health" in get_call_remediation(
        lambda: client.put_report("source", report()), EVENTS
    )


def certificate_error(verify_code: int) -> ssl.SSLError:
    error = ssl.SSLCertVerificationError(1, "certificate verify failed")
    error.verify_code = verify_code
    return error


@pytest.mark.parametrize(
    ("service", "error", "expected"),
    [
        (EVENTS, socket.gaierror(socket.EAI_NONAME, "x"), "enableDnsSupport"),
        (EVENTS, OSError(errno.ENETUNREACH, "x"), "Give the subnet a route"),
        (EVENTS, OSError(errno.EHOSTUNREACH, "x"), "Give the subnet a route"),
        (EVENTS, OSError(errno.ECONNREFUSED, "x"), "rejects the connection"),
        (EVENTS, TimeoutError(), "security groups allow"),
        (EVENTS, certificate_error(20), "ca-certificates"),
        (EVENTS, certificate_error(9), "Synchronize the clock"),
        (EVENTS, certificate_error(62), "Correct `endpoint_url`"),
        (EVENTS, ssl.SSLError(1, "wrong version number"), "did not come from AWS"),
        (METADATA, OSError(errno.ECONNREFUSED, "x"), "HttpEndpoint"),
        (METADATA, TimeoutError(), "HttpEndpoint"),
    ],
)
def test_remediation_matches_the_error_of_a_failed_connection(
    monkeypatch: pytest.MonkeyPatch, service: str, error: OSError, expected: str
) -> None:
    monkeypatch.setattr(HttpConnection, "_open", Mock(side_effect=error))
    connection = HttpConnection("http://127.0.0.1:1", 1.0, 1.0)
    assert expected in get_call_remediation(
        lambda: connection.request("GET", "/", None, {}), service
    )


@pytest.mark.parametrize(
    ("kind", "expected"), [("timeout", "security group"), ("credentials", "metadata service")]
)
def test_remediation_follows_the_kind_if_there_is_no_specific_code(
    kind: str, expected: str
) -> None:
    assert expected in get_remediation(AwsError(kind, "x").code, EVENTS)


@pytest.mark.parametrize(
    ("path", "response", "expected"),
    [
        ("credentials/", (404, ""), "Attach an instance profile"),
        ("credentials/node", (200, "{}"), "still exist"),
        ("credentials/node", (200, '{"Code": "InstanceProfileNotFound"}'), "Attach an instance"),
        ("credentials/node", (200, '{"Code": "AssumeRoleUnauthorizedAccess"}'), "sts:AssumeRole"),
        ("document", (403, ""), "--http-endpoint enabled"),
        ("document", (400, ""), "`metadata_endpoint`"),
        ("document", (401, ""), "`metadata_endpoint`"),
        ("document", (404, ""), "`metadata_endpoint`"),
        ("document", (503, ""), "request limit"),
        ("document", (500, ""), "stop and start"),
        ("document", (200, "<html>"), "`metadata_endpoint`"),
        ("document", None, "HopLimit to 2"),
    ],
)
def test_remediation_matches_the_imds_response(
    node: FakeNode, path: str, response: tuple[int, str] | None, expected: str
) -> None:
    node.region.metadata_faults = {path: response}
    service = ImdsClient(node.url)
    call = service.identity if path == "document" else service.credentials
    assert expected in get_call_remediation(call, METADATA)


def test_remediation_is_generic_for_a_code_without_specific_advice() -> None:
    assert get_remediation("unreadable", EVENTS) == READ_AGENT_LOG


def get_only_remediation(findings: Iterable[Finding]) -> str:
    """Return the remediation of the only failure."""
    (remediation,) = [finding.remediation for finding in findings if finding.level == "failure"]
    return remediation


def test_errors_of_the_running_agent_get_the_matching_remediation() -> None:
    for expected, call, code in (
        ("Set `bus`", "publishing", "not_found"),
        ("renew its credentials", "state_reads", "credentials_expired"),
        ("enableDnsSupport", "publishing", "dns"),
    ):
        assert expected in get_only_remediation(
            node_checks.check_agent(build_agent_status(error_codes={call: code}))
        )


def test_failed_table_read_gets_the_matching_remediation(monkeypatch: pytest.MonkeyPatch) -> None:
    def raise_clock_skew(_self: AwsArbiterClient, **_: Any) -> None:
        raise AwsError("refused", "x", ErrorCode.CLOCK_SKEW)

    monkeypatch.setattr(AwsArbiterClient, "get_status", raise_clock_skew)
    credential_cache = CredentialCache(ImdsClient("http://127.0.0.1:1"), None)
    status, findings = aws._check_table(SETTINGS, credential_cache)  # noqa: SLF001
    assert status is None
    assert get_only_remediation(findings).startswith("Synchronize the clock")


def test_imds_check_passes_when_only_the_credentials_are_missing(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    def no_role(_self: ImdsClient) -> None:
        raise AwsError("credentials", "this instance has no IAM role")

    monkeypatch.setattr(ImdsClient, "credentials", no_role)
    settings = dataclasses.replace(SETTINGS, metadata_endpoint=node.url)
    # This separate check has the same name, and its finding depends on who runs the test.
    monkeypatch.setattr(aws, "_check_unprivileged_imds_access", lambda _endpoint: ())
    findings = aws.check_aws(settings, None, {})
    levels = {finding.check: finding.level for finding in findings}
    assert (levels["Metadata service"], levels["Credentials"]) == ("ok", "failure")
    assert "Metadata service" not in {
        f.check for f in findings if f.level in ("warning", "failure")
    }
    assert [finding.check for finding in findings].count("Metadata service") == 1


def test_credentials_error_keeps_the_reason_from_imds(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    body = '{"Code": "AssumeRoleUnauthorizedAccess", "Message": "EC2 cannot assume the role."}'
    service = ImdsClient(node.url)
    monkeypatch.setattr(
        "eip_agent.aws.imds._Session.get",
        lambda _self, path, **_: "role" if path.endswith("credentials/") else body,
    )
    with pytest.raises(AwsError) as caught:
        service.credentials()
    assert "AssumeRoleUnauthorizedAccess EC2 cannot assume the role." in str(caught.value)
    assert "sts:AssumeRole" in get_remediation(caught.value.code, METADATA)


def test_proxy_check_reports_the_setting_and_ignored_variables() -> None:
    assert aws.check_proxy({"no_proxy": "x"}, "") == []
    (finding,) = aws.check_proxy({"HTTPS_PROXY": "http://proxy:3128"}, "")
    assert (finding.level, list_problems([finding])) == ("note", [])
    assert "the agent ignores HTTPS_PROXY" in finding.message
    (finding,) = aws.check_proxy({}, "http://proxy:3128")
    assert "requests use http://proxy:3128" in finding.message
