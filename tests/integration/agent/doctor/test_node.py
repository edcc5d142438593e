"""What the doctor says of this node, its agent and its way to AWS."""

from __future__ import annotations

import dataclasses
import email.utils
import time
from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any

import pytest
from eip_agent import __version__
from eip_agent.aws import http
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import Identity, ImdsClient, Interface
from eip_agent.config import Settings
from eip_agent.tools.doctor import aws
from eip_agent.tools.doctor import node as local
from eip_agent.tools.doctor.aws import Facts, judge_way, try_second_way
from eip_contract.state import NO_PRIVATE_IP, AddressStatus, ClusterStatus, NodeStatus
from integration.agent.aws.test_client import KEYS
from support.agent.doctor_samples import SAMPLES, SETTINGS, bad, edited, only
from support.agent.fake_node import ME, PEER, PUBLIC_IP, FakeNode
from unit.agent.test_report_fields import report


def test_versions() -> None:
    pacemaker = (SAMPLES / "crm_mon_version.txt").read_text()
    corosync = (SAMPLES / "corosync_version.txt").read_text()
    assert bad(local.check_versions(pacemaker, corosync)) == []
    older = edited(pacemaker, "2.1.5", "2.1.2")
    (found,) = [f for f in local.check_versions(older, corosync) if f.todo]
    assert (found.level, "stop_unexpected" in found.found) == ("note", True)
    older = edited(pacemaker, "2.1.5", "2.0.2")
    assert only(local.check_versions(older, corosync))[0] == "failure"
    older = edited(corosync, "3.1.7", "2.4.5")
    assert "show its links" in only(local.check_versions(pacemaker, older))[1]
    assert len(bad(local.check_versions("", ""))) == 2


def agent_says(**changes: Any) -> dict[str, Any]:
    said = {
        "version": __version__,
        "schema_version": 1,
        "publishing": "ok",
        "state_reads": "ok",
        "error_codes": {},
        "reports_sent": 3,
        "links": {"2": True},
        "refused_starts": [],
        "report": {"incarnation": 4, "seq": 9, "observed_at_ms": int(time.time() * 1000)},
    }
    return said | changes


@pytest.mark.parametrize(
    ("changes", "level", "says"),
    [
        ({"version": "0.0.9"}, "warning", "0.0.9 runs"),
        (
            {"publishing": "AccessDenied", "error_codes": {"publishing": "refused"}},
            "failure",
            "AccessDenied",
        ),
        (
            {"state_reads": "timeout: x", "error_codes": {"state_reads": "timeout"}},
            "failure",
            "timeout",
        ),
        ({"reports_sent": 0}, "failure", "has taken no report"),
        ({"links": {"2": False}}, "warning", "do not reach node 2"),
    ],
)
def test_what_the_agent_says_of_itself(changes: dict[str, Any], level: str, says: str) -> None:
    assert bad(local.check_agent(agent_says())) == []
    found = only(local.check_agent(agent_says(**changes)))
    assert found[0] == level
    assert says in found[1]


def test_the_socket_the_service_and_this_node() -> None:
    assert bad(local.check_socket(0o140660, "haclient")) == []
    assert "mode is 0666" in only(local.check_socket(0o140666, "haclient"))[1]
    assert "hacluster, cannot ask" in only(local.check_socket(0o140660, "root"))[1]
    assert bad(local.check_service("enabled")) == []
    assert bad(local.check_service("")) == []
    assert "after a reboot" in only(local.check_service("disabled"))[1]


@pytest.mark.parametrize(
    ("seconds", "level"),
    [
        (0, "ok"),
        (29, "ok"),
        (-40, "warning"),
        (290, "warning"),
        (301, "failure"),
        (-400, "failure"),
    ],
)
def test_the_clock_may_be_off_until_signatures_are_refused(seconds: int, level: str) -> None:
    date = "Wed, 25 Nov 2026 15:22:35 GMT"
    now = email.utils.parsedate_to_datetime(date).timestamp() + seconds
    found = aws.judge_clock(date, now)
    assert found.level == level
    assert level == "ok" or ("ahead of" if seconds > 0 else "behind") in found.found


def test_without_a_date_the_clock_is_not_judged() -> None:
    assert aws.judge_clock("", 0.0).level == "note"


N1, N2 = NodeStatus("n1", (4, 8)), NodeStatus("n2", (1, 1))


def on_n1(**fields: Any) -> dict[str, Any]:
    """Return the arguments for `known` that change these fields of this node's record."""
    return {"nodes": {ME: N1._replace(**fields), PEER: N2}}


def known(**changes: Any) -> ClusterStatus:
    address = AddressStatus("eip", PUBLIC_IP, ME, 7, "settled", None, None, 0)
    status = ClusterStatus(
        version=1,
        addresses={"eip": address},
        nodes={ME: N1, PEER: N2},
    )
    return dataclasses.replace(status, **changes)


@pytest.mark.parametrize(
    ("changes", "answer", "level", "says"),
    [
        ({"addresses": {}}, agent_says(), "failure", "no address for resource eip"),
        ({"nodes": {PEER: N2}}, {}, "failure", f"no report of {ME}"),
        (
            {"nodes": {PEER: N2}},
            agent_says(),
            "failure",
            "does not have the instance tagged eip-arbiter:cluster = web",
        ),
        (
            on_n1(tag_errors="its tag x is 'y', nonsense"),
            agent_says(),
            "warning",
            "'y', nonsense",
        ),
        (
            {"paused_until_ms": 4_102_444_800_000},
            agent_says(),
            "warning",
            "until 2100-01-01 00:00:00Z",
        ),
        (
            on_n1(endangered_ip="198.51.100.4"),
            agent_says(),
            "failure",
            "disassociate its own Elastic IP 198.51.100.4",
        ),
        (on_n1(nofailover=True), agent_says(), "warning", "eip-arbiter:nofailover"),
        (on_n1(private_ips=()), agent_says(), "warning", "has no private address number 0"),
        ({"nodes": {ME: N1}}, agent_says(), "failure", "nobody could take over"),
        (on_n1(name="x"), agent_says(), "warning", "this node as x"),
        (on_n1(last_report=(4, 7)), agent_says(), "failure", "but the agent sent 4.9"),
        (on_n1(last_report=(3, 99)), agent_says(), "failure", "report 3.99"),
        (on_n1(last_report=(5, 0)), agent_says(), "failure", "ahead of 4.9"),
        (on_n1(last_report=(4, 9_000)), agent_says(), "failure", "ahead of 4.9"),
        ({}, {}, "warning", "not proven without an agent"),
        ({}, agent_says(report=None), "warning", "not proven"),
    ],
)
def test_what_the_control_plane_knows(
    changes: dict[str, Any], answer: Mapping[str, Any], level: str, says: str
) -> None:
    assert bad(aws.judge_status(known(), SETTINGS, ME, agent_says())) == []
    found = only(aws.judge_status(known(**changes), SETTINGS, ME, answer))
    assert found[0] == level
    assert says in found[1]


@pytest.mark.parametrize(
    ("ip", "holder", "levels"),
    [
        ("127.0.0.1", ME, ["ok"]),
        ("127.0.0.1", PEER, ["warning"]),
        (PUBLIC_IP, ME, ["failure"]),
        (PUBLIC_IP, PEER, ["ok"]),
        ("pl-0a", ME, []),
    ],
)
def test_only_the_active_node_has_an_overlay_address(
    ip: str, holder: str, levels: list[str]
) -> None:
    address = AddressStatus("eip", ip, holder, 7, "settled", None, None, 0, False, NO_PRIVATE_IP)
    found = aws.judge_status(known(addresses={"eip": address}), SETTINGS, ME, agent_says())
    assert [f.level for f in found if f.check == "Overlay address"] == levels


PRIMARY, SECONDARY, OWN = "10.0.0.10", "10.0.0.11", "198.51.100.4"
PUBLIC_AWS = {"events": "3.120.0.1", "dynamodb": "52.94.0.1"}
IPV6_AWS = {"events": "2a05:d018::1", "dynamodb": "2a05:d018::2"}
PRIVATE_EVENTS = {**PUBLIC_AWS, "events": "10.0.1.5"}


def interface(**public: str) -> Interface:
    """A network interface of which `first` and `second` are the public addresses."""
    places = {"first": PRIMARY, "second": SECONDARY}
    return Interface((PRIMARY, SECONDARY), {ip: places[name] for name, ip in public.items()})


@pytest.mark.parametrize(
    ("facts", "level", "says"),
    [
        (Facts(IPV6_AWS, (interface(first=OWN),)), "ok", "by IPv6"),
        (Facts(IPV6_AWS, (interface(first=OWN),) * 2), "ok", "by IPv6"),
        (Facts(dict.fromkeys(PUBLIC_AWS, "10.0.1.5"), (interface(),)), "ok", "in the VPC"),
        (Facts(dict.fromkeys(PUBLIC_AWS, "100.64.1.5"), (interface(first=OWN),)), "ok", "the VPC"),
        (Facts(PRIVATE_EVENTS, (interface(first=OWN),)), "note", "cannot be seen from here"),
        (Facts(PRIVATE_EVENTS, (interface(),)), "ok", "endpoint"),
        (Facts(PUBLIC_AWS, (interface(),)), "ok", "NAT gateway"),
        (Facts(PUBLIC_AWS, (interface(first=OWN),)), "warning", f"{OWN}, which EC2 takes away"),
        (Facts(PUBLIC_AWS, (interface(first=OWN), interface())), "failure", "2 network interfaces"),
        (
            Facts(PUBLIC_AWS, (interface(first=OWN, second="198.51.100.5"),)),
            "failure",
            "198.51.100.5 is on a secondary private address",
        ),
        (
            Facts(PUBLIC_AWS, (interface(first=OWN),), frozenset({PUBLIC_IP, "203.0.113.8"})),
            "failure",
            "several Elastic IPs",
        ),
        (
            Facts(PUBLIC_AWS, (interface(second=OWN),), source=SECONDARY, own={SECONDARY: OWN}),
            "ok",
            "no move takes away",
        ),
        (
            Facts(
                PUBLIC_AWS, (interface(first=OWN),), source=PRIMARY, own={PRIMARY: OWN},
                endangered=OWN,
            ),
            "warning",
            "does not give it back",
        ),
    ],
)  # fmt: skip
def test_whether_the_way_to_aws_lasts_when_an_elastic_ip_moves(
    facts: Facts, level: str, says: str
) -> None:
    found = judge_way(dataclasses.replace(facts, elastic=facts.elastic or frozenset({PUBLIC_IP})))
    assert (found.level, says in found.found) == (level, True), found
    assert "public address" not in found.todo, "an Elastic IP of its own is no advice"


SECOND = "10.0.9.10"
"""The one private address of a second network interface."""
NAT = "by a NAT gateway or an endpoint"
UNKNOWN = "cannot be told from here"


def two(first: str = "", second: str = "") -> tuple[Interface, ...]:
    """Two interfaces; packets to AWS leave by the first one."""
    return (
        Interface((PRIMARY,), {first: PRIMARY} if first else {}),
        Interface((SECOND,), {second: SECOND} if second else {}),
    )


@pytest.mark.parametrize(
    ("role", "interfaces", "level", "says"),
    [
        # A private subnet whose default route leads to a NAT gateway, or AWS's addresses do.
        ("holder", (interface(first=PUBLIC_IP),), "note", UNKNOWN),
        ("standby", (interface(),), "ok", NAT),
        # A NAT gateway at the first interface, and the Elastic IP comes to the second one.
        ("holder", two(second=PUBLIC_IP), "ok", NAT),
        ("standby", two(), "ok", NAT),
        ("standby", two(second=OWN), "ok", NAT),
        # Several interfaces, and the Elastic IP comes to the first one.
        ("holder", two(first=PUBLIC_IP), "note", UNKNOWN),
        ("standby", two(first=OWN), "failure", "2 network interfaces"),
        # The Elastic IP is for a secondary private address.
        ("holder", (interface(second=PUBLIC_IP),), "ok", NAT),
        ("holder", (interface(first=OWN, second=PUBLIC_IP),), "failure", "secondary"),
        # EC2 assigned the node a public address. By routes to a NAT gateway it may leave all the
        # same, which no node can see: said, and no reason to call all well.
        ("standby", (interface(first=OWN),), "warning", "unless its routes"),
        ("standby", two(first=OWN), "failure", "unless its routes"),
    ],
)
def test_the_way_by_layout_and_role_is_judged_by_the_address_that_packets_leave_from(
    role: str, interfaces: tuple[Interface, ...], level: str, says: str
) -> None:
    facts = Facts(PUBLIC_AWS, interfaces, frozenset({PUBLIC_IP}), source=PRIMARY)
    here = {ip for interface in interfaces for ip in interface.public}
    assert (PUBLIC_IP in here) is (role == "holder"), "the row says what it is"
    found = judge_way(facts)
    assert (found.level, says in found.found) == (level, True), found
    assert ("standby's doctor" in found.todo) is (found.level == "note")


def test_a_source_that_is_none_of_the_nodes_addresses_proves_no_nat_gateway() -> None:
    """A container's, for example, which leaves the node by whatever the node has."""
    inside = Facts(PUBLIC_AWS, (interface(first=OWN),), frozenset({PUBLIC_IP}), source="172.17.0.2")
    assert judge_way(inside).level == "warning"


def test_packets_are_followed_towards_the_service_that_is_reached_by_a_public_address(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The endpoint of the other one may be on another interface."""

    def source(_family: int, peer: tuple[str, int]) -> str:
        return SECOND if peer[0].startswith("10.") else PRIMARY

    monkeypatch.setattr(aws, "find_source_address", source)
    for private in PUBLIC_AWS:
        assert aws.source_of({**PUBLIC_AWS, private: "10.0.1.5"}.values()) == PRIMARY
    assert aws.source_of(IPV6_AWS.values()) == ""


@pytest.mark.parametrize(("written", "asked"), [("", "eu-west-3"), ("us-east-2", "us-east-2")])
def test_without_a_region_in_the_settings_the_instances_own_is_asked(
    monkeypatch: pytest.MonkeyPatch, written: str, asked: str
) -> None:
    tried: list[str] = []

    class Unreachable:
        """A fake channel that only notes whom it was to reach."""

        def __init__(self, url: str, *_: Any) -> None:
            tried.append(url)

        def request(self, *_: Any) -> None:
            raise AwsError("connect", "refused")

    identity = Identity(ME, "eu-west-3", "eu-west-3a", "123456789012", "aws")
    monkeypatch.setattr(ImdsClient, "identity", lambda _self: identity)
    monkeypatch.setattr(aws, "HttpConnection", Unreachable)
    monkeypatch.setattr(http, "has_ipv6_route", lambda: False)
    aws.examine(dataclasses.replace(SETTINGS, region=written), None, {})
    assert {f"https://{name}.{asked}.amazonaws.com" for name in ("events", "dynamodb")} == {*tried}


@pytest.mark.parametrize(
    ("url", "dead", "reports", "level", "says"),
    [
        ("none", (), True, "note", "there is none"),
        ("", (), False, "note", "there is none"),
        ("", (), True, "ok", "takes reports"),
        ("", ("url",), True, "warning", "does not take reports"),
    ],
    ids=["no url", "no report yet", "well", "dead"],
)
def test_the_second_way_is_tried_with_the_last_report(
    node: FakeNode, url: str, dead: tuple[str, ...], *, reports: bool, level: str, says: str
) -> None:
    node.region.unreachable_services = dead
    given = Settings(region="eu-central-1", function_url="" if url else f"{node.url}/")
    answer = {"report": report().to_detail()} if reports else {}
    keys: Any = SimpleNamespace(current=lambda: KEYS)
    found = try_second_way(given, keys, answer)
    assert (found.level, says in found.found) == (level, True)


def test_doctor_advises_a_restart_when_the_running_agent_has_no_error_codes() -> None:
    status = agent_says()
    del status["schema_version"]
    (finding,) = local.check_agent(status)
    assert (finding.level, finding.todo) == ("warning", "systemctl restart eip-agent")
