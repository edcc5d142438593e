"""Tests for the evidence that fault runs collect: logs, route changes, and stalls."""

from __future__ import annotations

import signal
import subprocess
import sys
import time
from datetime import datetime, timedelta
from math import inf
from pathlib import Path

import pytest

from tests import ROOT
from tools.lab.emulator.journal import Reroute
from tools.lab.emulator.overlays import Overlay, as_moves
from tools.lab.random_faults.pacemaker_log import NO_RESULT, PacemakerLogs, parse_operations
from tools.lab.random_faults.recorder import find_completed_moves, find_route_mismatches

TIME = "Jan 05 10:00:00.000"
# Recorded from Pacemaker 2.1.5.
LINES = f"""\
{TIME} n1 pacemaker-execd     [52] (process_lrmd_rsc_register) \tinfo: Cached information for 'eip'
{TIME} n1 pacemaker-controld  [55] (log_executor_event) \tnotice: Result of probe operation for \
eip on n1: not running | CIB update 15, graph action confirmed; call=5 key=eip_monitor_0 rc=7
{TIME} n1 pacemaker-execd     [52] (log_execute) \tinfo: executing - rsc:eip action:start call_id:6
{TIME} n1 pacemaker-execd     [52] (log_execute) \tinfo: executing - rsc:eip2 action:start call_id:6
{TIME} n1 pacemaker-controld  [55] (log_executor_event) \tnotice: Result of start operation for \
eip on n1: ok | CIB update 17, graph action confirmed; call=6 key=eip_start_0 rc=0
{TIME} n1 pacemaker-controld  [55] (log_executor_event) \tinfo: Result of monitor operation for \
eip on n1: Cancelled | graph action confirmed; call=8 key=eip_monitor_10000
{TIME} n1 pacemaker-controld  [55] (log_executor_event) \terror: Result of start operation for \
eip on n1: Timed Out after 20s | CIB update 9, graph action confirmed; call=7 key=eip_start_0
""".splitlines()


def test_pacemaker_log_yields_the_beginning_and_result_of_operations() -> None:
    assert [(op.node, op.action, op.rc) for op in parse_operations(LINES, "n1", "eip")] == [
        ("n1", "probe", 7),
        ("n1", "start", None),
        ("n1", "start", 0),
        ("n1", "start", NO_RESULT),
    ]


@pytest.mark.parametrize(("days_ago", "tolerance_seconds"), [(0, 0.01), (100, 2 * 3600)])
def test_log_time_is_converted_to_monotonic_time(days_ago: int, tolerance_seconds: float) -> None:
    age = timedelta(days=days_ago)
    logged_at, expected = datetime.now().astimezone() - age, time.monotonic() - age.total_seconds()
    line = LINES[2].replace(TIME, logged_at.strftime("%b %d %H:%M:%S.%f")[:-3])
    (operation,) = parse_operations([line], "n1", "eip")
    assert operation.at == pytest.approx(expected, abs=tolerance_seconds)


def test_log_reader_returns_only_new_and_complete_lines(tmp_path: Path) -> None:
    path = tmp_path / "pacemaker.log"
    logs = PacemakerLogs({"n1": path})
    assert logs.read_new_operations("eip") == []
    path.write_text(f"{LINES[1]}\n{LINES[2][:70]}")
    assert [op.action for op in logs.read_new_operations("eip")] == ["probe"]
    assert logs.read_new_operations("eip") == []
    path.write_text(f"{LINES[1]}\n{LINES[2]}\n")
    assert [(op.action, op.rc) for op in logs.read_new_operations("eip")] == [("start", None)]


def route(at: float, table: str, target: str, destination: str = "10.99.0.10/32") -> Reroute:
    return Reroute(at, at, "Arbitration", "ReplaceRoute", table, destination, "", target)


@pytest.mark.parametrize(
    ("changes", "expected_moves", "expected_mismatches"),
    [
        ([route(5, "rtb-1", "eni-2"), route(7, "rtb-2", "eni-2")], [(7, "i-1", "i-2")], [(5, 7)]),
        ([route(5, "rtb-1", "eni-2")], [], [(5, inf)]),
        ([route(5, "rtb-1", "eni-2"), route(9, "rtb-1", "eni-1")], [(9, "i-1", "i-1")], [(5, 9)]),
        ([route(5, "rtb-3", "eni-2"), route(5, "rtb-1", "eni-2", "10.99.0.11/32")], [], []),
    ],
    ids=["both tables change", "one table changes", "change is reverted", "unrelated routes"],
)
def test_overlay_ip_has_moved_only_when_all_routes_agree(
    changes: list[Reroute], expected_moves: list[object], expected_mismatches: list[object]
) -> None:
    overlay = Overlay("vip", "10.99.0.10", ("rtb-1", "rtb-2"))
    initial = [route(0, "rtb-1", "eni-1"), route(1, "rtb-2", "eni-1")]
    journal = list(as_moves(overlay, initial + changes, {"eni-1": "i-1", "eni-2": "i-2"}))
    moves = [(m.at, m.from_instance, m.to_instance) for m in find_completed_moves(journal)]
    assert moves == [(1, "", "i-1"), *expected_moves]
    assert find_route_mismatches(journal) == expected_mismatches


WAIT_FOR_STALL = """
import time
from tools.lab.random_faults.stalls import StallDetector
detector = StallDetector()
time.sleep(0.5)
print("ready", flush=True)
while not any(end - start >= 1.4 for start, end in detector.list_stalls(0.0)):
    time.sleep(0.05)
"""


def test_stall_detector_measures_how_long_its_process_was_suspended() -> None:
    command = [sys.executable, "-c", WAIT_FOR_STALL]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            assert process.stdout.readline() == "ready\n"
            process.send_signal(signal.SIGSTOP)
            time.sleep(1.5)
            process.send_signal(signal.SIGCONT)
            assert process.wait(timeout=30) == 0
        finally:
            process.kill()
