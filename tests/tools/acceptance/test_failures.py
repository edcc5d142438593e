"""What the nodes printed: Pacemaker's failures, by the real `crm_mon`, and the last moment."""

from __future__ import annotations

from pathlib import Path

import pytest

from tools.acceptance.measures.failovers import failures_in, moment_in
from tools.acceptance.waiting import AcceptanceError

SAMPLES = Path(__file__).parents[2] / "support/agent/samples"


@pytest.mark.parametrize(
    ("sample", "failures"),
    [
        ("healthy.n1", []),
        ("failed_monitor.n1", ["eip_monitor_10000 on n2"]),
        ("heal_after_refusal.n2", ["eip_start_0 on n2"]),
    ],
)
def test_a_failure_that_stays_is_found(sample: str, failures: list[str]) -> None:
    assert failures_in((SAMPLES / f"{sample}.xml").read_text()) == failures


def test_the_time_that_a_node_prints_is_read_or_said_to_be_none() -> None:
    assert moment_in("1795000000.125\n") == 1795000000.125
    for printed in ("", "\n", "1795000000.%N", "nan", "cat: no such file"):
        with pytest.raises(AcceptanceError, match="does not tell its time"):
            moment_in(printed)
