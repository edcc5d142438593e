"""The last move of a cluster as a line of time, from the last word of the old node to service."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass

from eip_arbiter.decision.case import Case
from eip_arbiter.decision.snapshot import HistoryEntry, Phase
from eip_arbiter.fleet.checks import said_since_ms

ORDERS = ("failover", "switchover")
LATELY_MS = 600_000
"""What was longer before the grant is no part of the move."""


@dataclass(frozen=True, slots=True)
class Stage:
    """Something that happened on the way, by the arbiter's clock."""

    at_ms: int
    what: str


def last_grant(lines: Sequence[HistoryEntry]) -> HistoryEntry | None:
    """The newest grant among the lines, which are newest first."""
    return next((line for line in lines if line.kind == "grant"), None)


def stages(grant: HistoryEntry, lines: Sequence[HistoryEntry], case: Case) -> list[Stage]:
    """What is known of the grant's way, in the order of time.

    The reports that were known at the grant are its evidence; what came after is in the state,
    as long as the grant is in force.
    """
    holds = case.address.term == grant.term and case.address.holder
    found = [*_ordered(grant, lines), *_heard(grant, case.address.holder if holds else None)]
    found.append(Stage(grant.at_ms, f"granted by {grant.rule}"))
    if holds and case.holder:
        if case.address.phase is Phase.SETTLED:
            found.append(Stage(case.address.changed_at_ms, "EC2 has moved it"))
        runs_ms = said_since_ms(case, case.holder)
        if case.state_on(case.holder) == "started" and runs_ms >= grant.at_ms:
            served = f"{case.holder.name} runs {case.address.resource}"
            found.append(Stage(max(runs_ms, case.address.changed_at_ms), served))
    return sorted(
        (stage for stage in found if stage.at_ms > grant.at_ms - LATELY_MS),
        key=lambda stage: stage.at_ms,
    )


def _ordered(grant: HistoryEntry, lines: Sequence[HistoryEntry]) -> list[Stage]:
    """The order that led to it, if one did."""
    before = [
        line
        for line in lines
        if line.resource == grant.resource
        and line.rule in ORDERS
        and line.term == grant.term - 1
        and line.at_ms <= grant.at_ms
    ]
    return [Stage(line.at_ms, f"{line.rule} ordered") for line in before[:1]]


def _heard(grant: HistoryEntry, holder: str | None) -> list[Stage]:
    """The last word of the node that ran it before, and the claim of the one that got it."""
    found, former = [], list[Stage]()
    for instance_id, report in json.loads(grant.evidence or "{}").items():
        state = report.get("resources", {}).get(grant.resource, "unknown")
        at_ms = report.get("received_at_ms", 0) - report.get("late_ms", 0)
        name = report.get("node", instance_id)
        if instance_id == holder:
            if state in {"starting", "started"}:
                found.append(Stage(at_ms, f"{name} claims it"))
        elif state == "started":
            former.insert(0, Stage(at_ms, f"last word of {name}"))
        elif state == "stopped":
            former.append(Stage(at_ms, f"{name} says it is stopped"))
    return [*former[:1], *found]
