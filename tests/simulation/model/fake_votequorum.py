"""Fakes of libvotequorum and corosync.conf, on which the shipped quorum device runs.

The device's module is not built from the agent's `Environment`, so the fakes replace the modules
that it imports. Each fake finds its node through the simulated process that calls it.
"""

from __future__ import annotations

import ctypes
from types import SimpleNamespace
from typing import Any

from greenlet import getcurrent

from tests.simulation.model import clock
from tests.simulation.model.votequorum import Ring, Votequorum
from tests.simulation.product import qdevice

# Constants from corosync/corotypes.h.
CS_OK, CS_ERR_LIBRARY, CS_ERR_NOT_EXIST, CS_ERR_MESSAGE_ERROR = 1, 2, 12, 22


class _RingId(ctypes.Structure):
    _fields_ = (("nodeid", ctypes.c_uint32), ("seq", ctypes.c_uint64))


_NodeListCallback = ctypes.CFUNCTYPE(
    None, ctypes.c_uint64, ctypes.c_uint64, _RingId, ctypes.c_uint32, ctypes.c_void_p
)


class FakeLibrary:
    """The libvotequorum of one agent process, with one connection at a time."""

    def __init__(self, service: Votequorum) -> None:
        self.service = service
        self._generation = -1
        self._dispatched: Ring | None = None
        self._callback: Any = None

    def votequorum_initialize(self, _handle: object, callbacks: Any) -> int:
        while self.service.peer.process.frozen:
            clock.time.sleep(0.5)
        self._generation = self.service.generation if self.service.ring.members else -1
        self._dispatched, self._callback = None, _NodeListCallback(callbacks[2])
        return self._check_connection()

    def _check_connection(self, *_: object) -> int:
        return CS_OK if self._generation == self.service.generation else CS_ERR_LIBRARY

    votequorum_trackstart = votequorum_fd_get = votequorum_finalize = _check_connection

    def votequorum_dispatch(self, *_: object) -> int:
        if (code := self._check_connection()) == CS_OK:
            ring = self._dispatched = self.service.ring
            ring_id = _RingId(ring.members[0].number, ring.number)
            self._callback(0, 0, ring_id, len(ring.members), None)
        return code

    def votequorum_qdevice_register(self, *_: object) -> int:
        if (code := self._check_connection()) == CS_OK:
            self.service.is_registered = True
        return code

    def votequorum_qdevice_poll(self, _handle: object, _name: bytes, vote: int, ring: Any) -> int:
        if (code := self._check_connection()) != CS_OK:
            return code
        if not self.service.is_registered:
            return CS_ERR_NOT_EXIST
        if ring.seq != self.service.ring.number:
            return CS_ERR_MESSAGE_ERROR
        self.service.poll(cast_vote=bool(vote))
        return CS_OK

    def wait_until_readable(self, timeout_seconds: float) -> bool:
        """Wait for a new ring or for the end of Corosync; return False on a timeout."""
        if self._dispatched is self.service.ring:
            self.service.ring_changed.wait(timeout_seconds)
        return self._dispatched is not self.service.ring


def _get_library(_name: str = "") -> FakeLibrary:
    library: FakeLibrary = getcurrent().process.libvotequorum  # type: ignore[attr-defined]
    return library


def _select(readers: list[int], _writers: object, _errors: object, seconds: float) -> object:
    return readers if _get_library().wait_until_readable(seconds) else [], [], []


_FAKE_MODULES = {
    "ctypes": SimpleNamespace(**vars(ctypes) | {"CDLL": _get_library}),
    "select": SimpleNamespace(select=_select),
    "time": clock.time,
    "corosync": SimpleNamespace(
        QDEVICE_MODEL="eip-arbiter",
        read_qdevice_node_count=lambda: 2,
        read_sync_timeout_ms=lambda: int(1000 * _get_library().service.sync_seconds),
        is_corosync_stopped=lambda: not _get_library().service.ring.members,
    ),
}


class DeviceLoop(clock.Loop):
    """An event loop that installs the fakes only while it runs, so that no other test sees them."""

    def run_until(self, end: float) -> None:
        originals = {name: getattr(qdevice, name) for name in _FAKE_MODULES}
        vars(qdevice).update(_FAKE_MODULES)
        try:
            super().run_until(end)
        finally:
            vars(qdevice).update(originals)
