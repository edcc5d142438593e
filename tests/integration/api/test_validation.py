"""What an operator's request may say, and in which words one that is not whole is refused."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest
from eip_arbiter.api.requests import RefusedError, find_address
from eip_contract.validation import format_untrusted
from support.builders import address, snapshot
from support.cluster_driver import Cluster
from support.invocations import refused
from support.local_arbiter import Local

from lab.embedded.cloud import EmbeddedAws

pytestmark = pytest.mark.long

VERBS = (
    "cancel, doctor, failover, history, leave, list, move-ip, pause, "
    "plan, remove-node, resume, silence, status, switchover"
)
NAME = "at most 64 letters, digits, dots, dashes and underscores"
TEXT = "at most 120 printable ASCII characters"
A_TIME = "expected a time such as 2026-11-22T23:00:00Z"


@pytest.mark.parametrize(
    ("has", "meant"), [(["web-ip"], "web-ip"), (["eip", "vip"], "eip"), (["vip", "web-ip"], None)]
)
def test_without_a_resource_the_only_address_is_meant_or_that_of_eip(
    has: list[str], meant: str | None
) -> None:
    known = replace(snapshot(), addresses={name: address(resource=name) for name in has})
    if meant:
        assert find_address(known, "").resource == meant
        return
    with pytest.raises(RefusedError, match="web has no address for 'eip'; it has vip, web-ip"):
        find_address(known, "")


def test_a_mistyped_dry_run_moves_nothing(aws: EmbeddedAws, cluster: Cluster) -> None:
    cluster.settle_on_n1()
    before, since = cluster.table(), aws.journal.now()
    assert refused(cluster.operate("failover", target="n2", dryrun=True)) == (
        "failover does not accept 'dryrun': "
        "it accepts active_node, by, cluster, dry_run, force, reason, request_id, resource, "
        "target, wait_seconds"
    )
    assert cluster.table() == before
    assert cluster.moves(since) == []


@pytest.mark.parametrize(
    ("verb", "request_", "knows"),
    [
        ("status", {}, "cluster"),
        ("history", {}, "cluster, limit"),
        ("plan", {"node": "n1"}, "cluster, node"),
        ("doctor", {}, "cluster"),
        ("resume", {}, "by, cluster, reason"),
        ("pause", {"minutes": 1}, "by, cluster, minutes, reason, until"),
        ("cancel", {}, "by, cluster, reason, request, resource"),
        ("remove-node", {"node": "n2"}, "by, cluster, node, reason"),
        ("leave", {}, "by, cluster, dry_run, gone, reason"),
        ("move-ip", {"target": "n2"}, "by, cluster, dry_run, force, reason, resource, target"),
    ],
)
def test_no_verb_takes_a_field_that_it_does_not_know(
    cluster: Cluster, verb: str, request_: dict[str, Any], knows: str
) -> None:
    cluster.settle_on_n1()
    before = cluster.table()
    odd = {"odd": 1, "b": 2, "a": 3, "c" * 100: 4, "\u0007": 5}
    reason = refused(cluster.operate(verb, **request_, **odd))
    assert reason.startswith(f"{verb} does not accept '\\x07', 'a', 'b' and 2 more: ")
    assert reason.endswith(f": it accepts {knows}")
    assert cluster.table() == before


def test_a_button_of_the_dashboard_is_no_unknown_field(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    context = {"dashboardName": "eip-arbiter", "theme": "dark"}
    answer = cluster.operate("failover", target="n2", dry_run=True, widgetContext=context)
    assert answer["outcome"] == "would-move"


@pytest.mark.parametrize(
    ("payload", "problems"),
    [
        (
            {"action": "pause", "cluster": "web", "until": "2026-01-01T00:00:00Z", "minutes": 1},
            ["specify either until or minutes, not both"],
        ),
        (
            {"action": "history", "limit": 101},
            [
                "limit is 101: expected an integer from 1 to 100",
                "cluster is missing: expected a cluster name",
            ],
        ),
        (
            {"action": "plan", "cluster": "web"},
            ["node is missing: expected the node that would fail"],
        ),
        (
            {"action": "doctor", "cluster": "<b>"},
            [f"cluster is '<b>': expected a cluster name, {NAME}"],
        ),
        (
            {"action": "switchover", "cluster": "web", "target": "n2", "wait_seconds": 16},
            ["wait_seconds is 16: expected an integer from 0 to 15"],
        ),
        (
            {"action": "failover", "cluster": "a b", "resource": 7, "target": "", "force": "yes"},
            [
                f"target is '': expected the node to move the address to, {NAME}",
                "force is 'yes': expected true or false",
                f"resource is 7: expected a Pacemaker resource name, {NAME}",
                f"cluster is 'a b': expected a cluster name, {NAME}",
            ],
        ),
        (
            {"action": "failover", "cluster": "web", "target": "n2", "request_id": {}},
            [f"request_id is {{}}: expected an ID for this request, {NAME}"],
        ),
        (
            {"action": "resume", "cluster": "web", "by": "a\n", "reason": "x" * 121},
            [
                f"by is 'a\\n': expected the operator's name, {TEXT}",
                f"reason is '{'x' * 47}...: expected an explanation, {TEXT}",
            ],
        ),
        (
            {"action": "pause", "cluster": "web", "minutes": 10**9},
            ["minutes is 1000000000: expected an integer from 1 to 10080"],
        ),
        (
            {"action": "pause", "cluster": "web"},
            ["minutes is missing: expected an integer from 1 to 10080"],
        ),
        (
            {"action": "cancel", "resource": "<b>", "x": 1},
            [
                "cancel does not accept 'x': it accepts by, cluster, reason, request, resource",
                f"resource is '<b>': expected a Pacemaker resource name, {NAME}",
                "cluster is missing: expected a cluster name",
            ],
        ),
    ],
)
def test_all_that_is_wrong_with_a_request_is_said_at_once(
    aws: EmbeddedAws, payload: dict[str, Any], problems: list[str]
) -> None:
    assert refused(aws.invoke("Api", payload).result).split("; ") == problems


@pytest.mark.parametrize(
    ("payload", "what"),
    [
        (None, "missing"),
        ([], "missing"),
        ("failover", "missing"),
        ({}, "missing"),
        ({"action": "stop"}, "'stop'"),
        ({"action": [1]}, "[1]"),
    ],
)
def test_an_unknown_verb_is_repeated_with_the_known_ones(
    aws: EmbeddedAws, payload: Any, what: str
) -> None:
    reason = refused(aws.invoke("Api", payload).result)
    assert reason == f"action is {what}: expected one of {VERBS}"


class TestPauseUntil:
    def test_a_time_is_as_good_as_minutes(self, cluster: Cluster, local: Local) -> None:
        local.settle_on_n1(cluster)
        until = datetime.fromtimestamp((local.now_ms + 90_100) / 1000, UTC)
        request = {"action": "pause", "cluster": cluster.id, "until": until.isoformat()}
        answer = local.operate(request)
        assert answer["until_ms"] == int(until.timestamp() * 1000)
        assert datetime.fromisoformat(answer["until"]) == until
        assert cluster.snapshot.paused_until_ms == answer["until_ms"]
        assert "paused for 2 min" in answer["message"]

    @pytest.mark.parametrize(
        ("until", "why"),
        [
            ("2026-11-22T13:00:00Z", ", which is in the past: it is now 2026-11-22T13:00:00.000Z"),
            (
                "2026-11-22T13:30:00+01:00",
                ", which is in the past: it is now 2026-11-22T13:00:00.000Z",
            ),
            ("2026-11-29T13:00:01Z", ", which is more than 7 days ahead"),
            ("2026-11-22T14:00:00", f", which has no time zone: {A_TIME}"),
            ("tomorrow", f": {A_TIME}"),
            (1_795_356_000, f": {A_TIME}"),
            (None, f": {A_TIME}"),
        ],
        ids=["now", "past", "too far", "no zone", "no time", "a number", "null"],
    )
    def test_a_time_that_is_none_to_wait_for_is_refused_with_a_reason_of_its_own(
        self, cluster: Cluster, local: Local, until: Any, why: str
    ) -> None:
        local.settle_on_n1(cluster)
        local.now_ms = 1_795_352_400_000
        request = {"action": "pause", "cluster": cluster.id, "until": until}
        with pytest.raises(RefusedError) as refusal:
            local.dispatch(request)
        assert str(refusal.value) == f"until is {format_untrusted(until)}{why}"
        assert cluster.snapshot.paused_until_ms == 0
