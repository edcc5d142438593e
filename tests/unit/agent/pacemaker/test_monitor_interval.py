"""Tests how the agent finds a resource's monitor interval in the CIB."""

from __future__ import annotations

import xml.etree.ElementTree as ET

import pytest
from eip_agent.pacemaker.cib import Configuration, parse_duration

from tests.support.agent.cibs import cib, clone, group


def monitor(interval: str, options: str = "", content: str = "") -> str:
    return f"<op id='m{interval}' name='monitor' interval='{interval}' {options}>{content}</op>"


def app(*operations: str, options: str = "") -> str:
    content = "".join(operations)
    return f"<primitive id='app' {options}><operations>{content}</operations></primitive>"


def find_seconds(resources: str, promotable: tuple[str, ...] = ()) -> float:
    root = ET.fromstring(cib(resources))  # noqa: S314 - the test builds the XML
    return Configuration(root, promotable).find_monitor_seconds("app")


DEFAULT_TIMEOUT_SECONDS = 20
TEMPLATE = f"<template id='t'><operations id='shared'>{monitor('45')}</operations></template>"
DISABLED = "<meta_attributes id='a'><nvpair id='b' name='enabled' value='no'/></meta_attributes>"
RESOURCES = {
    "no operations": ("<primitive id='app'/>", 0),
    "only a probe": (app(monitor("0s")), 0),
    "another recurring operation": (app("<op id='o' name='status' interval='5'/>"), 0),
    "several monitors": (app(monitor("0"), monitor("5min"), monitor("30s")), 30),
    "the started role": (app(monitor("30", "role='Started'")), 30),
    "the stopped role": (app(monitor("5", "role='Stopped'"), monitor("60")), 60),
    "disabled by an attribute": (app(monitor("5", "enabled='false'"), monitor("60")), 60),
    "disabled by a meta-attribute": (app(monitor("5", content=DISABLED)), 0),
    "in a cloned group": (clone(group(app(monitor("300")))), 300),
    "from a template": (TEMPLATE + app(options="template='t'"), 45),
    "overrides a template": (TEMPLATE + app(monitor("60"), options="template='t'"), 60),
    "by reference": (
        f"{TEMPLATE}<primitive id='app'><operations id-ref='shared'/></primitive>",
        45,
    ),
}


@pytest.mark.parametrize("case", RESOURCES)
def test_interval_is_the_shortest_of_the_monitors_that_run(case: str) -> None:
    resources, expected = RESOURCES[case]
    assert find_seconds(resources) == (expected and expected + DEFAULT_TIMEOUT_SECONDS)


@pytest.mark.parametrize(("timeout", "expected"), [("45s", 105), ("1min", 120), ("700s", 120)])
def test_monitor_gets_at_most_a_minute_of_its_timeout(timeout: str, expected: int) -> None:
    assert find_seconds(app(monitor("60", f"timeout='{timeout}'"))) == expected


@pytest.mark.parametrize(("role", "expected"), [("Promoted", 30), ("Master", 30), ("Slave", 0)])
def test_promoted_instance_has_only_the_monitors_of_its_role(role: str, expected: int) -> None:
    resources = clone(app(monitor("10"), monitor("30", f"role='{role}'")), "promotable=true")
    assert find_seconds(resources, promotable=("app",)) == (
        expected and expected + DEFAULT_TIMEOUT_SECONDS
    )


@pytest.mark.parametrize(
    ("seconds", "texts"),
    [
        (60, ("60", "60s", "60 sec", "1m", "1MIN", "60000ms", "60000msec", "60000000us", "PT1M")),
        (90, ("PT1M30S", "PT90S", "P90S")),
        (7200, ("2h", "2hr", "PT2H")),
        (90_000, ("P1DT1H",)),
        (2_592_000, ("P1M",)),
        (0, ("0", "", "-5s", "soon", "5d", "P")),
    ],
)
def test_durations_are_converted_to_seconds(seconds: int, texts: tuple[str, ...]) -> None:
    assert {text: parse_duration(text) for text in texts} == dict.fromkeys(texts, seconds)
