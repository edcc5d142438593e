"""Tests that the boundary and the key apply to everything that we deploy."""

from __future__ import annotations

import json
from typing import Any

import pytest
from samtranslator.yaml_helper import yaml_parse  # type: ignore[import-untyped]

from tests import ROOT
from tools.lab.emulator.intrinsics import NO_VALUE, Resolver, TemplateError
from tools.lab.emulator.translate import parameter_values, translate

BOUNDARY = "arn:aws:iam::123456789012:policy/platform/boundary"
KEY = "arn:aws:kms:eu-central-1:123456789012:key/mrk-1234abcd"
FOLDERS = ("cli/src", "examples", "tools/acceptance", "tools/release")
FILES = [ROOT / "template.yaml", *(p for folder in FOLDERS for p in (ROOT / folder).rglob("*.*"))]
REQUIRED = {"Targets": "192.0.2.1:80", "AlertTopicArn": "arn:aws:sns:eu-west-1:123456789012:alerts"}


@pytest.fixture(scope="module")
def templates() -> dict[str, Any]:
    """Return every template by path, including the resources that SAM generates."""
    found = {}
    for path in FILES:
        if path.suffix in {".yaml", ".yml"} and "\nResources:" in path.read_text():
            template = yaml_parse(path.read_text())
            if "Transform" in template:
                values = {k: v for k, v in REQUIRED.items() if k in template["Parameters"]}
                template = translate(path, values).template
            found[str(path.relative_to(ROOT))] = template
    return found


def resolve(template: Any, expression: Any, parameter: str, overrides: dict[str, str]) -> Any:
    """Validate one parameter, and evaluate an expression that depends on it."""
    values = parameter_values({parameter: template["Parameters"][parameter]}, overrides)
    values["AWS::NoValue"] = NO_VALUE
    return Resolver(values.__getitem__, getattr, {}, template["Conditions"]).resolve(expression)


@pytest.mark.parametrize(
    ("kind", "name", "parameter", "values"),
    [
        ("IAM::Role", "PermissionsBoundary", "PermissionsBoundaryArn", (NO_VALUE, BOUNDARY)),
        ("Logs::LogGroup", "KmsKeyId", "KmsKeyArn", (NO_VALUE, KEY)),
        ("SNS::Topic", "KmsMasterKeyId", "KmsKeyArn", (NO_VALUE, KEY)),
    ],
)
def test_optional_parameter_applies_to_every_resource_of_its_type(
    templates: dict[str, Any], kind: str, name: str, parameter: str, values: tuple[Any, str]
) -> None:
    default, custom = values
    matches = [
        (f"{path}: {logical_id}", template, resource["Properties"].get(name))
        for path, template in templates.items()
        for logical_id, resource in template["Resources"].items()
        if resource["Type"] == f"AWS::{kind}"
    ]
    assert matches
    for label, template, expression in matches:
        assert resolve(template, expression, parameter, {}) == default, label
        assert resolve(template, expression, parameter, {parameter: custom}) == custom, label


def test_resources_that_a_failover_needs_do_not_use_the_key(resources: dict[str, Any]) -> None:
    for name in ("Table", "Bus", "Arbitration", "Api", "NodePolicy"):
        assert "KmsKeyArn" not in json.dumps(resources[name]), name


def test_key_alias_is_rejected_because_iam_policies_need_the_key_arn() -> None:
    with pytest.raises(TemplateError, match="parameter KmsKeyArn"):
        translate(ROOT / "template.yaml", {"KmsKeyArn": KEY.replace(":key/", ":alias/")})
