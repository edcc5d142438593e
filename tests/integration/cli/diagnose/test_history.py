"""The command `history`: which entries it selects, and how it shows the record of a move."""

from __future__ import annotations

import re
import time
from datetime import UTC, datetime

import pytest
from eip_arbiter_cli.client.errors import ExitCode
from eip_arbiter_cli.terminal import output
from eip_contract.history import OMISSION, HistoryEntry

from tests.support.cli.pasted_values import time_zone  # noqa: F401
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster

pytestmark = pytest.mark.slow


def add_entries(cluster: Cluster, hours_ago: range) -> list[int]:
    """Add entries of the kind "note", and return their times in seconds."""
    cluster.settle_on_n1()
    times = [int(time.time()) - 3_600 * hours for hours in hours_ago]
    for seconds in times:
        entry = HistoryEntry(cluster.id, 9, "*", 0, 1000 * seconds, "note", str(seconds), {})
        cluster.local.arbiter.store.append_history(entry)
    return times


def list_notes(run: Run, cluster: Cluster, *options: str) -> list[int]:
    entries = run("history", cluster.id, "--json", *options).response["entries"]
    return [int(entry["message"]) for entry in entries if entry["kind"] == "note"]


def test_since_shows_all_pages_unless_there_is_a_limit(
    run: Run, cluster: Cluster, shell: pytest.MonkeyPatch
) -> None:
    shell.setattr("eip_arbiter_cli.diagnose.commands._HISTORY_PAGE_SIZE", 10)
    times = add_entries(cluster, range(1, 30))
    assert list_notes(run, cluster, "--since=25.5h") == times[:25]
    assert list_notes(run, cluster, "--since=25.5h", "--limit=2", "--all") == times[:25]
    assert list_notes(run, cluster, "--since=25.5h", "--limit=12") == times[:11]
    assert len(run("history", cluster.id, "--json").response["entries"]) == 20


@pytest.mark.usefixtures("time_zone")
def test_since_accepts_printed_and_local_times(run: Run, cluster: Cluster) -> None:
    times = add_entries(cluster, range(1, 4))
    row = next(
        line for line in run("history", cluster.id).out.splitlines() if str(times[1]) in line
    )
    at = datetime.fromtimestamp(times[1], UTC)
    for text in (row.partition("  ")[0], f"{at:%T} UTC", f"{at.astimezone():%F %T}"):
        assert list_notes(run, cluster, "--since", text) == times[:2], text


@pytest.mark.parametrize(("text", "seconds"), [("9:00", 9 * 3_600), ("2026-01-02", 0)])
def test_time_without_a_zone_is_local(run: Run, cluster: Cluster, text: str, seconds: int) -> None:
    cluster.settle_on_n1()
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", "JST-9")
            time.tzset()
            since = run("history", cluster.id, "--since", text, "--json").response["since"]
    finally:
        time.tzset()
    assert (datetime.fromisoformat(since).timestamp() + 9 * 3_600) % 86_400 == seconds


def test_period_without_entries_is_named(run: Run, cluster: Cluster) -> None:
    cluster.settle_on_n1()
    result = run("history", cluster.id, "--since=0s")
    assert (result.status, "has no entries since" in result.out) == (ExitCode.OK, True)


@pytest.mark.parametrize(
    ("text", "status"),
    [("", ExitCode.USAGE), ("25:00", ExitCode.USAGE), ("soon", ExitCode.REFUSED)],
)
def test_invalid_since_fails(run: Run, cluster: Cluster, text: str, status: ExitCode) -> None:
    cluster.settle_on_n1()
    result = run("history", cluster.id, "--since", text)
    assert (result.status, result.out) == (status, "")


SUMMARY = "Interrupted for about 36 s: n1 became unreachable at 10:04:32 UTC, and was fenced."
STEP = "2026-01-02 10:04:32 UTC: n2 saw that n1 was unreachable."
WITHOUT_RECORD = {
    "at": "2026-01-02T10:05:08.000Z",
    "resource": "website",
    "term": 2,
    "kind": "grant",
    "rule": "active-node-silent",
    "message": "n2 gets 203.0.113.1 (website): n1 stopped reporting",
    "summary": "",
    "steps": [],
}
HISTORY = {"entries": [{**WITHOUT_RECORD, "summary": SUMMARY, "steps": [STEP]}, WITHOUT_RECORD]}


def test_pipe_has_the_summary_and_the_message_on_one_line(
    capsys: pytest.CaptureFixture[str],
) -> None:
    output.print_view(output.render_history(HISTORY))
    _, with_record, without_record, note = capsys.readouterr().out.splitlines()
    assert note == OMISSION
    assert with_record.endswith(f"website   {SUMMARY} {WITHOUT_RECORD['message']}")
    assert without_record.endswith(f"website   {WITHOUT_RECORD['message']}")


@pytest.mark.parametrize("verbose", [False, True])
def test_narrow_terminal_shows_the_steps_only_on_request(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, *, verbose: bool
) -> None:
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", "80")
    output.print_view(output.render_history(HISTORY, verbose=verbose))
    text = re.sub(r"\x1b\[[0-9;]*m", "", capsys.readouterr().out)
    assert max(map(len, text.splitlines())) <= 80
    assert f"{SUMMARY} {WITHOUT_RECORD['message']}" in " ".join(text.split())
    assert text.count(output.format_time(WITHOUT_RECORD["at"])) == 2
    assert (STEP in text) is verbose


@pytest.mark.parametrize(
    ("bounds_ms", "expected"),
    [
        ([], "0"),
        ([[4_000, 4_200]], "1, for 4 s in total"),
        ([[1_000, 11_000], [0, 5_000]], "2, for 1 s to 16 s in total"),
        ([[3_000, 3_000], [0, None]], "2, for at least 3 s in total"),
        ([[0, None]], "1, of unknown length"),
    ],
)
def test_since_ends_with_the_totals(capsys, bounds_ms, expected):
    entries = [{**WITHOUT_RECORD, "outage_ms": each, "is_planned": False} for each in bounds_ms]
    entries.append({**WITHOUT_RECORD, "outage_ms": [2_000, 2_000], "is_planned": True})
    output.print_view(output.render_history({"entries": entries, "since": "2026-01-01"}))
    assert capsys.readouterr().out.splitlines()[-2:] == [
        f"Outages of website: {expected}",
        "Planned moves of website: 1, for 2 s in total",
    ]
