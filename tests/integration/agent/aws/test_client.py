"""Request signing, the classification of connection errors, and the AWS clock."""

from __future__ import annotations

import json
import socket
import time
from unittest import mock

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials as BotoCredentials
from eip_agent.aws.client import AwsClock, Credentials, sign_request
from eip_agent.aws.http import AwsError, HttpConnection

from tests.support.agent.fake_node import KEYS


@pytest.mark.parametrize("token", [None, "token+/="])
def test_signature_matches_botocore(token: str | None) -> None:
    body = json.dumps({"a": "ü"}).encode()
    headers = {
        "content-type": "application/x-amz-json-1.1",
        "host": "events.eu-central-1.amazonaws.com",
        "x-amz-target": "AWSEvents.PutEvents",
    }
    now = time.time()
    credentials = Credentials(KEYS.access_key, KEYS.secret_key, token)
    signed_headers = sign_request(credentials, ("eu-central-1", "events"), headers, body, now)
    url = "https://events.eu-central-1.amazonaws.com/"
    request = AWSRequest("POST", url, headers=dict(headers), data=body)
    signer = SigV4Auth(
        BotoCredentials("AKIDEXAMPLE", credentials.secret_key, token), "events", "eu-central-1"
    )
    timestamp = signed_headers["x-amz-date"]
    request.context["timestamp"] = timestamp
    if token:
        request.headers["X-Amz-Security-Token"] = token
    request.headers["X-Amz-Date"] = timestamp
    text = signer.string_to_sign(request, signer.canonical_request(request))
    assert signed_headers["authorization"].endswith(f"Signature={signer.signature(text, request)}")


def test_dns_failure_and_refused_connection_have_different_error_kinds() -> None:
    # A real lookup would send a query to the developer's resolver.
    no_such_host = socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    with (
        mock.patch("socket.getaddrinfo", side_effect=no_such_host),
        pytest.raises(AwsError) as unresolved,
    ):
        HttpConnection("http://no-such-host.invalid", 0.5, 0.5).request("GET", "/", None, {})
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{unused.getsockname()[1]}"
        with pytest.raises(AwsError) as refused:
            HttpConnection(url, 0.5, 0.5).request("GET", "/", None, {})
    assert (unresolved.value.kind, refused.value.kind) == ("dns", "connect")


def test_clock_follows_the_last_valid_date_header(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = AwsClock()
    assert abs(clock.now_ms() - time.time() * 1000) < 2_000
    monkeypatch.setattr("eip_agent.aws.client.time.time", lambda: 0.0)
    clock.synchronize("Sun, 22 Nov 2026 13:00:00 GMT")
    assert 0 <= clock.now_ms() - 1_795_352_400_000 < 2_000
    clock.synchronize("no date")
    assert 0 <= clock.now_ms() - 1_795_352_400_000 < 2_000
