"""The times that a decision obeys.

Milliseconds throughout. `docs/timing.md` argues the defaults, and says how they fit together.
"""

from __future__ import annotations

from dataclasses import dataclass

DRIFT_RULE = "R080"
MANUAL_RULE = "move"
"""Stands for the rule where an operator moved the address: the only grant without a claim."""
EXCLUSIVE_QUORUM_MODES = ("majority", "device")
"""Where quorum means that no other side has it; in `two_node` both halves have it."""
MAX_DRIFT_DOUBLINGS = 4
HOUR_MS, DAY_MS = 3_600_000, 86_400_000
FRESH_FACTOR = 2
FRESH_SLACK_MS = 2_000
REPORT_SLACK_MS = 1_000
MAX_REPORT_DELAY_MS = 30_000
"""What EventBridge delivers later than this is no evidence any more. Shorter than the time in which
an instance stops and starts again: who speaks so long after EC2's word is not going."""


@dataclass(frozen=True, slots=True)
class Policy:
    """Deployed times.

    `answer_ms`: how long a challenged holder may be silent. `move_ms`: from a grant until somebody
    else may resume it. `retry_ms`: the same after EC2 refused the call. `drift_ms`: from a
    settlement until it counts that the holder's metadata service does not show the address.
    `alert_report_ms`: the reports' cadence in an alarm.
    """

    challenge_timeout_ms: int = 3_000
    move_timeout_ms: int = 10_000
    retry_delay_ms: int = 2_000
    drift_grace_ms: int = 15_000
    fast_report_ms: int = 1_000
    function_timeout_ms: int = 9_000
    ec2_call_ms: int = 8_000
