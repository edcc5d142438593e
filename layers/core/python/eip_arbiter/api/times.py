"""Parses the request fields `since` and `until`, in the forms that people type and paste.

A time is in ISO 8601, or is written as in messages, such as `2026-11-22 23:00 UTC`. It must have a
time zone, because the arbiter does not know the caller's. Results are milliseconds since the epoch.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime, time, timedelta

from eip_contract.durations import parse_seconds
from eip_contract.validation import format_untrusted

from eip_arbiter.api.requests import RefusedError
from eip_arbiter.text import format_timestamp

_EXAMPLE = "a time such as 2026-11-22T23:00:00Z"


def parse_since_ms(text: str, now_ms: int) -> int:
    """Return a past time. A duration counts back, and a time of day is its last occurrence.

    Raises:
        RefusedError: The text is neither a duration nor a past time.
    """
    prefix = f"since is {format_untrusted(text)}"
    if (seconds := parse_seconds(text.strip().removesuffix("ago"))) is not None:
        return max(0, now_ms - 1000 * seconds)
    expected = f"a duration such as 2h, or {_EXAMPLE}"
    since_ms = _parse_time_ms(text, now_ms, prefix, expected, is_future=False)
    if since_ms > now_ms:
        now = format_timestamp(now_ms)
        raise RefusedError(f"{prefix}, which is in the future: it is now {now}")
    return max(0, since_ms)


def parse_until_ms(text: str, now_ms: int) -> int:
    """Return a future time. A time of day is its next occurrence.

    Raises:
        RefusedError: The text is not a future time.
    """
    prefix = f"until is {format_untrusted(text)}"
    until_ms = _parse_time_ms(text, now_ms, prefix, _EXAMPLE, is_future=True)
    if until_ms <= now_ms:
        raise RefusedError(f"{prefix}, which is in the past: it is now {format_timestamp(now_ms)}")
    return until_ms


def _parse_time_ms(text: str, now_ms: int, prefix: str, expected: str, *, is_future: bool) -> int:
    """Return a time that has a time zone, or refuse with a message of `prefix` and `expected`."""
    try:
        parsed = _parse_time(text, now_ms, is_future=is_future)
    except ValueError:
        raise RefusedError(f"{prefix}: expected {expected}") from None
    if parsed.tzinfo is None:
        raise RefusedError(f"{prefix}, which has no time zone: expected {expected}")
    return round(parsed.timestamp() * 1000)


def _parse_time(text: str, now_ms: int, *, is_future: bool) -> datetime:
    """Parse a time. Without a date, return its next occurrence if `is_future`, or else its last.

    Raises:
        ValueError: The text is not a time.
    """
    text = re.sub(r" ?(UTC|GMT)$", "Z", " ".join(text.upper().split()))
    text = re.sub(r" (?=[+-][0-9:]+$)", "", text)
    text = re.sub(r"(^|[ T])(?=[0-9]:)", r"\g<1>0", text)  # ISO 8601 has two digits for the hour.
    if not re.match(r"[0-9]{2}:", text):
        return datetime.fromisoformat(text)
    clock = time.fromisoformat(text)
    now = datetime.fromtimestamp(now_ms / 1000, clock.tzinfo or UTC)
    last = datetime.combine(now.date(), clock)
    if clock.replace(tzinfo=None) > now.time():
        last -= timedelta(days=1)
    return last + timedelta(days=1) if is_future else last
