"""JSON from outside of this process, read without a way to end it.

Python's own reader follows nested values on the stack: a thousand brackets raise an error that is
no ValueError, and under Python 3.13 some ten thousand end the process by a signal.
"""

from __future__ import annotations

import json
import re
from typing import Any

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
