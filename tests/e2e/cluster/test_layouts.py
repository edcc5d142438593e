"""Nodes that have no way to AWS but the address that a move takes away.

`python -m tools.lab.layouts` plays a whole year of them, in each layout.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator

import pytest

from tools.lab.emulator.connectivity import LAYOUTS
from tools.lab.environment import real_cluster
from tools.lab.layouts.steps import Year
from tools.lab.solutions import EipArbiter

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(900)]

PUBLIC = dataclasses.replace(LAYOUTS["public"], new_address_seconds=20.0)


@pytest.fixture(scope="module")
def year() -> Iterator[Year]:
    with real_cluster(layout=PUBLIC) as place:
        ours = EipArbiter()
        ours.join(place)
        yield Year(place, ours, PUBLIC)


@pytest.mark.parametrize("step", ["planned_stop", "reboots"])
def test_it_ends_with_the_service_at_its_address_and_nobody_banned(year: Year, step: str) -> None:
    told = getattr(year, step)()
    assert (told.helped, told.problems) == ([], [])
    assert told.moves >= 1
