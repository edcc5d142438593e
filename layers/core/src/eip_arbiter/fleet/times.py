"""Instants as people read them, in UTC."""

from __future__ import annotations

from datetime import UTC, datetime


def clock(at_ms: int, form: str = "%Y-%m-%d %H:%M:%S UTC") -> str:
    """An instant in UTC."""
    return datetime.fromtimestamp(at_ms / 1000, UTC).strftime(form)


def until(at_ms: int, now_ms: int) -> str:
    """An instant that is ahead; the date is there only if it is on another day."""
    same_day = clock(at_ms, "%Y-%m-%d") == clock(now_ms, "%Y-%m-%d")
    return clock(at_ms, "%H:%M UTC" if same_day else "%Y-%m-%d %H:%M UTC")
