"""What a decision can be. Each is a type of its own and says its rule and one plain sentence."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from eip_contract.answer import Reply

from eip_arbiter.decision.history import NO_FACTS, HistoryFacts
from eip_arbiter.decision.snapshot import ClusterState, FailoverRequest, Takeover


@dataclass(frozen=True, slots=True)
class ReportVersion:
    """A report that a decision rested on: if a newer one is there, the decision must not stand."""

    instance_id: str
    incarnation: int
    seq: int


def get_report_versions(
    snapshot: ClusterState, instance_ids: Collection[str]
) -> tuple[ReportVersion, ...]:
    """The newest reports of these nodes, of those that have one."""
    nodes = [snapshot.nodes[i] for i in instance_ids if i in snapshot.nodes]
    return tuple(
        ReportVersion(node.instance_id, node.report.incarnation, node.report.seq)
        for node in nodes
        if node.report
    )


@dataclass(frozen=True, slots=True)
class Keep:
    """Nothing changes; `calm` where nothing is going on either, so that nobody need be told."""

    rule: str
    message: str
    is_routine: bool = False


@dataclass(frozen=True, slots=True)
class Update:
    """The address stays; an answer or an order changes. One that is `quiet` makes no history.

    `starts_waiting` records that an unfinished move waits because its target has stopped.
    """

    rule: str
    message: str
    read_set: tuple[ReportVersion, ...]
    replies: Mapping[str, Reply]
    request: FailoverRequest | None
    is_quiet: bool = False
    facts: HistoryFacts = NO_FACTS
    starts_waiting: bool = False


@dataclass(frozen=True, slots=True)
class Grant:
    """The address goes, or goes again, to `holder` under a new term."""

    rule: str
    message: str
    read_set: tuple[ReportVersion, ...]
    holder: str
    takeovers: Mapping[str, Takeover] | None = None
    facts: HistoryFacts = NO_FACTS


@dataclass(frozen=True, slots=True)
class Resume:
    """A move that nobody finished is carried on under its own term, by whoever commits this."""

    rule: str
    message: str
    read_set: tuple[ReportVersion, ...] = ()
    target_stopped: bool = False


Decision = Keep | Update | Grant | Resume
"""A decision about one address."""

Change = Update | Grant | Resume
"""A decision that has to be committed before anything is done."""
