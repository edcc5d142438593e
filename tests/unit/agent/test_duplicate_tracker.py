"""Tests when the agent reports a resource that is active on multiple nodes."""

from __future__ import annotations

from typing import Any

import pytest
from eip_agent.duplicate_tracker import DuplicateTracker
from eip_agent.node_state import Service
from eip_contract.report import Duplicate

from tests.support.agent.builders import failed_start_state, with_view
from tests.support.agent.records import with_fields

BOTH = {"n1": "started", "n2": "started"}
WAITING = {"eip": {"n1": "started", "n2": "starting"}}


def poll(
    tracker: DuplicateTracker, now: float, duplicates: Any, error: str = "", **view: Any
) -> Duplicate | None:
    snapshot = with_fields(
        failed_start_state(now),
        pacemaker=with_view(resources__duplicates=duplicates, **view),
        poll__read_at=now,
        errors__cluster_poll=error,
        services__by_resource={"eip": Service(("eip", "app"))},
    )
    return tracker.update(snapshot)


@pytest.mark.parametrize(
    ("duplicates", "view", "expected_seconds"),
    [
        ({"eip": BOTH}, {}, 20),
        ({"app": BOTH}, {}, 20),
        ({"app": BOTH}, {"is_in_transition": True}, 90),
        (WAITING, {}, 90),
        ({"unrelated": BOTH}, {}, None),
    ],
)
def test_duplicate_in_the_service_is_reported_after_the_grace_period(
    duplicates: Any, view: dict[str, Any], expected_seconds: int | None
) -> None:
    tracker = DuplicateTracker("eip")
    reported = (now for now in range(200) if poll(tracker, now, duplicates, **view))
    assert next(reported, None) == expected_seconds


def test_failed_start_after_a_long_wait_gets_time_for_its_cleanup() -> None:
    tracker, failed = DuplicateTracker("eip"), {"eip": {"n1": "started", "n2": "failed"}}
    assert not any(poll(tracker, now, WAITING if now < 60 else failed) for now in range(75))


def test_report_remains_until_a_poll_shows_no_duplicate() -> None:
    tracker, duplicates = DuplicateTracker("eip"), {"app": BOTH}
    poll(tracker, 0, duplicates)
    reported = poll(tracker, 20, duplicates, resources__blocked=frozenset({"eip"}))
    assert reported == Duplicate("app", ("n1", "n2"), is_blocked=True)
    assert poll(tracker, 21, {}, error="crm_mon timed out") == reported
    assert poll(tracker, 22, duplicates, is_in_transition=True)
    assert not poll(tracker, 23, {})
    assert not poll(tracker, 100, duplicates), "a new duplicate gets a new grace period"
