"""Tests that the corpus detects bugs that are planted in the predicates that the rules use."""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from typing import Any

import pytest
from eip_arbiter.decision import context as case_module
from eip_arbiter.decision import liveness, models, rules
from eip_arbiter.decision import rules as orders
from eip_arbiter.decision.context import RuleContext

from tests.unit.rules.reading import corpus, found


def list_failing_scenarios() -> list[str]:
    return [name for name, each in corpus().items() if found(each) != each.expected]


def cached(function: Callable[[RuleContext], Any], name: str) -> Any:
    replacement = cached_property(function)
    replacement.__set_name__(RuleContext, name)
    return replacement


BUGS: dict[str, tuple[object, str, Any]] = {
    "any old claim counts": (RuleContext, "is_fresh", lambda _, node: node.report is not None),
    "a claim is fresh for longer": (liveness, "FRESH_SLACK_MS", models.FRESH_SLACK_MS + 1),
    "a report deadline may be missed for longer": (
        case_module,
        "REPORT_SLACK_MS",
        models.REPORT_SLACK_MS + 1,
    ),
    "silence is measured until now, not until the claim": (
        RuleContext,
        "holder_silence_ms",
        lambda case, _: case.now_ms - case.silence_since_ms,
    ),
    "claims may be late by a little more": (
        liveness,
        "MAX_REPORT_DELAY_MS",
        models.MAX_REPORT_DELAY_MS + 1,
    ),
    "an unhealthy node claims": (
        liveness,
        "has_claimed",
        lambda node, resource: liveness.get_resource_state(node, resource) == "starting",
    ),
    "the holder has half a second to report": (
        RuleContext,
        "allowed_silence_ms",
        lambda _, __: 500,
    ),
    "a steady-state holder gets the fast reporting timeout": (
        RuleContext,
        "allowed_silence_ms",
        lambda case, _: case.policy.challenge_timeout_ms,
    ),
    "any fast reporting starts the challenge": (
        RuleContext,
        "_challenge_start_ms",
        lambda _, node: node.challenge_since_ms,
    ),
    "joining counts as a release": (liveness, "PACEMAKER_RUNNING_STATES", ("online", "standby")),
    "a release is ignored": (
        RuleContext,
        "holder_release_reason",
        cached(lambda _: None, "holder_release_reason"),
    ),
    "the quorum of two nodes counts": (
        case_module,
        "EXCLUSIVE_QUORUM_MODES",
        ("two_node", "majority"),
    ),
    "a move that never completes blocks the address": (
        rules,
        "_should_finish_move",
        lambda case: case.is_moving,
    ),
    "a node without the private address is granted": (
        RuleContext,
        "ineligible_reason",
        lambda _, n: n.nofailover,
    ),
    "an unreadable resource state counts as a release": (
        liveness,
        "release_reason",
        lambda node, resource: None if liveness.has_claimed(node, resource) else "gave up",
    ),
    "any report answers a challenge": (
        liveness,
        "resource_reported_at_ms",
        lambda node, _: node.report.received_at_ms if node.report else 0,
    ),
    "a start without a readable view is no claim": (liveness, "UNCONFIRMED_START_MS", -1),
    "a failover request waits for a target that cannot take over": (
        orders,
        "target_refusal_reason",
        lambda *_, **__: None,
    ),
    "a failover request ends with its grant": (
        orders,
        "is_group_served_by",
        lambda case, node: case.holder is node,
    ),
    "a grant need not wait for the end of a move": (
        RuleContext,
        "is_moving",
        property(lambda _: False),
    ),
}


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_fails_some_scenario(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert not list_failing_scenarios()
    monkeypatch.setattr(*BUGS[bug])
    assert list_failing_scenarios()
