"""Fixtures that share an emulator within each module, because a process can run only one."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tools.lab.emulator.assumptions import INSTANT
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import World

if TYPE_CHECKING:
    from collections.abc import Iterator

EXAMPLE = Path(__file__).parent / "example" / "template.yaml"


@pytest.fixture(scope="session")
def example() -> Path:
    return EXAMPLE


@pytest.fixture(scope="module")
def emulator(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AwsEmulator]:
    work_dir = tmp_path_factory.mktemp("emulator")
    parameters = {"Retries": "1", "ListenerTimeout": "1"}
    with AwsEmulator(
        EXAMPLE,
        work_dir=work_dir,
        stack_name="example",
        parameters=parameters,
        async_retry_seconds=(0.05, 0.05),
        latencies=INSTANT,
    ) as aws:
        yield aws


@pytest.fixture
def aws(emulator: AwsEmulator) -> Iterator[AwsEmulator]:
    yield emulator
    emulator.faults.clear()


@pytest.fixture
def world(aws: AwsEmulator, tmp_path: Path) -> World:
    return World(aws, tmp_path / "metadata", resources=("eip", "vip"))
