"""Exhaustive liveness and safety tests over all pairs of constant report patterns."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

import pytest

from tests.unit.rules.patterns import (
    START_WAIT_MS,
    Pattern,
    PatternRunner,
    only_claimant_is_quorate,
    pairs,
)

pytestmark = pytest.mark.timeout(900)
"""Running all patterns takes one CPU minute, which can be much longer on a busy machine."""

Outcomes = dict[tuple[Pattern | None, Pattern], int | None]


@pytest.fixture(scope="module")
def outcomes() -> Outcomes:
    """Return, for each pair, how long the claimant takes to get the address."""
    runner = PatternRunner()
    return {pair: runner.granted_after_ms(*pair) for pair in pairs()}


def _summarize(patterns: Sequence[Pattern | None]) -> str:
    """Summarize holder patterns by kind, with the number of patterns of each kind."""
    kinds = Counter(
        f"{pattern.state}, Pacemaker {pattern.pacemaker}{', unhealthy' if pattern.failing else ''}"
        if pattern
        else "dead"
        for pattern in patterns
    )
    return "; ".join(f"{kind}: {count}" for kind, count in sorted(kinds.items()))


def test_more_than_ten_thousand_pairs_are_run(outcomes: Outcomes) -> None:
    assert len(outcomes) > 10_000


def test_holder_that_does_not_claim_is_replaced_before_start_times_out(outcomes: Outcomes) -> None:
    late = [
        holder
        for (holder, _), after_ms in outcomes.items()
        if not (holder and holder.claims) and (after_ms is None or after_ms > START_WAIT_MS)
    ]
    assert not late, f"never replaced in time: {_summarize(late)}"


def _find_false_positives(outcomes: Outcomes, within_ms: int) -> list[tuple[Pattern, Pattern]]:
    """Return the pairs in which a holder loses the address although it claims every `within_ms`.

    Pairs in which only the claimant has a majority quorum are excluded.
    """
    return [
        (holder, claimant)
        for (holder, claimant), after_ms in outcomes.items()
        if holder
        and holder.claims
        and holder.within_ms == within_ms
        and after_ms is not None
        # An agent that suspects a peer reports every second.
        and not (holder.suspects and within_ms > 1_000)
        and not only_claimant_is_quorate(holder, claimant)
    ]


def test_holder_that_claims_every_second_keeps_the_address(outcomes: Outcomes) -> None:
    false_positives = [holder for holder, _ in _find_false_positives(outcomes, 1_000)]
    assert not false_positives, f"{len(false_positives)} patterns: {_summarize(false_positives)}"


def test_steady_state_holder_loses_address_only_if_claimant_reports_it_unreachable(
    outcomes: Outcomes,
) -> None:
    """This is the cost of the 3 s timeout: a holder that sees no partition reports every 10 s.

    Two honest nodes see the same partition, so this case requires a claimant that lies. See
    docs/security.md.
    """
    for holder, claimant in _find_false_positives(outcomes, 10_000):
        assert "n2" in holder.members
        assert "n1" not in claimant.members or "n1" in claimant.suspects
