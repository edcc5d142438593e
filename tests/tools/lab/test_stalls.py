"""A lab that stood still knows when, so that nobody takes its silence for a fault of AWS."""

from __future__ import annotations

import signal
import subprocess
import sys
import time

from tools.lab.deployment import ROOT

_WATCHES = """
import time
from tools.lab.random_faults.stalls import Stalls
stalls = Stalls()
time.sleep(0.5)
print("watches", flush=True)
input()
time.sleep(0.3)
print(max((end - begin for begin, end in stalls.since(0.0)), default=0.0))
"""


def test_a_process_that_was_stopped_knows_for_how_long() -> None:
    with subprocess.Popen(
        [sys.executable, "-c", _WATCHES],
        cwd=ROOT,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        assert process.stdout
        assert process.stdout.readline() == "watches\n"
        process.send_signal(signal.SIGSTOP)
        time.sleep(1.5)
        process.send_signal(signal.SIGCONT)
        answer, _ = process.communicate("\n", timeout=30)
    assert float(answer) >= 1.4
