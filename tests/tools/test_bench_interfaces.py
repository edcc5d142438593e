"""Tests that the `interfaces` benchmark covers every operation, and how it presents them."""

from __future__ import annotations

from dataclasses import asdict

import pytest
from eip_agent.__main__ import build_parser
from eip_arbiter.api.handler import ACTIONS
from eip_arbiter_cli.commands import cli

from tools.bench import interfaces, page
from tools.bench.interfaces_cluster import Size
from tools.bench.interfaces_meter import count_sequential
from tools.lab.emulator.journal import Call


def list_measured(interface: str) -> set[str]:
    return {name.split()[1] for name in interfaces.OPERATIONS if name.split()[0] == interface}


def test_every_command_of_the_cli_is_measured() -> None:
    assert list_measured("eip-arbiter") == set(cli.commands)


def test_every_command_of_the_agent_is_measured() -> None:
    (commands,) = (each for each in build_parser()._actions if each.dest == "command")  # noqa: SLF001
    assert list_measured("eip-agent") == set(commands.choices or ())


def test_every_action_of_the_api_is_measured() -> None:
    assert list_measured("API") == set(ACTIONS)


def test_every_dimension_has_a_larger_size() -> None:
    assert all(interfaces.LARGE_SIZES[name] > usual for name, usual in asdict(Size()).items())


@pytest.mark.parametrize(
    ("starts", "expected"), [([], 0), ([0, 1, 2], 3), ([0, 0.1, 0.2], 1), ([0, 1, 1.5, 3], 3)]
)
def test_overlapping_calls_count_once(starts: list[float], expected: int) -> None:
    calls = [Call(at, at, 1, "Api", "ec2", "ReplaceRoute", "ok") for at in starts]
    assert count_sequential(calls) == expected


def test_page_names_the_dimensions_that_cost_most() -> None:
    usual = {"cpu_ms": 100, "peak_mb": 50, "sequential_calls": 3}
    samples = {
        "usual": usual,
        "nodes": usual | {"cpu_ms": 120, "sequential_calls": 17},
        "clusters": usual | {"cpu_ms": 250, "peak_mb": 60},
    }
    sizes = {"usual": asdict(Size()), "large": interfaces.LARGE_SIZES}
    data = {**sizes, "samples": {"eip-arbiter list": samples}}
    files = page.render_files({"interfaces": {"date": "", "machine": "", "data": data}})
    row = "|`eip-arbiter list`|100 ms, 50 MB|100 clusters|2.5|60 MB|3 (17 with 16 nodes)|"
    assert row in files[page.PAGE_FILE]
