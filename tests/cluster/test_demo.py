"""`make demo ARGS=--real`, used through the commands that it prints."""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from tests import ROOT
from tests.cluster.harness.terminal import find_install_command
from tests.docs.pages import read_blocks
from tests.support.real_cluster.sandbox import is_alive, list_process_tree
from tools.lab.__main__ import main
from tools.lab.cluster import sandbox

WAIT_SECONDS = 300


def wait_until(condition: Callable[[], object], log: Path) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, log.read_text()
        assert "Traceback" not in log.read_text(), log.read_text()
        time.sleep(1)


@contextmanager
def start_demo(log: Path, *options: str) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("wb") as output:
        demo = subprocess.Popen(
            [sys.executable, "-m", "tools.lab", "demo", "--real", *options],
            cwd=ROOT, stdout=output, stderr=output, start_new_session=True,
        )  # fmt: skip
    try:
        wait_until(lambda: "Ctrl-C" in log.read_text(), log)
        yield demo
    finally:
        demo.kill()


def run_on_workstation(log: Path, script: str) -> str:
    (shell,) = re.findall(r"sudo (nsenter .*)", log.read_text())
    command = [*shell.split(), "-ec", f"exec 2>&1; {script}"]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=240)
    assert result.returncode == 0, result.stdout
    return result.stdout


def migrate(log: Path) -> None:
    (join,) = re.findall(r"eip-arbiter join .*\n.*", log.read_text())
    run = partial(run_on_workstation, log)
    install = shlex.quote(find_install_command(run(f"{join} --yes")))
    for node in ("n1", "n2"):
        assert "The agent is running" in run(f"node-shell {node} {install}")
    run("node-shell n1 sudo eip-agent setup --yes")


def fail_over(log: Path) -> None:
    (curl,) = re.findall(r"curl \S+", log.read_text())
    run = partial(run_on_workstation, log)

    def wait_until_served(node: str) -> None:
        wait_until(lambda: run(f"{curl} --silent --max-time 1 || true") == node, log)

    assert "Read-only file system" in run(f"! node-shell n1 touch {ROOT}/planted /opt/planted")
    run("node-shell n1 pcs node standby n1")
    wait_until_served("n2")
    run("node-shell n1 pcs node unstandby n1; power-off n2")
    wait_until_served("n1")
    assert "n1 gets" in run("eip-arbiter history web")
    run("power-on n2; node-shell n2 systemctl is-active eip-agent pacemaker")
    wait_until(lambda: "| Subject: " in log.read_text(), log)


@pytest.mark.real_cluster(outside=True)
@pytest.mark.timeout(900)
def test_cluster_migrates_and_fails_over_and_is_gone_after_ctrl_c(tmp_path: Path) -> None:
    log = tmp_path / "demo.log"
    with start_demo(log) as demo:
        migrate(log)
        fail_over(log)
        pids = list_process_tree(demo.pid)
        os.killpg(demo.pid, signal.SIGINT)
        assert demo.wait(60) == 0
    assert len(pids) > 20
    assert not list(filter(is_alive, pids))
    assert str(sandbox.STATE) not in Path("/proc/self/mountinfo").read_text()
    assert "unshare:" not in log.read_text()


@pytest.mark.nightly
@pytest.mark.real_cluster(outside=True)
@pytest.mark.timeout(900)
def test_documented_drill_can_be_practiced_in_the_demo(tmp_path: Path) -> None:
    switch_over, check, fence, _ = read_blocks("operations.md", "Run a drill")
    log = tmp_path / "demo.log"
    run = partial(run_on_workstation, log)

    def wait_until_ok() -> None:
        wait_until(lambda: "web is ok" in run("eip-arbiter status web || true"), log)

    with start_demo(log, "--variant", "fenced-web") as demo:
        migrate(log)
        wait_until_ok()
        run(f"{switch_over.text.strip()} --yes")
        for block in (check, fence):
            run(f"node-shell n2 {shlex.quote(block.text)}")
        run("power-on n1")
        wait_until_ok()
        os.killpg(demo.pid, signal.SIGINT)
        assert demo.wait(60) == 0


def test_missing_packages_are_named_before_anything_starts(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("shutil.which", lambda *_, **__: None)
    monkeypatch.setattr(Path, "exists", lambda _: False)
    assert main(["demo", "--real"]) == 2
    command = capsys.readouterr().err.splitlines()[-1].split()
    assert {"apt-get", "pacemaker", "nginx", "awscli"} <= set(command)
    assert "postgresql" not in command


def test_unknown_variant_lists_the_variants(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["demo", "--real", "--variant=hardened"]) == 2
    assert "postgres" in capsys.readouterr().err
