"""A smoke test of the benchmarks, and limits for the costs that do not depend on the machine."""

from __future__ import annotations

import json
import subprocess
import sys
from collections import Counter
from itertools import product
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.aws.state_updates import encode_state_response

from tests import ROOT
from tests.cluster.harness import CONTROLS_VARIABLE, MEASUREMENTS_PROPERTY
from tests.support import builders
from tools.bench import RESULTS_FILE, downtime_tables, page, scale, scenarios, store
from tools.bench.downtime_tables import CASES, SERVICES, SOLUTIONS
from tools.bench.pytest_runner import run_test

RESULTS = json.loads(RESULTS_FILE.read_text())
# Each test ends in one of the ways in which a scenario can end.
FAKE_SCENARIOS = f"""
import pytest

@pytest.fixture
def record(record_property):
    return lambda has_finished: record_property(
        "{MEASUREMENTS_PROPERTY}",
        dict(downtime_seconds=35.5, lost_writes=None, moves=0, has_finished=has_finished),
    )

def test_passed(record):
    record(has_finished=True)

@pytest.mark.xfail(strict=True)
def test_expected_failure(record):
    record(has_finished=False)
    assert False

def test_failed(record):
    record(has_finished=False)
    assert False

def test_failed_teardown(record, request):
    record(has_finished=True)
    request.addfinalizer(pytest.fail)

@pytest.mark.skip
def test_skipped():
    pass
"""


def test_pages_match_recorded_results() -> None:
    for path, text in page.render_files(RESULTS).items():
        assert path.read_text() == text, "Run: make bench ARGS=--page-only"


def test_every_benchmark_has_its_own_existing_scenario(monkeypatch) -> None:
    monkeypatch.setenv(CONTROLS_VARIABLE, "1")
    cells = [cell for cell in product(SERVICES, CASES, SOLUTIONS) if scenarios.has_cell(*cell)]
    assert {case for _, case, _ in cells} == set(CASES)
    node_ids = [scenarios.get_node_id(*cell) for cell in cells]
    node_ids += [scenarios.FOOTPRINT_NODE_ID, scenarios.FLOOR_NODE_ID]
    files = sorted({node_id.partition("::")[0] for node_id in node_ids})
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", *files]
    collected = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    assert set(node_ids) - set(collected) == set()
    assert len(set(node_ids)) == len(node_ids)


def test_awseip_is_measured_on_the_control() -> None:
    assert scenarios.get_node_id("nginx", "power-loss", "awseip").endswith("[ordered-control]")
    assert scenarios.get_node_id("nginx", "power-loss", "eip-arbiter").endswith("[ordered]")
    tuned = scenarios.get_node_id("nginx", "partition-delay", "tuned-awseip")
    assert tuned.endswith("[ordered-delay-tuned-control]")


@pytest.mark.parametrize(
    ("test", "run"),
    [
        ("test_passed", {"downtime_seconds": 35.5, "moves": 0}),
        ("test_expected_failure", {"downtime_seconds": 35.5, "moves": 0, "recovered": "no"}),
        ("test_failed", None),
        ("test_failed_teardown", None),
        ("test_skipped", None),
    ],
)
def test_pytest_report_is_converted_to_a_run(tmp_path: Path, test: str, run: object) -> None:
    file = tmp_path / "test_fake_scenarios.py"
    file.write_text(FAKE_SCENARIOS)
    assert scenarios.convert_to_run(run_test(f"{file}::{test}")) == run


def test_results_are_saved_after_each_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "results.json"
    file.write_text("{}")
    properties = [{MEASUREMENTS_PROPERTY: {"downtime_seconds": 3, "has_finished": True}}, {}]

    def run_until_interrupted(_node_id: str) -> object:
        if not properties:
            raise KeyboardInterrupt
        return properties.pop(0)

    monkeypatch.setattr(scenarios, "run_test", run_until_interrupted)
    with pytest.raises(KeyboardInterrupt):
        scenarios.measure_downtime(file, "nginx", "switchover", "awseip", 3)
    assert store.load(file)["nginx"]["data"] == {"switchover": {"awseip": [*build_runs(3), None]}}


@pytest.mark.parametrize(("resident_mb", "is_missed"), [(32, False), (32.1, True)])
def test_memory_goal_is_missed_if_one_node_exceeds_it(resident_mb: float, is_missed: bool) -> None:
    figures = dict.fromkeys(RESULTS["agent"]["data"]["active"], 0.5)
    data = {"active": figures, "standby": figures | {"resident_mb": resident_mb}}
    table = page.render_result("agent", {"agent": {"date": "", "machine": "", "data": data}})
    assert ("missed" in table) == is_missed


def build_runs(*seconds: float, **values: object) -> list[dict[str, object]]:
    return [{"downtime_seconds": each, **values} for each in seconds]


def build_results(runs_by_solution: dict[str, Any], case: str = "power-loss") -> dict[str, Any]:
    return {"postgres": {"date": "", "machine": "", "data": {case: runs_by_solution}}}


@pytest.mark.parametrize(
    ("runs", "cell", "winner"),
    [
        (build_runs(1, 8, 30), "8.0 s", "EIP Arbiter"),
        (build_runs(8.1), "8.1 s", "About equal"),
        (build_runs(12, 12), "12.0 s", "**`awseip`**"),
        (build_runs(5.1), "5.1 s", "Too few runs"),
        (build_runs(19), "19.0 s", "Too few runs"),
        (build_runs(5), "5.0 s", "EIP Arbiter"),
        (build_runs(5, recovered="no"), "**No recovery**", "**`awseip`**"),
        (
            build_runs(10, 10, lost_writes=0) + build_runs(10, lost_writes=7),
            "10.0 s, 7 writes lost",
            "About equal",
        ),
        ([*build_runs(1), None], "1 of 2 runs failed", "-"),
    ],
)
def test_downtime_tables_show_winner_and_bad_outcomes(runs, cell, winner):
    results = build_results({"awseip": build_runs(10, 10), "EIP Arbiter": runs}, "power-loss-delay")
    summary = downtime_tables.render_summary(results, "postgres")
    assert summary.endswith(f"|Power loss|10.0 s|{cell}|")
    details = downtime_tables.render_details(results, "postgres")
    assert details.splitlines()[2].endswith(f"|{winner}|")


def test_readme_shows_the_downtime_of_nginx_with_the_default_settings() -> None:
    data = {
        "power-loss": {"awseip": build_runs(10), "EIP Arbiter": build_runs(4)},
        "power-loss-delay": {"awseip": build_runs(13), "EIP Arbiter": build_runs(7)},
    }
    readme = page.render_files({"nginx": {"machine": "", "data": data}})[ROOT / "README.md"]
    assert "|---|\n|Power loss|13.0 s|7.0 s|\n\n" in readme


@pytest.mark.parametrize(("seconds", "is_shown"), [(5, False), (10, False), (15, True)])
def test_summary_shows_a_rare_event_if_awseip_is_better(seconds: int, is_shown: bool) -> None:
    runs = {"awseip": build_runs(10, 10), "EIP Arbiter": build_runs(seconds, seconds)}
    table = downtime_tables.render_summary(build_results(runs, "lambda-outage"), "postgres")
    assert ("Lambda" in table) == is_shown


def test_arbiter_is_compared_with_the_better_configuration_of_awseip() -> None:
    untuned = {"awseip": build_runs(110), "EIP Arbiter": build_runs(0)}
    results = build_results(untuned)
    results["postgres"]["data"]["api-errors"] = untuned | {"Tuned awseip": build_runs(0)}
    assert downtime_tables.render_details(results, "postgres").splitlines()[2:] == [
        "|Credentials and EC2 API fail for 2 min: downtime|1|110|0|0|About equal|",
        "|Power loss: downtime|1|110|-|0|EIP Arbiter|",
    ]


def test_floor_adds_one_ec2_call_to_the_recovery():
    text = page.render_result("floor", {"floor": {"machine": "M", "data": [7, 6, 9]}})
    assert "The floor is 8 (7-10) s, as the median of 3 runs." in text


def test_downtime_details_show_runs_ranges_and_lost_writes() -> None:
    runs = {
        "awseip": build_runs(4, 5, 9, lost_writes=0),
        "EIP Arbiter": build_runs(7, lost_writes=2),
    }
    assert downtime_tables.render_details(build_results(runs), "postgres").splitlines()[2:] == [
        "|Power loss: downtime|3, 1|5 (4-9)|7|Too few runs|",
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


def test_case_that_is_not_run_again_keeps_its_machine(tmp_path: Path) -> None:
    file, runs = tmp_path / "results.json", {"awseip": build_runs(9), "EIP Arbiter": build_runs(2)}
    data = {"partition": runs, "switchover": runs}
    file.write_text(json.dumps({"nginx": {"date": "2020-01-01", "machine": "M", "data": data}}))
    store.save_case(file, "nginx", "switchover", "awseip", build_runs(4))
    text = page.render_result("nginx", store.load(file))
    assert text.endswith("These events were measured on M: Partition and merge.")
    store.save_case(file, "nginx", "partition", "awseip", build_runs(4))
    assert "These events" not in page.render_result("nginx", store.load(file))


def test_reconciler_makes_no_more_calls_than_recorded() -> None:
    recorded = RESULTS["scale"]["data"]["checks"][1]
    measured = scale.measure_reconciler(recorded["clusters"])
    assert measured["calls"].keys() == recorded["calls"].keys()
    assert Counter(measured["calls"]) <= Counter(recorded["calls"])


def test_heartbeat_and_its_response_have_not_grown() -> None:
    report = builders.node_report(1, state="started", service=None).to_detail()
    state = builders.snapshot(builders.holding(service=None), builders.standing_by())
    assert len(json.dumps(report, separators=(",", ":"))) <= 543
    assert len(json.dumps(encode_state_response(state), separators=(",", ":"))) <= 1701
