"""The result of a run, which a worker sends to the main process as JSON."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from tools.lab.limits import AllowanceLedger
from tools.lab.random_faults.invariants import find_violations
from tools.lab.random_faults.record import RunRecord

_Event = tuple[float, str, str]
"""The time, source and text of a line in the timeline."""


@dataclass
class Outcome:
    """The result of one run in either mode.

    Attributes:
        number: The run number.
        size: The number of nodes.
        plan: A description of the plan.
        categories: The rows of the summary table in which the run counts.
        violations: One message per violation, prefixed with the name of the check.
        details: The timeline of the run.
        moves: How often the IP moved to another node.
        recovery_seconds: The time from the end of the last fault to a healthy cluster.
            On a production cluster, the client's downtime.
        allowances_used: How often the run needed each allowance.
        replays: The error message of each discarded attempt at this run.
    """

    number: int
    size: int
    plan: str
    categories: list[str]
    violations: list[str]
    details: list[str] = field(default_factory=list)
    moves: int = 0
    recovery_seconds: float | None = None
    allowances_used: dict[str, int] = field(default_factory=dict)
    replays: list[str] = field(default_factory=list)


def evaluate_record(record: RunRecord) -> Outcome:
    """Check the invariants of a fault run and summarize the run."""
    ledger = AllowanceLedger()
    violations = find_violations(record, ledger)
    return Outcome(
        number=record.plan.number,
        size=record.plan.size,
        plan=str(record.plan),
        categories=[fault.kind for fault in record.plan.faults],
        violations=list(violations),
        details=_format_timeline(record),
        moves=record.count_moves(),
        recovery_seconds=round(record.final.recovery_seconds, 2),
        allowances_used=dict(ledger.used),
    )


def _format_timeline(record: RunRecord) -> list[str]:
    events = set(_list_cluster_events(record))
    for ip_record in (record, *record.other_ips):
        events.update(_list_ip_events(ip_record))
    return [f"{record.format_time(at):>10}  {src:9}  {text}" for at, src, text in sorted(events)]


def _list_cluster_events(record: RunRecord) -> Iterator[_Event]:
    yield record.started_at, "lab", f"the run starts with {record.holder} as the active node"
    for fault in record.faults:
        yield fault.started_at, "lab", f"injecting {fault}"
        yield fault.clearing_at, "lab", f"clearing {fault}"
    for start, end in record.stalls:
        yield start, "lab", f"the lab's process stalls for {end - start:.1f} s"
    yield from ((at, "report", summary) for at, summary in record.reports)
    yield from ((at, "error", error[:200]) for at, error in record.function_errors)


def _list_ip_events(record: RunRecord) -> Iterator[_Event]:
    for operation in record.operations:
        if operation.rc is not None or operation.action != "monitor":
            result = "begins" if operation.rc is None else f"returns {operation.rc}"
            text = f"{operation.node}: {operation.action} of {record.resource} {result}"
            yield operation.at, "Pacemaker", text
    yield from ((entry.at, entry.rule, entry.message) for entry in record.history)
    yield from ((move.at, "EC2", f"{record.resource}: {move}") for move in record.moves)
    for start, end in record.route_mismatches:
        yield start, "EC2", f"{record.resource}: the routes differ for {end - start:.2f} s"
