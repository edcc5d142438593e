"""What is wrong at this node by the running agent's own status, the worst first, and since when."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from eip_agent.conclude.verdicts import REGISTRATION_GRACE_SECONDS

_SENTENCES = {
    "publishing": "EventBridge accepts no reports{since}: {}",
    "reading": "the state cannot be read{since}: {}",
    "looking": "Pacemaker cannot be read{since}: {}",
    "metadata": "the metadata service does not answer{since}: {}",
    "credentials": "the instance role's credentials cannot be refreshed{since}: {}",
    "keeping": "the state folder cannot be written: {}",
    "endangered": "a move to this node would throw off {}, an Elastic IP of its own",
    "passed_over": "the control plane had report {} of this node, ahead of the agent's own; it"
    " goes on above that",
}
_FACTS = ("endangered", "passed_over")
"""Fields that hold a value if there is a problem. The other fields describe calls."""


def has_error(answer: Mapping[str, Any], call: str) -> bool:
    """Return True if the agent's status has an error code for this call."""
    return call in answer.get("error_codes", ())


def describe_problems(answer: Mapping[str, Any], *keys: str) -> list[str]:
    """A sentence for each of these fields that tells of a trouble; `doctor` says the same."""
    wrong = [key for key in keys if (answer.get(key) if key in _FACTS else has_error(answer, key))]
    return [_SENTENCES[key].format(answer[key], since=_for(answer, key)) for key in wrong]


def list_problems(answer: Mapping[str, Any]) -> list[str]:
    """One sentence for each: first what keeps this node from being heard, then what it would say.

    Args:
        answer: the running agent's status. What an older agent does not tell is left out.
    """
    found = list(_of_the_control_plane(answer))
    if "error_codes" not in answer:
        found.append(
            "the running agent is too old to report errors. Run: systemctl restart eip-agent"
        )
    report = answer.get("report")
    if report is None:
        return [*found, "the agent has composed no report so far"]
    return [*found, *_of_pacemaker(answer, report), *_of_the_node(answer, report)]


def _of_the_control_plane(answer: Mapping[str, Any]) -> Iterator[str]:
    if (answer.get("lasts_seconds", {}).get("unregistered") or 0) >= REGISTRATION_GRACE_SECONDS:
        yield (
            "the control plane does not have this instance, so that its reports count for nothing:"
            f" look at the instance's tag eip-arbiter:cluster{_for(answer, 'unregistered')}"
        )
    ways = answer.get("ways", {})
    if has_error(answer, "eventbridge") and not has_error(answer, "publishing"):
        yield f"EventBridge accepts no reports: {ways['eventbridge']}; the function URL does"
    yield from describe_problems(answer, "publishing", "reading")


def _of_pacemaker(answer: Mapping[str, Any], report: Mapping[str, Any]) -> Iterator[str]:
    pacemaker, is_unreadable = report["pacemaker"], has_error(answer, "looking")
    yield from describe_problems(answer, "looking")
    if pacemaker["state"] != "online" and not (is_unreadable and pacemaker["state"] == "unknown"):
        since = _for(answer, "pacemaker")
        yield f"this node is {pacemaker['state']} in Pacemaker{since}: it takes nothing over"
    yield from _of_resources(answer, report["resources"])
    for text in report["health"]["failing"]:
        yield f"this node is unhealthy{_for(answer, 'health')}: {text}"
    if pacemaker["state"] == "online" and not pacemaker["quorate"]:
        yield f"this node's side has no quorum{_for(answer, 'quorum')}"
    for raw in report["suspects"]:
        name = raw["node_name"]
        yield f"this node cannot reach {name}{_for(answer, f'peer {name}')}"


def _of_resources(
    answer: Mapping[str, Any], resources: Mapping[str, Mapping[str, Any]]
) -> Iterator[str]:
    """What has failed, and then what could not be taken over."""
    for name, raw in resources.items():
        if raw["state"] == "failed":
            yield f"{name} has failed on this node{_for(answer, f'resource {name}')}"
    for name, raw in resources.items():
        if raw.get("could_run") is False:
            yield f"Pacemaker could not run {name} on this node: {raw.get('reason', '')}"
        elif raw.get("next_node") == "":
            yield f"no node would take {name} over now: {raw.get('reason', '')}"


def _of_the_node(answer: Mapping[str, Any], report: Mapping[str, Any]) -> Iterator[str]:
    for name, lacks in answer.get("lacks_place", {}).items():
        yield f"the address of {name} cannot come here: this instance {lacks}, says EC2"
    yield from describe_problems(answer, "endangered", "metadata", "credentials", "keeping")
    failing = set(answer["failing_checks"]) - set(report["health"]["failing"])
    for name in sorted(failing):
        yield f"failing check: {name}"
    for name in answer["refused_starts"]:
        yield f"a refused start of {name} will be cleaned up"
    if has_error(answer, "function_url"):
        message = answer["ways"]["function_url"]
        yield f"the function's URL did not take the last urgent report: {message}"
    yield from describe_problems(answer, "passed_over")


def _for(answer: Mapping[str, Any], key: str) -> str:
    seconds = answer.get("lasts_seconds", {}).get(key)
    return "" if seconds is None else f" (for {format_duration(round(seconds))})"


def format_duration(seconds: int) -> str:
    """A duration, in the largest unit of which it has three."""
    for size, unit in ((86_400, "days"), (3600, "h"), (60, "min")):
        if seconds >= 3 * size:
            return f"{seconds // size} {unit}"
    return f"{seconds} s"
