"""The agent works behind a proxy that inspects TLS, and still verifies the certificate."""

from __future__ import annotations

import os
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from unittest import mock

import pytest
from eip_agent.aws import client, http, tls
from eip_agent.aws.http import AwsError, HttpConnection
from eip_agent.config import build_settings

from tests.support.agent.inspecting_proxy import InspectingProxy, create_certificates
from tests.support.config_files import CLEAN

pytestmark = pytest.mark.slow


@pytest.fixture
def proxy(tmp_path):
    create_certificates(tmp_path)
    server = InspectingProxy(tmp_path)
    threading.Thread(target=server.serve, daemon=True).start()
    tls.load_trust.cache_clear()
    yield server
    server.listener.shutdown(socket.SHUT_RDWR)
    tls.load_trust.cache_clear()


def call(proxy, host="localhost", *, is_transparent=False, **environ) -> AwsError:
    """Make a call with the agent's own timeouts. The proxy's error proves that it has arrived."""
    text = CLEAN + f"region = eu-central-1\nendpoint_url = https://{host}:{proxy.port}\n"
    text += "" if is_transparent else f"proxy = http://127.0.0.1:{proxy.port}\n"
    environ = {name: str(value) for name, value in environ.items()}
    settings = build_settings("file", text.encode(), environ)
    credentials = SimpleNamespace(current=lambda: client.Credentials("key", "secret"))
    service = client.ServiceClient("dynamodb", "1.0", settings, credentials, client.AwsClock())
    with mock.patch.dict(os.environ, environ), pytest.raises(AwsError) as caught:
        service.call("DynamoDB_20120810.ListTables", {})
    return caught.value


@pytest.mark.parametrize("name", ["AWS_CA_BUNDLE", "EIP_AGENT_CA_BUNDLE"])
def test_ca_in_the_bundle_is_trusted(proxy, tmp_path, name):
    assert call(proxy, **{name: tmp_path / "ca.pem"}).code == "InspectedException"


@pytest.mark.parametrize("bundle", ["", "missing.pem", "leaf.key", "other/ca.pem"])
def test_system_ca_without_key_usage_is_trusted_with_any_bundle(
    proxy, tmp_path, monkeypatch, bundle
):
    (tmp_path / "other").mkdir()
    create_certificates(tmp_path / "other")
    # Two CAs with the same name would hide each other.
    (tmp_path / "other/ca.pem").write_bytes((tmp_path / "other/leaf.pem").read_bytes())
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    monkeypatch.chdir(tmp_path)
    assert call(proxy, AWS_CA_BUNDLE=bundle).code == "InspectedException"


@pytest.mark.parametrize(
    ("host", "bundle", "cause"),
    [
        ("localhost", "", "CA is not trusted; if a proxy inspects TLS, set ca_bundle"),
        ("localhost", "missing.pem", "cannot read ca_bundle"),
        ("localhost", "leaf.key", "is not a PEM file with certificates"),
        ("127.0.0.1", "ca.pem", "mismatch"),
    ],
)
def test_unverified_certificate_is_refused(proxy, tmp_path, host, bundle, cause):
    error = call(proxy, host, AWS_CA_BUNDLE=bundle and tmp_path / bundle)
    assert (error.kind, cause in str(error)) == ("tls", True), error


@pytest.mark.parametrize("is_transparent", [False, True])
def test_handshake_may_take_longer_than_connecting(proxy, tmp_path, is_transparent):
    proxy.delays = [0.7]
    error = call(proxy, is_transparent=is_transparent, AWS_CA_BUNDLE=tmp_path / "ca.pem")
    assert error.code == "InspectedException"


def test_handshake_that_hangs_is_given_up(proxy, tmp_path):
    proxy.delays = [60]
    assert "handshake has timed out" in str(call(proxy, AWS_CA_BUNDLE=tmp_path / "ca.pem"))


def test_move_of_the_ip_interrupts_a_handshake(proxy, tmp_path, monkeypatch):
    monkeypatch.setattr(http, "_HANDSHAKE_SECONDS", 40)
    proxy.delays, url = [60, 0], f"https://localhost:{proxy.port}"
    connection = HttpConnection(url, 10, 10, socket.AF_INET, ca_bundle=str(tmp_path / "ca.pem"))
    with ThreadPoolExecutor() as pool:
        response = pool.submit(connection.request, "GET", "/", None, {})
        assert proxy.has_hello.wait(20)
        connection.close_ipv4_connections()
        assert response.result(20)[0] == 400
