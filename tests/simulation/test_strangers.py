"""Instances with the cluster's tag in another Corosync cluster get no address."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.simulation.product import Membership, membership
from tests.simulation.setup import Setup, strangers_setup
from tests.simulation.world import run


def is_new_at_a_failover(setup: Setup) -> bool:
    """A node with a name of its own has just booted when the active node dies."""
    first, last = setup.faults[0], setup.faults[-1]
    has_a_new_name = setup.strangers == (f"n{setup.sizes[0] + 1}",)
    return has_a_new_name and last.kind == "holder_dies" and last.at - first.at < 20.0


def is_only_a_drill(setup: Setup) -> bool:
    return len(setup.strangers) == 2 and {f.kind for f in setup.faults} == {"stranger_boots"}


@pytest.mark.parametrize("kind", [is_new_at_a_failover, is_only_a_drill])
def test_only_the_membership_keeps_a_stranger_from_the_address(
    kind: Callable[[Setup], bool], monkeypatch: pytest.MonkeyPatch
) -> None:
    setups = filter(kind, map(strangers_setup, range(1, 600)))
    with monkeypatch.context() as patched:
        patched.setattr(membership, "update_membership", lambda *_: Membership())
        harmful = next(each for each in setups if "only_members" in str(run(each).violations))
    assert not run(harmful).violations
