"""Helpers that parse and validate JSON from untrusted sources.

The JSON Schemas in `events/` contain the same patterns and limits as this package, and the tests
check that the two agree.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field
from typing import Any

NAME_PATTERN = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,63}\Z", re.ASCII)
"""An identifier, such as the name of a cluster, a node or a Pacemaker resource."""

RESOURCE_NAME_PATTERN = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._@-]{0,119}\Z", re.ASCII)
"""A Pacemaker resource name. It is safe as an unquoted argument of a shell command."""

INSTANCE_ID_PATTERN = re.compile(r"i-(?:[0-9a-f]{8}|[0-9a-f]{17})\Z", re.ASCII)
"""An EC2 instance ID, in the short or the long format."""

IPV4_PATTERN = re.compile(r"(?:(?:25[0-5]|2[0-4][0-9]|1?[0-9]?[0-9])(?:\.(?!\Z)|\Z)){4}", re.ASCII)
"""An IPv4 address in dotted decimal notation."""

TEXT_PATTERN = re.compile(r"[\x20-\x7e]{1,120}\Z", re.ASCII)
"""Free text. Only printable ASCII is allowed, because logs, pages and terminals show the text."""

MAX_COUNTER = 2**53 - 1
"""The largest integer that every JSON parser can represent exactly."""

MAX_DISPLAY_CHARACTERS = 48
"""How much of an invalid value an error message quotes."""

PARSE_ERRORS = (LookupError, ValueError, TypeError, AttributeError, ArithmeticError)
"""The exceptions that code can raise when it reads a document with an unexpected structure."""

_MAX_JSON_DEPTH = 64
"""How deeply arrays and objects may be nested. Valid documents stay far below this limit."""

_JSON_TOKEN_PATTERN = re.compile(r'\\.|["\[\]{}]', re.DOTALL)
"""An escape sequence, a quote or a bracket. These are enough to track the nesting depth."""


@dataclass
class FieldReader:
    """Reads and validates the fields of one JSON object.

    If a field is missing or invalid, a `read_*` method records an error and returns a placeholder
    of the right type. The caller can therefore report all errors together, but must check `errors`
    before using any value.

    Attributes:
        values: The decoded JSON object.
        prefix: The path to this object, such as `"pacemaker."`, for use in error messages.
        errors: The error messages so far. Readers of nested objects append to the same list.
    """

    values: dict[str, Any]
    prefix: str = ""
    errors: list[str] = field(default_factory=list)

    def has(self, key: str) -> bool:
        """Return True if the field is present and not null."""
        return self.values.get(key) is not None

    def add_error(self, key: str, message: str) -> None:
        """Record an error for a field."""
        self.errors.append(f"{self.prefix}{key}: {message}")

    def read_string(self, key: str, pattern: re.Pattern[str] = NAME_PATTERN) -> str:
        """Return a string that matches the pattern, or record an error and return ""."""
        value = self.values.get(key)
        if isinstance(value, str) and pattern.match(value):
            return value
        self.add_error(key, f"{format_untrusted(value)} does not match {pattern.pattern}")
        return ""

    def read_choice(self, key: str, choices: tuple[str, ...]) -> str:
        """Return a string that is in `choices`, or record an error and return the first choice."""
        value = self.values.get(key)
        if isinstance(value, str) and value in choices:
            return value
        self.add_error(key, f"{format_untrusted(value)} is not one of {', '.join(choices)}")
        return choices[0]

    def read_integer(self, key: str, low: int = 0, high: int = MAX_COUNTER) -> int:
        """Return an integer from `low` to `high` inclusive, or record an error and return `low`."""
        value = self.values.get(key)
        # Python treats booleans as integers, but JSON does not.
        if isinstance(value, int) and not isinstance(value, bool) and low <= value <= high:
            return value
        self.add_error(key, f"{format_untrusted(value)} is not an integer from {low} to {high}")
        return low

    def read_boolean(self, key: str) -> bool:
        """Return a boolean, or record an error and return False."""
        value = self.values.get(key)
        if isinstance(value, bool):
            return value
        self.add_error(key, f"{format_untrusted(value)} is not true or false")
        return False

    def read_object(self, key: str, max_entries: int) -> FieldReader:
        """Return a reader for a nested object, or record an error and return an empty reader."""
        value = self.values.get(key)
        if not isinstance(value, dict) or len(value) > max_entries:
            self.add_error(key, f"must be an object with at most {max_entries} entries")
            value = {}
        return FieldReader(value, f"{self.prefix}{key}.", self.errors)

    def read_list(self, key: str, max_entries: int) -> FieldReader:
        """Return a reader for a list, or record an error and return an empty reader.

        The keys of the returned reader are `"[0]"`, `"[1]"` and so on, so that error messages name
        an entry as `members[1]`.
        """
        value = self.values.get(key)
        if not isinstance(value, list) or len(value) > max_entries:
            self.add_error(key, f"must be a list with at most {max_entries} entries")
            value = []
        entries = {f"[{index}]": entry for index, entry in enumerate(value)}
        return FieldReader(entries, f"{self.prefix}{key}", self.errors)

    def read_strings(self, key: str, pattern: re.Pattern[str], max_entries: int) -> tuple[str, ...]:
        """Return the strings in a list, and record an error for each one that fails the pattern."""
        entries = self.read_list(key, max_entries)
        return tuple(entries.read_string(index, pattern) for index in entries.values)


def format_untrusted(value: Any) -> str:
    """Return an untrusted JSON value as short, printable ASCII for use in an error message."""
    text = ascii(value) if isinstance(value, str) else json.dumps(value, default=ascii)
    return text if len(text) <= MAX_DISPLAY_CHARACTERS else f"{text[:MAX_DISPLAY_CHARACTERS]}..."


def to_valid_text(text: str) -> str:
    """Return the text, shortened and with characters replaced as `TEXT_PATTERN` requires."""
    return re.sub("[^ -~]", "?", text)[:120]


def parse_json_object(text: str | bytes) -> dict[str, Any]:
    """Parse an untrusted JSON object.

    The nesting depth is checked first, because `json.loads` is recursive. About a thousand nested
    brackets make `json.loads` raise `RecursionError`. On Python 3.13, about ten thousand can crash
    the process.

    Raises:
        ValueError: The text is not valid JSON, is not an object, or is nested too deeply.
    """
    if isinstance(text, bytes):
        text = text.decode("utf-8", "replace")
    depth = 0
    is_in_string = False
    for match in _JSON_TOKEN_PATTERN.finditer(text):
        token = match.group()
        if token == '"':  # noqa: S105 - this is a JSON token, not a credential
            is_in_string = not is_in_string
        elif not is_in_string:
            # An opening bracket adds a level, and a closing bracket removes one.
            depth += {"[": 1, "{": 1, "]": -1, "}": -1}.get(token, 0)
            if depth > _MAX_JSON_DEPTH:
                raise ValueError(f"the JSON is nested more than {_MAX_JSON_DEPTH} levels deep")
    value = json.loads(text)
    if not isinstance(value, dict):
        raise ValueError("the JSON value is not an object")
    return value
