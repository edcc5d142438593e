"""Validation of API requests against `request.schema.json`, with error messages for operators.

The schema refuses unknown fields. If they were ignored, a request with a misspelled `dry_run` would
cause a real move. The same rule refuses every call from a CloudWatch custom widget, because
CloudWatch adds the field `widgetContext`. Anyone who can edit a dashboard could otherwise make a
widget run an action with the viewer's permissions.

The schema uses draft 4 of JSON Schema, because later drafts accept `5.0` as an integer.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from functools import cache
from pathlib import Path
from typing import Any

import fastjsonschema
from eip_contract.validation import format_untrusted

from eip_arbiter.api.requests import RefusedError

SCHEMA = json.loads(Path(__file__).with_name("request.schema.json").read_text(encoding="utf-8"))

ACTION_SCHEMAS = {
    action: schema
    for schema in SCHEMA["oneOf"]
    for action in schema["properties"]["action"]["enum"]
}
"""The part of `SCHEMA` that describes each action, by the action's name."""

MAX_LISTED_FIELDS = 3
"""How many unknown fields an error message names. The limit keeps the message short."""


def validate_request(request: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of a request with the schema's defaults. Its `action` must be a known action.

    Raises:
        RefusedError: A field is unknown, missing or invalid. The message lists all errors.
    """
    fields = dict(request)
    try:
        _compile_validator(request["action"])(fields)
    except fastjsonschema.JsonSchemaValuesException as failure:
        # The library's messages quote patterns, and untrusted field names at their full length.
        messages = [_describe_error(error, request) for error in failure.errors]
        # One value can break several rules, which all result in the same message.
        raise RefusedError("; ".join(dict.fromkeys(messages))) from None
    return fields


@cache
def _compile_validator(action: str) -> Callable[[dict[str, Any]], object]:
    """Return a function that validates the requests of one action and adds the defaults to them.

    Validation against the whole schema would only report that a request matches no action.
    """
    shared = {key: SCHEMA[key] for key in ("$schema", "definitions")}
    return fastjsonschema.compile({**shared, **ACTION_SCHEMAS[action]}, fast_fail=False)


def _describe_error(
    error: fastjsonschema.JsonSchemaValueException, request: Mapping[str, Any]
) -> str:
    """Return a message with the field, its value, and the schema's description of a valid value."""
    action, schema = request["action"], error.definition
    if error.rule == "additionalProperties":
        unknown = sorted(request.keys() - schema["properties"].keys())
        names = ", ".join(format_untrusted(name) for name in unknown[:MAX_LISTED_FIELDS])
        omitted_count = len(unknown) - MAX_LISTED_FIELDS
        names += f" and {omitted_count} more" if omitted_count > 0 else ""
        allowed = ", ".join(sorted(schema["properties"].keys() - {"action"}))
        return f"{action} does not accept {names}: it accepts {allowed}"
    if error.rule == "required":
        return "; ".join(
            f"{name} is missing: expected {schema['properties'][name]['description']}"
            for name in schema["required"]
            if name not in request
        )
    if error.rule == "oneOf":
        return f"{action} requires {schema['description']}"
    return f"{error.path[-1]} is {format_untrusted(error.value)}: expected {schema['description']}"
