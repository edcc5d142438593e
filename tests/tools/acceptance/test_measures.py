"""Measurements where AWS is otherwise: the row has to say so."""

from __future__ import annotations

import time
from dataclasses import replace
from typing import Any
from unittest import mock

import pytest

from tests.tools.acceptance.answered import answered
from tools.acceptance.measures import addresses, ways
from tools.acceptance.run import Account, Names, Run
from tools.acceptance.waiting import Pace

PACE = Pace(
    poll=0.2, look=0.05, stack=20, boot=20, ready=100, command=20, lead=0.5, came=3, went=3,
    message=8, failover=60, moves=2,
)  # fmt: skip
NAMES = Names("eip-acceptance", "123456789012", "eu-central-1")


def test_a_node_whose_clock_is_a_little_behind_is_judged_the_same(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    seen: dict[str, Any] = {"url": "u", "private": False, "changes": [{"at": 0.0, "ok": True}]}

    def comes(*_: Any) -> None:
        at = time.time() - 0.1  # by the node's clock
        seen["changes"] += [{"at": at, "ok": False}, {"at": at + 0.3, "ok": True}]

    monkeypatch.setattr(addresses, "associate", comes)
    monkeypatch.setattr(addresses, "free", lambda *_: None)
    monkeypatch.setattr(ways, "_seen", lambda *_, **__: seen)
    run = mock.MagicMock(pace=replace(PACE, came=0.5, went=0.1), sleep=time.sleep)
    run.holder.return_value = ("n1", "n2")
    (row,) = ways._come_and_go(run, ["way_ipv4"], 0.1, metadata=False)  # noqa: SLF001 - one of many
    assert row.figures["came"] == pytest.approx(0.3)


def test_one_address_is_made_however_late_ec2_lists_it() -> None:
    made: list[str] = []
    looks = iter(range(10))

    def answer(operation: str, _asked: dict[str, Any]) -> dict[str, Any]:
        if operation == "AllocateAddress":
            made.append(f"eipalloc-{len(made)}")
            return {"AllocationId": made[-1]}
        assert operation == "DescribeAddresses"
        return {"Addresses": [{"AllocationId": made[-1]}] if next(looks) >= 3 else []}

    client = answered("ec2", answer)
    run = Run.__new__(Run)
    run.account, run.pace, run.own_address = Account(lambda _: client, NAMES), PACE, ""
    assert [addresses.own_address(run) for _ in range(3)] == ["eipalloc-0"] * 3
    assert made == ["eipalloc-0"]
