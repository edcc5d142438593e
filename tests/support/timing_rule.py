"""How the times must fit together, as docs/timing.md says. No parameter changes any of them."""

from __future__ import annotations

from eip_agent.doctor.resources import LEAST_START_TIMEOUT_SECONDS
from eip_arbiter.decision.models import Policy

START_RESERVE_MS = 2_000
"""What a refused start leaves of its timeout: the resource agent's `START_RESERVE_SECONDS`."""


def start_needs_ms(policy: Policy) -> int:
    """How much of its timeout a start may need until its grant settles."""
    answer_is_lost = policy.challenge_timeout_ms + policy.move_timeout_ms
    without_quorum = 2 * policy.challenge_timeout_ms + policy.retry_delay_ms
    return max(answer_is_lost, without_quorum) + 2 * policy.fast_report_ms + START_RESERVE_MS


def holds(policy: Policy, start_seconds: float = LEAST_START_TIMEOUT_SECONDS) -> bool:
    """A call ends before its function, that before its move's deadline, and a start waits."""
    in_order = policy.ec2_call_ms < policy.function_timeout_ms < policy.move_timeout_ms
    return in_order and start_needs_ms(policy) < 1000 * start_seconds
