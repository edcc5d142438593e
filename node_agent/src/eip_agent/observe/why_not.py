"""Why Pacemaker would not run a resource on a node, in its own terms, for people to read.

The scheduler has decided; what `crm_mon` shows beside it is only searched for the likeliest reason.
Nothing is concluded from that.
"""

from __future__ import annotations

import itertools
import xml.etree.ElementTree as ET
from collections.abc import Iterator

from eip_agent.observe.pacemaker import options_of
from eip_agent.observe.roles import base_name, is_unpromoted, top_of
from eip_agent.observe.ties import score

_PARTS = ("resource", "group", "clone", "bundle")
NO_REASON = "the scheduler leaves it stopped: see `pcs status`"


def why_not(root: ET.Element, name: str, node: str) -> str:
    """The likeliest reason; `root` is what `crm_mon` showed before anything was simulated."""
    top = top_of(root, name)
    if top is None:
        return f"Pacemaker has no resource {name}"
    reasons = itertools.chain(
        _of_the_node(root, node), _of_the_resource(root, top, node), _of_its_copies(top, node)
    )
    return next(reasons, NO_REASON)


def failure_of(root: ET.Element, name: str, node: str) -> str:
    """That a resource failed on a node when it last started or was promoted, and is tried again."""
    found = root.iterfind(f"node_history/node[@name='{node}']/resource_history")
    counts = (each.get("fail-count", "") for each in found if base_name(each) == name)
    count = next((f" (fail count {count})" for count in counts if count), "")
    return f"a start or promotion of {name} failed on {node}{count}, and it is tried again"


def _of_the_node(root: ET.Element, node: str) -> Iterator[str]:
    """What speaks against any resource on the node, the widest first."""
    for option in ("maintenance-mode", "stop-all-resources"):
        if options_of(root).get(option) == "true":
            yield f"{option} is true"
    for here in root.iterfind(f"nodes/node[@name='{node}']"):
        for state in ("standby_onfail", "standby", "maintenance", "shutdown"):
            if here.get(state) == "true":
                yield f"the node is in {state}"
        if here.get("health") in ("red", "yellow"):
            yield f"Pacemaker node health is {here.get('health')}"


def _of_the_resource(root: ET.Element, top: ET.Element, node: str) -> Iterator[str]:
    """What speaks against the resource, or what belongs to it, on the node."""
    parts = [part for part in top.iter() if part.tag in _PARTS]
    for part in parts:
        if part.get("target_role", "").lower() == "stopped":
            yield f"target-role of {base_name(part)} is Stopped"
        # What is blocked is not managed either.
        if part.get("blocked") == "true":
            yield f"{base_name(part)} is blocked: it could not be stopped, or runs more than once"
        elif part.get("managed") == "false":
            yield f"{base_name(part)} is not managed"
    names = set(map(base_name, parts))
    for failed in root.iterfind(f"node_history/node[@name='{node}']/resource_history"):
        count, threshold = failed.get("fail-count", "0"), failed.get("migration-threshold", "")
        if base_name(failed) in names and score(count) >= score(threshold or "INFINITY"):
            yield f"{base_name(failed)} has failed (fail count {count})"
    for ban in root.iterfind(f"bans/ban[@node='{node}']"):
        if ban.get("resource") in names:
            yield f"constraint {ban.get('id')} keeps {ban.get('resource')} off"


def _of_its_copies(top: ET.Element, node: str) -> Iterator[str]:
    """That a copy runs on the node, which is not enough."""
    for copy in top.iter("resource"):
        if is_unpromoted(copy) and copy.find(f"node[@name='{node}']") is not None:
            yield f"{base_name(copy)} would not be promoted"
