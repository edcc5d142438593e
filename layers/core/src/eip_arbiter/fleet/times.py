"""Instants as people read them, in UTC."""

from __future__ import annotations

from datetime import UTC, datetime


def format_time(at_ms: int, form: str = "%Y-%m-%d %H:%M:%S UTC") -> str:
    """An instant in UTC."""
    return datetime.fromtimestamp(at_ms / 1000, UTC).strftime(form)


def format_deadline(at_ms: int, now_ms: int) -> str:
    """An instant that is ahead; the date is there only if it is on another day."""
    same_day = format_time(at_ms, "%Y-%m-%d") == format_time(now_ms, "%Y-%m-%d")
    return format_time(at_ms, "%H:%M UTC" if same_day else "%Y-%m-%d %H:%M UTC")
