"""The replays of outages, as far as they need no cluster: what fails, and who takes part."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest

from tools.lab.contest import contenders, outage
from tools.lab.contest.outage import OUTAGES, Borne, render, replay
from tools.lab.deployment import OVERLAY_IP
from tools.lab.emulator.faults import FaultSwitch

KINDS = {"AssociateAddress": {}, "ReplaceRoute": {"eip": "an overlay address"}}


@pytest.mark.parametrize("which", OUTAGES)
@pytest.mark.parametrize("moves", KINDS)
def test_the_call_that_moves_the_address_fails_until_all_is_well(which: str, moves: str) -> None:
    faults, cluster = FaultSwitch(), mock.Mock()
    aws = SimpleNamespace(faults=faults, functions=mock.Mock())
    place: Any = SimpleNamespace(
        aws=aws, cluster=cluster, world=SimpleNamespace(overlays=KINDS[moves])
    )
    (other,) = KINDS.keys() - {moves}
    for step in OUTAGES[which].steps:
        if "again" not in step.what:
            step.act(place, "n1")
    assert faults.take("n1", "ec2", moves) is not None
    is_all_of_ec2 = which == "2025-10"
    assert (faults.take("n1", "ec2", other) is not None) is is_all_of_ec2
    assert cluster.power_off.called is not is_all_of_ec2
    for step in OUTAGES[which].steps:
        if "again" in step.what:
            step.act(place, "n1")
            assert faults.take("n1", "ec2", moves) is None


@pytest.mark.parametrize(
    ("overlay", "today", "addresses"),
    [
        (False, "awseip", {}),
        (True, "aws-vpc-move-ip", {"resources": (), "overlays": {"eip": OVERLAY_IP}}),
    ],
)
def test_each_kind_of_address_is_replayed_with_the_agent_that_people_use_for_it(
    monkeypatch: pytest.MonkeyPatch, overlay: bool, today: str, addresses: dict[str, Any]
) -> None:
    given: dict[str, Any] = {}

    @contextlib.contextmanager
    def real_cluster(_size: int, **more: Any) -> Iterator[mock.MagicMock]:
        given.update(more)
        yield mock.MagicMock()

    def play(self: outage.Replay, *_: Any) -> Borne:
        return Borne(self._contender.name, 0.0, 0.0, 0)

    monkeypatch.setattr(outage, "real_cluster", real_cluster)
    monkeypatch.setattr(outage.Replay, "play", play)
    for contender in (contenders.Contender, contenders.EipArbiter):
        monkeypatch.setattr(contender, "join", lambda *_: None)
        monkeypatch.setattr(contender, "leave", lambda *_: None)
    found = replay("2026-03", lambda _: None, overlay=overlay)
    assert [borne.contender for borne in found] == [today, "EIP Arbiter"]
    assert given == {"token_ms": 1000, **addresses}
    assert len({len(line) for line in render(found).splitlines()}) == 1, "its columns are straight"
