"""Converts a request's fields from the forms that people paste, before the request is validated."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from eip_contract import pasted
from eip_contract.validation import format_untrusted

NOTE_LIMITS = {"by": 120, "reason": 500}
"""How many characters of each free-text field are kept. The state item must stay small."""

_JOINERS = "\u200c\u200d"
"""Invisible characters that are part of words in some scripts, and of emoji."""

_NORMALIZERS: Mapping[str, Callable[[str], str]] = {
    **dict.fromkeys(
        ("cluster", "resource", "problem", "request", "request_id"), pasted.normalize_name
    ),
    **dict.fromkeys(("target", "active_node", "node"), pasted.normalize_id),
    "address": pasted.normalize_address,
    "replaces": lambda text: ",".join(map(pasted.normalize_address, pasted.split_items(text))),
    "zone": lambda text: pasted.normalize_name(text).lower(),
}


def normalize_request(request: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of an untrusted request in which each recognized value has its plain form."""
    fields = dict(request)
    for name, value in request.items():
        if name in NOTE_LIMITS:
            fields[name] = _normalize_note(value, NOTE_LIMITS[name])
        elif name in _NORMALIZERS and isinstance(value, str):
            fields[name] = _NORMALIZERS[name](value)
    return fields


def _normalize_note(value: Any, limit: int) -> str:
    """Return any JSON value as one printable line, because a note must never block a failover.

    The result is safe in a terminal, and the dashboard and the log escape it. It can contain
    quotes, links and markup, so it must pass through `sanitize` before it enters a notification.
    """
    if not isinstance(value, str):
        return "" if value is None else format_untrusted(value)
    line = " ".join(value.splitlines())
    line = "".join(char if char.isprintable() or char in _JOINERS else " " for char in line).strip()
    return line if len(line) <= limit else f"{line[: limit - 3]}..."
