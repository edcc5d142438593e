"""Describes problems that tests inject into a fleet, and checks the pages that they must cause."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

ReportOverrides = Mapping[str, Any] | None
"""How a node's report differs from a healthy report, or None if the node does not report."""

_BANNED = {"could_run": False}
_FAILED = {**_BANNED, "state": "failed", "failed_resource": "eip"}
KINDS: dict[str, tuple[str, ReportOverrides, ReportOverrides]] = {
    # Each value is the kind of the alert ("" for no page), then n1's and n2's reports.
    "standby dead": ("no-standby", {"lost": ("n2",)}, None),
    "standby banned": ("no-standby", {}, _BANNED),
    "standby sick": ("no-standby", {}, {"health_failures": ("/data is full",)}),
    "holder's agent ended": ("unknown", None, {}),
    "no scheduler": ("no-standby", {}, {"could_run": None}),
    "split-brain": ("split-brain", {"lost": ("n2",)}, {"lost": ("n1",), "state": "started"}),
    "failed on both": ("down", _FAILED, _FAILED),
    "both dead": ("down", None, None),
    "holder dead, standby banned": ("down", None, {"lost": ("n1",), **_BANNED}),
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


def list_paging_errors(
    injected: Sequence[InjectedProblem], paged: Sequence[tuple[int, str, str]]
) -> list[str]:
    """Return a description of each missing page and each unexpected page.

    Args:
        injected: All problems that occurred.
        paged: For each page, the minute, `trigger` or `resolve`, and the alert key.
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
