"""Corosync's link state and quorum.

Which nodes Corosync's links reach right now, long before the membership says so.

Reads only: by Corosync's own library where it is installed, otherwise by `corosync-cfgtool -n`.

Corosync's quorum: its mode, and whether the rest would be quorate without some nodes.

The mode is asked when who takes part has changed, and now and then.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import partial

from eip_agent.log import CallStatus
from eip_agent.pacemaker.crm_mon import parse_quorum_mode
from eip_agent.state import NEVER, ClusterView
from eip_agent.system import (
    QUERY_TIMEOUT_SECONDS,
    REAL_SYSTEM,
    SOCKET_ADDRESS_BYTES,
    System,
    Worker,
    identify_listener,
    run_command,
)

try:
    import ctypes
except MemoryError:
    # An older libffi wants memory that is writable and executable, which the unit denies, or a
    # folder for temporary files that may be executed, which a hardened machine does not have.
    ctypes = None  # type: ignore[assignment]

_TIMEOUT_SECONDS = 2.0

_CS_OK = 1
_CS_NOBODY = (2, 12)
"""CS_ERR_LIBRARY and CS_ERR_NOT_EXIST, to a new connection: nobody may listen. Any other error, as
CS_ERR_TRY_AGAIN of a Corosync that is busy, says nothing of the kind."""

_SOCKETS = (b"\0cfg".ljust(SOCKET_ADDRESS_BYTES, b"\0"), b"/run/cfg")
"""Where Corosync listens for the library, by libqb's default and with its socket files."""

_CS_LOST = (2, 5, 9)
"""CS_ERR_LIBRARY, CS_ERR_TIMEOUT and CS_ERR_BAD_HANDLE: this connection is of no more use."""

_NODE_STATUS_V1 = 1
_REACHABLE_OFFSET = 8
_NODE_STATUS_BYTES = 8192
"""`struct corosync_cfg_node_status_v1` of corosync/cfg.h: version (4), nodeid (4), reachable (1),
and up to 4,176 bytes in all; the buffer leaves room for a later version of the structure."""

_NOBODY = re.compile(r"error (?:2|CS_ERR_LIBRARY)\b")
_NODE_LINE = re.compile(r"^nodeid: *([0-9]+):? +(.*)$", re.MULTILINE)


class LinkQueryError(Exception):
    """Corosync could not be asked, which is no word about its links, nor that it is gone."""


def is_corosync_stopped(sockets: Iterable[bytes] = _SOCKETS) -> bool:
    """Whether no Corosync takes a connection here, and the kernel says so.

    The library and the tools give the same error for much else, as for a full /dev/shm, where
    Corosync goes on as before; and so does all that asks Pacemaker.
    """
    for address in sockets:
        try:
            user = identify_listener(address)[1]
        except (ConnectionRefusedError, FileNotFoundError):
            continue
        except OSError:
            return False
        # Anybody may listen by an abstract name that nobody has: Corosync is root's.
        if user in (0, os.getuid()):
            return False
    return True


class LibraryLinks:
    """Asks Corosync through libcfg; one call per node costs some microseconds.

    libcfg waits without a time limit while Corosync is frozen, so a worker thread makes the calls.

    Raises:
        OSError, AttributeError: at construction, when there is no such library, or an old one.
    """

    def __init__(self, timeout_seconds: float = _TIMEOUT_SECONDS) -> None:
        self._cfg = ctypes.CDLL("libcfg.so.7")
        self._cfg.corosync_cfg_finalize.argtypes = [ctypes.c_uint64]
        self._cfg.corosync_cfg_node_status_get.argtypes = [
            ctypes.c_uint64,
            ctypes.c_uint,
            ctypes.c_int,
            ctypes.c_void_p,
        ]
        self._handle: ctypes.c_uint64 | None = None
        self._buffer = ctypes.create_string_buffer(_NODE_STATUS_BYTES)
        self._timeout_seconds = timeout_seconds
        self._worker: Worker[Mapping[int, bool] | None] = Worker("libcfg")

    def read(self, node_ids: Iterable[int]) -> Mapping[int, bool] | None:
        """Reachability by node id, or None when Corosync is not there.

        Raises:
            NoReadingError: it is not known what Corosync would say.
        """
        try:
            return self._worker.call(partial(self._read, tuple(node_ids)), self._timeout_seconds)
        except TimeoutError:
            message = f"Corosync did not respond within {self._timeout_seconds:g} s"
            raise LinkQueryError(message) from None

    def _read(self, node_ids: Sequence[int]) -> Mapping[int, bool] | None:
        if self._handle is not None:
            reachable = self._ask(self._handle, node_ids)
            if reachable is not None:
                return reachable
            # The connection is lost: whether Corosync is, a new one tells.
            self._cfg.corosync_cfg_finalize(self._handle)
            self._handle = None
        # First: the library waits for ever for whoever took Corosync's name and says nothing.
        if is_corosync_stopped():
            return None
        handle = ctypes.c_uint64()
        answer = self._cfg.corosync_cfg_initialize(ctypes.byref(handle), None)
        if answer in _CS_NOBODY and is_corosync_stopped():
            return None
        if answer != _CS_OK:
            raise LinkQueryError(f"Corosync takes no connection (error {answer})")
        self._handle = handle
        reachable = self._ask(handle, node_ids)
        if reachable is None:
            raise LinkQueryError("Corosync does not answer over a new connection")
        return reachable

    def _ask(self, handle: ctypes.c_uint64, node_ids: Iterable[int]) -> dict[int, bool] | None:
        """Reachability by node id, or None when the connection is of no more use."""
        reachable = {}
        for node_id in node_ids:
            answer = self._cfg.corosync_cfg_node_status_get(
                handle, node_id, _NODE_STATUS_V1, self._buffer
            )
            if answer in _CS_LOST:
                return None
            # Any other error is about this one node, a Pacemaker Remote node for example.
            if answer == _CS_OK:
                reachable[node_id] = self._buffer[_REACHABLE_OFFSET] != b"\0"
        return reachable


class CommandLinks:
    """Asks Corosync through `corosync-cfgtool -n`, a process per question."""

    def __init__(self, command: Sequence[str], timeout_seconds: float = _TIMEOUT_SECONDS) -> None:
        self._command = [*command, "-n"]
        self._timeout_seconds = timeout_seconds

    def read(self, node_ids: Iterable[int]) -> Mapping[int, bool] | None:
        """Reachability by node id, or None when the tool says that Corosync is not there.

        Raises:
            NoReadingError: the tool could not be run, was too slow or says something else.
        """
        done = run_command(self._command, self._timeout_seconds)
        if done.status is None or "Local node ID" not in done.output:
            if (
                done.status is not None
                and _NOBODY.search(done.combined_output)
                and is_corosync_stopped()
            ):
                return None
            raise LinkQueryError(done.describe_error())
        shown = parse_cfgtool(done.output)
        # The tool leaves out a node that it cannot reach.
        return {node_id: shown.get(node_id, False) for node_id in node_ids}


def parse_cfgtool(text: str) -> dict[int, bool]:
    """Reachability by node id from the output of `corosync-cfgtool -n`."""
    return {int(node): words.split()[0] == "reachable" for node, words in _NODE_LINE.findall(text)}


COROSYNC_CONF = "/etc/corosync/corosync.conf"
QDEVICE_MODEL = "eip_arbiter"
_AGAIN_SECONDS = 300.0

_ROW = re.compile(r"^ *(?P<id>[0-9]+) +(?P<votes>[0-9]+) ", re.MULTILINE)
"""A node's id may fill its column of ten characters: Corosync derives it from an address then."""

_NUMBER = re.compile(r"^(Total votes|Quorum): +([0-9]+)", re.MULTILINE)
_FLAGS = re.compile(r"^Flags:.*$", re.MULTILINE)
_TOLERANT = re.compile(r"^Flags:.*(AutoTieBreaker|LastManStanding)", re.MULTILINE)


def count_qdevice_nodes(conf: str) -> int:
    """For how many nodes the text of corosync.conf asks for the third vote; 0 if it does not."""
    is_on = re.search(rf"^\s*model:\s*{QDEVICE_MODEL}\s*$", conf, re.MULTILINE)
    return len(re.findall(r"^\s*node\s*\{", conf, re.MULTILINE)) if is_on else 0


def read_qdevice_node_count() -> int:
    """The same of this node's file, which need not be there."""
    try:
        with open(COROSYNC_CONF, encoding="utf-8", errors="replace") as file:
            return count_qdevice_nodes(file.read())
    except OSError:
        return 0


def parse_votes(quorumtool: str) -> tuple[object, ...]:
    """What of `corosync-quorumtool -s` the quorum depends on; empty where it says nothing.

    A quorum device that loses its vote changes nothing that Pacemaker shows.
    """
    numbers, rows = _NUMBER.findall(quorumtool), _ROW.findall(quorumtool)
    return (numbers, rows, _FLAGS.findall(quorumtool)) if numbers else ()


def parse_member_ids(quorumtool: str) -> list[int]:
    """The ids of the nodes that vote now; a quorum device has the number 0."""
    return [int(row["id"]) for row in _ROW.finditer(quorumtool) if int(row["id"])]


def is_quorate_without(quorumtool: str, node_ids: Collection[int]) -> bool | None:
    """Whether the rest would be quorate at once if these nodes failed, None where nobody knows.

    Args:
        quorumtool: what `corosync-quorumtool -s` prints, votes and members included.
        node_ids: Corosync's ids of the nodes; a quorum device goes on to vote as it does now.
    """
    numbers = dict(_NUMBER.findall(quorumtool))
    parse_votes = {int(row["id"]): int(row["votes"]) for row in _ROW.finditer(quorumtool)}
    if numbers.keys() != {"Total votes", "Quorum"} or not set(node_ids) <= parse_votes.keys():
        return None
    left = int(numbers["Total votes"]) - sum(parse_votes[node_id] for node_id in node_ids)
    if left >= int(numbers["Quorum"]) or (left and " 2Node " in quorumtool):
        return True  # With two_node, a quorum device raises the quorum only while both are there.
    # Either of these may let the rest go on, at once or after a while.
    return None if _TOLERANT.search(quorumtool) else False


class QuorumMode:
    """Asks for one thread; a nodelist that is loaded anew changes the members or their ids."""

    def __init__(self, system: System = REAL_SYSTEM) -> None:
        self._system = system
        self._command = ["corosync-quorumtool", "-s"]
        self._asking = CallStatus("poll_corosync_quorum", system.monotonic)
        self._asked: tuple[object, float] = (None, NEVER)

    def get_mode(self, seen: ClusterView, known: str, now: float) -> str:
        """The mode now; `known` is the last one, which stands while there is no need to ask."""
        who, (asked_for, at) = (seen.membership.members, seen.membership.node_ids), self._asked
        if known != "unknown" and who == asked_for and now - at < _AGAIN_SECONDS:
            return known
        done = self._system.run(self._command, QUERY_TIMEOUT_SECONDS)
        mode = parse_quorum_mode(done.output)
        if mode == "unknown":
            # A tool that fails says nothing of the quorum; the next look asks again.
            self._asking.record_failure("unreadable", done.describe_error())
            return known
        self._asking.record_success()
        self._asked = (who, now)
        return mode
