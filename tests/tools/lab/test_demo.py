"""The output and the cleanup of `python -m tools.lab demo`."""

from __future__ import annotations

import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock

import pytest

from tests import ROOT
from tools.lab.__main__ import main
from tools.lab.cluster.protocol import ClusterError
from tools.lab.demo.results import format_verdict
from tools.lab.demo.scenarios import AWSEIP_IN_OUTAGE, AWSEIP_IN_PARTITION, Demo

pytestmark = pytest.mark.timeout(240)

DEMO = [sys.executable, "-m", "tools.lab", "demo"]
INTERNAL_TERMS = (
    "failover-request|resource-stopped|active-node-silent",
    r"\bterm\b",
    r"\bclaim",
    r"\bgrant",
)


def run_demo(folder: Path, *arguments: str) -> tuple[str, dict[str, Any]]:
    """Run the demo, and return its output and the measurements of each scenario."""
    file = folder / "demo.json"
    command = [*DEMO, "--json", str(file), *arguments]
    process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stdout + process.stderr
    document = json.loads(file.read_text())
    assert document["ok"] is True
    return process.stdout, {result["scenario"]: result["values"] for result in document["results"]}


def test_default_output_shows_the_effect_on_clients_without_internal_terms(tmp_path: Path) -> None:
    output, values = run_demo(
        tmp_path, "--scenarios", "planned-stop", "power-loss", "split-brain", "aws-outage"
    )
    assert "AWS is emulated and Pacemaker is simulated" in output
    assert "These times come from the emulator" in output
    assert re.search("(?s)loses power.*Clients get no response.*moves to.*are served by", output)
    assert [term for term in INTERNAL_TERMS if re.search(term, output)] == []
    assert "\033[" not in output, "colors are only for terminals"
    assert values["planned-stop"]["rule"] in ("resource-stopped", "witness")
    assert values["power-loss"]["rule"] == "active-node-silent"
    assert values["power-loss"]["downtime_seconds"] > 0
    assert values["planned-stop"]["term"] < values["power-loss"]["term"]
    assert values["split-brain"]["moves"] == values["split-brain"]["downtime_seconds"] == 0
    assert values["aws-outage"]["moves"] == 0
    assert output.count("By default, awseip would") == 2
    assert output.count("| Subject: ") == 1
    assert re.search(r"\| .*is at risk: the cluster is partitioned", output)


@pytest.mark.parametrize(
    ("sentence", "event"),
    [
        (AWSEIP_IN_PARTITION, "Partition and merge"),
        (AWSEIP_IN_OUTAGE, "Credentials and EC2 API fail for 2 min"),
    ],
)
def test_downtime_of_awseip_is_that_of_the_benchmark(sentence: str, event: str) -> None:
    page = (ROOT / "docs/internals/benchmarks.md").read_text()
    seconds_for_nginx = re.findall(
        rf"\|{event}, with `api_delay=3`: downtime\|\d+\|([0-9.]+)", page
    )[0]
    assert f" {float(seconds_for_nginx):.0f} s of downtime" in sentence


@pytest.mark.nightly
def test_node_moves_the_ip_while_the_arbiter_is_down(tmp_path: Path) -> None:
    output, values = run_demo(tmp_path, "--scenarios", "arbiter-outage")
    assert re.search("(?s)Lambda fails.*are served by.*moved the IP itself.*works again", output)
    assert (values["arbiter-outage"]["moves"], values["arbiter-outage"]["rule"]) == (1, "fallback")


@pytest.mark.nightly
def test_verbose_output_adds_rules_terms_claims_and_grants(tmp_path: Path) -> None:
    output, values = run_demo(tmp_path, "--verbose", "--scenarios", "forced-failover")
    assert [term for term in INTERNAL_TERMS if not re.search(term, output)] == []
    failover = values["forced-failover"]
    assert failover["rule"] == "failover-request"
    assert "claim_seconds" in failover
    # The new node serves clients only after its service has started.
    target = re.findall(r"requests a failover to (\w+)", output)[0]
    served_at = re.findall(rf"([0-9.]+) s  client +Clients are served by {target}", output)
    assert float(served_at[0]) >= failover["started_seconds"] - 0.01


def test_unknown_scenario_is_rejected_with_the_valid_names(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(["demo", "--scenarios", "earthquake"]) == 2
    assert "split-brain" in capsys.readouterr().err


def test_scenario_fails_if_a_wait_times_out() -> None:
    cluster = MagicMock(nodes=("n1", "n2"), wait_until=MagicMock(side_effect=ClusterError("late")))
    result = Demo(MagicMock(cluster=cluster)).run_scenario("power-loss")
    assert result.failures == ["late"]
    assert format_verdict([result]).endswith("late\n0 of 1 scenarios passed.")


@pytest.mark.parametrize("option", ["--port", "--aws-port"])
def test_busy_port_is_reported_in_one_line(option: str, capsys: pytest.CaptureFixture[str]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = str(server.getsockname()[1])
        assert main(["demo", "--serve", option, port]) == 2
    error = capsys.readouterr().err
    assert re.fullmatch(rf"python -m tools.lab demo: .*\b{port}\b.* in use.*\n", error)


def find_processes(text: str) -> list[bytes]:
    """Return the command lines that contain a text."""
    commands = []
    for file in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            commands.append((file / "cmdline").read_bytes())
    return [command for command in commands if text.encode() in command]


@pytest.mark.parametrize("signal_number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_terminated_demo_leaves_no_process_behind(signal_number: signal.Signals) -> None:
    # The demo's subprocesses have its temporary folder in their arguments.
    with tempfile.TemporaryDirectory() as folder:
        env = {**os.environ, "TMPDIR": folder}
        with subprocess.Popen(DEMO, cwd=ROOT, env=env, stdout=subprocess.PIPE, text=True) as demo:
            assert demo.stdout is not None
            assert any("Both nodes are up" in line for line in demo.stdout)
            assert find_processes(folder)
            demo.send_signal(signal_number)
            demo.wait(30)
        deadline = time.monotonic() + 15
        while find_processes(folder) and time.monotonic() < deadline:
            time.sleep(0.1)
        assert not find_processes(folder)
