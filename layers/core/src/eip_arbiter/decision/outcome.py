"""What a decision can be. Each is a type of its own and says its rule and one plain sentence."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from eip_contract.answer import Answer

from eip_arbiter.decision.history import NO_FACTS, HistoryFacts
from eip_arbiter.decision.snapshot import Order, Snapshot, Taken


@dataclass(frozen=True, slots=True)
class ReportSeen:
    """A report that a decision rested on: if a newer one is there, the decision must not stand."""

    instance_id: str
    incarnation: int
    seq: int


def reports_of(snapshot: Snapshot, instance_ids: Collection[str]) -> tuple[ReportSeen, ...]:
    """The newest reports of these nodes, of those that have one."""
    nodes = [snapshot.nodes[i] for i in instance_ids if i in snapshot.nodes]
    return tuple(
        ReportSeen(node.instance_id, node.report.incarnation, node.report.seq)
        for node in nodes
        if node.report
    )


@dataclass(frozen=True, slots=True)
class Keep:
    """Nothing changes; `calm` where nothing is going on either, so that nobody need be told."""

    rule: str
    sentence: str
    calm: bool = False


@dataclass(frozen=True, slots=True)
class Note:
    """The address stays; an answer or an order changes. One that is `quiet` makes no history.

    `starts_waiting` records that an unfinished move waits because its target has stopped.
    """

    rule: str
    sentence: str
    rested_on: tuple[ReportSeen, ...]
    answers: Mapping[str, Answer]
    order: Order | None
    quiet: bool = False
    facts: HistoryFacts = NO_FACTS
    starts_waiting: bool = False


@dataclass(frozen=True, slots=True)
class Grant:
    """The address goes, or goes again, to `holder` under a new term."""

    rule: str
    sentence: str
    rested_on: tuple[ReportSeen, ...]
    holder: str
    taken: Mapping[str, Taken] | None = None
    facts: HistoryFacts = NO_FACTS


@dataclass(frozen=True, slots=True)
class Resume:
    """A move that nobody finished is carried on under its own term, by whoever commits this."""

    rule: str
    sentence: str
    rested_on: tuple[ReportSeen, ...] = ()
    target_stopped: bool = False


Decision = Keep | Note | Grant | Resume
"""A decision about one address."""

Change = Note | Grant | Resume
"""A decision that has to be committed before anything is done."""
