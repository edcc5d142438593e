"""Tests for the JSON schema of API requests, and for the library's handling of that schema."""

from __future__ import annotations

import json
from typing import Any

import jsonschema
import pytest
from eip_arbiter.api.handler import ACTIONS
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.api.validation import ACTION_SCHEMAS, SCHEMA, validate_request
from eip_contract.durations import MAX_SILENCE_DAYS
from eip_contract.validation import NAME_PATTERN, format_untrusted

from tests import ROOT

SAMPLES = {name: json.loads((ROOT / f"events/invoke/{name}.json").read_text()) for name in ACTIONS}
FIELDS = [
    (
        action,
        name,
        SCHEMA["definitions"][field["$ref"].split("/")[-1]] if "$ref" in field else field,
    )
    for action, schema in ACTION_SCHEMAS.items()
    for name, field in schema["properties"].items()
    if name != "action"
]


def list_errors(request: dict[str, Any]) -> list[str]:
    with pytest.raises(RefusedError) as refusal:
        validate_request(request)
    return str(refusal.value).split("; ")


def test_schema_describes_exactly_the_actions_that_exist() -> None:
    assert ACTION_SCHEMAS.keys() == ACTIONS.keys()


def test_another_library_can_validate_requests_with_the_whole_schema() -> None:
    jsonschema.Draft4Validator.check_schema(SCHEMA)
    validator = jsonschema.Draft4Validator(SCHEMA)
    for sample in SAMPLES.values():
        validator.validate(validate_request(sample))
        assert not validator.is_valid({**sample, "dryrun": True})


def test_value_of_the_wrong_type_is_refused_with_one_short_error() -> None:
    wrong_values: dict[str, list[Any]] = {
        "string": [7, True],
        "integer": [True, 5.0, -0.5, "5", float("nan"), 10**100],
        "boolean": [0, 1, "true"],
    }
    for action, name, field in FIELDS:
        for value in (None, {}, ["\x1b" * 1_000], *wrong_values[field["type"]]):
            errors = list_errors({**SAMPLES[action], name: value})
            expected = f"{name} is {format_untrusted(value)}: expected {field['description']}"
            assert errors.count(expected) == 1
            assert all(error.isprintable() and len(error) < 200 for error in errors)


@pytest.mark.parametrize("suffix", ["\n", "\u00e9", "\u0663", "x" * 161])
def test_string_with_an_invalid_suffix_is_refused(suffix: str) -> None:
    for action, name, field in FIELDS:
        if "pattern" in field:
            value = "1795352400000#a" if name == "next_token" else "1"
            validate_request({**SAMPLES[action], name: value})
            (error,) = list_errors({**SAMPLES[action], name: value + suffix})
            assert error.startswith(f"{name} is ")


def test_descriptions_and_limits_agree_with_the_rules() -> None:
    for _, _, field in FIELDS:
        if field["type"] == "integer":
            assert field["description"] == "an integer from {minimum} to {maximum}".format(**field)
        elif "at most 64" in field["description"]:
            assert field["pattern"] == "^" + NAME_PATTERN.pattern.replace(r"\Z", "$")
    minutes = ACTION_SCHEMAS["silence"]["properties"]["minutes"]
    assert minutes["maximum"] == MAX_SILENCE_DAYS * 24 * 60


@pytest.mark.parametrize(
    ("action", "name", "default"),
    [("list", "limit", 100), ("history", "limit", 20), ("switchover", "wait_seconds", 15)],
)
def test_default_is_added_to_a_copy_of_the_request(action: str, name: str, default: int) -> None:
    request = {key: value for key, value in SAMPLES[action].items() if key != name}
    assert validate_request(request) == {**request, name: default}
    assert name not in request
