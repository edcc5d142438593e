"""A smoke test of the benchmarks, and limits for the costs that do not depend on the machine."""

from __future__ import annotations

import json
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.aws import codec

from tests.support import builders
from tools.bench import RESULTS_FILE, cluster, downtime_tables, page, scale, store, tables

RESULTS = json.loads(RESULTS_FILE.read_text())


def test_pages_match_recorded_results() -> None:
    for path, text in page.render_files(RESULTS).items():
        assert path.read_text() == text, "Run: make bench ARGS=--page-only"


def test_chart_matches_recorded_results() -> None:
    if data := page.compute_chart_data(RESULTS):
        assert str(data) in page.CHART_FILE.read_text(), "Run: make bench ARGS=--page-only"
    else:
        assert not page.CHART_FILE.exists()


@pytest.mark.parametrize(("seconds", "is_missed"), [(1.39, False), (1.41, True)])
def test_goal_is_missed_beyond_dummy_plus_ec2_plus_margin(seconds: float, is_missed: bool) -> None:
    runs = {"Dummy": [{"address_seconds": 0.1}], "EIP Arbiter": [{"address_seconds": seconds}]}
    table = tables.render_comparison(tables.TABLES["planned-stop"][:1], {"planned-stop": runs})
    assert ("missed" in table) == is_missed


def build_runs(*seconds: float, **values: object) -> list[dict[str, object]]:
    return [{"downtime_seconds": each, **values} for each in seconds]


def build_results(runs_by_solution: dict[str, Any]) -> dict[str, Any]:
    return {"postgres": {"date": "", "machine": "", "data": {"power-loss": runs_by_solution}}}


@pytest.mark.parametrize(
    ("runs", "cells"),
    [
        (build_runs(1, 8, 30), "8.0 s|EIP Arbiter"),
        (build_runs(9.1), "9.1 s|About equal"),
        (build_runs(11.1), "11.1 s|**`awseip`**"),
        (build_runs(5, failed_over="no"), "**No failover**|**`awseip`**"),
        (
            build_runs(10, 10, lost_writes=0) + build_runs(10, lost_writes=7),
            "10.0 s, 7 writes lost|About equal",
        ),
        ([*build_runs(1), None], "1 of 2 runs failed|-"),
    ],
)
def test_downtime_table_shows_winner_and_bad_outcomes(runs: list[Any], cells: str) -> None:
    files = page.render_files(build_results({"awseip": build_runs(10), "EIP Arbiter": runs}))
    row = f"|Power loss|PostgreSQL|10.0 s|{cells}|"
    pages = {path.name for path, text in files.items() if row in text}
    assert pages == {"README.md", "how-it-works.md"}


def test_downtime_details_show_runs_ranges_and_lost_writes() -> None:
    runs = {
        "awseip": build_runs(4, 5, 9, lost_writes=0),
        "EIP Arbiter": build_runs(7, lost_writes=2),
    }
    assert downtime_tables.render_details(build_results(runs), "postgres").splitlines()[2:] == [
        "|Power loss: downtime|3, 1|5 (4-9)|7|**`awseip`**|",
        "|Power loss: lost writes|3, 1|0|2|-|",
    ]


def test_case_is_not_published_until_both_solutions_have_run_it() -> None:
    assert page.render_files(build_results({"awseip": build_runs(10)})) == page.render_files({})


def test_saving_a_case_replaces_only_its_own_runs(tmp_path: Path) -> None:
    file = tmp_path / "results.json"
    data = {"partition": {"awseip": [1], "EIP Arbiter": [2]}, "switchover": {"awseip": [3]}}
    file.write_text(json.dumps({"scale": "kept", "nginx": {"data": data}}))
    store.save_case(file, "nginx", "partition", "awseip", [4])
    results = store.load(file)
    assert results["scale"] == "kept"
    assert results["nginx"]["data"] == data | {"partition": {"awseip": [4], "EIP Arbiter": [2]}}


def test_pauses_are_counted_from_last_node_loss_to_next_transition() -> None:
    lost, transition = "Node n1 state is now lost", "S_POLICY_ENGINE -> S_TRANSITION_ENGINE"
    events = {10.0: lost, 10.1: transition, 20.9: lost, 22.2: transition, 25.0: transition}
    log = "".join(f"12:00:{at} n2 pacemaker-controld: {text}\n" for at, text in events.items())
    assert cluster.count_scheduling_pauses(log) == 1


def test_reconciler_makes_no_more_calls_than_recorded() -> None:
    recorded = RESULTS["scale"]["data"]["checks"][1]
    measured = scale.measure_reconciler(recorded["clusters"])
    assert measured["calls"].keys() == recorded["calls"].keys()
    assert Counter(measured["calls"]) <= Counter(recorded["calls"])


def test_heartbeat_and_its_response_have_not_grown() -> None:
    report = builders.node_report(1, state="started", service=None).to_detail()
    state = builders.snapshot(builders.holding(service=None), builders.standing_by())
    assert len(json.dumps(report, separators=(",", ":"))) <= 543
    assert len(json.dumps(codec.encode_state_response(state), separators=(",", ":"))) <= 1253
