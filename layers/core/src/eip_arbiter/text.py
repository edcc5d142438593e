"""What sentences are made of: durations, lists, and text that somebody else wrote."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Any

_UNITS = (("s", 1, 120), ("min", 60, 120), ("h", 3600, 48))
_HARMLESS = str.maketrans(dict(zip('<>"“”`\\', "()''''/", strict=True)))
"""Slack obeys `<...>` and backticks. EventBridge's templates do not escape `"` and `\\`."""
_LINK = re.compile(r":(?=//)|(?<=\w)\.(?=[a-z]{2})(?!(service|socket|mount)\b)", re.IGNORECASE)
"""What makes mail and chat programs see a link. The names of systemd's units are left alone."""


def sanitize(text: str) -> str:
    """Foreign text that no program takes for a link, a mention or markup."""
    text = "".join(c if c.isprintable() else " " for c in text).translate(_HARMLESS)
    text = re.sub(r"(?<![a-zA-Z0-9])@|&(?=#?\w+;)", r"\g<0> ", text).replace("](", "] (")
    # A line that begins like ours might be pasted.
    return re.sub(r"eip-(?=(arbiter|agent)\s)", "eip ", defang_links(text))


def defang_links(text: str) -> str:
    """`example[.]com`. A node chooses its own name, so mails do this to whole sentences."""
    return _LINK.sub(r"[\g<0>]", text)


def quote_untrusted(*texts: str) -> str:
    """The same in quotation marks, which it cannot contain."""
    return join_names(f"“{sanitize(text)}”" for text in texts)


def join_names(names: Iterable[str]) -> str:
    """`n1, n2 and n3`."""
    *first, last = names
    return f"{', '.join(first)} and {last}" if first else last


def format_duration(ms: int) -> str:
    """A duration, as exact as the eye takes in: `95 s`, `12 min`, `30 h`, `4 days`."""
    seconds = max(0, ms) // 1000
    for unit, length, most in _UNITS:
        if seconds // length < most:
            return f"{seconds // length} {unit}"
    return f"{seconds // 86_400} days"


def format_age(ms: int) -> str:
    """The same of something that is past."""
    return f"{format_duration(ms)} ago"


# Instants as people read them, in UTC.


def format_time(at_ms: int, form: str = "%Y-%m-%d %H:%M:%S UTC") -> str:
    """An instant in UTC."""
    return datetime.fromtimestamp(at_ms / 1000, UTC).strftime(form)


def format_deadline(at_ms: int, now_ms: int) -> str:
    """An instant that is ahead; the date is there only if it is on another day."""
    same_day = format_time(at_ms, "%Y-%m-%d") == format_time(now_ms, "%Y-%m-%d")
    return format_time(at_ms, "%H:%M UTC" if same_day else "%Y-%m-%d %H:%M UTC")


def format_timestamp(at_ms: int) -> str:
    """A time of the arbiter's clock as people write it, in UTC."""
    at = datetime.fromtimestamp(at_ms / 1000, UTC)
    return at.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def build_command(cluster: str, request: Mapping[str, Any], options: str) -> str:
    """A request as a command; `options` name the stack. No word of it needs quotes."""
    words = ["eip-arbiter", request["action"], cluster, request.get("node", "")]
    for name, option in (("target", "--to"), ("resource", "--resource")):
        words += [option, request[name]] if name in request else []
    return " ".join(filter(None, [*words, "--force" if request.get("force") else "", options]))
