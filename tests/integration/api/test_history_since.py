"""The field `since` of the action `history`, and the times of day that `silence` accepts."""

from __future__ import annotations

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.api.times import parse_since_ms, parse_until_ms
from eip_contract.history import HistoryEntry

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter

NOW_MS = 1_795_352_400_000  # This is 2026-11-22 13:00 UTC.
HOUR_MS = 3_600_000


@pytest.mark.parametrize(
    ("text", "hours_ago"),
    [
        ("2h", 2),
        ("1h30m", 1.5),
        ("3 d ago", 72),
        ("999999999w", NOW_MS / HOUR_MS),
        ("9:00 UTC", 4),
        ("13:00:00 UTC", 0),
        ("14:00 utc", 23),
        ("1:00 +13:00", 1),
        ("23:00-10:00", 4),
        ("2026-11-21 9:00 UTC", 28),
        ("2026-11-22T12:00:00.000Z", 1),
        ("1960-01-01T00:00Z", NOW_MS / HOUR_MS),
    ],
)
def test_since_is_a_duration_or_the_last_occurrence_of_a_time(text: str, hours_ago: float) -> None:
    assert parse_since_ms(text, NOW_MS) == NOW_MS - round(hours_ago * HOUR_MS)


@pytest.mark.parametrize(
    ("text", "hours"), [("9:00 UTC", 20), ("13:00 UTC", 24), ("14:00 UTC", 1), ("1:00+13:00", 23)]
)
def test_until_is_the_next_occurrence_of_a_time_of_day(text: str, hours: int) -> None:
    assert parse_until_ms(text, NOW_MS) == NOW_MS + hours * HOUR_MS


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("2026-11-22T13:00:01Z", "in the future"),
        ("9:00", "no time zone"),
        ("25:00 UTC", "expected a duration"),
        ("2", "expected a duration"),
        ("2M", "expected a duration"),
        ("", "expected a duration"),
    ],
)
def test_invalid_since_is_refused(text: str, reason: str) -> None:
    with pytest.raises(RefusedError, match=reason):
        parse_since_ms(text, NOW_MS)


def add_hourly_entries(local: LocalArbiter, cluster: Cluster) -> None:
    """Add the entries "5" to "1", whose messages are their ages in hours."""
    local.settle_on_n1(cluster)
    local.wait(6 * 3_600)
    for hours in range(1, 6):
        at_ms = local.now_ms - hours * HOUR_MS
        entry = HistoryEntry(cluster.id, 9, "*", 0, at_ms, "update", str(hours), {})
        local.arbiter.store.append_history(entry)


@pytest.mark.usefixtures("each_store")
class TestHistorySince:
    def test_pages_end_with_the_entry_at_that_time(
        self, local: LocalArbiter, cluster: Cluster
    ) -> None:
        add_hourly_entries(local, cluster)
        first = local.query("history", cluster, since="3h", limit=2)
        local.wait(10)
        last = local.query("history", cluster, since=first["since"], next_token=first["next_token"])
        messages = [entry["message"] for entry in first["entries"] + last["entries"]]
        assert (messages, last["next_token"]) == (["1", "2", "3"], None)

    def test_token_from_before_that_time_gives_no_entries(
        self, local: LocalArbiter, cluster: Cluster
    ) -> None:
        add_hourly_entries(local, cluster)
        token = local.query("history", cluster, limit=4)["next_token"]
        response = local.query("history", cluster, since="2h", next_token=token)
        assert (response["entries"], response["next_token"]) == ([], None)

    def test_store_does_not_return_older_entries(
        self, local: LocalArbiter, cluster: Cluster
    ) -> None:
        add_hourly_entries(local, cluster)
        entries = local.fleet.read_history(cluster.id, 100, since_ms=local.now_ms - 2 * HOUR_MS)
        assert [entry.message for entry in entries] == ["1", "2"]
