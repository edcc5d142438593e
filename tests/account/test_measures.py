"""Measurements where AWS is otherwise: the row has to say so."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import replace
from typing import Any
from unittest import mock

import pytest
from account.answered import answered
from account.embedded_account import EmbeddedAccount, embedded_account

from acceptance.measures import addresses, ways
from acceptance.run import Account, Names, Run
from acceptance.waiting import Pace

pytestmark = pytest.mark.timeout(600)  # the first test makes the stacks

PACE = Pace(
    poll=0.2, look=0.05, stack=20, boot=20, ready=100, command=20, lead=0.5, came=3, went=3,
    message=8, failover=60, moves=2,
)  # fmt: skip
NAMES = Names("eip-acceptance", "123456789012", "eu-central-1")


@pytest.fixture(scope="module")
def account(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EmbeddedAccount]:
    folder = tmp_path_factory.mktemp("otherwise")
    with embedded_account(folder) as made:
        made.make_well(PACE)
        yield made


@pytest.fixture
def run(account: EmbeddedAccount) -> Iterator[Run]:
    yield Run(account.account(), PACE, lambda _: None)
    account.aws.faults.clear()


def test_an_association_that_takes_too_long_is_otherwise(
    account: EmbeddedAccount, run: Run
) -> None:
    account.aws.faults.set("slow", operation="AssociateAddress", seconds=5.2, times=1)
    first, second = addresses.moves(run)
    assert (first.id, first.verdict) == ("associate", "otherwise")
    assert first.figures["most"] == pytest.approx(5.2, abs=1)
    assert second.verdict == "as expected"


def test_a_node_whose_clock_is_a_little_behind_is_judged_the_same(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    seen: dict[str, Any] = {"url": "u", "private": False, "changes": [{"at": 0.0, "ok": True}]}

    def comes(*_: Any) -> None:
        at = time.time() - 0.1  # by the node's clock
        seen["changes"] += [{"at": at, "ok": False}, {"at": at + 0.3, "ok": True}]

    monkeypatch.setattr(addresses, "associate", comes)
    monkeypatch.setattr(addresses, "free", lambda _: None)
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
