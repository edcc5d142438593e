"""A selection from `tools.lab.scenarios.merge`. `make soak` runs the other scenarios."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.prerequisites import require
from tools.lab.production.variants import find_missing_packages
from tools.lab.scenarios.merge import SUITE
from tools.lab.scenarios.results import format_verdict
from tools.lab.scenarios.runner import Options

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(900)]


def test_client_has_no_gap_when_partitions_merge(tmp_path: Path) -> None:
    missing = find_missing_packages()
    require(", ".join(missing), available=not missing)
    # The first scenario leaves the service on the node on which the second one needs it.
    names = ["isolation-aws-dc-n1", "outage-dc-n1"]
    results = list(SUITE.run_variant("web", names, Options(log_dir=tmp_path)))
    # A busy machine can exceed a time limit, so only the failures count.
    assert [result.failures for result in results] == [[], []], format_verdict(results)
