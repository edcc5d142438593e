"""The list of problems: the first one is the fact that matters, and it is true."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.decision.models import ClusterState, FailoverRequest, Membership, Node, Phase
from eip_arbiter.health.models import CheckResult, Ec2Findings
from eip_arbiter.health.problems import ClusterHealth, ClusterRecord, HealthChecker
from eip_arbiter.text import quote_untrusted
from eip_contract.report import ReasonCode, ResourceState
from eip_contract.vote import KEPT, Ballot, Vote
from hypothesis import given
from hypothesis import strategies as st
from support.builders import (
    N1,
    N2,
    N3,
    NOW,
    POLICY,
    PUBLIC_IP,
    address,
    claiming,
    going,
    holding,
    node,
    refused,
    snapshot,
    standing_by,
)
from support.fake_fleet import Clusters

JUDGE = HealthChecker(POLICY, lambda: NOW)
BANNED: dict[str, Any] = {
    "could_run": False,
    "next_node": "",
    "reason": "constraint cli-ban-eip keeps eip off",
    "reason_code": ReasonCode.BANNED_BY_COMMAND,
}
NO_FENCING: dict[str, Any] = {
    "next_node": "",
    "reason": "nothing could fence n1",
    "reason_code": ReasonCode.NO_FENCING,
}
NO_QUORUM: dict[str, Any] = {
    "next_node": "",
    "reason": "no quorum",
    "reason_code": ReasonCode.NO_QUORUM,
}
CIB_DENIED: dict[str, Any] = {"reason": "denied", "reason_code": ReasonCode.SCHEDULER_UNAVAILABLE}
FAILED: dict[str, Any] = {
    **BANNED,
    "reason": "app has failed (fail count 1)",
    "reason_code": ReasonCode.RESOURCE_FAILED,
}
DISABLED: dict[str, Any] = {
    **BANNED,
    "reason": "target-role of eip is Stopped",
    "reason_code": ReasonCode.RESOURCE_DISABLED,
}
LOST_N1: dict[str, Any] = {"members": ("n2",), "suspects": {"n1": 30_000}}
LOST_N2: dict[str, Any] = {"members": ("n1",), "suspects": {"n2": 5_000}}
PAUSED = {"paused_until_ms": NOW + 60_000}
ORDER = {"request": FailoverRequest("o-1", N2, False, NOW - 5_000, NOW + 60_000)}
FORCE, DOCTOR = "failover web --to n2 --force", "doctor web"


def n1(**changes: Any) -> Node:
    return standing_by(1, **{"state": "started", "public_ips": (PUBLIC_IP,), **changes})


def n2(number: int = 2, **changes: Any) -> Node:
    return standing_by(number, **{"public_ips": (), "next_node": "n2", **changes})


def of(
    *nodes: Node, at: Any = None, ec2: Any = None, tags: Any = (), **changes: Any
) -> ClusterHealth:
    where = address(**{"changed_at_ms": NOW - 600_000, **(at or {})})
    state = replace(snapshot(*(nodes or (n1(), n2())), at=where), **changes)
    return JUDGE.check_cluster(state, CheckResult({"eip": Ec2Findings(NOW, **(ec2 or {}))}, tags))


def causes(cluster: ClusterHealth) -> list[str]:
    return [each.key.removeprefix("web/") for each in cluster.problems if not each.cause]


DOWN = {
    "the holder is dead, the standby banned": (
        of(n1(ago_ms=35_000), n2(**LOST_N1, **BANNED)), FORCE,
        "n1 stopped reporting 35 s ago. n2 cannot run eip: Pacemaker reports “constraint cli-ban",
    ),
    "it failed on both": (
        of(n1(state="failed", **FAILED), n2(**FAILED)), FORCE,
        "n1 cannot run eip: Pacemaker reports “app has failed (fail count 1)”. n2 cannot run",
    ),
    "a part failed on both": (of(n1(**FAILED), n2(**FAILED)), FORCE, "n1 is running only part"),
    "it failed, and the standby is dead": (
        of(n1(state="failed", **FAILED), n2(ago_ms=90_000)), "failover web --to n1 --force",
        "n2 stopped reporting 90 s ago.",
    ),
    "both are in standby": (
        of(n1(state="stopped", pacemaker_state="standby"), n2(pacemaker_state="standby")), FORCE,
        "n1 is in standby mode. n2 is in standby mode.",
    ),
    "it is disabled": (of(n1(state="stopped", **DISABLED), n2(**DISABLED)), DOCTOR, "target-role"),
    "the survivor cannot fence": (
        of(n1(ago_ms=35_000), n2(**LOST_N1, **NO_FENCING)),
        DOCTOR, "would not start eip on any node: it reports “nothing could fence n1”",
    ),
    "the holder died in a pause": (
        of(going("stopped", n1()), n2(**LOST_N1, claim=7), **PAUSED), "resume web",
        ("n1 is stopped according to EC2. "
         "n2 cannot get the floating IP because the cluster is paused."),
    ),
    "it was moved by hand in a pause": (
        of(n1(public_ips=()), n2(), **PAUSED), "resume web", "203.0.113.10 was moved away",
    ),
    "a route leads elsewhere": (
        of(ec2={"wrong_location": "on eni-9"}), DOCTOR, "EC2 showed it on eni-9",
    ),
    "EC2 does not move it": (
        of(n1(public_ips=()), n2(), at={"phase": Phase.MOVING}), DOCTOR, "EC2 has not moved",
    ),
    "it is nowhere": (
        of(n1(state="stopped"), n2(), at={"holder": None, "interface_id": None}),
        "failover web --to n1 --force", "203.0.113.10 is not assigned to any node.",
    ),
    "one standby is kept out, the other is fit": (
        of(n1(ago_ms=35_000), n2(**LOST_N1, pacemaker_state="standby"), n2(3, **LOST_N1)),
        "failover web --to n3 --force", "n2 is in standby mode.",
    ),
    "the only standby is tagged nofailover": (
        of(n1(ago_ms=35_000), replace(n2(**LOST_N1), nofailover=True)), DOCTOR, "nofailover",
    ),
    "a silent node keeps the third vote": (
        of(n1(ago_ms=35_000, ballot=Ballot(12, 8, keeps_vote=True)), n2(**LOST_N1, next_node=""),
           votes={N1: Vote(KEPT, 12, 0)}), DOCTOR, "reach n1, which has the quorum device's vote",
    ),
    "it starts": (of(n1(state="starting"), n2()), "status web", "n1 is starting eip."),
}  # fmt: skip


@pytest.mark.parametrize("name", DOWN)
def test_down_is_the_first_word_and_the_command_fits_the_reason(name: str) -> None:
    cluster, command, why = DOWN[name]
    first = cluster.problems[0]
    assert first.message == "DOWN: no node is serving web (203.0.113.10)."
    assert why in first.details
    assert first.command == f"eip-arbiter {command}"
    assert set(causes(cluster)) <= {"eip/down", "pause"}
    assert cluster.addresses[0].failover == "no"


@pytest.mark.parametrize(
    "away", [{}, {"ballot": Ballot()}, {"ballot": Ballot(8, 8), "ago_ms": 35_000}], ids=str
)
def test_an_old_broken_or_dead_agent_is_one_warning_not_to_stop_a_node(away: Any) -> None:
    cluster = of(n1(ballot=Ballot(8, 8)), n2(**away))
    assert causes(cluster) == ["quorum-device"]
    assert cluster.problems[0].full_message == (
        "web is at risk: quorum device unavailable on n2. Do not stop either node. "
        "Run eip-agent doctor on n2."
    )


def test_the_vote_is_not_missed_where_it_is_there_or_a_node_is_gone_already() -> None:
    assert not of(n1(ballot=Ballot(8, 8)), n2(ballot=Ballot(8, 8))).problems
    assert causes(of(n1(ballot=Ballot(12, 8), **LOST_N2), n2(ago_ms=35_000))) == [f"{N2}/node"]


def test_nodes_that_are_all_silent_may_only_be_cut_off() -> None:
    cluster = of(n1(ago_ms=35_000), n2(ago_ms=35_000))
    assert causes(cluster) == ["eip/down"]
    assert cluster.message.startswith("DOWN (unconfirmed): no node in web ")


THREE: dict[str, Any] = {"members": ("n1", "n2", "n3"), "quorum_mode": "majority"}
ALONE: dict[str, Any] = {**THREE, "members": ("n3",), "quorate": False, "next_node": ""}
UNASKED: dict[str, Any] = {"could_run": None, "next_node": None}
NODE_1, NODE_2, NODE_3 = (f"{instance}/node" for instance in (N1, N2, N3))
SERVED = {
    # The cluster, its one cause, that one's severity, whether a failover would work, and why.
    "a silent standby": (of(n1(), n2(ago_ms=22_001)), NODE_2, "warning", "no", "n2 stopped"),
    "a lost standby": (of(n1(**LOST_N2), n2(ago_ms=9_000)), NODE_2, "warning", "no", "contact"),
    "a stopping standby": (
        of(n1(), going("stopping", n2())), NODE_2, "warning", "no", "according to EC2",
    ),
    "a standby that never spoke": (of(n1(), node(2, None)), NODE_2, "warning", "no", "never"),
    "a sick standby": (of(n1(), n2(failing=("/a full",))), NODE_2, "warning", "no", "“/a full”"),
    "a failed standby": (of(n1(), n2(state="failed")), NODE_2, "warning", "no", "failed to run"),
    "a banned standby": (of(n1(), n2(**BANNED)), NODE_2, "warning", "no", "cli-ban-eip"),
    "a standby that EC2 refuses": (
        of(ec2={"dry_run_errors": {N2: "No"}}), NODE_2, "warning", "no", "No",
    ),
    "a standby without the private address": (
        of(at={"private_ip_index": 1}), NODE_2, "warning", "no", "has no private address number 1",
    ),
    "a standby with an Elastic IP": (
        of(n1(), replace(n2(), own_elastic_ips={"10.0.1.10": "198.51.100.7"})),
        NODE_2, "warning", "no", "would lose its own Elastic IP 198.51.100.7",
    ),
    "a silent holder in its peer's sight": (
        of(n1(ago_ms=60_000), n2()), NODE_1, "warning", "yes", "n1 stopped reporting 60 s ago",
    ),
    "a blind holder": (
        of(n1(state="unknown", pacemaker_state="unknown"), n2()),
        NODE_1, "warning", "yes", "cannot read Pacemaker",
    ),
    "a holder that does not watch it": (
        of(n1(resources={}), n2()), NODE_1, "warning", "yes", "does not report the state of eip",
    ),
    "a holder that is being moved off": (
        of(n1(**BANNED), n2()), NODE_1, "warning", "yes", "cannot keep running eip",
    ),
    "a split-brain": (
        of(n1(**LOST_N2), n2(**LOST_N1, **FAILED), at={"replies": refused(N2)}),
        "split-brain", "warning", "no",
        "split-brain, n2 cannot reach n1. n1 keeps the floating IP.",
    ),
    "two copies": (
        of(n1(), holding(2, public_ips=())), "eip/multiple-active", "warning", "no", "same time",
    ),
    "maintenance": (
        of(n1(pacemaker_state="maintenance"), n2(pacemaker_state="maintenance")),
        "maintenance", "warning", "no", "will not fail over",
    ),
    "no other node": (of(n1()), "eip/failover", "warning", "no", "has no other node"),
    "no quorum to spare": (
        of(n1(), n2(**NO_QUORUM)), "eip/failover", "warning", "no", "quorum",
    ),
    "a remote node": (of(n1(), n2(next_node="n9")), "eip/failover", "warning", "no", "on n9,"),
    "no word of the scheduler": (
        of(n1(), n2(**UNASKED, **CIB_DENIED)), "eip/failover", "warning", "unknown", "“denied”",
    ),
    "on the holder": (of(n1(), n2(next_node="n1")), "eip/failover", "warning", "unknown", "yet"),
    "twins": (of(n1(), n2(), n2(3, node_name="n2")), "eip/failover", "warning", "no", "both"),
    "a lost tag": (of(ec2={"is_untagged": True}), "eip/failover", "warning", "no", "has lost its"),
    "a move that the node sees and EC2 does not confirm": (
        of(at={"phase": Phase.MOVING}), "eip/failover", "warning", "no", "has not confirmed",
    ),
    "a second address with the same tag": (of(tags=("a and b",)), "tags", "info", "yes", "A and b"),
    "a pause": (of(**PAUSED), "pause", "info", "manual", "paused until 13:01 UTC"),
    "a reboot in a pause": (of(n1(), n2(ago_ms=60_000), **PAUSED), "pause", "info", "no", "paused"),
    "an order that waits": (
        of(n1(**BANNED), n2(**UNASKED), at=ORDER),
        "eip/failover-pending", "info", "unknown", "has not seen",
    ),
    "no metadata": (
        of(n1(), n2(public_ips=None)), f"{N2}/metadata", "info", "yes", "its instance metadata",
    ),
    "a copy": (
        of(n1(), n2(), n2(3), membership=Membership((N1, N2), (), {N3: "drill"})),
        f"{N3}/unverified", "info", "yes", "Corosync cluster drill",
    ),
    "one of two standbys is sick": (
        of(n1(), n2(), n2(3, failing=("x",))), NODE_3, "info", "yes", "n3 cannot take over",
    ),
    "one of two standbys is dead": (
        of(n1(), n2(), n2(3, ago_ms=60_000)), NODE_3, "warning", "yes", "n3 stopped reporting",
    ),
    "the quorum needs the dead standby": (
        of(n1(), n2(next_node=""), n2(3, ago_ms=60_000)), NODE_3, "warning", "no", "n3 stopped",
    ),
    "Pacemaker would choose the sick standby": (
        of(n1(), n2(next_node="n3"), n2(3, next_node="n3", failing=("x",))),
        NODE_3, "warning", "no", "n3 is unhealthy",
    ),
    "the only standby that may serve is dead": (
        of(n1(), n2(ago_ms=60_000), n2(3, **BANNED)), NODE_2, "warning", "no", "n2 stopped",
    ),
    "one of three is cut off": (
        of(n1(**THREE), n2(**THREE, next_node=""), n2(3, **ALONE)),
        NODE_3, "warning", "no", "n3 cannot reach n1 and has no quorum",
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", SERVED)
def test_one_trouble_is_one_problem_and_nothing_that_may_serve_is_down(name: str) -> None:
    cluster, key, severity, failover, why = SERVED[name]
    assert causes(cluster) == [key]
    assert (cluster.problems[0].severity, cluster.addresses[0].failover) == (severity, failover)
    assert why in cluster.message


@pytest.mark.parametrize(
    "cluster",
    [
        of(),
        of(n1(), n2(ago_ms=22_000)),
        of(paused_until_ms=NOW),
        of(n1(), n2(), n2(3, **{**BANNED, "next_node": "n2"})),
        of(n1(), n2(next_node="n3"), replace(n2(3, next_node="n3"), nofailover=True)),
        of(n1(public_ips=()), n2(), at={"changed_at_ms": NOW - 50_000}),
        of(n1(public_ips=()), n2(), at={"false_drift_count": 1}),
    ],
    ids=["calm", "just fresh", "resumed", "kept out", "passed over", "just moved", "a liar"],
)
def test_what_is_no_problem(cluster: ClusterHealth) -> None:
    assert cluster.message == "web is ok: the service is running on n1, and a failover would work."


def test_the_constraint_of_an_order_is_no_problem_not_even_a_consequence() -> None:
    assert [each.kind for each in SERVED["an order that waits"][0].problems] == ["failover-pending"]


@pytest.mark.parametrize(
    "cluster",
    [
        of(n1(ago_ms=2_000), claiming(alarm_ms=1_000)),
        of(
            n1(
                state="stopped",
                could_run=False,
                reason="Pacemaker has no resource eip",
                reason_code=ReasonCode.RESOURCE_MISSING,
            ),
            n2(),
        ),
        of(n1(state="stopped"), n2(), at={"holder": None}, **PAUSED),
        of(n1(state="stopped"), n2(), at={"holder": None, "interface_id": "eni-9"}),
        of(n1(state="starting", ago_ms=90_000), n2()),
        of(n1(state="stopped", public_ips=()), n2(state="started", public_ips=(PUBLIC_IP,))),
    ],
    ids=["asked", "deleted", "a migration", "in use elsewhere", "an old start", "all by hand"],
)
def test_what_is_not_known_to_be_down_is_not_called_so(cluster: ClusterHealth) -> None:
    assert cluster.severity in ("warning", "info")


@pytest.mark.parametrize(("group", "keys"), [("g", ["db/down"]), ("", ["db/down", "eip/down"])])
def test_a_group_is_down_once_and_independent_addresses_each(group: str, keys: list[str]) -> None:
    states = dict.fromkeys(("eip", "db"), ResourceState("failed", 60_000, group=group))
    both = {"eip": address(), "db": address(resource="db", ip="203.0.113.11")}
    cluster = of(n1(resources=states), n2(resources=states), addresses=both)
    assert causes(cluster) == keys
    assert "--to n2 --resource db --force" in cluster.problems[0].command


def test_a_spare_that_has_long_been_dead_is_no_excuse_for_a_ban() -> None:
    assert causes(of(n1(), n2(**BANNED), n2(3, ago_ms=3_600_000))) == [NODE_2, NODE_3]


def test_the_outage_of_one_address_hides_no_dead_standby_of_another() -> None:
    states = {"eip": ResourceState("started", 60_000), "db": ResourceState("failed", 60_000)}
    both = {"eip": address(), "db": address(resource="db", ip="203.0.113.11")}
    cluster = of(n1(resources=states), n2(ago_ms=60_000), addresses=both)
    assert causes(cluster) == ["db/down", NODE_2]


def named(name: str, cluster: ClusterHealth) -> ClusterRecord:
    assert isinstance(cluster.state, ClusterState)
    return ClusterRecord(name, replace(cluster.state, cluster_id=name))


def test_the_worst_cluster_is_first_and_one_that_is_being_patched_is_not() -> None:
    nonsense = ClusterRecord("e-odd", snapshot(n1(), n2(), at=address(changed_at_ms="yesterday")))
    reads = (
        named("a-well", of()),
        named("b-patched", SERVED["a reboot in a pause"][0]),
        named("c-sick", SERVED["a sick standby"][0]),
        named("d-down", DOWN["it is disabled"][0]),
        nonsense,
    )
    fleet = JUDGE.check_fleet(Clusters({read.cluster_id: read for read in reads}))
    assert [c.cluster_id[0] for c in fleet.clusters] == [*"decba"]
    assert fleet.clusters[1].message.startswith("The state of e-odd cannot be read. Reason: Type")


def test_where_the_time_is_over_it_says_how_many_were_not_read() -> None:
    clock = iter(range(NOW, NOW + 10**6, 1_500))
    reader = Clusters({f"c{number}": named(f"c{number}", of()) for number in range(9)})
    fleet = HealthChecker(POLICY, lambda: next(clock)).check_fleet(reader)
    assert 0 < fleet.unread_count == 9 - len(fleet.clusters) < 9


PARTS = (*'<>"“”`\\\n\x1b@:/.&;#[]() ', "https", "www", "evil", "com", "!channel", "eip-arbiter")


@given(st.lists(st.sampled_from(PARTS)).map("".join))
def test_quoted_text_is_no_link_no_mention_no_command_and_cannot_leave_its_quotes(
    text: str,
) -> None:
    inner = quote_untrusted(text).removeprefix("“").removesuffix("”")
    assert inner.isprintable()
    assert not re.search(r'[<>"“”`\\]|://|\w\.[a-z]{2}|\]\(|(?<!\w)@\w|eip-arbiter |&#?\w+;', inner)


@pytest.mark.parametrize("text", ["/data is full", "[/data] is 99.5 % full", "unit nginx.service"])
def test_what_a_health_check_says_stays_readable(text: str) -> None:
    assert quote_untrusted(text) == f"“{text}”"
