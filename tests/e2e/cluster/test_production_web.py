"""A selection from the production suite, on the clusters that serve HTTP without fencing.

The expectations are in `tools.lab.scenarios.production`. `make soak` runs the other scenarios.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.prerequisites import require
from tools.lab.production.variants import find_missing_packages
from tools.lab.scenarios.production import SUITE
from tools.lab.scenarios.results import Result, format_verdict
from tools.lab.scenarios.runner import Options

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(900)]


def run_scenarios(variant: str, names: list[str], log_dir: Path) -> list[Result]:
    """Run scenarios on one cluster. An alert may be late, because the machine might be busy."""
    missing = find_missing_packages()
    require(", ".join(missing), available=not missing)
    results = list(SUITE.run_variant(variant, names, Options(log_dir=log_dir)))
    assert not any(result.failures for result in results), format_verdict(results)
    return results


def test_client_follows_a_switchover_after_one_gap(tmp_path: Path) -> None:
    (move,) = run_scenarios("web", ["switchover"], tmp_path)
    assert move.values["downtime_seconds"] == move.values["longest_gap_seconds"] > 0


def test_switchover_has_one_gap_and_only_a_later_outage_has_a_down(tmp_path: Path) -> None:
    move, outage = run_scenarios("overlay", ["switchover", "slow-start"], tmp_path)
    assert move.values["downtime_seconds"] == move.values["longest_gap_seconds"] > 0
    assert (move.values["down_alerts"], outage.values["down_alerts"]) == (0, 1)
