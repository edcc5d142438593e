"""The invariants of a cluster with the third vote: one quorate half, one copy of the database."""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Iterator, Sequence

from tools.lab.limits import ROUNDING_SECONDS, Allowance, AllowanceLedger, Limit
from tools.lab.random_faults.analysis import Story
from tools.lab.random_faults.record import RunRecord, Span

LEARNING = "the loser learns it and stops"
_CANNOT_STOP = {
    "freeze": "a machine is frozen",
    "kill_corosync": "Corosync or Pacemaker was killed",
    "kill_pacemaker": "Corosync or Pacemaker was killed",
}
_START_WAITS = "after that, a start waits for AWS"
_NO_AGENT, _NO_AWS = "cut off, and its agent is dead or hung", "cut off, and no answer from AWS"
_NO_ANSWER = {
    **dict.fromkeys(("kill_agent", "freeze_agent"), _NO_AGENT),
    **dict.fromkeys(
        ("aws_unreachable", "aws_refused", "aws_blackhole", "aws_blackhole_all"), _NO_AWS
    ),
    **dict.fromkeys(("aws_errors", "aws_throttles"), _NO_AWS),
}


def two_copies(
    facts: RunRecord, ledger: AllowanceLedger
) -> Iterator[tuple[float, dict[str, float]]]:
    """Each time that the database ran twice: since when, and for how many seconds by reason."""
    for older, begin, end in _at_once(facts, facts.voting.copies if facts.voting else ()):
        excuses = list(_excuses(facts, older, ledger))
        edges = {at for _, since, until in excuses for at in (since, until) if begin < at < end}
        seconds: dict[str, float] = defaultdict(float)
        for left, right in itertools.pairwise(sorted({begin, *edges, end})):
            reasons = (why for why, since, until in excuses if since <= left and right <= until)
            seconds[next(reasons, LEARNING)] += right - left
        yield begin, dict(seconds)


def _excuses(
    facts: RunRecord, older: str, ledger: AllowanceLedger
) -> Iterator[tuple[str, float, float]]:
    """Why two copies must be, from and to. Each ends with its fault, or with the join after it."""
    rejoin_seconds = ledger.extra_seconds(Allowance.REJOIN)
    for put in (p for p in facts.faults if p.kind_name in _CANNOT_STOP):
        if ledger.allows(Allowance.CANNOT_STOP):
            yield _CANNOT_STOP[put.kind_name], put.put_at, put.lifted_at
        # Pacemaker plans nothing new while the other node's start of the address waits for AWS.
        for aws in (p for p in facts.faults if _NO_ANSWER.get(p.kind_name) == _NO_AWS):
            if ledger.allows(
                Allowance.START_WAITS_FOR_AWS, aws.put_at < put.lifted_at < aws.lifted_at
            ):
                yield _START_WAITS, put.lifted_at, aws.lifted_at + rejoin_seconds
    if ledger.allows(Allowance.NO_VOTE_RESPONSE, facts.voting and facts.voting.policy == "freeze"):
        yield from _find_missing_responses(facts, older)
    for cut in facts.faults:
        if cut.kind.divides:
            yield "Pacemaker joins the nodes again", cut.lifted_at, cut.lifted_at + rejoin_seconds
    if ledger.allows(Allowance.LAB_STALL):
        yield from (("the lab stood still", *stall) for stall in facts.stalls)


def _find_missing_responses(facts: RunRecord, node: str) -> Iterator[tuple[str, float, float]]:
    """Yield the reason, start and end of each time that a partitioned node got no response.

    Such a node keeps its services running. Without a partition, Pacemaker needs no response.
    """
    unanswered = [(_NO_AWS, m.since, m.until) for m in facts.mute if m.node == node] + [
        (_NO_ANSWER[put.kind_name], put.put_at, put.lifted_at)
        for put in facts.faults
        if put.kind_name in _NO_ANSWER and put.hits(node)
    ]
    for (why, since, until), cut in itertools.product(unanswered, facts.faults):
        if cut.kind.divides:
            yield why, max(since, cut.put_at), min(until, cut.lifted_at)


def _at_once(facts: RunRecord, spans: Sequence[Span]) -> Iterator[tuple[str, float, float]]:
    """When something was so on both nodes: on which one first, from and to."""
    over = max((put.lifted_at for put in facts.faults), default=facts.began_at) + facts.end.seconds
    for first, second in itertools.combinations(sorted(spans, key=lambda span: span.since), 2):
        end = min(first.until, second.until, over)
        if second.since < end:
            yield first.node, second.since, end


def has_just_gained_quorum(story: Story, at: float) -> bool:
    """Whether the standby had the vote by then, but too late for its Pacemaker to take over."""
    facts = story.facts
    alone = facts.voting.quorate_alone if facts.voting else ()
    return any(
        story.allowances.covers(Allowance.LATE_QUORUM, at - span.since)
        for span in alone
        if span.node != facts.holder and span.since <= at
    )


def one_copy_of_the_service(story: Story) -> Iterator[str]:
    """The database runs twice no longer than the loser needs to learn it and stop."""
    for begin, seconds in two_copies(story.facts, story.allowances):
        if seconds.get(LEARNING, 0.0) > Limit.DUPLICATE_SERVICE.seconds:
            yield (
                f"two copies from {begin - story.facts.began_at:+.2f} s on, for "
                f"{seconds[LEARNING]:.1f} s that no fault excuses"
            )


def one_half_is_quorate(story: Story) -> Iterator[str]:
    """Never are both nodes quorate, each without the other."""
    facts = story.facts
    for _, begin, end in _at_once(facts, facts.voting.quorate_alone if facts.voting else ()):
        if end - begin > ROUNDING_SECONDS:
            yield f"both were, from {begin - facts.began_at:+.2f} s on for {end - begin:.1f} s"


def healthy_copy_is_left_alone(story: Story) -> Iterator[str]:
    """Where no fault is a reason, the database neither stops nor starts a second time.

    With `freeze` it is no reason that the holder gets no answer, unless the other got the vote.
    """
    facts, voting = story.facts, story.facts.voting
    if voting is None or any(p.kind.ends_service and p.hits(facts.holder) for p in facts.faults):
        return
    outvoted = [span.since for span in voting.quorate_alone if span.node != facts.holder]
    for copy in voting.copies:
        what, at = (
            ("started", copy.since) if copy.since > facts.began_at else ("stopped", copy.until)
        )
        may = voting.policy == "stop" or any(since <= at + ROUNDING_SECONDS for since in outvoted)
        if at != float("inf") and not (may and story.disturbers()):
            yield f"the database {what} on {copy.node} at {at - facts.began_at:+.2f} s"
