"""Endpoint selection, fallback between endpoints, and recovery from broken connections."""

from __future__ import annotations

import contextlib
import errno
import http.client
import json
import socket
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import botocore
import pytest
from botocore.config import Config
from botocore.endpoint_provider import EndpointProvider
from botocore.session import Session
from eip_agent.aws import http as aws_http
from eip_agent.aws.client import AwsClock, Credentials, ServiceClient
from eip_agent.aws.http import (
    AwsError,
    Endpoint,
    EndpointSelector,
    HttpConnection,
    build_dualstack_url,
    build_ipv4_url,
)
from eip_agent.config import Settings

from tests.support.agent.fake_node import FakeNode

KEYS = Credentials("AKIDEXAMPLE", "secret")
PARTITIONS = json.loads((Path(botocore.__file__).parent / "data/partitions.json").read_text())
SERVICES = "events", "dynamodb"


class FixedCredentials:
    """A credential provider with fixed credentials."""

    @staticmethod
    def current() -> Credentials:
        return KEYS


@pytest.mark.slow_after_first
@pytest.mark.parametrize("partition", PARTITIONS["partitions"], ids=lambda p: p["id"])
@pytest.mark.parametrize("service", [*SERVICES, "ec2"])
def test_urls_match_botocore_in_every_partition(partition: dict[str, Any], service: str) -> None:
    outputs = partition["outputs"]
    region = next(name for name in partition["regions"] if "global" not in name)
    loader = Session().get_component("data_loader")
    rules = loader.load_service_model(service, "endpoint-rule-set-1")
    provider = EndpointProvider(rules, PARTITIONS)
    settings = Settings(region=region, domain=outputs["dnsSuffix"])
    for dualstack, build_url in ((False, build_ipv4_url), (True, build_dualstack_url)):
        found = provider.resolve_endpoint(Region=region, UseDualStack=dualstack, UseFIPS=False)
        assert build_url(service, settings) == found.url
    assert outputs["supportsDualStack"], "exempt partitions without dual-stack from this test"


@pytest.mark.parametrize("partition", PARTITIONS["partitions"], ids=lambda p: p["id"])
def test_domain_defaults_to_the_partition_of_the_region(
    partition: dict[str, Any],
) -> None:
    for region in partition["regions"]:
        if "global" in region:
            continue
        suffix = partition["outputs"]["dnsSuffix"]
        assert (
            build_ipv4_url("events", Settings(region=region)) == f"https://events.{region}.{suffix}"
        )
        assert build_dualstack_url("events", Settings(region=region)).startswith("https://")


def test_service_endpoint_url_does_not_affect_other_services() -> None:
    """An interface endpoint without private DNS needs a configured URL."""
    custom_url = "https://vpce-0a.events.eu-central-1.vpce.amazonaws.com"
    settings = Settings(region="eu-central-1", endpoint_url_events=custom_url)
    assert EndpointSelector("events", settings).order() == (Endpoint(custom_url),)
    assert EndpointSelector("dynamodb", settings).order()[-1] == Endpoint(
        "https://dynamodb.eu-central-1.amazonaws.com"
    )
    both = Settings(endpoint_url="http://127.0.0.1:1", endpoint_url_events=custom_url)
    assert EndpointSelector("events", both).order() == (Endpoint(custom_url),)
    assert EndpointSelector("dynamodb", both).order() == (Endpoint("http://127.0.0.1:1"),)
    assert EndpointSelector("secretsmanager", both).order() == (Endpoint("http://127.0.0.1:1"),), (
        "the example cluster's bootstrap script uses this service"
    )


def test_unknown_partition_has_only_an_ipv4_endpoint() -> None:
    settings = Settings(region="xx-new-1", domain="aws.example")
    assert build_dualstack_url("events", settings) == ""
    assert EndpointSelector("events", settings).order() == (
        Endpoint("https://events.xx-new-1.aws.example"),
    )


IPV4 = Endpoint("https://events.eu-central-1.amazonaws.com")
DUALSTACK = Endpoint("https://events.eu-central-1.api.aws", socket.AF_INET6)


@pytest.mark.parametrize(
    ("endpoints", "ipv6", "private", "order"),
    [
        ("auto", True, False, (DUALSTACK, IPV4)),
        ("auto", True, True, (IPV4, DUALSTACK)),
        ("auto", False, False, (IPV4,)),
        ("ipv4", True, False, (IPV4,)),
        ("dualstack", False, False, (Endpoint(DUALSTACK.url),)),
    ],
)
def test_endpoint_ranking_depends_on_setting_ipv6_and_vpc_endpoint(
    monkeypatch: pytest.MonkeyPatch,
    endpoints: str,
    ipv6: bool,
    private: bool,
    order: tuple[Endpoint, ...],
) -> None:
    monkeypatch.setattr(aws_http, "has_ipv6_route", lambda: ipv6)
    monkeypatch.setattr(aws_http, "is_vpc_endpoint", lambda _url: private)
    settings = Settings(region="eu-central-1", endpoints=endpoints)
    assert EndpointSelector("events", settings).order() == order


@pytest.mark.parametrize(
    ("address", "is_inside"),
    [
        ("10.0.1.5", True),
        ("192.168.3.4", True),
        ("100.64.3.7", True),
        ("100.127.255.254", True),
        ("198.19.0.7", True),
        ("100.128.0.1", False),
        ("3.120.0.1", False),
    ],
)
def test_every_non_public_address_counts_as_a_vpc_address(
    monkeypatch: pytest.MonkeyPatch, address: str, is_inside: bool
) -> None:
    found = [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (address, 0))]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_: found)
    assert aws_http.is_vpc_endpoint(IPV4.url) is is_inside
    assert aws_http.is_vpc_address(address) is is_inside


def test_failed_endpoint_is_ranked_last_for_ten_minutes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    now, has_ipv6 = [1000.0], [True]
    monkeypatch.setattr(aws_http, "has_ipv6_route", lambda: has_ipv6[0])
    monkeypatch.setattr(aws_http, "is_vpc_endpoint", lambda _url: False)
    monkeypatch.setattr("eip_agent.aws.http.time.monotonic", lambda: now[0])
    selector = EndpointSelector("events", Settings(region="eu-central-1"))
    selector.record_failure(selector.order()[0])
    assert selector.order() == (IPV4, DUALSTACK)
    now[0] += 601
    assert selector.order() == (DUALSTACK, IPV4)
    has_ipv6[0] = False
    assert selector.order() == (IPV4,)
    has_ipv6[0] = True
    assert selector.order() == (DUALSTACK, IPV4), "a new IPv6 route is used immediately"


def test_call_falls_back_when_the_preferred_endpoint_is_unreachable(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        dead = Endpoint(f"http://127.0.0.1:{unused.getsockname()[1]}")
        order = [dead, Endpoint(node.url)]
        monkeypatch.setattr(EndpointSelector, "order", lambda _self: tuple(order))
        monkeypatch.setattr(
            EndpointSelector,
            "record_failure",
            lambda _self, endpoint: order.sort(key=lambda each: each == endpoint),
        )
        client = ServiceClient(
            "dynamodb", "1.0", Settings(region="eu-central-1"), FixedCredentials(), AwsClock()
        )
        request = {"ConsistentRead": True, "Key": {"sk": {"S": "state"}}}
        assert "Item" in client.call("DynamoDB_20120810.GetItem", request)
        assert order[0] == Endpoint(node.url)


def fake_endpoints(
    monkeypatch: pytest.MonkeyPatch, responses: dict[Endpoint, Any]
) -> list[Endpoint]:
    """Give the node IPv6 and fake each response. Return a list that records the endpoints used."""
    called: list[Endpoint] = []

    def request(connection: HttpConnection, *_sent: Any) -> Any:
        called.append(
            next(endpoint for endpoint in responses if endpoint.url.endswith(connection.host))
        )
        if isinstance(responses[called[-1]], AwsError):
            raise responses[called[-1]]
        return responses[called[-1]]

    monkeypatch.setattr(aws_http, "has_ipv6_route", lambda: True)
    monkeypatch.setattr(aws_http, "is_vpc_endpoint", lambda _url: False)
    monkeypatch.setattr(HttpConnection, "request", request)
    return called


ACCEPTED, DENIED = (200, b"{}"), (400, b'{"__type": "AccessDeniedException"}')
FAILURES = AwsError("dns", "no such name"), (404, b"<UnknownOperationException/>"), (503, b"")


@pytest.mark.parametrize("response", [ACCEPTED, *FAILURES], ids=["works", "no name", "404", "503"])
def test_put_events_succeeds_even_if_the_dualstack_endpoint_fails(
    monkeypatch: pytest.MonkeyPatch, response: Any
) -> None:
    called = fake_endpoints(monkeypatch, {DUALSTACK: response, IPV4: ACCEPTED})
    client = ServiceClient(
        "events", "1.1", Settings(region="eu-central-1"), FixedCredentials(), AwsClock()
    )
    assert [client.call("AWSEvents.PutEvents", {}) for _ in range(2)] == [{}, {}]
    # A server error may be temporary, so the second call still prefers IPv6.
    retried = [DUALSTACK] if response == (503, b"") else []
    with_fallback = [DUALSTACK, IPV4, *retried, IPV4]
    assert called == ([DUALSTACK] * 2 if response is ACCEPTED else with_fallback)


@pytest.mark.parametrize("ipv4_response", [DENIED, AwsError("connect", "no address")], ids=str)
def test_refusal_is_raised_and_ipv6_stays_preferred_if_the_fallback_also_fails(
    monkeypatch: pytest.MonkeyPatch, ipv4_response: Any
) -> None:
    responses = {DUALSTACK: DENIED, IPV4: ipv4_response}
    called = fake_endpoints(monkeypatch, responses)
    client = ServiceClient(
        "events", "1.1", Settings(region="eu-central-1"), FixedCredentials(), AwsClock()
    )
    with pytest.raises(AwsError, match="refused: AccessDeniedException"):
        client.call("AWSEvents.PutEvents", {})
    responses[DUALSTACK] = ACCEPTED
    client.call("AWSEvents.PutEvents", {})
    assert called == [DUALSTACK, IPV4, DUALSTACK]


class CountingServer:
    """An HTTP server that returns 200 for every request and counts its connections."""

    def __init__(self) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        self.connections = 0
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        while True:
            try:
                connection, _ = self.listener.accept()
            except OSError:
                return
            self.connections += 1
            threading.Thread(target=self._respond, args=(connection,), daemon=True).start()

    @staticmethod
    def _respond(connection: socket.socket) -> None:
        with contextlib.suppress(ConnectionResetError):
            while connection.recv(65536):
                connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")


@pytest.fixture
def server() -> Iterator[CountingServer]:
    counting_server = CountingServer()
    yield counting_server
    counting_server.listener.close()


def send_request(connection: HttpConnection) -> int:
    return connection.request("GET", "/", None, {})[0]


def test_connection_is_reused_until_the_public_address_changes(
    server: CountingServer,
) -> None:
    connection = HttpConnection(server.url, 0.5, 0.5)
    assert [send_request(connection), send_request(connection), server.connections] == [200, 200, 1]
    connection.close_ipv4_connections()
    assert [send_request(connection), send_request(connection), server.connections] == [200, 200, 2]


@pytest.mark.parametrize("received", [b"", b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n"])
def test_waiting_request_is_resent_immediately_when_the_public_address_changes(
    received: bytes,
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        connection = HttpConnection(f"http://127.0.0.1:{listener.getsockname()[1]}", 5, 20)

        def serve() -> None:
            with listener.accept()[0] as first:
                first.recv(4096)
                first.sendall(received)
                connection.close_ipv4_connections()
                with listener.accept()[0] as second:
                    second.recv(4096)
                    second.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

        threading.Thread(target=serve, daemon=True).start()
        assert connection.request("GET", "/", None, {}) == (200, b"")


def test_connection_is_replaced_when_the_local_address_changes(
    server: CountingServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    connection = HttpConnection(server.url, 0.5, 0.5)
    send_request(connection)
    monkeypatch.setattr("eip_agent.aws.http.find_source_address", lambda *_: "198.51.100.9")
    assert [send_request(connection), server.connections] == [200, 2]


def test_unacknowledged_request_is_resent_after_the_connect_timeout(
    server: CountingServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The test injects the error that the kernel returns when TCP_USER_TIMEOUT expires."""
    connection = HttpConnection(server.url, 0.5, 1.5)
    send_request(connection)
    timeouts_ms, real_getresponse = [], http.client.HTTPConnection.getresponse

    def time_out_once(connection: http.client.HTTPConnection) -> Any:
        option = socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT
        timeouts_ms.append(connection.sock.getsockopt(*option))
        if len(timeouts_ms) == 1:
            raise TimeoutError(errno.ETIMEDOUT, "Connection timed out")
        return real_getresponse(connection)

    monkeypatch.setattr(http.client.HTTPConnection, "getresponse", time_out_once)
    assert [send_request(connection), server.connections] == [200, 2], (
        "resent over a new connection"
    )
    assert timeouts_ms == [500, 500], "the kernel's default would be 15 minutes"


def test_slow_server_gets_the_full_read_timeout(node: FakeNode) -> None:
    node.region.behavior = "hang"
    connection = HttpConnection(node.url, 0.2, 0.6)
    started_at = time.monotonic()
    with pytest.raises(AwsError, match="timeout"):
        connection.request("POST", "/", b"{}", {"Content-Length": "2", "X-Amz-Target": "x"})
    assert 0.5 < time.monotonic() - started_at < 3


@pytest.mark.slow_after_first
@pytest.mark.parametrize("service", SERVICES)
def test_dualstack_url_and_signing_scope_match_botocore(
    monkeypatch: pytest.MonkeyPatch, service: str
) -> None:
    signed: dict[str, str] = {}

    class RequestCaptured(Exception):
        """Aborts botocore's call before the request is sent."""

    def capture_botocore_request(request: Any, **_: Any) -> None:
        text = request.headers["Authorization"]
        signed["botocore"] = (text if isinstance(text, str) else text.decode()).split(
            "Credential="
        )[1]
        signed["url"] = request.url
        raise RequestCaptured

    client: Any = Session().create_client(
        service, "eu-central-1", aws_access_key_id=KEYS.access_key, aws_secret_access_key="secret",
        config=Config(use_dualstack_endpoint=True),
    )  # fmt: skip
    client.meta.events.register("before-send", capture_botocore_request)
    with pytest.raises(RequestCaptured):
        client.list_tables() if service == "dynamodb" else client.list_event_buses()

    def capture_agent_request(_self: HttpConnection, *sent: Any) -> tuple[int, bytes]:
        signed["ours"] = sent[3]["authorization"].split("Credential=")[1]
        signed["host"] = sent[3]["host"]
        return 200, b"{}"

    monkeypatch.setattr(HttpConnection, "request", capture_agent_request)
    settings = Settings(region="eu-central-1", endpoints="dualstack")
    ServiceClient(service, "1.0", settings, FixedCredentials(), AwsClock()).call("x", {})
    assert signed["url"] == f"https://{signed['host']}/"
    scopes = [signed[signer].split("/", 2)[2].split(",")[0] for signer in ("botocore", "ours")]
    assert scopes == [f"eu-central-1/{service}/aws4_request"] * 2
