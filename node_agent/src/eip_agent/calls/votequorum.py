"""Corosync's interface for a quorum device: votequorum_qdevice_register(3) and its neighbors."""

from __future__ import annotations

import ctypes as c
import select
import time

_OK, _NOT_REGISTERED, _OLD_RING = 1, 12, 22
_TRACK_CURRENT_AND_CHANGES, _DISPATCH_ALL = 3, 2
_SETTLED_SECONDS = 3.0
"""A registration that crosses the first join of two nodes aborts the peer's Corosync (3.1.7)."""


class _Ring(c.Structure):
    _fields_ = (("nodeid", c.c_uint32), ("seq", c.c_uint64))


class Votequorum:
    """A quorum device, for one thread; each method raises `OSError`."""

    def __init__(self, name: str) -> None:
        self._library, self._name = c.CDLL("libvotequorum.so.8"), name.encode()
        self._handle, self._fd, self._ring, self._members = c.c_uint64(), c.c_int(), _Ring(), 0
        kind = c.CFUNCTYPE(None, c.c_uint64, c.c_uint64, _Ring, c.c_uint32, c.c_void_p)
        self._callback, self._changed_at = kind(self._changed), time.monotonic()
        # Of votequorum_callbacks_t, only the last one is set: that for a new membership.
        callbacks = (c.c_void_p * 3)(None, None, c.cast(self._callback, c.c_void_p))
        if (code := self._library.votequorum_initialize(c.byref(self._handle), callbacks)) != _OK:
            raise OSError(f"votequorum_initialize: Corosync's error {code}")
        self._call("trackstart", c.c_uint64(0), _TRACK_CURRENT_AND_CHANGES)
        self._call("fd_get", c.byref(self._fd))

    def membership(self, seconds: float) -> tuple[int, int]:
        """The ring's sequence number and size, after so long or once they change; 0 at first."""
        if select.select([self._fd.value], [], [], seconds)[0]:
            self._call("dispatch", _DISPATCH_ALL)
        return self._ring.seq, self._members

    def poll(self, *, casts: bool) -> None:
        """Casts or withholds the vote for that ring; Corosync ignores it for an older one."""
        code = self._call("qdevice_poll", self._name, int(casts), self._ring)
        is_settled = time.monotonic() - self._changed_at > _SETTLED_SECONDS
        if code == _NOT_REGISTERED and casts and is_settled:
            self._call("qdevice_register", self._name)

    def unregister(self) -> None:
        """Ends it."""
        self._call("qdevice_unregister", self._name)
        self._library.votequorum_finalize(self._handle)

    def _changed(self, _handle: int, _context: int, ring: _Ring, size: int, _ids: int) -> None:
        self._ring, self._members = _Ring(ring.nodeid, ring.seq), size
        self._changed_at = time.monotonic()

    def _call(self, name: str, *arguments: object) -> int:
        code: int = getattr(self._library, f"votequorum_{name}")(self._handle, *arguments)
        if code not in (_OK, _NOT_REGISTERED, _OLD_RING):
            self._library.votequorum_finalize(self._handle)
            raise OSError(f"votequorum_{name}: Corosync's error {code}")
        return code
