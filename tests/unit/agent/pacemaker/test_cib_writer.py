"""Tests when the daemon may change the CIB."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import pytest

from tests.support.agent.builders import FakePacemaker
from tests.support.agent.requests import BUSY, PROMOTABLE, state_with_request


def find_write_time(
    pacemaker: FakePacemaker, times: Iterable[int], change: str = "a", **changes: Any
) -> int | None:
    """Request a change at each time, and return the time at which its command ran."""
    pacemaker.calls = []
    for now in times:
        pacemaker.snapshot = state_with_request(now, **changes)
        result = pacemaker.writer.write(change, ["cibadmin", change])
        assert result.is_postponed == (not pacemaker.calls)
        if pacemaker.calls:
            return now
    return None


@pytest.mark.parametrize(
    ("dc_state", "changes", "expected"),
    [
        pytest.param(BUSY, {}, 0, id="no promotable clone"),
        pytest.param("S_IDLE", PROMOTABLE, 0, id="idle"),
        pytest.param(BUSY, PROMOTABLE, 120, id="never idle"),
        pytest.param(BUSY, {"pacemaker__resources__duplicates": {"app": {}}}, 120, id="duplicate"),
        pytest.param("", PROMOTABLE, 120, id="no response"),
        pytest.param("S_IDLE", {**PROMOTABLE, "corosync__links": {2: False}}, 120, id="DC is lost"),
        pytest.param(BUSY, {"errors__cluster_poll": "timed out"}, 120, id="unknown resources"),
    ],
)
def test_change_waits_only_if_it_could_interrupt_a_promotion_or_a_merge(
    dc_state: str, changes: dict[str, Any], expected: int
) -> None:
    pacemaker = FakePacemaker()
    pacemaker.dc_state = dc_state
    assert find_write_time(pacemaker, range(200), **changes) == expected


def test_idle_state_is_never_reused() -> None:
    pacemaker = FakePacemaker()
    assert find_write_time(pacemaker, [0], **PROMOTABLE) == 0
    pacemaker.dc_state = BUSY
    assert find_write_time(pacemaker, [0], **PROMOTABLE) is None


@pytest.mark.parametrize(("change", "start"), [("b", 100), ("a", 140)], ids=["other", "later"])
def test_change_does_not_inherit_an_earlier_wait(change: str, start: int) -> None:
    pacemaker = FakePacemaker()
    pacemaker.dc_state = BUSY
    assert find_write_time(pacemaker, range(100), **PROMOTABLE) is None
    assert find_write_time(pacemaker, range(start, 400), change, **PROMOTABLE) == start + 120
