"""What was measured, against what the product was built to expect."""

from __future__ import annotations

import itertools
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from tools.acceptance.advice import (
    METADATA_LAG_SECONDS,
    READ_SECONDS,
    START_TIMEOUT_SECONDS,
    fitting,
)
from tools.acceptance.outside import Answer
from tools.acceptance.rows import Row, Verdict

MOVED_SECONDS = 60
"""For so long the per-minute check ignores a moved address."""
TOLD_SECONDS = 15
"""After so long the product believes what DescribeRouteTables shows."""
FOLLOWED_SECONDS = 2.0
"""A route is taken to be in force once the call returns; the clocks may differ a little."""
MAPPING_SECONDS = 20.0
"""As long as a claimant may be without a way and still read its grant in time."""
BACK_SECONDS = 300.0
"""AWS says that another address comes "within a few minutes" after the Elastic IP went."""
INTERRUPTED_SECONDS = 1.0
"""A single lost packet is no interruption."""
GAP_SECONDS = 30.0
"""A failover of ten seconds, and the slowest packets that anybody has reported."""
ALLOWED = "allowed"


@dataclass(frozen=True, slots=True)
class Outage:
    """Seconds without a way, None where it did not come back; `waited` for how long it could."""

    seconds: float | None
    waited: float

    def __str__(self) -> str:
        if self.seconds is None:
            return f"not back after {self.waited:.0f} s"
        return f"{self.seconds:.1f} s" if self.seconds else "none"


def outage(changes: Sequence[Mapping[str, Any]], begin: float, end: float) -> Outage:
    """The seconds from the first failure within a time to the last return within it.

    Args:
        changes: What a probe saw, `{"at": ..., "ok": ...}` at each change, the oldest first.
        begin: When the cause was, in the probe's clock.
        end: Until when this cause counts.
    """
    inside = [change for change in changes if begin <= change["at"] <= end]
    failures = [change["at"] for change in inside if not change["ok"]]
    if not failures:
        return Outage(0.0, end - begin)
    if not inside[-1]["ok"]:
        return Outage(None, end - failures[0])
    return Outage(inside[-1]["at"] - failures[0], end - begin)


def way(row_id: str, came: Outage, went: Outage) -> Row:
    """The judgement of one way: IPv4 may be away for a time, the others may not."""
    measured = f"when it came: {came}; when it went: {went}"
    figures = {"came": came.seconds, "went": went.seconds}
    limits = (INTERRUPTED_SECONDS, INTERRUPTED_SECONDS)
    if row_id == "way_ipv4":
        limits = (MAPPING_SECONDS, BACK_SECONDS)
    both = zip((came.seconds, went.seconds), limits, strict=True)
    fine = all(seconds is not None and seconds < limit for seconds, limit in both)
    waited = {"came": came.waited, "went": went.waited}
    return fitting(Row(row_id, measured, good(fine), figures, waited))


def calls(row_id: str, seconds: Sequence[float]) -> Row:
    """How long the calls took. The median is judged: a single slow one is only made again."""
    median, most = statistics.median(seconds), max(seconds)
    measured = f"{len(seconds)} calls: median {median:.2f} s, most {most:.2f} s"
    if slow := sum(one >= READ_SECONDS for one in seconds):
        measured += f"; the arbiter would repeat {slow} of them"
    figures = {"median": median, "most": most}
    return fitting(Row(row_id, measured, good(median < READ_SECONDS), figures))


def shown(row_id: str, seconds: Sequence[float | None], waited: float) -> Row:
    """How long the former place was shown, after each move; None where it did not end."""
    limit = TOLD_SECONDS if row_id == "describe_routes" else MOVED_SECONDS
    known = [lag for lag in seconds if lag is not None]
    late = sum(1 for lag in known if lag > 0)
    figures: dict[str, float | None] = {"most": max(known) if len(known) == len(seconds) else None}
    if len(known) < len(seconds):
        measured = f"still the former place after {waited:.0f} s"
        return Row(row_id, measured, "otherwise", figures)
    measured = f"{late} of {len(known)} moves were shown late, by {max(known):.2f} s at the most"
    return Row(row_id, measured, good(max(known) < limit), figures)


def dry_run_route(answered: str, *, stays: bool) -> Row:
    """What a dry run of ReplaceRoute answered, and whether the route still leads where it did."""
    measured = f"{answered}, and the route {'stays' if stays else 'was changed'}"
    return Row("dry_run_route", measured, good(answered == "DryRunOperation" and stays))


def packets(came: Sequence[float | None], went: Sequence[float | None], waited: float) -> Row:
    """How late packets came to where a route leads, and for how long to where it led before."""

    def most(lags: Sequence[float | None]) -> float | None:
        known = [lag for lag in lags if lag is not None]
        return max(known) if len(known) == len(lags) else None

    figures = {"came": most(came), "went": most(went)}
    texts = [
        f"{n:.1f} s" if n is not None else f"more than {waited:.0f} s" for n in figures.values()
    ]
    measured = f"to the new place after {texts[0]} at the most, to the former one for {texts[1]}"
    fine = all(lag is not None and lag < FOLLOWED_SECONDS for lag in figures.values())
    return Row("packets", measured, good(fine), figures)


def code(row_id: str, answered: str, *expected: str) -> Row:
    """What AWS answered, by its code, where one of these is expected."""
    return Row(row_id, answered, good(answered in expected))


def metadata_lag(came: float | None, went: float | None, waited: tuple[float, float]) -> Row:
    """How late the metadata service was; None where it did not tell in the time waited for each."""
    texts = [
        f"{lag:.1f} s" if lag is not None else f"not in {wait:.0f} s"
        for lag, wait in zip((came, went), waited, strict=True)
    ]
    fine = all(lag is not None and lag < METADATA_LAG_SECONDS for lag in (came, went))
    measured = f"that it came: {texts[0]}; that it went: {texts[1]}"
    figures = {"came": came, "went": went}
    waits = {"came": waited[0], "went": waited[1]}
    return fitting(Row("metadata_lag", measured, good(fine), figures, waits))


def metadata_alone(asked: int, silent: int, apart_seconds: float) -> Row:
    """Whether the metadata service needed a way that was away.

    Args:
        asked: How often it was asked in all.
        silent: How often it did not answer.
        apart_seconds: How long the node had no other way meanwhile.
    """
    measured = f"{asked - silent} of {asked} answers, {apart_seconds:.0f} s of them without a way"
    return Row("metadata_alone", measured, good(asked > 0 and not silent))


def identity(answer: str) -> Row:
    """What a node was told that spoke in another one's name: "accepted", or an error."""
    if answer == "accepted":
        return Row("identity", "accepted: a node can speak for another one", "otherwise")
    return Row("identity", answer, good("AccessDenied" in answer))


def policy(row_id: str, expected: str, *answers: tuple[str, str]) -> Row:
    """What EC2 said to each call and to its dry run, on which `doctor` relies."""
    texts = [real if real == dry else f"{real}, but its dry run: {dry}" for real, dry in answers]
    measured = "; ".join(dict.fromkeys(texts))
    return Row(row_id, measured, good(measured == expected))


def gap(row_id: str, answers: Sequence[Answer], target: str, began: float, waited: float) -> Row:
    """The longest time without a page, from the last one before the failover began."""
    times = sorted(answer.at for answer in answers)
    there = [answer.at for answer in answers if answer.node == target]
    if not there:
        measured = f"no page of {target} came in {waited:.0f} s"
        return Row(row_id, measured, "otherwise", {"gap": None, "back": None})
    if (last := max(answers, key=lambda answer: answer.at).node) != target:
        measured = f"{target} answered, and then {last} again"
        return Row(row_id, measured, "otherwise", {"gap": None, "back": None})
    times.append(began + waited)  # The silence at the end counts too.
    # The former node answers until EC2 has taken the address from it.
    since = max((at for at in times if at <= began), default=times[0])
    pairs = itertools.pairwise(at for at in times if at >= since)
    longest, back = max((b - a for a, b in pairs), default=0.0), min(there) - began
    measured = f"{longest:.1f} s without a page; {target} answered {back:.1f} s after the cause"
    return Row(
        row_id, measured, good(max(longest, back) < GAP_SECONDS), {"gap": longest, "back": back}
    )


def reach(seconds: Sequence[float | None], waited: float) -> Row:
    """From the answer of AssociateAddress to the first page; None where none came."""
    known = [one for one in seconds if one is not None]
    if len(known) < len(seconds):
        return Row("reach", f"no page came in {waited:.0f} s", "otherwise", {"most": None})
    figures = {"least": min(known), "median": statistics.median(known), "most": max(known)}
    measured = f"{len(known)} moves: " + ", ".join(f"{k} {v:.1f} s" for k, v in figures.items())
    return Row("reach", measured, good(max(known) < MAPPING_SECONDS), figures)


def page(html: Any, nodes: Sequence[str]) -> Row:
    """The widget's answer."""
    if not isinstance(html, str) or "<" not in html:
        return Row("widget", f"no HTML: {str(html)[:200]}", "otherwise")
    missing = [node for node in nodes if node not in html]
    measured = f"{len(html)} characters of HTML" + (f", without {missing}" if missing else "")
    return Row("widget", measured, good(not missing))


def moved(
    row_id: str,
    grant: float | None,
    served: float,
    banned: Sequence[str],
    astray: Sequence[str] = (),
) -> Row:
    """A failover: seconds from its cause to the grant, and until the service ran elsewhere.

    `banned`: what Pacemaker remembers as failed. `astray`: route tables that do not lead there.
    """
    parts = [f"granted after {grant:.1f} s" if grant is not None else "no grant in the history"]
    parts.append(f"the service ran there after {served:.1f} s")
    parts += [f"{failure} has failed" for failure in banned]
    parts += [f"{table} does not lead there" for table in astray]
    is_quick = grant is not None and served < START_TIMEOUT_SECONDS
    fine = is_quick and not banned and not astray
    return Row(row_id, "; ".join(parts), good(fine), {"grant": grant, "served": served})


def search(found: Mapping[str, float], messages: Sequence[str]) -> Row:
    """The sum that each SEARCH expression found, by its label, and what CloudWatch said."""
    measured = ", ".join(f"{label}: {total:.0f}" for label, total in found.items()) or "nothing"
    measured += "".join(f"; {message}" for message in messages)
    fine = found.get("moves", 0) > 0 and not messages
    return Row("search", measured, good(fine), {"moves_counted": found.get("moves")})


def good(is_good: bool) -> Verdict:
    """The verdict on what was measured."""
    return "as expected" if is_good else "otherwise"
