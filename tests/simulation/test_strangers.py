"""Two open bugs: the arbiter takes every instance with the tag for a member.

The first two tests show that the simulation finds them, and fail once they are fixed. Each takes
the first seed of its kind that finds the bug, so other timing only changes which seed that is.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_contract.report import NodeReport, ReportRejected

from simulation import shims
from simulation.setup import Setup, strangers_setup
from simulation.world import World, run

pytestmark = pytest.mark.long

Kind = Callable[[Setup], bool]


def is_new_at_a_failover(setup: Setup) -> bool:
    """A node with a name of its own has just booted when the active node dies."""
    first, last = setup.faults[0], setup.faults[-1]
    has_a_new_name = setup.strangers == (f"n{setup.sizes[0] + 1}",)
    return has_a_new_name and last.kind == "holder_dies" and last.at - first.at < 20.0


def is_only_a_drill(setup: Setup) -> bool:
    return len(setup.strangers) == 2 and {f.kind for f in setup.faults} == {"stranger_boots"}


def setups(kind: Kind) -> list[Setup]:
    return [setup for setup in map(strangers_setup, range(1, 600)) if kind(setup)]


def finds(kind: Kind, ending: str) -> bool:
    first = (text for setup in setups(kind) for text in run(setup).violations[:1])
    return any("only_members" in text and text.endswith(ending) for text in first)


def test_it_finds_that_a_stranger_gets_the_address_instead_of_the_standby() -> None:
    assert finds(is_new_at_a_failover, "stood by")


def test_it_finds_that_a_restored_copy_takes_the_address_off_a_healthy_node() -> None:
    assert finds(is_only_a_drill, "served")


@pytest.mark.parametrize("kind", [is_new_at_a_failover, is_only_a_drill])
def test_an_arbiter_that_knew_its_members_would_pass(
    kind: Kind, monkeypatch: pytest.MonkeyPatch
) -> None:
    shipped = Arbiter.on_report

    def of_members(arbiter: Arbiter, report: NodeReport, at_ms: int) -> Any:
        if world.watch.is_stranger(world.watch.node(report.instance_id)):
            raise ReportRejected("stranger", "it is no member")
        return shipped(arbiter, report, at_ms)

    monkeypatch.setattr(Arbiter, "on_report", of_members)
    with shims.installed():
        world = World(setups(kind)[0])
        assert not world.run().violations
