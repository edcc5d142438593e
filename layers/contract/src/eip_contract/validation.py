"""Checks of single values that came over the wire: each notes a problem instead of raising.

Only here are bounds and patterns of text written down for Python; `events/` says the same as JSON
Schema, and the tests hold the two together.
"""

from __future__ import annotations

import json
import re
from typing import Any

NAME_PATTERN = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,63}\Z", re.ASCII)
INSTANCE_ID_PATTERN = re.compile(r"i-(?:[0-9a-f]{8}|[0-9a-f]{17})\Z", re.ASCII)
IPV4_PATTERN = re.compile(r"(?:(?:25[0-5]|2[0-4][0-9]|1?[0-9]?[0-9])(?:\.(?!\Z)|\Z)){4}", re.ASCII)
TEXT_PATTERN = re.compile(r"[\x20-\x7e]{1,120}\Z", re.ASCII)
"""Printable ASCII: a report's text reaches logs, pages and terminals, so nothing else may."""

MAX_COUNTER = 2**53 - 1
"""The largest whole number that every JSON reader keeps exact."""


MAX_DISPLAY_CHARACTERS = 48


class Validator:
    """Collects what is wrong with a document, so that all of it is said at once."""

    def __init__(self) -> None:
        self.errors: list[str] = []

    def add_error(self, where: str, what: str) -> None:
        """Notes one problem."""
        self.errors.append(f"{where}: {what}")

    def string(self, where: str, value: Any, pattern: re.Pattern[str]) -> str:
        """A string that matches the pattern, or an empty one and a problem."""
        if isinstance(value, str) and pattern.match(value):
            return value
        self.add_error(where, f"{format_untrusted(value)} does not match {pattern.pattern}")
        return ""

    def choice(self, where: str, value: Any, allowed: tuple[str, ...]) -> str:
        """One of the allowed words, or the first of them and a problem."""
        if isinstance(value, str) and value in allowed:
            return value
        self.add_error(where, f"{format_untrusted(value)} is not one of {', '.join(allowed)}")
        return allowed[0]

    def integer(self, where: str, value: Any, low: int, high: int) -> int:
        """A whole number in the range, or its lower end and a problem."""
        # A bool is an int in Python, but not in JSON.
        if isinstance(value, int) and not isinstance(value, bool) and low <= value <= high:
            return value
        self.add_error(
            where, f"{format_untrusted(value)} is not a whole number from {low} to {high}"
        )
        return low

    def boolean(self, where: str, value: Any) -> bool:
        """A JSON boolean, or false and a problem."""
        if isinstance(value, bool):
            return value
        self.add_error(where, f"{format_untrusted(value)} is not true or false")
        return False

    def mapping(self, where: str, value: Any, most: int) -> dict[str, Any]:
        """An object with at most so many entries, or an empty one and a problem."""
        if not isinstance(value, dict):
            self.add_error(where, f"{format_untrusted(value)} is not an object")
        elif len(value) > most:
            self.add_error(where, f"has {len(value)} entries, more than {most}")
        else:
            return value
        return {}

    def sequence(self, where: str, value: Any, most: int) -> list[Any]:
        """A list with at most so many entries, or an empty one and a problem."""
        if not isinstance(value, list):
            self.add_error(where, f"{format_untrusted(value)} is not a list")
        elif len(value) > most:
            self.add_error(where, f"has {len(value)} entries, more than {most}")
        else:
            return value
        return []

    def strings(
        self, where: str, value: Any, pattern: re.Pattern[str], most: int
    ) -> tuple[str, ...]:
        """A list of strings that match the pattern; each bad entry is a problem."""
        entries = self.sequence(where, value, most)
        return tuple(
            self.string(f"{where}[{i}]", entry, pattern) for i, entry in enumerate(entries)
        )


def format_untrusted(value: Any) -> str:
    """A short, printable form of a JSON value that nobody vouches for."""
    text = ascii(value) if isinstance(value, str) else json.dumps(value, default=ascii)
    return text if len(text) <= MAX_DISPLAY_CHARACTERS else f"{text[:MAX_DISPLAY_CHARACTERS]}..."


# JSON from outside of this process, read without a way to end it.
#
# Python's own reader follows nested values on the stack: a thousand brackets raise an error that is
# no ValueError, and under Python 3.13 some ten thousand end the process by a signal.

PARSE_ERRORS = (LookupError, ValueError, TypeError, AttributeError, ArithmeticError)
"""What code raises when it reads a document that has another shape than it expects."""

_MOST_NESTED = 64
_MARKS = re.compile(r'\\.|["\[\]{}]', re.DOTALL)


def parse_json_object(text: str | bytes) -> dict[str, Any]:
    """The object that a text is.

    Raises:
        ValueError: it is not JSON, not an object, or nested deeper than anything that we are told.
    """
    if isinstance(text, bytes):
        text = text.decode("utf-8", "replace")
    depth, is_string = 0, False
    for found in _MARKS.finditer(text):
        mark = found.group()
        if mark == '"':
            is_string = not is_string
        elif not is_string:
            depth += {"[": 1, "{": 1, "]": -1, "}": -1}.get(mark, 0)
            if depth > _MOST_NESTED:
                raise ValueError(f"it is nested more than {_MOST_NESTED} deep")
    value = json.loads(text)
    if not isinstance(value, dict):
        raise ValueError("it is not an object")
    return value
