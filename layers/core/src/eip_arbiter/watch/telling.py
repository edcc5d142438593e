"""Which problems people hear of: each once when it begins, and once when it ends. Pure."""

from __future__ import annotations

from dataclasses import replace

from eip_arbiter.arbitrate.announcing import PROBLEM_BEGAN, PROBLEM_ENDED, Announcement
from eip_arbiter.decision.policy import HOUR_MS
from eip_arbiter.decision.words import lasting
from eip_arbiter.fleet.clusters import Cluster
from eip_arbiter.fleet.readiness import absent
from eip_arbiter.fleet.times import clock
from eip_arbiter.looks import Episode, Seen
from eip_arbiter.problem import SEVERITIES, Problem

PLANNED = ("pause", "order")
CURES = ("failover", "resume")
"""An open alert is sent again when one of these would now end its outage."""
OFTEN = 3
"""What begins so often, each time within an hour, is told at once and stays open for a while."""
CALM_MS = 1_800_000
AGAIN_MS = 300_000
"""What comes back under an open alert is told again once it has lasted so long."""

Step = tuple[Episode, Announcement | None]


def told(
    cluster: Cluster, seen: Seen, now_ms: int
) -> tuple[dict[str, Episode], list[Announcement]]:
    """The episodes after this look, by key, and what to announce."""
    is_asked = any(each.kind == "order" for each in cluster.problems)
    steps = {
        each.key: _present(seen.episodes.get(each.key), each, now_ms, is_asked=is_asked)
        for each in cluster.problems
    }
    unknown = _unknown(cluster)
    for key, episode in seen.episodes.items():
        if key not in steps:
            is_open = episode.told and not unknown.isdisjoint((key, episode.problem.kind))
            # That no node is heard is over once one is.
            is_open = is_open and not episode.problem.is_unconfirmed
            steps[key] = (episode, None) if is_open else _gone(episode, cluster, now_ms)
    kept = {k: e for k, (e, _) in steps.items() if e.told or not 0 < e.gone_ms <= now_ms - HOUR_MS}
    return kept, [news for _, news in steps.values() if news]


def untold(key: str, episodes: dict[str, Episode], seen: Seen) -> Episode:
    """An episode whose news could not be sent, such that the next look has the same news."""
    return seen.episodes.get(key) or replace(episodes[key], told="", told_ms=0)


def _unknown(cluster: Cluster) -> set[str]:
    """The kinds and keys that may be missing from the list only because nobody can tell now."""
    found = set[str]()
    for each in cluster.addresses:
        case = each.case
        found |= set() if each.outlook.verdict == "yes" else {"failover"}
        found |= {"node", "failover"} if case.ordered.order else set()
        if case.holder is None or absent(case, case.holder):
            found |= {"split-brain", "copies", "maintenance", "metadata"}
            found.add(f"{cluster.cluster_id}/{case.address.resource}/down")
    return found


def _present(before: Episode | None, problem: Problem, now_ms: int, *, is_asked: bool) -> Step:
    # The gap of a switchover is no trouble that repeats.
    begins = (before is None or before.gone_ms > 0) and not (problem.cause or is_asked)
    episode = replace(before or Episode(problem), problem=problem, gone_ms=0)
    # As a consequence it keeps no old count alive.
    times = 0 if problem.cause and not episode.told else episode.times + begins
    episode = replace(episode, times=times)
    if problem.silenced_until_ms and episode.told:
        said = f"Silenced until {clock(problem.silenced_until_ms)}, not over: {problem.sentence}"
        return replace(episode, told=""), _event(PROBLEM_ENDED, episode, now_ms, sentence=said)
    if problem.silenced_until_ms or problem.cause or problem.kind in PLANNED:
        return episode, None
    lasts_ms = now_ms - problem.since_ms
    if before and episode.told:
        is_worse = SEVERITIES.index(problem.severity) < SEVERITIES.index(episode.told)
        has_cure = problem.request["verb"] in CURES and before.problem.request["verb"] not in CURES
        is_due = is_worse or has_cure
        is_due = is_due or (episode.told_ms < problem.since_ms and lasts_ms >= AGAIN_MS)
    else:
        is_due = lasts_ms >= problem.patience_ms or (episode.times >= OFTEN and not is_asked)
    if not is_due:
        return episode, None
    often = f" This has happened {episode.times} times, so the alert stays open until it has been"
    often += f" gone for {lasting(CALM_MS)}."
    why = (problem.why + often * (episode.times >= OFTEN)).strip()
    episode = replace(episode, told=problem.severity, told_ms=now_ms)
    return episode, _event(PROBLEM_BEGAN, episode, now_ms, why=why)


def _gone(before: Episode, cluster: Cluster, now_ms: int) -> Step:
    episode = replace(before, gone_ms=before.gone_ms or now_ms)
    is_often = episode.times >= OFTEN
    has_left = cluster.snapshot and cluster.snapshot.is_blank
    if not episode.told or (is_often and now_ms - episode.gone_ms < CALM_MS and not has_left):
        return episode, None
    problem = episode.problem
    lasted = f"It lasted about {lasting(episode.gone_ms - problem.since_ms)}."
    why = f"{f'It happened {episode.times} times.' if is_often else lasted} Now: {cluster.sentence}"
    said = {"sentence": f"Resolved: {problem.sentence}", "why": why}
    return replace(episode, told=""), _event(PROBLEM_ENDED, episode, now_ms, **said)


def _event(kind: str, episode: Episode, now_ms: int, **said: str) -> Announcement:
    problem = episode.problem
    more = {"cluster_id": problem.cluster, "at_ms": now_ms, "times": max(episode.times, 1)}
    detail = {**problem.to_json(), **more, **said}
    if kind == PROBLEM_ENDED:
        # The remediation for a resolved problem may do harm; the announcer adds `history` instead.
        del detail["command"], detail["action"]
    return Announcement(kind, detail)
