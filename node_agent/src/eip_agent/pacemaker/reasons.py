"""Finds the most likely reason why Pacemaker does not run a resource on a node.

Pacemaker does not explain its decisions, so the reasons are taken from `status`, the parsed output
of `crm_mon`. This module runs no commands.
"""

from __future__ import annotations

import itertools
import xml.etree.ElementTree as ET
from collections.abc import Iterator

from eip_contract.report import ReasonCode

from eip_agent.node_state import NodeState, Reason
from eip_agent.pacemaker.cib import parse_xml
from eip_agent.pacemaker.constraints import parse_score
from eip_agent.pacemaker.crm_mon import (
    find_failed_resources,
    find_not_installed,
    find_top_level,
    get_base_name,
    get_cluster_options,
    is_unpromoted,
)
from eip_agent.report_rules import to_report_text

_RESOURCE_TAGS = ("resource", "group", "clone", "bundle")
_COMMAND_CONSTRAINT_PREFIXES = ("cli-ban-", "cli-prefer-")
"""Pacemaker's prefixes for the IDs of the constraints that `crm_resource` creates."""
_REASON_BY_CLUSTER_OPTION = {
    "maintenance-mode": ReasonCode.MAINTENANCE_MODE,
    "stop-all-resources": ReasonCode.STOP_ALL_RESOURCES,
}
_REASON_BY_NODE_STATE = {
    "standby_onfail": ReasonCode.NODE_STANDBY,
    "standby": ReasonCode.NODE_STANDBY,
    "maintenance": ReasonCode.NODE_MAINTENANCE,
    "shutdown": ReasonCode.NODE_SHUTDOWN,
}


def explain_failed_start(status: ET.Element, name: str, node: str) -> Reason:
    """Return a reason stating that Pacemaker is retrying a failed start or promotion on a node."""
    histories = status.iterfind(f"node_history/node[@name='{node}']/resource_history")
    counts = (entry.get("fail-count", "") for entry in histories if get_base_name(entry) == name)
    count_text = next((f" (fail count {count})" for count in counts if count), "")
    message = f"a start or promotion of {name} failed on {node}{count_text} and is being retried"
    return Reason(ReasonCode.START_RETRYING, message)


def find_stop_reasons(snapshot: NodeState, crm_mon_xml: str) -> dict[str, tuple[ReasonCode, str]]:
    """Return `ClusterPoll.stop_reasons`: the shutdown, failure or ban that moves each service away.

    The forecast finds the same reasons, but only after the IP has moved, because it waits until
    Pacemaker is idle. Standby mode and node health are omitted, because a report has other fields
    for them.
    """
    node, result = snapshot.node_name, dict[str, tuple[ReasonCode, str]]()
    for name, service in snapshot.services.by_resource.items():
        address = snapshot.get_address(name)
        if not (address and address.holder == snapshot.instance_id):
            continue
        status = parse_xml(crm_mon_xml, "crm_mon")
        reasons = list(_find_node_reasons(status, node))
        for top_level in dict.fromkeys(find_top_level(status, part) for part in service.parts):
            reasons += () if top_level is None else _find_resource_reasons(status, top_level, node)
        for code, message, subject in reasons:
            if subject or code is ReasonCode.NODE_SHUTDOWN:  # Failures and bans have a subject.
                result.setdefault(name, (code, to_report_text(message)))
    return result


def explain_stopped(status: ET.Element, name: str, node: str) -> Reason:
    """Return the most likely reason why Pacemaker does not run an enabled resource on a node."""
    top_level = find_top_level(status, name)
    default = Reason(ReasonCode.LEFT_STOPPED, "the scheduler leaves it stopped: see `pcs status`")
    if top_level is None:
        return default
    reasons = itertools.chain(
        _find_node_reasons(status, node),
        _find_resource_reasons(status, top_level, node),
        _find_promotion_reasons(top_level, node),
    )
    return next(reasons, default)


def find_permanent_ban(cib: ET.Element, status: ET.Element, name: str, node: str) -> Reason | None:
    """Return the reason if a constraint such as `avoids` always keeps a resource off a node.

    A rule does not count, because it can stop matching, for example when standby mode ends.
    """
    ban_ids = {
        constraint.get("id")
        for constraint in cib.iterfind(".//rsc_location[@node]")
        if parse_score(constraint.get("score", "0")) <= parse_score("-INFINITY")
        if constraint.get("role", "Started") == "Started"
    }
    top_level = find_top_level(status, name)
    reasons = () if top_level is None else _find_resource_reasons(status, top_level, node)
    bans = (reason for reason in reasons if reason.code is ReasonCode.BANNED_BY_CONSTRAINT)
    return next((ban for ban in bans if ban.subject in ban_ids), None)


def _find_node_reasons(status: ET.Element, node: str) -> Iterator[Reason]:
    """Yield the reasons why a node would start no resources at all, cluster-wide reasons first."""
    for option, code in _REASON_BY_CLUSTER_OPTION.items():
        if get_cluster_options(status).get(option) == "true":
            yield Reason(code, f"{option} is true")
    for element in status.iterfind(f"nodes/node[@name='{node}']"):
        if element.get("standby_onfail") == "true":
            for name in sorted(find_failed_resources(status, node)):
                yield Reason(ReasonCode.RESOURCE_FAILED, f"{name} has failed", name)
        for state, code in _REASON_BY_NODE_STATE.items():
            if element.get(state) == "true":
                yield Reason(code, f"the node is in {state}")
        if (health := element.get("health")) in ("red", "yellow"):
            yield Reason(ReasonCode.NODE_UNHEALTHY, f"Pacemaker node health is {health}")


def _find_resource_reasons(
    status: ET.Element, top_level: ET.Element, node: str
) -> Iterator[Reason]:
    """Yield the reasons why a top-level resource or one of its members cannot run on a node."""
    parts = [part for part in top_level.iter() if part.tag in _RESOURCE_TAGS]
    for part in parts:
        name = get_base_name(part)
        # Check `blocked` first, because Pacemaker also shows a blocked resource as unmanaged.
        if part.get("blocked") == "true":
            message = f"{name} is blocked: it failed to stop or is active on multiple nodes"
            yield Reason(ReasonCode.RESOURCE_BLOCKED, message)
        elif part.get("managed") == "false":
            yield Reason(ReasonCode.RESOURCE_UNMANAGED, f"{name} is not managed")
    names = set(map(get_base_name, parts))
    # A fail count bans nothing with `on-fail=ignore`, or with `migration-threshold=0`.
    counted = {get_base_name(part) for part in parts if part.get("failure_ignored") != "true"}
    for history in status.iterfind(f"node_history/node[@name='{node}']/resource_history"):
        name = get_base_name(history)
        count = history.get("fail-count", "0")
        threshold = history.get("migration-threshold") or "INFINITY"
        if name in counted and 0 < parse_score(threshold) <= parse_score(count):
            message = f"{name} has failed (fail count {count})"
            yield Reason(ReasonCode.RESOURCE_FAILED, message, name)
    for ban in status.iterfind(f"bans/ban[@node='{node}']"):
        if ban.get("resource") in names:
            is_manual = ban.get("id", "").startswith(_COMMAND_CONSTRAINT_PREFIXES)
            code = ReasonCode.BANNED_BY_COMMAND if is_manual else ReasonCode.BANNED_BY_CONSTRAINT
            subject = ban.get("resource" if is_manual else "id", "")
            yield Reason(code, f"constraint {ban.get('id')} bans {ban.get('resource')}", subject)
    for name in sorted(names & find_not_installed(status, node)):
        message = f"Pacemaker has recorded {name} as not installed"
        yield Reason(ReasonCode.RESOURCE_FAILED, message, name)


def _find_promotion_reasons(top_level: ET.Element, node: str) -> Iterator[Reason]:
    """Yield a reason for each clone instance that runs on a node in the unpromoted role."""
    for instance in top_level.iter("resource"):
        if is_unpromoted(instance) and instance.find(f"node[@name='{node}']") is not None:
            yield Reason(
                ReasonCode.NOT_PROMOTED, f"{get_base_name(instance)} would not be promoted"
            )
