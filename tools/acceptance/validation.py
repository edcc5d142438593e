"""Validation of recommended settings against the limits of the arbiter.

The measurements use no product code. The recommendations do, because the report must not recommend
a value that the product would reject.
"""

from __future__ import annotations

import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
_SOURCE_DIRS = ("layers/contract/python", "layers/core/python")
sys.path[:0] = [str(ROOT / directory) for directory in _SOURCE_DIRS]

import eip_arbiter.config as arbiter  # noqa: E402 - sys.path must be set first
from eip_arbiter.decision.models import Policy  # noqa: E402


def validate_ec2_read_seconds(value: int) -> str | None:
    """Return the reason why the product would reject a value, or None if the value is valid."""
    call_ms = arbiter.EC2_CALL_MS + 1000 * (value - arbiter.EC2_READ_SECONDS)
    timeout_ms = Policy().function_timeout_ms
    if call_ms < timeout_ms:
        return None
    return f"one EC2 call ({call_ms} ms) must be below the function timeout ({timeout_ms} ms)"
