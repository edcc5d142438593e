"""Tests the quorum device's calls to Corosync. Those in tests/e2e/cluster use the real library."""

from __future__ import annotations

import ctypes
import time
from collections.abc import Callable
from unittest.mock import MagicMock

import pytest
from eip_agent.config import Settings
from eip_agent.node_state import QuorumVote
from eip_agent.pacemaker.actions.qdevice import Lease, QuorumDevice, Votequorum

from tests.support.agent.builders import build_node_state, with_view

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


@pytest.mark.parametrize(("lost", "is_cast"), [((), False), (("n2",), True)])
def test_vote_is_not_withdrawn_just_before_a_membership_change(
    lost: tuple[str, ...], is_cast: bool
) -> None:
    """The arbiter is unreachable, and Corosync's membership still includes both nodes."""
    store, corosync = MagicMock(), MagicMock()
    store.snapshot.return_value = build_node_state(
        pacemaker=with_view(membership__lost=frozenset(lost)), quorum_vote=QuorumVote(is_cast=True)
    )
    corosync.wait_for_membership.return_value = (8, 2)
    device = QuorumDevice(store, Settings(), MagicMock(next_report_number=(1, 1)))
    device._vote(corosync, Lease(), 2)  # noqa: SLF001 - `run` never returns
    corosync.poll.assert_called_once_with(cast_vote=is_cast)
