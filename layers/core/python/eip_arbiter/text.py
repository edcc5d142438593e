"""Helpers for messages: formats times, lists and commands, and sanitizes untrusted text.

Untrusted text is any text that comes from a node, an operator or a tag. Messages are forwarded to
email and chat, where such text must not become a link, a mention or markup.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from datetime import UTC, datetime

from eip_contract.durations import format_duration

MANUAL_MOVE_ADVICE = (
    "If this error persists and the service is down, move the floating IP manually. "
    "See 'Arbiter unreachable' in EIP Arbiter's file docs/runbook.md"
)
"""What an operator can do while the arbiter cannot use DynamoDB."""


_SAFE_REPLACEMENTS = str.maketrans(dict(zip('<>"“”`\\', "()''''/", strict=True)))
"""Replacements for the characters that are unsafe in a message.

Slack interprets angle brackets and backticks. EventBridge input transformers do not escape double
quotes and backslashes. Curly quotes could end the quotation that `quote_untrusted` adds.
"""

_LINK_SEPARATOR = re.compile(r":(?=//)|(?<=\w)\.(?=[a-z]{2})", re.IGNORECASE)
"""Matches the colon of a URL or a dot in a domain name."""


def sanitize(text: str) -> str:
    """Return untrusted text in a form that is not rendered as a link, a mention or markup."""
    text = "".join(char if char.isprintable() else " " for char in text)
    text = text.translate(_SAFE_REPLACEMENTS)
    # Insert a space into mentions (@here), HTML entities (&lt;) and Markdown links ([text](url)).
    text = re.sub(r"(?<![a-zA-Z0-9])@|&(?=#?\w+;)", r"\g<0> ", text).replace("](", "] (")
    # Alerts suggest `eip-arbiter` and `eip-agent` commands to run. An operator might mistake such a
    # command in untrusted text for a real suggestion, so replace its hyphen with a space.
    return re.sub(r"eip-(?=(arbiter|agent)\s)", "eip ", defang_links(text))


def defang_links(text: str) -> str:
    """Keep URLs and domain names from becoming links: `example.com` becomes `example[.]com`.

    Notifications pass their entire message through this function. Node names appear throughout a
    message, and each node chooses its own name, which could be a domain name.
    """
    # `\g<0>` is the matched colon or dot.
    return _LINK_SEPARATOR.sub(r"[\g<0>]", text)


def quote_untrusted(*texts: str) -> str:
    """Sanitize and quote each text, and join the results as `join_names` does."""
    # The quotes are curly on purpose. The EventBridge input transformers in examples/alerts put
    # messages inside JSON strings without escaping them, so an ASCII quote would break the JSON.
    return join_names(f"“{sanitize(text)}”" for text in texts)


def join_names(names: Iterable[str]) -> str:
    """Join one or more names into an English list, such as `n1, n2 and n3`."""
    *leading, last = names
    return f"{', '.join(leading)} and {last}" if leading else last


def format_age(ms: int) -> str:
    """Format the time that has passed since an event, such as `12 min ago`."""
    return f"{format_duration(ms)} ago"


def format_takeover(at_ms: int, now_ms: int) -> str:
    """Format the age of a takeover, or return `none` if `at_ms` is 0."""
    return format_age(now_ms - at_ms) if at_ms else "none"


def format_time(at_ms: int, pattern: str = "%Y-%m-%d %H:%M:%S UTC") -> str:
    """Format milliseconds since the epoch as a UTC time, using a `strftime` pattern."""
    return datetime.fromtimestamp(at_ms / 1000, UTC).strftime(pattern)


def format_deadline(at_ms: int, now_ms: int) -> str:
    """Format a future time as `14:30 UTC`, preceded by the date if the time is not today."""
    is_today = format_time(at_ms, "%Y-%m-%d") == format_time(now_ms, "%Y-%m-%d")
    return format_time(at_ms, "%H:%M UTC" if is_today else "%Y-%m-%d %H:%M UTC")


def format_timestamp(at_ms: int) -> str:
    """Format milliseconds since the epoch in ISO 8601, such as `2026-01-31T14:30:00.000Z`."""
    timestamp = datetime.fromtimestamp(at_ms / 1000, UTC)
    return timestamp.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def build_command(subject: str, action: str, options: str) -> str:
    """Return an `eip-arbiter` command line, such as `eip-arbiter status web`.

    The arguments are not quoted, because valid names contain no shell metacharacters.

    Args:
        subject: The cluster's ID, or the key of a problem.
        action: The name of the subcommand.
        options: The command-line options that select the stack and the Region.
    """
    return f"eip-arbiter {action} {subject} {options}".rstrip()
