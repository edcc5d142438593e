"""The last move of a cluster as a line of time, from the old node's last report to service."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence

from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.snapshot import HistoryEntry
from eip_arbiter.fleet.readiness import get_reported_resource
from eip_arbiter.fleet.times import format_time
from eip_arbiter.widget.markup import Element, element

LATELY_MS = 600_000
"""What was longer before the decision is no part of the move."""


def last_move(lines: Sequence[HistoryEntry], cases: Sequence[RuleContext]) -> list[Element]:
    """Its reason, and its stages with the time since the one before; nothing without a move."""
    grant = next((line for line in lines if line.kind == "grant"), None)
    case = next((c for c in cases if grant and c.address.resource == grant.resource), None)
    if grant is None or case is None:
        return []
    stages = sorted(_stages(grant, lines, case), key=lambda stage: stage[0])
    steps, before_ms = [], 0
    for at_ms, what in (stage for stage in stages if stage[0] > grant.at_ms - LATELY_MS):
        after = f"+{(at_ms - before_ms) / 1000:.2f} s" if before_ms else format_time(at_ms)
        steps.append(element("li", element("div", after, class_="dim"), what))
        before_ms = at_ms
    # An entry from an older release has only its full text.
    reason = element("p", f"Reason: {grant.facts.reason or grant.message}.")
    return [reason, element("ol", *steps, class_="time")]


def _stages(
    grant: HistoryEntry, lines: Sequence[HistoryEntry], case: RuleContext
) -> Iterator[tuple[int, str]]:
    """The reports that were known then are its evidence; what came after is in the state."""
    address, before = case.address, (grant.resource, grant.term - 1)
    orders = [each for each in lines if each.rule in ("failover", "switchover")]
    for order in [each for each in orders if (each.resource, each.term) == before][:1]:
        yield order.at_ms, f"{order.rule} requested"
    for instance, report in json.loads(grant.evidence or "{}").items():
        state, name = report["resources"].get(grant.resource), report["node"]
        at_ms = report["received_at_ms"] - report["late_ms"]
        if state in ("starting", "started"):
            is_new = instance == address.holder
            yield at_ms, f"{name} asked for the address" if is_new else f"last report of {name}"
    yield grant.at_ms, "decided"
    if address.term == grant.term and case.holder and case.holder.report:
        yield from [] if case.is_moving else [(address.changed_at_ms, "EC2 moved it")]
        said = get_reported_resource(case, case.holder)
        runs_ms = case.holder.report.sent_at_ms - said.for_ms
        if said.state == "started" and runs_ms >= grant.at_ms:
            yield max(runs_ms, address.changed_at_ms), f"{case.holder.name} runs {address.resource}"
