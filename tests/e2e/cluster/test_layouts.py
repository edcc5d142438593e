"""Nodes whose only connection to AWS is a public IP that each move of the Elastic IP replaces.

`python -m tools.lab run layouts` runs all scenarios in all network layouts.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tools.lab.scenarios.layouts import SUITE, LayoutContext
from tools.lab.scenarios.runner import Options

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def ctx() -> Iterator[LayoutContext]:
    with SUITE.start_cluster("public/eip-arbiter", Options(new_address_seconds=20.0)) as context:
        yield context


@pytest.mark.parametrize("scenario", ["planned-stop", "rolling-reboot"])
def test_cluster_recovers_without_manual_cleanup(ctx: LayoutContext, scenario: str) -> None:
    result = SUITE.run_scenario(ctx, scenario)
    assert result.failures == []
    assert result.values["moves"] >= 1
