"""Hypothesis strategies for the subset of JSON Schema that the schemas in events/ use.

The existing package for this purpose depends on another package's internals and has not kept up
with them, and the subset is small. The validator filters out values that violate the keywords that
the strategies ignore (`if`, `then` and `else`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import jsonschema
from hypothesis import strategies as st

SUPPORTED_KEYWORDS = {
    *("$schema", "title", "description", "examples", "type", "const", "enum", "anyOf", "pattern"),
    *("minimum", "maximum", "items", "minItems", "maxItems", "properties", "required"),
    *("propertyNames", "additionalProperties", "maxProperties", "if", "then", "else"),
}


def allowed_by(schema: dict[str, Any]) -> st.SearchStrategy[Any]:
    """Return a strategy for values that are valid under the whole schema."""
    validator = jsonschema.Draft202012Validator(schema)
    return _allowed_by(schema).filter(validator.is_valid)


def _allowed_by(schema: dict[str, Any]) -> st.SearchStrategy[Any]:
    if unknown := set(schema) - SUPPORTED_KEYWORDS:
        raise ValueError(f"unsupported keywords: {', '.join(sorted(unknown))}")
    if "const" in schema:
        return st.just(schema["const"])
    if "enum" in schema:
        return st.sampled_from(schema["enum"])
    if "anyOf" in schema:
        return st.one_of([_allowed_by(subschema) for subschema in schema["anyOf"]])
    if "type" not in schema:
        return st.none() | st.integers() | st.text(max_size=8) | st.sampled_from(["n1", "failed"])
    strategies: dict[str, Callable[[], st.SearchStrategy[Any]]] = {
        "null": st.none,
        "boolean": st.booleans,
        "integer": lambda: st.integers(schema["minimum"], schema["maximum"]),
        "string": lambda: _strings_matching(schema["pattern"]),
        "array": lambda: st.lists(
            _allowed_by(schema.get("items", {})),
            min_size=schema.get("minItems", 0),
            max_size=schema["maxItems"],
        ),
        "object": lambda: _object(schema),
    }
    types = schema["type"] if isinstance(schema["type"], list) else [schema["type"]]
    return st.one_of([strategies[name]() for name in types])


def _object(schema: dict[str, Any]) -> st.SearchStrategy[Any]:
    properties = {
        name: _allowed_by(subschema) for name, subschema in schema.get("properties", {}).items()
    }
    required = set(schema.get("required", ()))
    named = st.fixed_dictionaries(
        {name: properties[name] for name in properties if name in required},
        optional={name: properties[name] for name in properties if name not in required},
    )
    if not isinstance(schema.get("additionalProperties"), dict):
        return named
    names = _allowed_by(schema["propertyNames"]).filter(lambda name: isinstance(name, str))
    others = st.dictionaries(
        names, _allowed_by(schema["additionalProperties"]), max_size=schema["maxProperties"]
    )
    return st.tuples(others, named).map(lambda pair: pair[0] | pair[1])


def _strings_matching(pattern: str) -> st.SearchStrategy[str]:
    # Python's `$` also matches before a trailing newline, but JSON Schema's does not.
    return st.from_regex(pattern.replace("$", r"\Z"))
