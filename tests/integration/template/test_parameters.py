"""Tests that all allowed parameter values satisfy the timing rule, and that others are rejected."""

from __future__ import annotations

import itertools
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.config import read_settings
from samtranslator.yaml_helper import yaml_parse  # type: ignore[import-untyped]

from tests import ROOT
from tests.support import timing_rule
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.intrinsics import TemplateError

PARAMETERS: dict[str, Any] = yaml_parse((ROOT / "template.yaml").read_text())["Parameters"]
BOUNDS = {
    name: (declaration["MinValue"], declaration["MaxValue"])
    for name, declaration in PARAMETERS.items()
    if "MinValue" in declaration or "MaxValue" in declaration
}


def environment(resources: dict[str, Any], values: dict[str, int]) -> dict[str, str]:
    """Return a function's environment variables for these parameter values."""
    variables = resources["Arbitration"]["Properties"]["Environment"]["Variables"]
    defaults = {name: declaration.get("Default") for name, declaration in PARAMETERS.items()}
    references = {
        **defaults,
        **values,
        "AWS::StackName": "the-stack",
        "Table": "the-table",
        "Bus": "the-bus",
        "AlertTopic": "arn:aws:sns:eu-central-1:123456789012:notices",
    }
    return {
        name: str(references[value["Ref"]] if isinstance(value, dict) else value)
        for name, value in variables.items()
    }


def test_every_duration_parameter_has_bounds() -> None:
    durations = {name for name in PARAMETERS if name.endswith("Seconds")}
    assert durations <= BOUNDS.keys()
    assert "DriftSeconds" in durations


def test_every_combination_of_bounds_satisfies_timing_rule(
    resources: dict[str, Any],
) -> None:
    corners = list(itertools.product(*BOUNDS.values()))
    assert len(corners) == 2 ** len(BOUNDS)
    for corner in corners:
        values = dict(zip(BOUNDS, corner, strict=True))
        settings = read_settings(environment(resources, values))
        assert timing_rule.are_timeouts_consistent(settings.policy)
        assert settings.policy.drift_grace_ms == values["DriftSeconds"] * 1000


def invalid_values() -> list[tuple[str, str]]:
    below = [(name, str(low - 1)) for name, (low, _) in BOUNDS.items()]
    above = [(name, str(high + 1)) for name, (_, high) in BOUNDS.items()]
    return [*below, *above, ("DriftSeconds", "three"), ("LogRetentionDays", "2")]


@pytest.mark.parametrize(("name", "value"), invalid_values(), ids=lambda item: item)
def test_invalid_value_is_rejected_before_any_function_is_created(
    template_file: Path, tmp_path: Path, name: str, value: str
) -> None:
    aws = AwsEmulator(template_file, work_dir=tmp_path, parameters={name: value})
    with pytest.raises(TemplateError, match=f"parameter {name}: .*{value}"):
        aws.__enter__()
    assert aws.functions.by_name == {}


def test_error_names_all_out_of_range_parameters(template_file: Path, tmp_path: Path) -> None:
    too_high = {name: str(high + 1) for name, (_, high) in BOUNDS.items()}
    aws = AwsEmulator(template_file, work_dir=tmp_path, parameters=too_high)
    with pytest.raises(TemplateError) as raised:
        aws.__enter__()
    for name in too_high:
        assert f"parameter {name}: " in str(raised.value)


def test_function_environment_provides_required_settings(resources: dict[str, Any]) -> None:
    settings = read_settings(environment(resources, {}))
    assert (settings.table_name, settings.bus_name) == ("the-table", "the-bus")
