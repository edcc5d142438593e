"""A copy has the name of the original."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

from builders import N1, address, holding, snapshot, standing_by
from eip_arbiter.decision.membership import Membership
from eip_arbiter.widget.overview import _held


def test_the_holder_keeps_its_name_in_the_overview() -> None:
    both = snapshot(holding(), standing_by(3, node_name="n1"))
    cluster = Mock(snapshot=replace(both, membership=Membership((N1,))), addresses=[address()])
    assert [label for _, label in _held(cluster)] == ["n1"]
