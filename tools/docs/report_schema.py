"""Generates the JSON Schema of the node report from the report's dataclasses."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import MISSING, is_dataclass
from enum import Enum
from types import NoneType
from typing import Annotated, Any, get_args, get_origin

from eip_contract.records import DROP, MaxEntries, list_fields
from eip_contract.report import REPORT_VERSION, NodeReport

from tests import ROOT

PAGE = ROOT / "events/node-report.schema.json"
_JSON_TYPES = {str: "string", int: "integer", bool: "boolean", NoneType: "null"}
_ATTRIBUTE_PATTERN = re.compile(r"^( +)(\w+): (.+(?:\n\1 +.+)*)", re.MULTILINE)
"""An entry under `Attributes:` in a docstring, including its continuation lines."""

Schema = dict[str, Any]


def render_page() -> str:
    """Return the content of the schema's file."""
    report = _describe_record(NodeReport)
    schema = {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": f"Node Report, version {REPORT_VERSION}",
        "description": (
            "One node's complete view of its cluster. Unknown keys are ignored. `make docs` "
            "generates this file from layers/contract/python/eip_contract/report.py."
        ),
        "type": "object",
        "required": ["schema_version", *report["required"]],
        "properties": {"schema_version": {"const": REPORT_VERSION}, **report["properties"]},
    }
    return json.dumps(schema, indent=2) + "\n"


def _describe_record(record_type: Any) -> Schema:
    descriptions = {
        match[2]: " ".join(match[3].split())
        for base in record_type.__mro__
        for match in _ATTRIBUTE_PATTERN.finditer(base.__doc__ or "")
    }
    properties, required = {}, []
    for name, hint, default in list_fields(record_type):
        schema = _describe_type(hint)
        if not _accepts_anything(schema):
            if default is MISSING:
                required.append(name)
            elif default is not None:  # Null selects the default value.
                schema = {"anyOf": [schema, {"type": "null"}]}
        properties[name] = {"description": descriptions[name], **schema}
    return {"type": "object", "required": required, "properties": properties}


def _describe_type(hint: Any) -> Schema:
    origin, arguments = get_origin(hint), get_args(hint)
    if origin is Annotated:
        schema = _describe_type(arguments[0])
        for limit in arguments[1:]:
            schema = _add_limit(schema, limit)
        return schema
    if origin is tuple:
        return {"type": "array", "items": _describe_type(arguments[0])}
    if origin is Mapping:
        keys, values = map(_describe_type, arguments)
        return {"type": "object", "propertyNames": keys, "additionalProperties": values}
    if origin is not None:
        return {"anyOf": [_describe_type(each) for each in arguments]}
    if issubclass(hint, Enum):
        return {"enum": [member.value for member in hint]}
    return _describe_record(hint) if is_dataclass(hint) else {"type": _JSON_TYPES[hint]}


def _add_limit(schema: Schema, limit: Any) -> Schema:
    if isinstance(limit, re.Pattern):
        return {**schema, "pattern": "^" + limit.pattern.replace(r"\Z", "$")}
    if isinstance(limit, range):
        return {**schema, "minimum": limit[0], "maximum": limit[-1]}
    if isinstance(limit, MaxEntries):
        return {**schema, "maxItems" if schema["type"] == "array" else "maxProperties": limit.count}
    effect = "is ignored" if limit is DROP else f"is read as {json.dumps(limit.value)}"
    return {"anyOf": [schema, {"description": f"Any other value {effect}."}]}


def _accepts_anything(schema: Schema) -> bool:
    return any(each.keys() == {"description"} for each in schema.get("anyOf", ()))
