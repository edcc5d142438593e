"""Every state that a small world can reach keeps the invariants, and planted bugs are found there.

CI goes as deep as takes some seconds; `python -m exploration` goes deeper.
"""

from __future__ import annotations

import pytest

from exploration import planted, shipped
from exploration.search import explore
from exploration.world import Budget, Limits

QUIET = Budget(stops=0, starts=0, orders=0, pauses=0, late=0, stalls=1)
"""No operator, no stopped instance, nothing late: deeper with the same number of states."""


def test_no_state_within_reach_breaks_an_invariant() -> None:
    found = explore(Limits(2), Budget(), 3)
    assert not found.violation, "\n".join([found.violation, *found.trace])
    assert found.states > 10_000, "the world has become smaller than it was"
    assert {"R020", "R031", "R060", "R061", "R070", "R072"} <= found.rules
    assert any(call.rule == "R020" and call.granted for call, _ in shipped.PLANS)


BUGS = {
    "commit_without_reports": (QUIET, 5),
    "stale_answer_counts": (Budget(), 3),
    "call_before_commit": (Budget(), 3),
    "order_needs_no_claim": (Budget(), 1),
}
"""One each of the store, the rules, the move and orders: the search sees each kind."""


@pytest.mark.parametrize("name", BUGS)
def test_a_planted_bug_is_found_with_the_way_to_it(name: str) -> None:
    budget, depth = BUGS[name]
    found = planted.hunted(name, Limits(2), budget, depth)
    assert found.violation
    assert 0 < len(found.trace) <= depth
