"""The start of `ocf:eip-agent:Dummy` waits only as the daemon says, and the wait never fails it.

A fake `sleep` counts its calls, and can change the verdict. No test measures a duration.
"""

from __future__ import annotations

import os
import shutil
import subprocess

import pytest

from tests import ROOT

PID = os.getpid()
SUCCESS, NOT_RUNNING = 0, 7


@pytest.fixture
def run(tmp_path):
    shutil.copy(ROOT / "node_agent/ocf/floating-ip", tmp_path / "Dummy")

    def run(action, *, on_sleep=":", **parameters):
        sleep = tmp_path / "sleep"
        sleep.write_text(f'#!/bin/sh\necho >> sleeps\n{on_sleep}\nexec /bin/sleep "$@"\n')
        sleep.chmod(0o755)
        values = {"CRM_meta_timeout": "3000000", "wait_file": tmp_path / "verdict", **parameters}
        environment = {
            "PATH": f".:{os.environ['PATH']}",
            "HA_VARRUN": str(tmp_path),
            "OCF_RESOURCE_INSTANCE": "eip",
            **{f"OCF_RESKEY_{name}": str(value) for name, value in values.items()},
        }
        command = [tmp_path / "Dummy", action]
        return subprocess.run(command, cwd=tmp_path, env=environment, check=False).returncode

    return run


def count_sleeps(folder):
    return (folder / "sleeps").read_text().count("\n") if (folder / "sleeps").exists() else 0


def test_state_is_shared_with_the_stock_dummy(run, tmp_path):
    assert [run("monitor"), run("start"), run("monitor")] == [NOT_RUNNING, SUCCESS, SUCCESS]
    assert (tmp_path / "Dummy-eip.state").exists()
    assert [run("stop"), run("stop"), run("monitor")] == [SUCCESS, SUCCESS, NOT_RUNNING]


@pytest.mark.parametrize(
    ("content", "parameters"),
    [
        pytest.param(f"go {PID}\n", {"api_delay": "3"}, id="go"),
        pytest.param(f"moved {PID}\n", {"api_delay": "0"}, id="no delay"),
        pytest.param("wait 99999999\n", {}, id="dead daemon"),
        pytest.param("wait\n", {}, id="no process ID"),
        pytest.param("", {}, id="empty file"),
        pytest.param(f"wait {PID}\n", {"wait_file": "/missing/file"}, id="no file"),
        pytest.param(f"wait {PID}\n", {"wait_file": ""}, id="no parameter"),
        pytest.param(f"wait {PID}\n", {"swap": "true"}, id="swap"),
        pytest.param(f"wait {PID}\n", {"CRM_meta_timeout": "1 +"}, id="invalid timeout"),
    ],
)
def test_start_succeeds_without_waiting(run, tmp_path, content, parameters):
    (tmp_path / "verdict").write_text(content)
    assert (run("start", **parameters), count_sleeps(tmp_path)) == (SUCCESS, 0)


@pytest.mark.parametrize("verdict", ["wait", "moved"])
@pytest.mark.parametrize("delay", ["60", "2.5s", "08"])
def test_start_waits_until_the_verdict_changes(run, tmp_path, verdict, delay):
    (tmp_path / "verdict").write_text(f"{verdict} {PID}\n")
    assert run("start", api_delay=delay, on_sleep=f"echo go {PID} > verdict") == SUCCESS
    assert count_sleeps(tmp_path) == 1


@pytest.mark.parametrize(
    ("verdict", "parameters"),
    [("wait", {"CRM_meta_timeout": "300"}), ("moved", {"api_delay": "1"})],
    ids=["timeout", "delay"],
)
def test_wait_ends_although_the_verdict_stays(run, tmp_path, verdict, parameters):
    (tmp_path / "verdict").write_text(f"{verdict} {PID}\n")
    assert run("start", **parameters) == SUCCESS
    assert count_sleeps(tmp_path) <= 21  # Each lasts at least 0.05 s.


def test_wait_outlasts_a_restart_of_the_daemon(run, tmp_path):
    (tmp_path / "verdict").write_text(f"wait {PID}\n")
    restart = f"if grep -q {PID} verdict; then echo wait 0; else echo go {PID}; fi"
    assert run("start", on_sleep=f'echo "$({restart})" > verdict') == SUCCESS
    assert count_sleeps(tmp_path) == 2


def test_start_wakes_the_daemon(run, tmp_path):
    os.mkfifo(tmp_path / "alerts")
    with os.fdopen(os.open(tmp_path / "alerts", os.O_RDWR | os.O_NONBLOCK), "rb") as pipe:
        assert run("start") == SUCCESS
        assert pipe.read() == b"\n"


def test_probe_of_a_check_does_not_wait_for_the_tests(run, tmp_path):
    os.mkfifo(tmp_path / "arguments")  # The stub blocks until this test reads the pipe.
    (tmp_path / "eip-agent").write_text('#!/bin/sh\necho "$*" | timeout 60 tee arguments\n')
    (tmp_path / "eip-agent").chmod(0o755)
    assert run("monitor", leave_check="true") == NOT_RUNNING
    output = subprocess.check_output(["cat", tmp_path / "arguments"], timeout=60)
    assert output == b"setup --answer-check eip\n"
