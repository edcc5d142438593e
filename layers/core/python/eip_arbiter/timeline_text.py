"""Describes the timeline of a grant: one sentence to lead with, and the steps on request."""

from __future__ import annotations

from eip_contract.durations import format_duration
from eip_contract.history import HistoryEntry, Milestone, Timeline

from eip_arbiter.text import format_time

_PROMPT_MS = 4_000
"""A later confirmation suggests that EC2's response to an earlier call was slow or lost."""
_STEPS = {
    Milestone.DISABLED: "Pacemaker showed the service or a part of it as disabled",
    Milestone.CLAIMED: "{old} last reported the resource as running",
    Milestone.BROKEN: "{old} became unreachable, as estimated from Corosync's token timeout",
    Milestone.LOST: "{new} saw {old} as unreachable",
    Milestone.FAILED: "Pacemaker showed a failure of the service on {old}",
    Milestone.STOPPING: "Pacemaker was stopping the service on {old}",
    Milestone.STOPPED: "Pacemaker showed the service as not running on {old}",
    Milestone.UNCLEAN: "{new} saw that {old} had to be fenced",
    Milestone.EC2_EVENT: "EC2 reported {old} as stopping or off",
    Milestone.FENCED: "{new} saw {old} as fenced",
    Milestone.STARTED: "{new} saw the resource starting or running",
    Milestone.MOVED: "the arbiter began the move",
    Milestone.FALLBACK: "{new} moved the IP itself",
    Milestone.ARRIVED: "EC2 confirmed the move",
    Milestone.SERVING: "{new} saw all enabled parts of the service running",
}
"""The text of each step, in the order that breaks ties."""
_CAUSES = {
    Milestone.FAILED: "Pacemaker found the service failed on {old} at {time}",
    Milestone.STOPPED: "the service was stopped on {old} at {time}",
    Milestone.CLAIMED: "{old} stopped reporting at {time}",
    Milestone.LOST: "{old} became unreachable at {time}",
}
_FENCING = {
    False: "{old} was not fenced before the move.",
    None: "Whether {old} was fenced is unknown.",
}


def summarize(entry: HistoryEntry) -> str:
    """Return how long clients were interrupted and why, or "" if the entry has no timeline."""
    if (timeline := entry.facts.timeline) is None:
        return ""
    times, old = timeline.times_ms, entry.facts.previous_node
    length, cause, at_ms = _describe_length(timeline), timeline.cause, timeline.since_ms
    if cause is None and Milestone.LOST in times:
        cause, at_ms = Milestone.LOST, times[Milestone.LOST]
    if cause is None or cause not in _CAUSES:
        return f"{length}."
    text = _CAUSES[cause].format(old=old, time=format_time(at_ms, "%H:%M:%S UTC"))
    subject = "" if cause in (Milestone.LOST, Milestone.CLAIMED) else f"{old} "
    if Milestone.FENCED in times:
        text += f", and {subject}was fenced {_round(times[Milestone.FENCED] - at_ms)} later"
    elif timeline.was_fenced is False and not subject:
        text += ", and was not fenced"
    return f"{length}: {text}."


def _describe_length(timeline: Timeline) -> str:
    times = timeline.times_ms
    arrived_at_ms = times.get(Milestone.ARRIVED, times.get(Milestone.FALLBACK))
    if not (timeline.since_ms and arrived_at_ms):
        return "The length of the interruption is unknown"
    duration_ms, extras = timeline.duration_ms, []
    if timeline.cause == Milestone.FAILED:
        extras.append("up to the monitor's interval")
    if duration_ms is None:
        duration_ms = arrived_at_ms - timeline.since_ms
        is_disabled = Milestone.DISABLED in times
        extras.append(
            "any time in which a part of the service was disabled or starting"
            if is_disabled
            else "any time until the service had started"
        )
    length = f"{'up to' if is_upper_bound(timeline) else 'about'} {_round(max(1000, duration_ms))}"
    return ", plus ".join([f"Interrupted for {length}", *extras])


def is_upper_bound(timeline: Timeline) -> bool:
    """Return True if clients might have lost much less time, as after a late confirmation."""
    times = timeline.times_ms
    known_at_ms = max(times.get(Milestone.MOVED, 0), times.get(Milestone.SERVING, 0))
    return timeline.is_upper_bound or times.get(Milestone.ARRIVED, 0) - known_at_ms > _PROMPT_MS


def _round(ms: int) -> str:
    """Format a duration to the nearest second, or to the nearest minute if it is long."""
    text = format_duration(ms + 500)
    return text if text.endswith(" s") else format_duration(ms + 30_000)


def list_steps(entry: HistoryEntry) -> list[str]:
    """Return a line for each step of an entry's timeline, oldest first."""
    if (timeline := entry.facts.timeline) is None:
        return []
    times, old, new = timeline.times_ms, entry.facts.previous_node, entry.facts.node
    keys = sorted((key for key in _STEPS if key in times), key=times.__getitem__)
    lines = [f"{format_time(times[key])}: {_STEPS[key]}." for key in keys]
    if not timeline.was_fenced and old != new:
        lines.append(_FENCING[timeline.was_fenced])
    return [line.format(old=old, new=new) for line in lines]
