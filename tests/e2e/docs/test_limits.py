"""Every limit and allowance of the invariant checks is stated on a page that users read."""

from __future__ import annotations

import pytest

from tests import ROOT
from tools.lab.limits import Allowance, Limit, RateLimit

USER_PAGE = "docs/how-it-works.md"
LAB_TOLERANCES = {
    Allowance.SLOW_DELIVERY,
    Allowance.INJECTED_DELAY,
    Allowance.LATE_TIMER,
    Allowance.LAB_STALL,
}


def assert_page_states(page: str, phrase: str, number: float | None) -> None:
    """Assert that a page has the phrase with its number, whatever the line breaks and the case."""
    assert ("{}" in phrase) == (number is not None), "the phrase must state the number"
    text = " ".join((ROOT / page).read_text().lower().split())
    expected = phrase.format(f"{number or 0:g}").lower()
    # The leading space keeps "5 s" from matching "15 s".
    is_stated = f" {expected}" in text
    assert is_stated, f"{page} does not contain {expected!r}"


@pytest.mark.parametrize("limit", Limit, ids=lambda limit: limit.name)
def test_limit_is_stated_on_a_user_page(limit: Limit) -> None:
    assert limit.page == USER_PAGE
    assert_page_states(limit.page, limit.phrase, limit.seconds)


@pytest.mark.parametrize("limit", RateLimit, ids=lambda limit: limit.name)
def test_rate_limit_is_stated_on_a_user_page(limit: RateLimit) -> None:
    assert limit.page == USER_PAGE
    assert_page_states(limit.page, limit.phrase, limit.per_minute)


@pytest.mark.parametrize("allowance", Allowance, ids=lambda allowance: allowance.name)
def test_allowance_is_stated_on_a_user_page(allowance: Allowance) -> None:
    terms = allowance.value
    assert terms.page == USER_PAGE or allowance in LAB_TOLERANCES
    assert_page_states(terms.page, terms.phrase, terms.seconds)
