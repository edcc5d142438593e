"""What a round with the third vote has besides: its fake services, and who was quorate alone."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from math import inf

from tools.lab.faults.base import Lab
from tools.lab.quorum_device import CLONE, DB, read_service_history
from tools.lab.random_faults.pacemaker_log import monotonic_of
from tools.lab.random_faults.record import Put, Span, Voting

_LOG = "var/log/corosync/corosync.log"
_SAID = re.compile(
    r"^(?P<at>\w{3} +\d+ \d\d:\d\d:\d\d\.\d+) .*(?:within the (?P<side>\S+) component"
    r"|\[QUORUM\] Members\[(?P<members>\d)\]|Corosync Cluster Engine|Unloading all Corosync)",
    re.MULTILINE,
)
Turn = tuple[float, bool]


def not_whole(lab: Lab, living: Sequence[str], holder: str) -> str:
    """What is wrong with the fake services or the vote; empty if nothing is."""
    for service, wanted in ((DB, {holder}), (CLONE, set(living))):
        running = read_service_history(lab.cluster, service).running
        if running != wanted:
            return f"{service} runs on {sorted(running)}"
    for node in living:
        said = lab.cluster.run(node, ["corosync-quorumtool", "-s"], check=False).stdout
        if said.count(" A,V,") != len(living):
            return f"the third vote is missing, says {node}"
    return ""


def voting(lab: Lab, since: float, puts: Sequence[Put]) -> Voting:
    """What the database and Corosync wrote down in a round."""
    db = read_service_history(lab.cluster, DB)
    copies: list[Span] = []
    alone: list[Span] = []
    for name in lab.cluster.nodes:
        node = lab.cluster.node(name)
        off = [(at, False) for at in node.power_off_times]
        starts = [(at, True) for at, where in db.starts if where == name]
        stops = [(at, False) for at, where in db.stops if where == name]
        copies += spans(name, [*starts, *stops, *off], since)
        killed = [
            (p.put_at, False) for p in puts if p.kind_name == "kill_corosync" and p.hits(name)
        ]
        logged = quorate_alone((node.disk / _LOG).read_text(errors="replace"))
        alone += spans(name, [*logged, *killed, *off], since)
    return Voting(lab.third_vote, tuple(copies), tuple(alone))


def quorate_alone(log: str) -> Iterator[Turn]:
    """Whether a node was quorate without its peer, each time that its Corosync said something.

    Corosync logs a change of the quorum before the members that it applies to.
    """
    quorate = False
    for said in _SAID.finditer(log):
        if not said["members"]:
            quorate = said["side"] == "primary"
        if not said["side"]:
            yield monotonic_of(said["at"]), quorate and said["members"] == "1"


def spans(node: str, turns: Iterable[Turn], since: float) -> Iterator[Span]:
    """From when to when something was so on a node, unless it ended before `since`."""
    begin = None
    for at, is_so in [*sorted(turns, key=lambda turn: turn[0]), (inf, False)]:
        if is_so and begin is None:
            begin = at
        elif not is_so and begin is not None:
            if at >= since:
                yield Span(node, begin, at)
            begin = None
