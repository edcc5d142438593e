"""Which problems people hear of: each once when it begins, and once when it ends. Pure."""

from __future__ import annotations

from dataclasses import replace

from eip_arbiter.arbitration.notifications import PROBLEM_OPENED, PROBLEM_RESOLVED, Notification
from eip_arbiter.decision.models import HOUR_MS
from eip_arbiter.health.models import SEVERITIES, AlertState, CheckResult, Problem
from eip_arbiter.health.problems import ClusterHealth
from eip_arbiter.health.readiness import unreachable_reason
from eip_arbiter.text import format_duration, format_time

PLANNED = ("pause", "failover-pending")
CURES = ("failover", "resume")
"""An open alert is sent again when one of these would now end its outage."""
FLAP_THRESHOLD = 3
"""What begins so often, each time within an hour, is told at once and stays open for a while."""
FLAP_RESOLVE_DELAY_MS = 1_800_000
AGAIN_MS = 300_000
"""What comes back under an open alert is told again once it has lasted so long."""

Step = tuple[AlertState, Notification | None]


def update_alerts(
    cluster: ClusterHealth, seen: CheckResult, now_ms: int
) -> tuple[dict[str, AlertState], list[Notification]]:
    """The episodes after this look, by key, and what to announce."""
    is_asked = any(each.kind == "failover-pending" for each in cluster.problems)
    steps = {
        each.key: _present(seen.alerts.get(each.key), each, now_ms, is_asked=is_asked)
        for each in cluster.problems
    }
    unknown = _unknown(cluster)
    for key, episode in seen.alerts.items():
        if key not in steps:
            is_open = episode.notified_severity and not unknown.isdisjoint(
                (key, episode.problem.kind)
            )
            # That no node is heard is over once one is.
            is_open = is_open and not episode.problem.is_unconfirmed
            steps[key] = (episode, None) if is_open else _gone(episode, cluster, now_ms)
    kept = {
        k: e
        for k, (e, _) in steps.items()
        if e.notified_severity or not 0 < e.cleared_at_ms <= now_ms - HOUR_MS
    }
    return kept, [news for _, news in steps.values() if news]


def restore_unsent(key: str, episodes: dict[str, AlertState], seen: CheckResult) -> AlertState:
    """An episode whose news could not be sent, such that the next look has the same news."""
    return seen.alerts.get(key) or replace(episodes[key], notified_severity="", notified_at_ms=0)


def _unknown(cluster: ClusterHealth) -> set[str]:
    """The kinds and keys that may be missing from the list only because nobody can tell now."""
    found = set[str]()
    for each in cluster.addresses:
        case = each.context
        found |= set() if each.readiness.verdict == "yes" else {"failover"}
        found |= {"node", "failover"} if case.request_address.request else set()
        if case.holder is None or unreachable_reason(case, case.holder):
            found |= {"split-brain", "multiple-active", "maintenance", "metadata"}
            found.add(f"{cluster.cluster_id}/{case.address.resource}/down")
    return found


def _present(before: AlertState | None, problem: Problem, now_ms: int, *, is_asked: bool) -> Step:
    # The gap of a switchover is no trouble that repeats.
    begins = (before is None or before.cleared_at_ms > 0) and not (problem.cause or is_asked)
    episode = replace(before or AlertState(problem), problem=problem, cleared_at_ms=0)
    # As a consequence it keeps no old count alive.
    times = 0 if problem.cause and not episode.notified_severity else episode.count + begins
    episode = replace(episode, count=times)
    if problem.silenced_until_ms and episode.notified_severity:
        until = format_time(problem.silenced_until_ms)
        said = f"Silenced until {until} (not resolved): {problem.message}"
        return replace(episode, notified_severity=""), _event(
            PROBLEM_RESOLVED, episode, now_ms, message=said
        )
    if problem.silenced_until_ms or problem.cause or problem.kind in PLANNED:
        return episode, None
    lasts_ms = now_ms - problem.since_ms
    if before and episode.notified_severity:
        is_worse = SEVERITIES.index(problem.severity) < SEVERITIES.index(episode.notified_severity)
        has_cure = (
            problem.remediation["action"] in CURES
            and before.problem.remediation["action"] not in CURES
        )
        is_due = is_worse or has_cure
        is_due = is_due or (episode.notified_at_ms < problem.since_ms and lasts_ms >= AGAIN_MS)
    else:
        is_due = lasts_ms >= problem.grace_ms or (episode.count >= FLAP_THRESHOLD and not is_asked)
    if not is_due:
        return episode, None
    often = f" This problem has occurred {episode.count} times, so the alert stays open until the"
    often += f" problem has been clear for {format_duration(FLAP_RESOLVE_DELAY_MS)}."
    why = (problem.details + often * (episode.count >= FLAP_THRESHOLD)).strip()
    episode = replace(episode, notified_severity=problem.severity, notified_at_ms=now_ms)
    return episode, _event(PROBLEM_OPENED, episode, now_ms, details=why)


def _gone(before: AlertState, cluster: ClusterHealth, now_ms: int) -> Step:
    episode = replace(before, cleared_at_ms=before.cleared_at_ms or now_ms)
    is_often = episode.count >= FLAP_THRESHOLD
    has_left = cluster.state and cluster.state.is_empty
    if not episode.notified_severity or (
        is_often and now_ms - episode.cleared_at_ms < FLAP_RESOLVE_DELAY_MS and not has_left
    ):
        return episode, None
    problem = episode.problem
    lasted = (
        f"The problem lasted about {format_duration(episode.cleared_at_ms - problem.since_ms)}."
    )
    summary = f"The problem occurred {episode.count} times." if is_often else lasted
    why = f"{summary} Current status: {cluster.message}"
    said = {"message": f"Resolved: {problem.message}", "details": why}
    return replace(episode, notified_severity=""), _event(PROBLEM_RESOLVED, episode, now_ms, **said)


def _event(kind: str, episode: AlertState, now_ms: int, **said: str) -> Notification:
    problem = episode.problem
    more = {"cluster_id": problem.cluster, "at_ms": now_ms, "count": max(episode.count, 1)}
    detail = {**problem.to_json(), **more, **said}
    if kind == PROBLEM_RESOLVED:
        # The remediation for a resolved problem may do harm; the announcer adds `history` instead.
        del detail["command"], detail["action"]
    return Notification(kind, detail)
