"""Reads Corosync's link state, quorum and configuration. This module changes nothing.

The link state shows that a node is unreachable long before Corosync removes the node from the
membership. `LibraryLinks` reads it through Corosync's libcfg, and `CommandLinks` is the fallback
that runs `corosync-cfgtool -n`. Quorum information comes from `corosync-quorumtool -s`.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import partial

from eip_agent.log import CallStatus
from eip_agent.node_state import NEVER, ClusterView, NodeState
from eip_agent.pacemaker.crm_mon import parse_quorum_mode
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
    # Importing ctypes can fail with an old libffi, which needs memory that is both writable and
    # executable. The systemd unit denies such memory. libffi then tries an executable temporary
    # file, which a hardened machine does not allow.
    ctypes = None  # type: ignore[assignment]


# The time limit for a link query, which a hung Corosync would otherwise block forever.
_LINK_TIMEOUT_SECONDS = 2.0
# How long the quorum mode is cached while the membership stays the same.
_QUORUM_MODE_CACHE_SECONDS = 300.0

# Corosync listens for libcfg on an abstract socket by default, or else on a socket file.
_CFG_SOCKETS = (b"\0cfg".ljust(SOCKET_ADDRESS_BYTES, b"\0"), b"/run/cfg")

_CS_OK = 1
# CS_ERR_LIBRARY and CS_ERR_NOT_EXIST. Only these connection errors can mean that Corosync is
# stopped. For example, CS_ERR_TRY_AGAIN means that it is busy.
_CS_CONNECT_ERRORS = (2, 12)
# CS_ERR_LIBRARY, CS_ERR_TIMEOUT and CS_ERR_BAD_HANDLE, which make an open connection unusable.
_CS_CONNECTION_LOST_ERRORS = (2, 5, 9)

# `struct corosync_cfg_node_status_v1` in corosync/cfg.h begins with version (4 bytes), nodeid
# (4 bytes) and reachable (1 byte). It has up to 4,176 bytes; the buffer allows for future growth.
_NODE_STATUS_V1 = 1
_REACHABLE_OFFSET = 8
_NODE_STATUS_BYTES = 8192

_CFGTOOL_CONNECT_ERROR = re.compile(r"error (?:2|CS_ERR_LIBRARY)\b")
_CFGTOOL_NODE_LINE = re.compile(r"^nodeid: *([0-9]+):? +(.*)$", re.MULTILINE)

# Patterns for `corosync-quorumtool -s`. A member row may have no leading space, because a node ID
# that Corosync derives from an IP address can fill the ten-character column.
_MEMBER_ROW = re.compile(r"^ *(?P<id>[0-9]+) +(?P<votes>[0-9]+) ", re.MULTILINE)
_VOTE_TOTAL_LINE = re.compile(r"^(Total votes|Quorum): +([0-9]+)", re.MULTILINE)
_FLAGS_LINE = re.compile(r"^Flags:.*$", re.MULTILINE)
_DYNAMIC_QUORUM_FLAGS = re.compile(r"^Flags:.*(AutoTieBreaker|LastManStanding)", re.MULTILINE)


class LinkQueryError(Exception):
    """A link query failed. Corosync may still be running, and its links may still be up."""


def is_corosync_stopped(sockets: Iterable[bytes] = _CFG_SOCKETS) -> bool:
    """Return True if the kernel confirms that Corosync is not listening on any of its sockets.

    A connection error from libcfg or a cluster tool does not prove that Corosync is stopped. The
    same error occurs while Corosync is running if, for example, /dev/shm is full.
    """
    for address in sockets:
        try:
            _pid, uid = identify_listener(address)
        except (ConnectionRefusedError, FileNotFoundError):
            continue
        except OSError:  # The check is inconclusive, so Corosync may be running.
            return False
        # Any user can bind an unused abstract socket name. The listener therefore counts as
        # Corosync only if it runs as root or as the agent's own user.
        if uid in (0, os.getuid()):
            return False
    return True


class LibraryLinks:
    """Reads the link state through libcfg, which takes a few microseconds for each node.

    libcfg waits without a time limit if Corosync hangs, so a worker thread makes the calls.

    Raises:
        OSError: The library is not installed.
        AttributeError: The library is too old, or ctypes is unavailable.
    """

    def __init__(self, timeout_seconds: float = _LINK_TIMEOUT_SECONDS) -> None:
        self._libcfg = ctypes.CDLL("libcfg.so.7")
        self._libcfg.corosync_cfg_finalize.argtypes = [ctypes.c_uint64]
        self._libcfg.corosync_cfg_node_status_get.argtypes = [
            ctypes.c_uint64,
            ctypes.c_uint,
            ctypes.c_int,
            ctypes.c_void_p,
        ]
        # The connection to Corosync, or None while there is no connection.
        self._handle: ctypes.c_uint64 | None = None
        self._buffer = ctypes.create_string_buffer(_NODE_STATUS_BYTES)
        self._timeout_seconds = timeout_seconds
        self._worker: Worker[Mapping[int, bool] | None] = Worker("libcfg")

    def read(self, node_ids: Iterable[int]) -> Mapping[int, bool] | None:
        """Return the reachability by node ID, or None if Corosync is stopped.

        Raises:
            LinkQueryError: Corosync returned an error or did not respond in time.
        """
        try:
            return self._worker.call(
                partial(self._read_blocking, tuple(node_ids)), self._timeout_seconds
            )
        except TimeoutError:
            message = f"Corosync did not respond within {self._timeout_seconds:g} s"
            raise LinkQueryError(message) from None

    def _read_blocking(self, node_ids: Sequence[int]) -> Mapping[int, bool] | None:
        """Implement `read` in the worker thread, and connect to Corosync first if necessary."""
        if self._handle is not None:
            reachable = self._query_nodes(self._handle, node_ids)
            if reachable is not None:
                return reachable
            # The connection was lost. Reconnect to find out whether Corosync is still running.
            self._libcfg.corosync_cfg_finalize(self._handle)
            self._handle = None
        # Check before connecting: libcfg would hang if another process had bound Corosync's socket
        # name and never responded.
        if is_corosync_stopped():
            return None
        handle = ctypes.c_uint64()
        code = self._libcfg.corosync_cfg_initialize(ctypes.byref(handle), None)
        if code in _CS_CONNECT_ERRORS and is_corosync_stopped():
            return None
        if code != _CS_OK:
            raise LinkQueryError(f"Cannot connect to Corosync (error {code})")
        self._handle = handle
        reachable = self._query_nodes(handle, node_ids)
        if reachable is None:
            raise LinkQueryError("Corosync did not respond on a new connection")
        return reachable

    def _query_nodes(
        self, handle: ctypes.c_uint64, node_ids: Iterable[int]
    ) -> dict[int, bool] | None:
        """Return the reachability by node ID, or None if the connection was lost."""
        reachable = {}
        for node_id in node_ids:
            code = self._libcfg.corosync_cfg_node_status_get(
                handle, node_id, _NODE_STATUS_V1, self._buffer
            )
            if code in _CS_CONNECTION_LOST_ERRORS:
                return None
            # Any other error affects only this node ID, so omit it from the result. For example,
            # Corosync returns an error for a Pacemaker Remote node.
            if code == _CS_OK:
                reachable[node_id] = self._buffer[_REACHABLE_OFFSET] != b"\0"
        return reachable


class CommandLinks:
    """Reads the link state by running `corosync-cfgtool -n` for each query."""

    def __init__(
        self, command: Sequence[str], timeout_seconds: float = _LINK_TIMEOUT_SECONDS
    ) -> None:
        self._command = [*command, "-n"]
        self._timeout_seconds = timeout_seconds

    def read(self, node_ids: Iterable[int]) -> Mapping[int, bool] | None:
        """Return the reachability by node ID, or None if Corosync is stopped.

        Raises:
            LinkQueryError: The command could not run, timed out or printed unexpected output.
        """
        result = run_command(self._command, self._timeout_seconds)
        # The exit status is None if the command could not run or timed out. Valid output always
        # contains "Local node ID".
        if result.status is None or "Local node ID" not in result.output:
            if (
                result.status is not None
                and _CFGTOOL_CONNECT_ERROR.search(result.combined_output)
                and is_corosync_stopped()
            ):
                return None
            raise LinkQueryError(result.describe_error())
        reachable = parse_cfgtool(result.output)
        # The command omits unreachable nodes.
        return {node_id: reachable.get(node_id, False) for node_id in node_ids}


def parse_cfgtool(text: str) -> dict[int, bool]:
    """Return the reachability by node ID from the output of `corosync-cfgtool -n`."""
    return {
        int(node): status.split()[0] == "reachable"
        for node, status in _CFGTOOL_NODE_LINE.findall(text)
    }


def find_unconfigured(snapshot: NodeState, system: System = REAL_SYSTEM) -> tuple[str, ...]:
    """Return the IDs of the arbiter's instances that are not in Corosync's configured node list.

    The list's names are optional and can differ from Pacemaker's, so only its node IDs are used.
    The result is empty unless every configured node can be matched with an instance. Otherwise, an
    instance might be a configured node under another name: an agent reports its host name until it
    has reached Pacemaker. No command runs while all instances are in the current membership.
    """
    nodes = snapshot.arbiter.status.nodes if snapshot.arbiter.status else {}
    present = snapshot.membership.instance_ids
    absent = {id_: node.name for id_, node in nodes.items() if id_ not in present}
    if not absent or snapshot.instance_id not in present:
        return ()
    result = system.run(["corosync-cmapctl", "nodelist.node."], QUERY_TIMEOUT_SECONDS)
    names = {str(node_id): name for name, node_id in snapshot.membership.node_ids.items()}
    ids = dict(re.findall(r"node\.([0-9]+)\.nodeid \(u32\) = ([0-9]+)", result.output))
    # An entry yields None if it has no ID, or if Pacemaker does not know its ID.
    entries = re.findall(r"^nodelist\.node\.([0-9]+)\.", result.output, re.MULTILINE)
    unmatched = {names.get(ids.get(entry, "")) for entry in entries}
    unmatched -= {node.name for id_, node in nodes.items() if id_ in present}
    if result.status != 0 or not entries or not unmatched.issubset(absent.values()):
        return ()
    return tuple(sorted(id_ for id_, name in absent.items() if name not in unmatched))


def parse_votes(quorumtool_output: str) -> tuple[object, ...]:
    """Return the vote totals, member votes and flags from `corosync-quorumtool -s`.

    Callers compare two results to detect changes that Pacemaker does not show, such as a quorum
    device that stops voting. The result is empty if the output contains no vote totals.
    """
    totals, rows = (
        _VOTE_TOTAL_LINE.findall(quorumtool_output),
        _MEMBER_ROW.findall(quorumtool_output),
    )
    return (totals, rows, _FLAGS_LINE.findall(quorumtool_output)) if totals else ()


def parse_member_ids(quorumtool_output: str) -> list[int]:
    """Return the IDs of the current members, excluding the quorum device, whose ID is 0."""
    return [int(row["id"]) for row in _MEMBER_ROW.finditer(quorumtool_output) if int(row["id"])]


def is_quorate_without(quorumtool_output: str, node_ids: Collection[int]) -> bool | None:
    """Predict whether the cluster would keep quorum if the given nodes failed.

    Return True if it would keep quorum, and False if it would lose quorum. Return None if the
    output lacks the necessary vote counts, or if the counts alone do not decide the outcome.

    The vote of a quorum device is assumed to stay the same.

    Args:
        quorumtool_output: The complete output of `corosync-quorumtool -s`.
        node_ids: The Corosync IDs of the nodes that would fail.
    """
    totals = dict(_VOTE_TOTAL_LINE.findall(quorumtool_output))
    votes_by_id = {
        int(row["id"]): int(row["votes"]) for row in _MEMBER_ROW.finditer(quorumtool_output)
    }
    if totals.keys() != {"Total votes", "Quorum"} or not set(node_ids) <= votes_by_id.keys():
        return None
    remaining_votes = int(totals["Total votes"]) - sum(votes_by_id[node_id] for node_id in node_ids)
    if remaining_votes >= int(totals["Quorum"]):
        return True
    # With `auto_tie_breaker` or `last_man_standing`, the remaining nodes may keep or regain quorum.
    return None if _DYNAMIC_QUORUM_FLAGS.search(quorumtool_output) else False


class QuorumMode:
    """Polls the quorum mode, which is the rule by which Corosync determines quorum.

    Examples are "two_node", "majority" and "device". This class is not thread-safe.
    """

    def __init__(self, system: System = REAL_SYSTEM) -> None:
        self._system = system
        self._call_status = CallStatus("poll_corosync_quorum", system.monotonic)
        # The members and node IDs at the last successful query, and the time of that query.
        self._last_membership: object = None
        self._queried_at = NEVER

    def get_mode(self, view: ClusterView, last_mode: str, now: float) -> str:
        """Return the quorum mode, and query Corosync only if `last_mode` may be outdated.

        `last_mode` expires after a fixed time. It also expires when the members or their IDs
        change, because Corosync may have reloaded its node list. If the query fails, this call
        returns `last_mode` and the next call tries again.

        Args:
            view: The result of the latest Pacemaker poll.
            last_mode: The mode that the previous call returned, or "unknown".
            now: The monotonic time in seconds.
        """
        membership = (view.membership.members, view.membership.node_ids)
        is_recent = now - self._queried_at < _QUORUM_MODE_CACHE_SECONDS
        if last_mode != "unknown" and membership == self._last_membership and is_recent:
            return last_mode
        result = self._system.run(["corosync-quorumtool", "-s"], QUERY_TIMEOUT_SECONDS)
        mode = parse_quorum_mode(result.output)
        if mode == "unknown":
            self._call_status.record_failure("unreadable", result.describe_error())
            return last_mode
        self._call_status.record_success()
        self._last_membership, self._queried_at = membership, now
        return mode
