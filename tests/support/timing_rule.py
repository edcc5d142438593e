"""The timing rule from docs/internals/architecture.md. None of its timeouts is configurable."""

from __future__ import annotations

from eip_agent.tools.doctor.resource_checks import MIN_START_TIMEOUT_SECONDS
from eip_arbiter.decision.models import Policy

START_RESERVE_MS = 2_000
"""The time left when a refused start gives up (the resource agent's `START_MARGIN_SECONDS`)."""


def start_needs_ms(policy: Policy) -> int:
    """Return how much of its timeout a start may need until its grant is confirmed."""
    with_lost_response = policy.challenge_timeout_ms + policy.move_timeout_ms
    without_quorum = 2 * policy.challenge_timeout_ms + policy.retry_delay_ms
    return max(with_lost_response, without_quorum) + 2 * policy.fast_report_ms + START_RESERVE_MS


def are_timeouts_consistent(
    policy: Policy, start_seconds: float = MIN_START_TIMEOUT_SECONDS
) -> bool:
    """Return True if the timeouts are consistent.

    An EC2 call must end before its function times out, and the function must end before the move's
    deadline. A start must wait long enough for its grant.
    """
    in_order = policy.ec2_call_ms < policy.function_timeout_ms < policy.move_timeout_ms
    return in_order and start_needs_ms(policy) < 1000 * start_seconds
