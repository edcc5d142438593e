"""Tests that compare several complete simulation runs of the same seed."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Callable

import pytest

from tests import ROOT
from tests.simulation.product import Membership, membership
from tests.simulation.setups import Setup, make_setup, make_unverified_setup
from tests.simulation.world import run

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(600)]


def test_seed_has_the_same_timeline_in_another_process() -> None:
    """A run must not depend on earlier runs in the process, or on how sets are iterated."""
    expected = run(make_setup(7), keep_timeline=True).timeline
    script = (
        "from tests.simulation.setups import make_setup; from tests.simulation.world import run; "
        "import json; print(json.dumps(run(make_setup(7), keep_timeline=True).timeline))"
    )
    for hash_seed in ("1", "2"):
        environment = {
            **os.environ,
            "PYTHONHASHSEED": hash_seed,
            "PYTHONPATH": os.pathsep.join(sys.path),
        }
        output = subprocess.check_output([sys.executable, "-c", script], env=environment, cwd=ROOT)
        assert json.loads(output) == expected


def has_new_instance_during_failover(setup: Setup) -> bool:
    """Return True if an instance with a new node name boots just before the active node fails."""
    first, last = setup.faults[0], setup.faults[-1]
    has_a_new_name = setup.unverified == (f"n{setup.sizes[0] + 1}",)
    return has_a_new_name and last.kind == "holder_dies" and last.at - first.at < 20.0


def has_only_a_cloned_cluster(setup: Setup) -> bool:
    return len(setup.unverified) == 2 and {f.kind for f in setup.faults} == {"unverified_instance"}


@pytest.mark.parametrize("kind", [has_new_instance_during_failover, has_only_a_cloned_cluster])
def test_unverified_instance_gets_the_ip_only_if_membership_tracking_is_disabled(
    kind: Callable[[Setup], bool], monkeypatch: pytest.MonkeyPatch
) -> None:
    setups = filter(kind, map(make_unverified_setup, range(1, 600)))
    with monkeypatch.context() as in_standby_mode:
        in_standby_mode.setattr(membership, "update_membership", lambda *_: Membership())
        harmful = next(
            each for each in setups if "grant_goes_to_member" in str(run(each).violations)
        )
    assert not run(harmful).violations
