"""Corosync's quorum: its mode, and whether the rest would be quorate without some nodes.

The mode is asked when who takes part has changed, and now and then.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection
from typing import Callable

from eip_agent.calls.commands import QUERY_TIMEOUT_SECONDS
from eip_agent.calls.outcome import CallStatus
from eip_agent.calls.system import REAL_SYSTEM, System
from eip_agent.observe.pacemaker import parse_quorum_mode
from eip_agent.remember.sight import NEVER, ClusterView
from eip_agent.settings import Settings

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

    def __init__(
        self, settings: Settings, say: Callable[..., None], system: System = REAL_SYSTEM
    ) -> None:
        self._system = system
        self._command = [*shlex.split(settings.corosync_quorumtool), "-s"]
        self._asking = CallStatus("Asking Corosync for its quorum", say, system)
        self._asked: tuple[object, float] = (None, NEVER)

    def of(self, seen: ClusterView, known: str, now: float) -> str:
        """The mode now; `known` is the last one, which stands while there is no need to ask."""
        who, (asked_for, at) = (seen.members, seen.node_ids), self._asked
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
