"""What the product itself says of a setting's value.

What is measured is known by what AWS says alone. What is advised has to be something that the
product takes, and only the product knows that.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
_PARTS = ("layers/contract/src", "layers/core/src", "node_agent/src")
sys.path[:0] = [str(ROOT / part) for part in _PARTS]

import eip_agent.config as agent  # noqa: E402 - the path comes first
import eip_arbiter.config as core  # noqa: E402
from eip_arbiter.decision.models import Policy  # noqa: E402


def problems(name: str, value: int) -> list[str]:
    """Why the product would refuse a value; empty where it takes it.

    Args:
        name: Pacemaker's `start timeout`, a setting of the agent, or `EC2_READ_SECONDS`.
        value: What it would be set to, all others at their defaults.
    """
    if name == "EC2_READ_SECONDS":
        call_ms = core.EC2_CALL_MS + 1000 * (value - core.EC2_READ_SECONDS)
        most_ms = Policy().function_timeout_ms
        too_long = f"one EC2 call ({call_ms} ms) must be below the function timeout ({most_ms} ms)"
        return [] if call_ms < most_ms else [too_long]
    if name == "start timeout":
        return []  # Less than the default is never advised, and Pacemaker takes any longer one.
    given = {name: str(value), "cluster_id": "any", "bus": "any", "table": "any"}
    upper = {f"{agent.ENVIRONMENT_PREFIX}{key.upper()}": text for key, text in given.items()}
    try:
        agent.load_settings(os.devnull, {**upper, f"{agent.ENVIRONMENT_PREFIX}NODE_NAME": "any"})
    except agent.SettingsError as error:
        return [str(error).removeprefix(f"{os.devnull}: ")]
    return []
