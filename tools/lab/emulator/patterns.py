"""Validation and matching of EventBridge event patterns."""

from __future__ import annotations

import operator
import re
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

_ABSENT = object()
_COMPARISONS: Mapping[str, Callable[[Any, Any], bool]] = {
    "<": operator.lt,
    "<=": operator.le,
    "=": operator.eq,
    ">": operator.gt,
    ">=": operator.ge,
}
_FIELDS = {
    "version", "id", "detail-type", "source", "account", "time", "region", "resources", "detail",
}  # fmt: skip


class PatternError(ValueError):
    """The pattern is invalid or uses an operator that the emulator does not support."""


def check(pattern: Any) -> None:
    """Validate an event pattern.

    Raises:
        PatternError: The pattern is malformed or uses an unsupported operator.
    """
    if not isinstance(pattern, dict) or not pattern:
        raise PatternError("an event pattern must be a non-empty object")
    if unknown := set(pattern) - _FIELDS - {"$or"}:
        raise PatternError(f"unknown event fields: {sorted(unknown)}")
    _check_object(pattern, "")


def _check_object(pattern: Mapping[str, Any], path: str) -> None:
    for key, rule in pattern.items():
        field_path = f"{path}.{key}" if path else key
        if key == "$or":
            if not isinstance(rule, list):
                raise PatternError(f"{field_path} must be a list")
            for alternative in rule:
                _check_object(alternative, field_path)
        elif isinstance(rule, dict):
            _check_object(rule, field_path)
        elif not isinstance(rule, list) or not rule:
            raise PatternError(f"{field_path} must be an object or a non-empty list")
        else:
            for item in rule:
                _matches_rule(item, "")  # Raises PatternError for an unknown operator.
                if isinstance(item, list):
                    raise PatternError(f"{field_path} contains a nested list")


def matches(pattern: Mapping[str, Any], event: Any) -> bool:
    """Return True if, for every field in the pattern, the event matches at least one rule."""
    return all(_matches_field(key, rule, event) for key, rule in pattern.items())


def _matches_field(key: str, rule: Any, event: Any) -> bool:
    if key == "$or":
        return any(matches(alternative, event) for alternative in rule)
    value = event.get(key, _ABSENT) if isinstance(event, dict) else _ABSENT
    if isinstance(rule, dict):
        members = value if isinstance(value, list) else [value]
        return any(matches(rule, member) for member in members)
    values = value if isinstance(value, list) and value else [value]
    return any(_matches_rule(item, element) for item in rule for element in values)


def _matches_rule(rule: Any, value: Any) -> bool:
    if not isinstance(rule, dict):
        return type(rule) is type(value) and bool(rule == value)
    if len(rule) != 1:
        raise PatternError(f"{rule} must contain exactly one operator")
    [(name, operand)] = rule.items()
    text = value if isinstance(value, str) else None
    match name:
        case "exists":
            return bool(operand) == (value is not _ABSENT)
        case "prefix" | "suffix" | "equals-ignore-case" | "wildcard":
            return text is not None and _matches_text(name, operand, text)
        case "numeric":
            return _matches_numeric(operand, value)
        case "anything-but":
            return value is not _ABSENT and not _matches_any(operand, value)
    raise PatternError(f"the operator {name!r} is not supported by the emulator")


def _matches_any(operand: Any, value: Any) -> bool:
    if isinstance(operand, dict):
        [(name, texts)] = operand.items()
        alternatives = texts if isinstance(texts, list) else [texts]
        return any(_matches_rule({name: item}, value) for item in alternatives)
    return value in (operand if isinstance(operand, list) else [operand])


def _matches_text(name: str, operand: Any, text: str) -> bool:
    if isinstance(operand, dict):
        if set(operand) != {"equals-ignore-case"} or name not in {"prefix", "suffix"}:
            raise PatternError(f"{name}: {operand} is not supported by the emulator")
        operand, text = operand["equals-ignore-case"].lower(), text.lower()
    if not isinstance(operand, str):
        raise PatternError(f"{name} requires a string, not {operand!r}")
    match name:
        case "prefix":
            return text.startswith(operand)
        case "suffix":
            return text.endswith(operand)
        case "equals-ignore-case":
            return text.lower() == operand.lower()
    return re.fullmatch(".*".join(map(re.escape, operand.split("*"))), text, re.DOTALL) is not None


def _matches_numeric(operand: Any, value: Any) -> bool:
    if not isinstance(operand, list) or len(operand) % 2 or not operand:
        raise PatternError(f"numeric takes pairs of a comparison and a number, not {operand}")
    pairs = list(zip(operand[::2], operand[1::2], strict=True))
    if unknown := [name for name, _ in pairs if name not in _COMPARISONS]:
        raise PatternError(f"numeric does not support {unknown}")
    if isinstance(value, bool) or not isinstance(value, int | float):
        return False
    return all(_COMPARISONS[name](value, number) for name, number in pairs)
