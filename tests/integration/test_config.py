"""Tests that a function with invalid settings fails to start and lists all errors together."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.config import SettingsError, read_settings

from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.pool import Function
from tools.lab.emulator.runtime import Invocation


@pytest.fixture
def deployed_env(aws: AwsEmulator) -> Mapping[str, str]:
    """Return the environment variables that the template sets for the arbitration function."""
    return aws.functions.get("Arbitration").spec.environment


@pytest.fixture
def invoke_with_environment(aws: AwsEmulator) -> Iterator[Any]:
    functions = []

    def start(name: str, environment: Mapping[str, str]) -> Invocation:
        spec = replace(aws.functions.get(name).spec, environment=environment)
        function = Function(spec, aws.variables(spec))
        functions.append(function)
        return function.invoke(b"{}")

    yield start
    for function in functions:
        function.kill()


def get_settings_errors(environment: Mapping[str, str]) -> list[str]:
    with pytest.raises(SettingsError) as raised:
        read_settings(environment)
    head, _, tail = str(raised.value).partition(": ")
    assert head == "invalid settings"
    return tail.split("; ")


def test_deployed_settings_are_valid(deployed_env: Mapping[str, str]) -> None:
    settings = read_settings(deployed_env)
    assert settings.policy.drift_grace_ms == 15_000


@pytest.mark.parametrize("function", ["Arbitration", "Api", "Reconciler"])
def test_function_fails_to_start_and_names_each_missing_setting(
    invoke_with_environment: Any, deployed_env: Mapping[str, str], function: str
) -> None:
    failed = invoke_with_environment(function, {"STACK_NAME": "eip-arbiter"})
    assert failed.error is not None
    assert failed.error["errorType"] == "SettingsError"
    missing = set(deployed_env) - {"STACK_NAME"}
    assert len(missing) >= 5
    for name in missing:
        assert name in failed.error["errorMessage"]
    assert any("SettingsError" in line.text for line in failed.logs)


def test_invalid_setting_is_reported_with_its_value(deployed_env: Mapping[str, str]) -> None:
    assert get_settings_errors({**deployed_env, "ROUTES": "yes"}) == [
        "ROUTES is 'yes', not true or false"
    ]
