"""Assertion helpers for decisions, and a builder for failover requests."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from eip_arbiter.decision.models import Decision, FailoverRequest, Grant, Keep

from tests.support.builders import N2, NOW


def granted_to(decision: Decision, rule: str) -> str:
    """Assert that the decision is a grant by this rule, and return the new holder."""
    assert isinstance(decision, Grant), decision
    assert decision.rule == rule, decision
    return decision.holder


def kept(decision: Decision) -> str:
    """Assert that the decision changes nothing, and return the ID of its rule."""
    assert isinstance(decision, Keep), decision
    return decision.rule


def order(**changes: Any) -> FailoverRequest:
    """Return a pending failover request whose target is n2."""
    request = FailoverRequest(
        "ops-1", target=N2, force=False, issued_at_ms=NOW - 1_000, until_ms=NOW + 60_000
    )
    return replace(request, **changes)
