"""A seed repeats its chores, and a known defect excuses only its own violation."""

import pytest

from tests.cluster.harness.checks import Violation
from tests.cluster.harness.chores.catalog import CHORES, draw_chores
from tests.cluster.harness.chores.invariants import find_history_violations
from tests.cluster.harness.chores.known_defects import find_known_defect
from tests.cluster.harness.variants import VARIANTS


def test_seed_repeats_its_chores_and_covers_all_that_apply():
    words = draw_chores(VARIANTS["overlay"], 1, 60)
    assert (
        words == draw_chores(VARIANTS["overlay"], 1, 60) != draw_chores(VARIANTS["overlay"], 2, 60)
    )
    assert set(CHORES) - {word.partition(":")[0] for word in words} == {"replace_elastic_ip"}


@pytest.mark.parametrize(
    ("node", "check", "defect"),
    [
        ("n2", "restarts", "start-on-standby-node"),
        ("n1", "restarts", None),
        ("n2", "lost_writes", None),
    ],
)
def test_known_defect_needs_its_command_and_its_check(node, check, defect):
    steps = ["n2 is the standby node", f"{node}# pcs resource debug-start eip"]
    assert find_known_defect(steps, Violation(check, "")) == defect


@pytest.mark.parametrize(
    ("seconds", "bounds_ms", "checks"),
    [(9, [8000], []), (9, [None], []), (9, [2000], ["missed_outage"]), (0, [1], ["false_outage"])],
)
def test_history_must_match_the_client(seconds, bounds_ms, checks):
    entries = [{"outage_ms": [0, bound], "summary": ""} for bound in bounds_ms]
    assert [each.check for each in find_history_violations(seconds, entries)] == checks
