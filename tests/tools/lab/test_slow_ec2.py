"""Failovers while `AssociateAddress` is as slow as somebody has seen it. `-rP` shows the times.

`EC2_SECONDS="0 1 2 4"` takes each figure in turn.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest

from tools.lab.__main__ import tell
from tools.lab.deployment import simulated_deployment
from tools.lab.emulator.assumptions import VARIABLE, Latencies

SCENES = ["planned_stop", "power_loss", "forced_failover"]


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seconds", [*map(float, os.environ.get("EC2_SECONDS", "4").split())])
def test_each_failover_is_one_move_and_no_agent_blames_the_url(
    seconds: float, tmp_path: Path
) -> None:
    with simulated_deployment(tmp_path) as site:
        site.aws.latencies = Latencies((seconds,))
        outcomes = tell(site, SCENES, outage_seconds=0, quiet=True)
        logs = "".join(site.agent_log(node).read_text() for node in site.cluster.nodes)
        function_timeout = site.aws.functions.get("Arbitration").spec.timeout_seconds
    told = [
        f"EC2 takes {seconds:g} s: {o.scene}: started at {o.started_seconds} s" for o in outcomes
    ]
    print(*told, *re.findall(".*Operation failed.*", logs), sep="\n")  # noqa: T201 - for -rP
    assert [each.moves for each in outcomes] == [1] * len(SCENES)
    assert all(each.started_seconds for each in outcomes)
    # On a busy machine, an emulated cold start can add many seconds to a call. The only acceptable
    # failure is therefore a timeout after the agent has waited longer than the function may run.
    for failure in re.findall("Operation failed  operation=call_function_url.*", logs):
        waited = re.search(r"did not respond within ([0-9.]+) s", failure)
        assert waited, failure
        assert float(waited[1]) > function_timeout, failure


@pytest.mark.timeout(300)
def test_calls_of_5_and_10_s_among_the_others_end_in_service_too(tmp_path: Path) -> None:
    with simulated_deployment(tmp_path) as site:
        site.aws.latencies = VARIABLE
        outcomes = tell(site, SCENES[:2], outage_seconds=0, quiet=True)
        calls = site.aws.journal.calls(principal="Arbitration*")
        assert max(call.seconds for call in calls) >= 5
    assert all(each.started_seconds for each in outcomes)
