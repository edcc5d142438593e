"""When the device registers, with a fake library. The real one is in tests/cluster/test_vote.py."""

from __future__ import annotations

import ctypes
import time
from collections.abc import Callable

import pytest
from eip_agent.pacemaker.qdevice import Votequorum

OK, NOT_REGISTERED = 1, 12


class FakeLibrary:
    """A Corosync that has no device until one registers."""

    def __init__(self) -> None:
        self.registered = False

    def votequorum_qdevice_poll(self, *_: object) -> int:
        return OK if self.registered else NOT_REGISTERED

    def votequorum_qdevice_register(self, *_: object) -> int:
        self.registered = True
        return OK

    def __getattr__(self, _name: str) -> Callable[..., int]:
        return lambda *_: OK


@pytest.mark.parametrize(
    ("seconds", "cast_vote", "registers"), [(1, True, False), (4, False, False), (4, True, True)]
)
def test_it_registers_only_to_cast_a_vote_and_not_during_a_join(
    monkeypatch: pytest.MonkeyPatch, seconds: int, cast_vote: bool, registers: bool
) -> None:
    """A registration that crossed the first join aborted the other node's Corosync."""
    library, began = FakeLibrary(), time.monotonic()
    with monkeypatch.context() as patch:
        patch.setattr(ctypes, "CDLL", lambda _: library)
        patch.setattr(time, "monotonic", lambda: began)
        device = Votequorum("eip_arbiter")
        patch.setattr(time, "monotonic", lambda: began + seconds)
        device.poll(cast_vote=cast_vote)
    assert library.registered == registers
