"""Why Pacemaker would not run a resource on a node: a reason code and a message.

The scheduler has already decided. This module only searches the output of `crm_mon` for the most
likely reason.
"""

from __future__ import annotations

import itertools
import xml.etree.ElementTree as ET
from collections.abc import Iterator
from typing import NamedTuple

from eip_contract.report import ReasonCode

from eip_agent.observe.pacemaker import get_cluster_options
from eip_agent.observe.roles import find_top_level, get_base_name, is_unpromoted
from eip_agent.observe.ties import score

_PARTS = ("resource", "group", "clone", "bundle")
_CLUSTER_OPTIONS = {
    "maintenance-mode": ReasonCode.MAINTENANCE_MODE,
    "stop-all-resources": ReasonCode.STOP_ALL_RESOURCES,
}
_NODE_STATES = {
    "standby_onfail": ReasonCode.NODE_STANDBY,
    "standby": ReasonCode.NODE_STANDBY,
    "maintenance": ReasonCode.NODE_MAINTENANCE,
    "shutdown": ReasonCode.NODE_SHUTDOWN,
}
_COMMAND_CONSTRAINT_PREFIXES = ("cli-ban-", "cli-prefer-")
"""Pacemaker's prefixes for the IDs of the constraints that `crm_resource` creates."""


class Reason(NamedTuple):
    """Why a resource would not run, or why the agent cannot tell.

    Attributes:
        code: The reason, for programs.
        message: The reason, for display.
    """

    code: ReasonCode
    message: str


def why_not(root: ET.Element, name: str, node: str) -> Reason:
    """The likeliest reason; `root` is what `crm_mon` showed before anything was simulated."""
    top = find_top_level(root, name)
    if top is None:
        return Reason(ReasonCode.RESOURCE_MISSING, f"Pacemaker has no resource {name}")
    reasons = itertools.chain(
        _of_the_node(root, node), _of_the_resource(root, top, node), _of_its_copies(top, node)
    )
    default = Reason(ReasonCode.LEFT_STOPPED, "the scheduler leaves it stopped: see `pcs status`")
    return next(reasons, default)


def failure_of(root: ET.Element, name: str, node: str) -> Reason:
    """That a resource failed on a node when it last started or was promoted, and is tried again."""
    found = root.iterfind(f"node_history/node[@name='{node}']/resource_history")
    counts = (each.get("fail-count", "") for each in found if get_base_name(each) == name)
    count = next((f" (fail count {count})" for count in counts if count), "")
    message = f"a start or promotion of {name} failed on {node}{count}, and it is tried again"
    return Reason(ReasonCode.START_RETRYING, message)


def _of_the_node(root: ET.Element, node: str) -> Iterator[Reason]:
    """What speaks against any resource on the node, the widest first."""
    for option, code in _CLUSTER_OPTIONS.items():
        if get_cluster_options(root).get(option) == "true":
            yield Reason(code, f"{option} is true")
    for here in root.iterfind(f"nodes/node[@name='{node}']"):
        for state, code in _NODE_STATES.items():
            if here.get(state) == "true":
                yield Reason(code, f"the node is in {state}")
        if here.get("health") in ("red", "yellow"):
            yield Reason(
                ReasonCode.NODE_UNHEALTHY, f"Pacemaker node health is {here.get('health')}"
            )


def _of_the_resource(root: ET.Element, top: ET.Element, node: str) -> Iterator[Reason]:
    """What speaks against the resource, or what belongs to it, on the node."""
    parts = [part for part in top.iter() if part.tag in _PARTS]
    for part in parts:
        if part.get("target_role", "").lower() == "stopped":
            yield Reason(
                ReasonCode.RESOURCE_DISABLED, f"target-role of {get_base_name(part)} is Stopped"
            )
        # What is blocked is not managed either.
        if part.get("blocked") == "true":
            yield Reason(
                ReasonCode.RESOURCE_BLOCKED,
                f"{get_base_name(part)} is blocked: it could not be stopped, or runs more than once",
            )
        elif part.get("managed") == "false":
            yield Reason(ReasonCode.RESOURCE_UNMANAGED, f"{get_base_name(part)} is not managed")
    names = set(map(get_base_name, parts))
    for failed in root.iterfind(f"node_history/node[@name='{node}']/resource_history"):
        count, threshold = failed.get("fail-count", "0"), failed.get("migration-threshold", "")
        if get_base_name(failed) in names and score(count) >= score(threshold or "INFINITY"):
            yield Reason(
                ReasonCode.RESOURCE_FAILED,
                f"{get_base_name(failed)} has failed (fail count {count})",
            )
    for ban in root.iterfind(f"bans/ban[@node='{node}']"):
        if ban.get("resource") in names:
            is_manual = ban.get("id", "").startswith(_COMMAND_CONSTRAINT_PREFIXES)
            code = ReasonCode.BANNED_BY_COMMAND if is_manual else ReasonCode.BANNED_BY_CONSTRAINT
            yield Reason(code, f"constraint {ban.get('id')} keeps {ban.get('resource')} off")


def _of_its_copies(top: ET.Element, node: str) -> Iterator[Reason]:
    """That a copy runs on the node, which is not enough."""
    for copy in top.iter("resource"):
        if is_unpromoted(copy) and copy.find(f"node[@name='{node}']") is not None:
            yield Reason(ReasonCode.NOT_PROMOTED, f"{get_base_name(copy)} would not be promoted")
