"""A function whose settings do not hold together does not start, and says all of it at once."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.config import SettingsError, read_settings

from lab.embedded.cloud import EmbeddedAws
from lab.embedded.pool import Function
from lab.embedded.runtime import Invocation


@pytest.fixture
def deployed(aws: EmbeddedAws) -> Mapping[str, str]:
    """The environment that the template gives to a function."""
    return aws.functions.get("Arbitration").spec.environment


@pytest.fixture
def started_with(aws: EmbeddedAws) -> Iterator[Any]:
    made = []

    def start(name: str, environment: Mapping[str, str]) -> Invocation:
        spec = replace(aws.functions.get(name).spec, environment=environment)
        function = Function(spec, aws.variables(spec))
        made.append(function)
        return function.invoke(b"{}")

    yield start
    for function in made:
        function.kill()


def problems_of(environment: Mapping[str, str]) -> list[str]:
    with pytest.raises(SettingsError) as refused:
        read_settings(environment)
    head, _, tail = str(refused.value).partition(": ")
    assert head == "invalid settings"
    return tail.split("; ")


def test_the_deployed_settings_hold(deployed: Mapping[str, str]) -> None:
    settings = read_settings(deployed)
    assert settings.policy.drift_grace_ms == 15_000


@pytest.mark.parametrize("function", ["Arbitration", "Api", "Reconciler"])
def test_a_function_without_its_settings_does_not_start_and_names_each(
    started_with: Any, deployed: Mapping[str, str], function: str
) -> None:
    failed = started_with(function, {"STACK_NAME": "eip-arbiter"})
    assert failed.error is not None
    assert failed.error["errorType"] == "SettingsError"
    missing = set(deployed) - {"STACK_NAME"}
    assert len(missing) >= 5
    for name in missing:
        assert name in failed.error["errorMessage"]
    assert any("SettingsError" in line.text for line in failed.logs)


@pytest.mark.parametrize("value", ["", "0", " 3", "-3", "3s", "0x3", "٣", "1e1"])
def test_what_is_no_whole_number_of_seconds_is_a_problem(
    deployed: Mapping[str, str], value: str
) -> None:
    assert problems_of({**deployed, "DRIFT_SECONDS": value}) == [
        f"DRIFT_SECONDS is {value!r}, not a whole number above 0"
    ]


def test_the_widget_does_not_start_without_knowing_whom_its_buttons_call(
    started_with: Any, deployed: Mapping[str, str]
) -> None:
    assert "API_FUNCTION_ARN" in started_with("Dashboard", deployed).error["errorMessage"]
