"""Tests of the power-off warning, the reason for a delayed move, and invalid fencing entries."""

from __future__ import annotations

import pytest
from eip_arbiter.api.move_warnings import list_power_off_warnings
from eip_arbiter.arbitration.notifications import build_move_notification
from eip_arbiter.decision.context import DecisionContext
from eip_arbiter.decision.steps import record_failed_move, record_move
from eip_contract.address import FailureKind, Location
from eip_contract.report import parse_report

from tests.support.builders import (
    NOW,
    POLICY,
    claiming,
    get_decision,
    node_report,
    snapshot,
    with_ec2_state,
)
from tests.support.health.problems import DEAD_N1, LOST_N1, assess, n1, n2


@pytest.mark.parametrize(
    ("ec2_state", "warns"),
    [("", True), ("stopping", True), ("stopped", False), ("terminated", False)],
)
def test_failover_has_a_warning_unless_the_old_node_is_off(ec2_state: str, warns: bool) -> None:
    cluster = assess(with_ec2_state(ec2_state, DEAD_N1) if ec2_state else DEAD_N1, n2(**LOST_N1))
    assert bool(list_power_off_warnings(cluster.addresses[0].context)) is warns


def test_delayed_move_names_the_reason_for_its_grant() -> None:
    state = snapshot(n1(state="stopped"), claiming(lost=()))
    granted = get_decision(state).address
    failed = record_failed_move(
        DecisionContext(state, granted, POLICY, NOW), FailureKind.THROTTLED, "x"
    )
    later_ms = NOW + POLICY.retry_delay_ms
    retried = get_decision(state.with_addresses(failed.address), later_ms).address
    state = state.with_addresses(retried)
    context = DecisionContext(state, retried, POLICY, later_ms)
    moved = build_move_notification(state, record_move(context, Location("eni-2"), "eipassoc-2"))
    assert moved.detail["details"] == "Reason: n1 is not running the resource."


def test_invalid_fencing_entry_does_not_drop_the_report() -> None:
    report = node_report(fencing={"n2": "failed", "n3": "newer", "a; b": "failed", "n4": []})
    assert parse_report(report.to_detail()).fencing == {"n2": "failed"}
