"""Describes what the demo's client sees, for the page of `make demo ARGS=--serve`."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from tools.lab.timeline import Event


def describe_client(events: Sequence[Event], now: float) -> str:
    """Return whether the client is served, by which node, and how long its last gap was.

    Args:
        events: The timeline's events of the kind "client", oldest first.
        now: The current `time.monotonic()` value.
    """
    if not events:
        return "The client has had no response yet."
    gaps = [end.at - start.at for start, end in pairwise(events) if not start.node]
    last_gap = f"Last gap: {gaps[-1]:.1f} s." if gaps else "Last gap: none."
    if events[-1].node:
        return f"The client is served by {events[-1].node}. {last_gap}"
    return f"The client has had no response for {now - events[-1].at:.0f} s."
