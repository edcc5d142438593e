"""The doctor's checks of this node, the running agent and the route to AWS."""

from __future__ import annotations

import dataclasses
import email.utils
from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any

import pytest
from eip_agent.aws import http
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import Identity, ImdsClient, Interface
from eip_agent.config import Settings
from eip_agent.tools.doctor import arbiter_state, aws, outbound_route
from eip_agent.tools.doctor import node as node_checks
from eip_agent.tools.doctor.aws import check_function_url
from eip_agent.tools.doctor.outbound_route import RouteFacts, check_route
from eip_contract.state import NO_PRIVATE_IP, AddressStatus

from tests.support.agent.builders import report
from tests.support.agent.doctor_samples import (
    N1,
    N2,
    SAMPLES,
    SETTINGS,
    build_agent_status,
    build_status,
    get_only_problem,
    list_problems,
    replace_once,
)
from tests.support.agent.fake_node import KEYS, ME, PEER, PUBLIC_IP, FakeNode


def test_version_check_reports_old_and_unknown_versions() -> None:
    pacemaker = (SAMPLES / "crm_mon_version.txt").read_text()
    corosync = (SAMPLES / "corosync_version.txt").read_text()
    assert list_problems(node_checks.check_versions(pacemaker, corosync)) == []
    older = replace_once(pacemaker, "2.1.5", "2.1.2")
    (finding,) = [
        finding for finding in node_checks.check_versions(older, corosync) if finding.remediation
    ]
    assert (finding.level, "stop_unexpected" in finding.message) == ("note", True)
    older = replace_once(pacemaker, "2.1.5", "2.0.2")
    assert get_only_problem(node_checks.check_versions(older, corosync))[0] == "failure"
    older = replace_once(corosync, "3.1.7", "2.4.5")
    assert "show its links" in get_only_problem(node_checks.check_versions(pacemaker, older))[1]
    assert len(list_problems(node_checks.check_versions("", ""))) == 2


@pytest.mark.parametrize(
    ("changes", "level", "expected"),
    [
        ({"version": "0.0.9"}, "warning", "0.0.9 is running"),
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
        ({"reports_sent": 0}, "failure", "has not yet accepted"),
        ({"links": {"2": False}}, "warning", "cannot reach node 2"),
    ],
)
def test_agent_check_reports_problems_in_the_status(
    changes: dict[str, Any], level: str, expected: str
) -> None:
    assert list_problems(node_checks.check_agent(build_agent_status())) == []
    finding = get_only_problem(node_checks.check_agent(build_agent_status(**changes)))
    assert finding[0] == level
    assert expected in finding[1]


def test_wrong_socket_permissions_and_disabled_service_are_reported() -> None:
    assert list_problems(node_checks.check_socket(0o140660, "haclient")) == []
    assert "mode is 0666" in get_only_problem(node_checks.check_socket(0o140666, "haclient"))[1]
    assert (
        "(hacluster) cannot connect"
        in get_only_problem(node_checks.check_socket(0o140660, "root"))[1]
    )
    assert list_problems(node_checks.check_service("enabled")) == []
    assert list_problems(node_checks.check_service("")) == []
    assert "after a reboot" in get_only_problem(node_checks.check_service("disabled"))[1]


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
def test_clock_check_fails_only_beyond_the_signature_limit(seconds: int, level: str) -> None:
    date = "Wed, 25 Nov 2026 15:22:35 GMT"
    now = email.utils.parsedate_to_datetime(date).timestamp() + seconds
    finding = aws.check_clock(date, now)
    assert finding.level == level
    assert level == "ok" or ("ahead of" if seconds > 0 else "behind") in finding.message


def test_clock_check_is_skipped_without_a_date_header() -> None:
    assert aws.check_clock("", 0.0).level == "note"


def change_n1(**fields: Any) -> dict[str, Any]:
    """Return the arguments for `build_status` that change fields of this node's record."""
    return {"nodes": {ME: N1._replace(**fields), PEER: N2}}


@pytest.mark.parametrize(
    ("changes", "agent_status", "level", "expected"),
    [
        ({"addresses": {}}, build_agent_status(), "failure", "no floating IP for resource eip"),
        ({"nodes": {PEER: N2}}, {}, "failure", f"no report from {ME}"),
        (
            {"nodes": {PEER: N2}},
            build_agent_status(),
            "failure",
            "lacks the tag eip-arbiter:cluster=web",
        ),
        (
            change_n1(tag_errors="its tag x is 'y', nonsense"),
            build_agent_status(),
            "warning",
            "'y', nonsense",
        ),
        (
            change_n1(endangered_ip="198.51.100.4"),
            build_agent_status(),
            "failure",
            "disassociate its own Elastic IP 198.51.100.4",
        ),
        (
            change_n1(private_ips=()),
            build_agent_status(),
            "warning",
            "has no private address number 0",
        ),
        ({"nodes": {ME: N1}}, build_agent_status(), "failure", "no node could take over"),
        (change_n1(name="x"), build_agent_status(), "warning", "this node as x"),
        (change_n1(last_report=(4, 7)), build_agent_status(), "failure", "but the agent sent 4.9"),
        (change_n1(last_report=(3, 99)), build_agent_status(), "failure", "report 3.99"),
        (change_n1(last_report=(5, 0)), build_agent_status(), "failure", "ahead of 4.9"),
        (change_n1(last_report=(4, 9_000)), build_agent_status(), "failure", "ahead of 4.9"),
        ({}, {}, "warning", "cannot be verified without an agent"),
        ({}, build_agent_status(report=None), "warning", "cannot be verified"),
    ],
)
def test_problems_in_the_arbiter_state_are_reported(
    changes: dict[str, Any], agent_status: Mapping[str, Any], level: str, expected: str
) -> None:
    assert (
        list_problems(
            arbiter_state.check_arbiter_state(build_status(), SETTINGS, ME, build_agent_status())
        )
        == []
    )
    finding = get_only_problem(
        arbiter_state.check_arbiter_state(build_status(**changes), SETTINGS, ME, agent_status)
    )
    assert finding[0] == level
    assert expected in finding[1]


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
def test_overlay_ip_must_be_local_only_on_the_active_node(
    ip: str, holder: str, levels: list[str]
) -> None:
    address = AddressStatus("eip", ip, holder, 7, "settled", None, None, 0, False, NO_PRIVATE_IP)
    findings = arbiter_state.check_arbiter_state(
        build_status(addresses={"eip": address}), SETTINGS, ME, build_agent_status()
    )
    assert [finding.level for finding in findings if finding.check == "Overlay IP"] == levels


PRIMARY, SECONDARY, NODE_IP = "10.0.0.10", "10.0.0.11", "198.51.100.4"
PUBLIC_AWS = {"events": "3.120.0.1", "dynamodb": "52.94.0.1"}
IPV6_AWS = {"events": "2a05:d018::1", "dynamodb": "2a05:d018::2"}
PRIVATE_EVENTS = {**PUBLIC_AWS, "events": "10.0.1.5"}


def interface(**public: str) -> Interface:
    """Return an interface with public IPs on its `first` and `second` private addresses."""
    private_ips = {"first": PRIMARY, "second": SECONDARY}
    return Interface((PRIMARY, SECONDARY), {ip: private_ips[name] for name, ip in public.items()})


@pytest.mark.parametrize(
    ("facts", "level", "expected"),
    [
        (RouteFacts(IPV6_AWS, (interface(first=NODE_IP),)), "ok", "uses IPv6"),
        (RouteFacts(IPV6_AWS, (interface(first=NODE_IP),) * 2), "ok", "uses IPv6"),
        (
            RouteFacts(dict.fromkeys(PUBLIC_AWS, "10.0.1.5"), (interface(),)),
            "ok",
            "uses VPC endpoints",
        ),
        (
            RouteFacts(dict.fromkeys(PUBLIC_AWS, "100.64.1.5"), (interface(first=NODE_IP),)),
            "ok",
            "uses VPC endpoints",
        ),
        (
            RouteFacts(PRIVATE_EVENTS, (interface(first=NODE_IP),)),
            "note",
            "whether DynamoDB traffic",
        ),
        (RouteFacts(PRIVATE_EVENTS, (interface(),)), "ok", "endpoint"),
        (RouteFacts(PUBLIC_AWS, (interface(),)), "ok", "NAT gateway"),
        (
            RouteFacts(PUBLIC_AWS, (interface(first=NODE_IP),)),
            "warning",
            f"{NODE_IP}, which EC2 releases",
        ),
        (
            RouteFacts(PUBLIC_AWS, (interface(first=NODE_IP), interface())),
            "failure",
            "2 network interfaces",
        ),
        (
            RouteFacts(PUBLIC_AWS, (interface(first=NODE_IP, second="198.51.100.5"),)),
            "failure",
            "198.51.100.5 is on a secondary private address",
        ),
        (
            RouteFacts(
                PUBLIC_AWS, (interface(first=NODE_IP),), frozenset({PUBLIC_IP, "203.0.113.8"})
            ),
            "failure",
            "several Elastic IPs",
        ),
        (
            RouteFacts(
                PUBLIC_AWS,
                (interface(second=NODE_IP),),
                source_ip=SECONDARY,
                node_eips={SECONDARY: NODE_IP},
            ),
            "ok",
            f"{NODE_IP}, which a failover does not affect",
        ),
        (
            RouteFacts(
                PUBLIC_AWS,
                (interface(first=NODE_IP),),
                source_ip=PRIMARY,
                node_eips={PRIMARY: NODE_IP},
                endangered_eip=NODE_IP,
            ),
            "warning",
            "permanently disassociates",
        ),
    ],
)
def test_route_check_reports_whether_a_failover_interrupts_aws_access(
    facts: RouteFacts, level: str, expected: str
) -> None:
    finding = check_route(
        dataclasses.replace(facts, cluster_eips=facts.cluster_eips or frozenset({PUBLIC_IP}))
    )
    assert (finding.level, expected in finding.message) == (level, True), finding
    assert "public" not in finding.remediation, "the doctor must not recommend a public IP"


SECOND_INTERFACE_IP = "10.0.9.10"
"""The private address of a second network interface."""
NAT = "uses a NAT gateway or a VPC endpoint"
UNKNOWN = "cannot detect whether traffic uses the floating IP"


def build_two_interfaces(first: str = "", second: str = "") -> tuple[Interface, ...]:
    """Return two interfaces with these public IPs. Traffic to AWS uses the first interface."""
    return (
        Interface((PRIMARY,), {first: PRIMARY} if first else {}),
        Interface((SECOND_INTERFACE_IP,), {second: SECOND_INTERFACE_IP} if second else {}),
    )


@pytest.mark.parametrize(
    ("role", "interfaces", "level", "expected"),
    [
        # A private subnet that routes all traffic, or only AWS traffic, via a NAT gateway.
        ("holder", (interface(first=PUBLIC_IP),), "note", UNKNOWN),
        ("standby", (interface(),), "ok", NAT),
        # The first interface uses a NAT gateway, and the Elastic IP moves to the second.
        ("holder", build_two_interfaces(second=PUBLIC_IP), "ok", NAT),
        ("standby", build_two_interfaces(), "ok", NAT),
        ("standby", build_two_interfaces(second=NODE_IP), "ok", NAT),
        # Several interfaces, and the Elastic IP moves to the first.
        ("holder", build_two_interfaces(first=PUBLIC_IP), "note", UNKNOWN),
        ("standby", build_two_interfaces(first=NODE_IP), "failure", "2 network interfaces"),
        # The Elastic IP is for a secondary private address.
        ("holder", (interface(second=PUBLIC_IP),), "ok", NAT),
        ("holder", (interface(first=NODE_IP, second=PUBLIC_IP),), "failure", "secondary"),
        # EC2 assigned the node a public address. Traffic may still use a NAT gateway, but
        # the node cannot detect that. The message mentions this, and the check does not pass.
        ("standby", (interface(first=NODE_IP),), "warning", "in a public subnet"),
        ("standby", build_two_interfaces(first=NODE_IP), "failure", "in a public subnet"),
    ],
)
def test_route_check_considers_only_the_public_ip_of_the_source_address(
    role: str, interfaces: tuple[Interface, ...], level: str, expected: str
) -> None:
    facts = RouteFacts(PUBLIC_AWS, interfaces, frozenset({PUBLIC_IP}), source_ip=PRIMARY)
    local_ips = {ip for interface in interfaces for ip in interface.public}
    assert (PUBLIC_IP in local_ips) is (role == "holder"), "the test case is inconsistent"
    finding = check_route(facts)
    assert (finding.level, expected in finding.message) == (level, True), finding
    assert ("on a standby node" in finding.remediation) is (finding.level == "note")


def test_route_check_assumes_no_nat_gateway_for_an_unknown_source_address() -> None:
    """For example, a container's traffic can leave via any of the node's addresses."""
    facts = RouteFacts(
        PUBLIC_AWS, (interface(first=NODE_IP),), frozenset({PUBLIC_IP}), source_ip="172.17.0.2"
    )
    assert check_route(facts).level == "warning"


def test_source_ip_is_determined_for_the_public_endpoint(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The other service's VPC endpoint may be reached via a different interface."""

    def source_ip(_family: int, peer: tuple[str, int]) -> str:
        return SECOND_INTERFACE_IP if peer[0].startswith("10.") else PRIMARY

    monkeypatch.setattr(outbound_route, "find_source_address", source_ip)
    for private in PUBLIC_AWS:
        assert (
            outbound_route.find_source_ip({**PUBLIC_AWS, private: "10.0.1.5"}.values()) == PRIMARY
        )
    assert outbound_route.find_source_ip(IPV6_AWS.values()) == ""


@pytest.mark.parametrize(
    ("configured", "expected"), [("", "eu-west-3"), ("us-east-2", "us-east-2")]
)
def test_region_defaults_to_the_region_of_the_instance(
    monkeypatch: pytest.MonkeyPatch, configured: str, expected: str
) -> None:
    urls: list[str] = []

    class FailingConnection:
        """A fake connection that records its URL and fails every request."""

        def __init__(self, url: str, *_: Any) -> None:
            urls.append(url)

        def request(self, *_: Any) -> None:
            raise AwsError("connect", "refused")

    identity = Identity(ME, "eu-west-3", "eu-west-3a", "123456789012", "aws")
    monkeypatch.setattr(ImdsClient, "identity", lambda _self: identity)
    monkeypatch.setattr(aws, "HttpConnection", FailingConnection)
    monkeypatch.setattr(http, "has_ipv6_route", lambda: False)
    aws.check_aws(dataclasses.replace(SETTINGS, region=configured), None, {})
    assert {f"https://{name}.{expected}.amazonaws.com" for name in ("events", "dynamodb")} == {
        *urls
    }


@pytest.mark.parametrize(
    ("url", "dead", "reports", "level", "expected"),
    [
        ("none", (), True, "note", "no function URL"),
        ("", (), False, "note", "no report"),
        ("", (), True, "ok", "accepts reports"),
        ("", ("url",), True, "warning", "does not accept reports"),
    ],
    ids=["no url", "no report yet", "working", "unavailable"],
)
def test_function_url_check_resends_the_last_report(
    node: FakeNode, url: str, dead: tuple[str, ...], *, reports: bool, level: str, expected: str
) -> None:
    node.region.unreachable_services = dead
    settings = Settings(region="eu-central-1", function_url="" if url else f"{node.url}/")
    agent_status = {"report": report().to_detail()} if reports else {}
    credentials: Any = SimpleNamespace(current=lambda: KEYS)
    finding = check_function_url(settings, credentials, agent_status)
    assert (finding.level, expected in finding.message) == (level, True)
