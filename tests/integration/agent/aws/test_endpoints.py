"""By which name and family AWS is reached, and that a way that died costs one short time-out."""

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
from eip_agent.aws import http as ways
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
from support.agent.fake_node import FakeNode

KEYS = Credentials("AKIDEXAMPLE", "secret")
PARTITIONS = json.loads((Path(botocore.__file__).parent / "data/partitions.json").read_text())
SERVICES = "events", "dynamodb"


class Keys:
    """A fake keyring."""

    @staticmethod
    def current() -> Credentials:
        return KEYS


@pytest.mark.parametrize("partition", PARTITIONS["partitions"], ids=lambda p: p["id"])
@pytest.mark.parametrize("service", SERVICES)
def test_the_names_are_botocores_in_every_partition(
    partition: dict[str, Any], service: str
) -> None:
    outputs = partition["outputs"]
    region = next(name for name in partition["regions"] if "global" not in name)
    loader = Session().get_component("data_loader")
    rules = loader.load_service_model(service, "endpoint-rule-set-1")
    provider = EndpointProvider(rules, PARTITIONS)
    settings = Settings(region=region, domain=outputs["dnsSuffix"])
    for dualstack, ours in ((False, build_ipv4_url), (True, build_dualstack_url)):
        found = provider.resolve_endpoint(Region=region, UseDualStack=dualstack, UseFIPS=False)
        assert ours(service, settings) == found.url
    assert outputs["supportsDualStack"], "a partition without one needs no entry: say so here"


@pytest.mark.parametrize("partition", PARTITIONS["partitions"], ids=lambda p: p["id"])
def test_the_domain_follows_from_the_region_where_nobody_tells_it(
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


def test_each_service_may_have_an_endpoint_of_its_own_and_the_other_keeps_its_names() -> None:
    """An interface endpoint without private DNS has a name of its own."""
    own = "https://vpce-0a.events.eu-central-1.vpce.amazonaws.com"
    settings = Settings(region="eu-central-1", endpoint_url_events=own)
    assert EndpointSelector("events", settings).order() == (Endpoint(own),)
    assert EndpointSelector("dynamodb", settings).order()[-1] == Endpoint(
        "https://dynamodb.eu-central-1.amazonaws.com"
    )
    both = Settings(endpoint_url="http://127.0.0.1:1", endpoint_url_events=own)
    assert EndpointSelector("events", both).order() == (Endpoint(own),)
    assert EndpointSelector("dynamodb", both).order() == (Endpoint("http://127.0.0.1:1"),)
    assert EndpointSelector("secretsmanager", both).order() == (Endpoint("http://127.0.0.1:1"),), (
        "of the bootstrap"
    )


def test_a_partition_that_is_not_known_has_its_classic_name_only() -> None:
    settings = Settings(region="xx-new-1", domain="aws.example")
    assert build_dualstack_url("events", settings) == ""
    assert EndpointSelector("events", settings).order() == (
        Endpoint("https://events.xx-new-1.aws.example"),
    )


CLASSIC = Endpoint("https://events.eu-central-1.amazonaws.com")
DUALSTACK = Endpoint("https://events.eu-central-1.api.aws", socket.AF_INET6)


@pytest.mark.parametrize(
    ("endpoints", "ipv6", "private", "order"),
    [
        ("auto", True, False, (DUALSTACK, CLASSIC)),
        ("auto", True, True, (CLASSIC, DUALSTACK)),
        ("auto", False, False, (CLASSIC,)),
        ("ipv4", True, False, (CLASSIC,)),
        ("dualstack", False, False, (Endpoint(DUALSTACK.url),)),
    ],
)
def test_which_way_comes_first(
    monkeypatch: pytest.MonkeyPatch,
    endpoints: str,
    ipv6: bool,
    private: bool,
    order: tuple[Endpoint, ...],
) -> None:
    monkeypatch.setattr(ways, "has_ipv6_route", lambda: ipv6)
    monkeypatch.setattr(ways, "is_vpc_endpoint", lambda _url: private)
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
def test_every_address_that_the_internet_does_not_carry_is_one_in_the_vpc(
    monkeypatch: pytest.MonkeyPatch, address: str, is_inside: bool
) -> None:
    found = [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (address, 0))]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_: found)
    assert ways.is_vpc_endpoint(CLASSIC.url) is is_inside
    assert ways.is_vpc_address(address) is is_inside


def test_a_way_that_failed_comes_last_until_it_is_tried_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    now, has_ipv6 = [1000.0], [True]
    monkeypatch.setattr(ways, "has_ipv6_route", lambda: has_ipv6[0])
    monkeypatch.setattr(ways, "is_vpc_endpoint", lambda _url: False)
    monkeypatch.setattr("eip_agent.aws.http.time.monotonic", lambda: now[0])
    of_events = EndpointSelector("events", Settings(region="eu-central-1"))
    of_events.failed(of_events.order()[0])
    assert of_events.order() == (CLASSIC, DUALSTACK)
    now[0] += 601
    assert of_events.order() == (DUALSTACK, CLASSIC)
    has_ipv6[0] = False
    assert of_events.order() == (CLASSIC,)
    has_ipv6[0] = True
    assert of_events.order() == (DUALSTACK, CLASSIC), "a route that came is taken at once"


def test_where_the_first_way_is_dead_the_next_one_is_taken_in_the_same_call(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        dead = Endpoint(f"http://127.0.0.1:{unused.getsockname()[1]}")
        order = [dead, Endpoint(node.url)]
        monkeypatch.setattr(EndpointSelector, "order", lambda _self: tuple(order))
        monkeypatch.setattr(
            EndpointSelector, "failed", lambda _self, way: order.sort(key=lambda each: each == way)
        )
        endpoint = ServiceClient(
            "dynamodb", "1.0", Settings(region="eu-central-1"), Keys(), AwsClock()
        )
        asked = {"ConsistentRead": True, "Key": {"sk": {"S": "state"}}}
        assert "Item" in endpoint.call("DynamoDB_20120810.GetItem", asked)
        assert order[0] == Endpoint(node.url)


def by_names(monkeypatch: pytest.MonkeyPatch, answers: dict[Endpoint, Any]) -> list[Endpoint]:
    """A node with IPv6, and a fake of what each name answers. Gives the ways as they are asked."""
    asked: list[Endpoint] = []

    def request(channel: HttpConnection, *_sent: Any) -> Any:
        asked.append(next(way for way in answers if way.url.endswith(channel.host)))
        if isinstance(answers[asked[-1]], AwsError):
            raise answers[asked[-1]]
        return answers[asked[-1]]

    monkeypatch.setattr(ways, "has_ipv6_route", lambda: True)
    monkeypatch.setattr(ways, "is_vpc_endpoint", lambda _url: False)
    monkeypatch.setattr(HttpConnection, "request", request)
    return asked


TAKEN, DENIED = (200, b"{}"), (400, b'{"__type": "AccessDeniedException"}')
FAILURES = AwsError("dns", "no such name"), (404, b"<UnknownOperationException/>"), (503, b"")


@pytest.mark.parametrize("answer", [TAKEN, *FAILURES], ids=["works", "no name", "404", "503"])
def test_events_are_put_whether_or_not_the_dualstack_name_takes_them(
    monkeypatch: pytest.MonkeyPatch, answer: Any
) -> None:
    asked = by_names(monkeypatch, {DUALSTACK: answer, CLASSIC: TAKEN})
    endpoint = ServiceClient("events", "1.1", Settings(region="eu-central-1"), Keys(), AwsClock())
    assert [endpoint.call("AWSEvents.PutEvents", {}) for _ in range(2)] == [{}, {}]
    again = [DUALSTACK] if answer == (503, b"") else []  # It may pass, and IPv6 outlives a move.
    twice = [DUALSTACK, CLASSIC, *again, CLASSIC]
    assert asked == ([DUALSTACK] * 2 if answer is TAKEN else twice)


@pytest.mark.parametrize("classic", [DENIED, AwsError("connect", "no address")], ids=str)
def test_a_refusal_that_the_other_name_does_not_cure_is_reported_and_ipv6_stays_first(
    monkeypatch: pytest.MonkeyPatch, classic: Any
) -> None:
    answers = {DUALSTACK: DENIED, CLASSIC: classic}
    asked = by_names(monkeypatch, answers)
    endpoint = ServiceClient("events", "1.1", Settings(region="eu-central-1"), Keys(), AwsClock())
    with pytest.raises(AwsError, match="refused: AccessDeniedException"):
        endpoint.call("AWSEvents.PutEvents", {})
    answers[DUALSTACK] = TAKEN
    endpoint.call("AWSEvents.PutEvents", {})
    assert asked == [DUALSTACK, CLASSIC, DUALSTACK]


class Deaf:
    """A server that answers, until it is told to be as silent as a network without the packets."""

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
            threading.Thread(target=self._answer, args=(connection,), daemon=True).start()

    @staticmethod
    def _answer(connection: socket.socket) -> None:
        with contextlib.suppress(ConnectionResetError):
            while connection.recv(65536):
                connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")


@pytest.fixture
def server() -> Iterator[Deaf]:
    deaf = Deaf()
    yield deaf
    deaf.listener.close()


def ask(channel: HttpConnection) -> int:
    return channel.request("GET", "/", None, {})[0]


def test_a_connection_is_kept_until_the_node_lost_the_address_it_was_made_from(
    server: Deaf,
) -> None:
    channel = HttpConnection(server.url, 0.5, 0.5)
    assert [ask(channel), ask(channel), server.connections] == [200, 200, 1]
    channel.close_ipv4_connections()
    assert [ask(channel), ask(channel), server.connections] == [200, 200, 2]


def test_a_request_whose_answer_is_lost_with_the_public_address_is_sent_again_at_once() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        channel = HttpConnection(f"http://127.0.0.1:{listener.getsockname()[1]}", 5, 20)

        def serve() -> None:
            with listener.accept()[0] as first:
                first.recv(4096)
                channel.close_ipv4_connections()
                with listener.accept()[0] as second:
                    second.recv(4096)
                    second.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

        threading.Thread(target=serve, daemon=True).start()
        assert channel.request("GET", "/", None, {}) == (200, b"")


def test_a_connection_from_an_address_that_is_no_longer_this_machines_is_not_used(
    server: Deaf, monkeypatch: pytest.MonkeyPatch
) -> None:
    channel = HttpConnection(server.url, 0.5, 0.5)
    ask(channel)
    monkeypatch.setattr("eip_agent.aws.http.find_source_address", lambda *_: "198.51.100.9")
    assert [ask(channel), server.connections] == [200, 2]


def test_a_kept_connection_whose_packets_are_lost_costs_one_short_time_out(
    server: Deaf, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The kernel's error is played, as it comes once nothing was acknowledged for long enough."""
    channel = HttpConnection(server.url, 0.5, 1.5)
    ask(channel)
    waits, answered = [], http.client.HTTPConnection.getresponse

    def lost(connection: http.client.HTTPConnection) -> Any:
        option = socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT
        waits.append(connection.sock.getsockopt(*option))
        if len(waits) == 1:
            raise TimeoutError(errno.ETIMEDOUT, "Connection timed out")
        return answered(connection)

    monkeypatch.setattr(http.client.HTTPConnection, "getresponse", lost)
    assert [ask(channel), server.connections] == [200, 2], "sent again over a new one"
    assert waits == [500, 500], "milliseconds, and not the 15 minutes of the kernel's default"


def test_a_server_that_is_only_slow_is_given_its_time(node: FakeNode) -> None:
    node.region.behavior = "hang"
    channel = HttpConnection(node.url, 0.2, 0.6)
    began = time.monotonic()
    with pytest.raises(AwsError, match="timeout"):
        channel.request("POST", "/", b"{}", {"Content-Length": "2", "X-Amz-Target": "x"})
    assert 0.5 < time.monotonic() - began < 3


@pytest.mark.parametrize("service", SERVICES)
def test_a_dualstack_name_is_signed_as_botocore_signs_it(
    monkeypatch: pytest.MonkeyPatch, service: str
) -> None:
    signed: dict[str, str] = {}

    class Heard(Exception):
        """Ends botocore's call before it is sent."""

    def theirs(request: Any, **_: Any) -> None:
        text = request.headers["Authorization"]
        signed["botocore"] = (text if isinstance(text, str) else text.decode()).split(
            "Credential="
        )[1]
        signed["url"] = request.url
        raise Heard

    client: Any = Session().create_client(
        service, "eu-central-1", aws_access_key_id=KEYS.access_key, aws_secret_access_key="secret",
        config=Config(use_dualstack_endpoint=True),
    )  # fmt: skip
    client.meta.events.register("before-send", theirs)
    with pytest.raises(Heard):
        client.list_tables() if service == "dynamodb" else client.list_event_buses()

    def ours(_self: HttpConnection, *sent: Any) -> tuple[int, bytes]:
        signed["ours"] = sent[3]["authorization"].split("Credential=")[1]
        signed["host"] = sent[3]["host"]
        return 200, b"{}"

    monkeypatch.setattr(HttpConnection, "request", ours)
    settings = Settings(region="eu-central-1", endpoints="dualstack")
    ServiceClient(service, "1.0", settings, Keys(), AwsClock()).call("x", {})
    assert signed["url"] == f"https://{signed['host']}/"
    scopes = [signed[who].split("/", 2)[2].split(",")[0] for who in ("botocore", "ours")]
    assert scopes == [f"eu-central-1/{service}/aws4_request"] * 2
