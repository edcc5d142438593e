"""Generates random problems in a fleet, and checks the pages that they must cause."""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

ReportOverrides = Mapping[str, Any] | None
"""How a node's report differs from a healthy report, or None if the node does not report."""

_BANNED = {"could_run": False}
_FAILED = {**_BANNED, "state": "failed", "failed_resource": "eip"}
KINDS: dict[str, tuple[str, ReportOverrides, ReportOverrides]] = {
    # Each value is the suffix of the alert key ("" for no page), then n1's and n2's reports.
    "standby dead": ("n2/node", {"lost": ("n2",)}, None),
    "standby banned": ("n2/node", {}, _BANNED),
    "standby sick": ("n2/node", {}, {"health_failures": ("/data is full",)}),
    "holder's agent ended": ("n1/node", None, {}),
    "no scheduler": ("eip/failover", {}, {"could_run": None}),
    "split-brain": ("split-brain", {"lost": ("n2",)}, {"lost": ("n1",), **_FAILED}),
    "failed on both": ("eip/down", _FAILED, _FAILED),
    "both dead": ("eip/down", None, None),
    "holder dead, standby banned": ("eip/down", None, {"lost": ("n1",), **_BANNED}),
    "a blip": ("", {}, {"pacemaker_state": "standby"}),
}
LATEST_MINUTES = 3
"""The maximum delay between the start of a problem and its page."""


@dataclass(frozen=True)
class InjectedProblem:
    """A problem in one cluster, from minute `begins` up to but excluding minute `ends`."""

    cluster: str
    kind: str
    begins: int
    ends: int


def generate_problems(
    clusters: Sequence[str], minutes: int, seed: int, most_gap: int
) -> list[InjectedProblem]:
    """Generate random problems, one at a time in each cluster.

    No alert key repeats within an hour, because repetitions count toward flapping. `most_gap` is
    the maximum number of minutes between two attempts to add a problem.
    """
    rng, problems = random.Random(seed), []  # noqa: S311 - not a secret
    for cluster in clusters:
        at, last_end_by_key = 1, dict[str, int]()
        while True:
            at += rng.randint(2, most_gap)
            kind = rng.choice(list(KINDS))
            ends = at + (1 if kind == "a blip" else rng.randint(LATEST_MINUTES + 1, 12))
            key = KINDS[kind][0] or "n2/node"
            if ends > minutes - 2:
                break
            if at - last_end_by_key.get(key, -99) > 62:
                problems.append(InjectedProblem(cluster, kind, at, ends))
                at = last_end_by_key[key] = ends
    return problems


def list_paging_errors(
    injected: Sequence[InjectedProblem], paged: Sequence[tuple[int, str, str]]
) -> list[str]:
    """Return a description of each missing page and each unexpected page.

    Args:
        injected: All problems that occurred.
        paged: For each page, the minute, `trigger` or `resolve`, and the alert key with node names
            in place of instance IDs.
    """
    unmatched, errors = list(paged), []
    for problem in (each for each in injected if KINDS[each.kind][0]):
        key = f"{problem.cluster}/{KINDS[problem.kind][0]}"
        for action, first in (("trigger", problem.begins), ("resolve", problem.ends)):
            last = first + (LATEST_MINUTES if action == "trigger" else 0)
            matches = [
                each for each in unmatched if each[1:] == (action, key) and first <= each[0] <= last
            ]
            if matches:
                unmatched.remove(matches[0])
            else:
                errors.append(f"no {action} for {problem}")
    return [*errors, *(f"needless: {each}" for each in unmatched)]


def by_minute(injected: Sequence[InjectedProblem]) -> dict[tuple[str, int], InjectedProblem]:
    """Index the problems by cluster and minute."""
    return {(t.cluster, minute): t for t in injected for minute in range(t.begins, t.ends)}
