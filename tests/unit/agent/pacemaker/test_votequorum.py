"""Tests quorum device registration. The tests in tests/e2e/cluster use the real library."""

from __future__ import annotations

import ctypes
import time
from collections.abc import Callable

import pytest
from eip_agent.pacemaker.qdevice import Votequorum

OK, NOT_REGISTERED = 1, 12


class FakeLibrary:
    """A fake libvotequorum that rejects polls until the device registers."""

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
def test_device_registers_only_to_cast_a_vote_in_a_stable_membership(
    monkeypatch: pytest.MonkeyPatch, seconds: int, cast_vote: bool, registers: bool
) -> None:
    """Registering during the first join crashes Corosync on the other node."""
    library, started_at = FakeLibrary(), time.monotonic()
    with monkeypatch.context() as patch:
        patch.setattr(ctypes, "CDLL", lambda _: library)
        patch.setattr(time, "monotonic", lambda: started_at)
        device = Votequorum("eip_arbiter")
        patch.setattr(time, "monotonic", lambda: started_at + seconds)
        device.poll(cast_vote=cast_vote)
    assert library.registered == registers
