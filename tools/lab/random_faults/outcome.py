"""What is told of a round: its verdict, its figures, and a timeline that a person can read."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping
from math import inf
from typing import Any

from tools.lab.limits import AllowanceLedger
from tools.lab.random_faults.quorum_invariants import two_copies
from tools.lab.random_faults.record import RunRecord


@dataclasses.dataclass(frozen=True)
class Outcome:
    """One round, judged. `faults` are as they were put on; times are seconds.

    `two_copies`: for each time that the database ran twice, its seconds by reason.
    `allowances_used`: how often the checks needed each allowance.
    """

    seed: int
    number: int
    size: int
    layout: str
    plan: str
    kinds: tuple[str, ...]
    faults: str
    holder: str
    moves: int
    whole_seconds: float
    seconds: float
    violations: tuple[str, ...]
    timeline: tuple[str, ...]
    overlay: bool = False
    third_vote: str = ""
    two_copies: tuple[dict[str, float], ...] = ()
    allowances_used: dict[str, int] = dataclasses.field(default_factory=dict)

    @property
    def ok(self) -> bool:
        """Whether no invariant was violated."""
        return not self.violations

    @property
    def replay(self) -> str:
        """The command that plays this one round again."""
        overlay = " --overlay" if self.overlay else ""
        vote = f" --quorum-device {self.third_vote}" if self.third_vote else ""
        arguments = f"--first {self.number} --layout {self.layout}{overlay}{vote} --timeline"
        return f"make lab-faults SEED={self.seed} ROUNDS=1 ARGS='{arguments}'"


def outcome_of(
    facts: RunRecord,
    violations: tuple[str, ...],
    seconds: float,
    layout: str = "dual-stack",
    allowances_used: Mapping[str, int] | None = None,
) -> Outcome:
    """Sums a round up."""
    return Outcome(
        seed=facts.plan.seed,
        number=facts.plan.number,
        size=facts.plan.size,
        layout=layout,
        plan=str(facts.plan),
        kinds=tuple(fault.kind for fault in facts.plan.faults),
        faults=" + ".join(_with_role(facts, str(put), put.node) for put in facts.faults),
        holder=facts.holder,
        moves=len([move for move in facts.moves if move.source != move.target]),
        whole_seconds=round(facts.end.seconds, 2),
        seconds=round(seconds, 2),
        violations=violations,
        timeline=tuple(timeline(facts)),
        overlay=facts.plan.overlay,
        third_vote=facts.voting.policy if facts.voting else "",
        two_copies=tuple(seconds for _, seconds in two_copies(facts, AllowanceLedger())),
        allowances_used=dict(allowances_used or {}),
    )


def timeline(facts: RunRecord) -> Iterator[str]:
    """All that happened in a round in the order of time, one line each."""
    lines: list[tuple[float, str, str]] = []
    for put in facts.faults:
        where = "" if put.kind.everywhere else f" on {put.node}"
        lines.append((put.put_at, "fault", f"{put.kind_name} is put{where}"))
        lines.append((put.clearing_at, "fault", f"{put.kind_name} is lifted{where}"))
    lines += [(heard.at, "report", f"{heard.node}: {heard.text}") for heard in facts.heard]
    for one in (facts, *facts.others):
        lines += _of_address(one)
    lines += _of_the_vote(facts)
    for begin, end in facts.stalls:
        lines.append((begin, "lab", f"the lab itself stands still for {end - begin:.1f} s"))
    for at, error in facts.function_errors:
        lines.append((at, "error", error[:200]))
    for at, mark, text in sorted(set(lines)):
        yield f"{at - facts.began_at:+8.2f} s  {mark:6}  {text}"


def _of_the_vote(facts: RunRecord) -> Iterator[tuple[float, str, str]]:
    """When the database began and ceased to run on a node, and a node to be quorate alone."""
    if facts.voting is None:
        return
    both = {
        "runs the database": facts.voting.copies,
        "is quorate alone": facts.voting.quorate_alone,
    }
    for what, spans in both.items():
        for span in spans:
            if span.since > facts.began_at:
                yield span.since, "vote", f"{span.node} {what}"
            if span.until < inf:
                yield span.until, "vote", f"{span.node} {what} no longer"


def _of_address(facts: RunRecord) -> Iterator[tuple[float, str, str]]:
    """What Pacemaker, the arbiter and EC2 did about one address."""
    name = f" of {facts.resource}" if facts.others or facts.turn else ""
    for operation in facts.operations:
        what = "begins" if operation.rc is None else f"ends, rc {operation.rc}"
        if operation.rc is not None or operation.action != "monitor":
            text = f"Pacemaker on {operation.node}: {operation.action}{name} {what}"
            yield operation.at, "crm", text
    yield from ((line.at, line.rule, line.sentence) for line in facts.history)
    for move in facts.moves:
        text = f"{move.operation}{name}: {move.source or 'nobody'} -> {move.target or 'nobody'}"
        yield move.at, "EC2", text
    for begin, end in facts.torn:
        yield begin, "EC2", f"the route tables{name} differ for {end - begin:.2f} s"


def to_json(outcome: Outcome) -> dict[str, Any]:
    """As plain JSON."""
    return dataclasses.asdict(outcome)


def from_json(data: dict[str, Any]) -> Outcome:
    """What `to_json` gave."""
    lists = {name: tuple(data[name]) for name in ("kinds", "violations", "timeline", "two_copies")}
    return Outcome(**{**data, **lists})


def _with_role(facts: RunRecord, text: str, node: str) -> str:
    kind, _, rest = text.partition(f" {node} ")
    if not rest:
        return text
    return f"{kind} {node}{' (holder)' if node == facts.holder else ''} {rest}"
