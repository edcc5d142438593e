"""The times in Pacemaker's log, and the detection of stalls of the lab."""

from __future__ import annotations

import signal
import subprocess
import sys
import time
from datetime import datetime, timedelta

import pytest

from tests import ROOT
from tests.cluster.harness.pacemaker import parse_log_time

WAIT_FOR_STALL = """
import time
from tests.cluster.harness.stalls import StallDetector
detector = StallDetector()
time.sleep(0.5)
print("ready", flush=True)
while not any(end - start >= 1.4 for start, end in detector.list_stalls(0.0)):
    time.sleep(0.05)
"""


@pytest.mark.parametrize(("days_ago", "tolerance_seconds"), [(0, 0.01), (100, 2 * 3600)])
def test_log_time_is_converted_to_monotonic_time(days_ago: int, tolerance_seconds: float) -> None:
    age = timedelta(days=days_ago)
    logged_at, expected = datetime.now().astimezone() - age, time.monotonic() - age.total_seconds()
    line = logged_at.strftime("%b %d %H:%M:%S.%f")[:-3] + " n1 pacemaker-execd executing"
    assert parse_log_time(line) == pytest.approx(expected, abs=tolerance_seconds)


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
