"""A selection from the production suite, on the clusters that serve HTTP without fencing.

The expectations are in `tools.lab.scenarios.production`. `make soak` runs the other scenarios.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.prerequisites import require
from tools.lab.production.variants import find_missing_packages
from tools.lab.scenarios.production import SUITE
from tools.lab.scenarios.results import format_verdict
from tools.lab.scenarios.runner import Options

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(900)]


@pytest.mark.parametrize(("variant", "scenario"), [("web", "evacuate"), ("overlay", "switchover")])
def test_client_follows_a_planned_move_after_one_gap(
    variant: str, scenario: str, tmp_path: Path
) -> None:
    missing = find_missing_packages()
    require(", ".join(missing), available=not missing)
    (result,) = SUITE.run_variant(variant, [scenario], Options(log_dir=tmp_path))
    assert result.ok, format_verdict([result])
    assert result.values["downtime_seconds"] == result.values["longest_gap_seconds"] > 0
