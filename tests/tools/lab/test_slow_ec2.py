"""Failovers while `AssociateAddress` is as slow as users have reported on AWS.

Set `EC2_SECONDS="0 1 2 4"` to test other latencies. Pass `-rP` to pytest to see the timelines.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest

from tools.lab.demo.results import Result
from tools.lab.demo.scenarios import Demo
from tools.lab.deployment import Deployment, simulated_deployment
from tools.lab.emulator.assumptions import VARIABLE, Latencies
from tools.lab.timeline import Verbosity

SCENARIOS = ["planned-stop", "power-loss", "forced-failover"]


def run_scenarios(deployment: Deployment, names: list[str]) -> list[Result]:
    demo = Demo(deployment)
    demo.timeline.verbosity = Verbosity.VERBOSE
    return [demo.run_scenario(name) for name in names]


@pytest.mark.nightly
@pytest.mark.timeout(300)
@pytest.mark.parametrize("seconds", [*map(float, os.environ.get("EC2_SECONDS", "4").split())])
def test_slow_ec2_causes_no_extra_move_and_no_early_url_timeout(
    seconds: float, tmp_path: Path
) -> None:
    with simulated_deployment(tmp_path) as deployment:
        deployment.aws.latencies = Latencies((seconds,))
        results = run_scenarios(deployment, SCENARIOS)
        logs = "".join(deployment.agent_log(node).read_text() for node in deployment.cluster.nodes)
        function_timeout = deployment.aws.functions.get("Arbitration").spec.timeout_seconds
    failures = "\n".join(failure for result in results for failure in result.failures)
    assert [result.values["moves"] for result in results] == [1] * len(SCENARIOS), failures
    assert all(result.values["started_seconds"] for result in results)
    # On a busy machine, an emulated cold start can add many seconds to a call. The only acceptable
    # failure is therefore a timeout after the agent has waited longer than the function may run.
    for failure in re.findall('Task failed  task="function_url".*', logs):
        waited = re.search(r"did not respond within ([0-9.]+) s", failure)
        assert waited, failure
        assert float(waited[1]) > function_timeout, failure


@pytest.mark.nightly
@pytest.mark.timeout(300)
def test_failover_succeeds_when_some_calls_take_5_to_10_seconds(tmp_path: Path) -> None:
    with simulated_deployment(tmp_path) as deployment:
        deployment.aws.latencies = VARIABLE
        results = run_scenarios(deployment, SCENARIOS[:2])
        calls = deployment.aws.journal.calls(principal="Arbitration*")
        assert max(call.seconds for call in calls) >= 5
    assert all(result.values["started_seconds"] for result in results)
