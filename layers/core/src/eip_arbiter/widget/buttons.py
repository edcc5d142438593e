"""What can be pressed on the dashboard: pages of the widget itself, and the operator's verbs.

CloudWatch gives the element before a `cwdb-action` the behaviour that the action describes:
https://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/add_custom_widget_dashboard_interactivity.html
That element is a `span` around a real button, which a keyboard reaches. Each pair has a parent of
its own, so that no action can come to stand behind another one's button.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.snapshot import Node
from eip_arbiter.problem import Problem
from eip_arbiter.widget.markup import Element, element

BY = "a dashboard button"
"""CloudWatch does not tell the function who pressed it; CloudTrail knows."""
_VERBS = {
    "failover": (
        "Force a failover to {target}",
        "Pacemaker lifts the bans, failures and standby of {target}, and starts the service there.",
    ),
    "switchover": (
        "Switch over to {name}",
        "Pacemaker moves the service, and the address follows: connections break for some seconds.",
    ),
    "cancel": (
        "Cancel the move",
        "If Pacemaker has already moved the service, the address follows.",
    ),
    "pause": ("Pause for 1 hour", "No address moves by itself then, not even if a node dies."),
    "resume": ("Resume now", "An address may move right away."),
    "forget": ("Forget {node}", "The arbiter no longer counts on this instance."),
    "silence": ("Silence for a day", "Nobody is told of this problem or its consequences then."),
}
"""The label of each verb that changes something, and what is said before it does."""


@dataclass(frozen=True, slots=True)
class Buttons:
    """The buttons of one page, as of `now_ms`."""

    api_arn: str
    widget_arn: str
    now_ms: int

    def page(self, label: str, cluster_id: str = "") -> Element:
        """Leads to the page of a cluster, or to all of them."""
        return _button(label, "link", {"cluster": cluster_id}, endpoint=self.widget_arn)

    def cure(self, problem: Problem) -> list[Element]:
        """What ends a problem, where a button can; and for one that is told, its silence."""
        asked = [problem.remediation] if problem.remediation["verb"] in _VERBS else []
        if problem.kind not in ("pause", "order", "unreadable") and not problem.silenced_until_ms:
            asked.append({"verb": "silence", "problem": problem.key, "minutes": 24 * 60})
        return [self.verb(problem.cluster, request, problem.message) for request in asked]

    def switch(self, case: RuleContext, target: Node, name: str, now: str) -> Element:
        """Sends the service to a node, unless it has left the holder that the page shows."""
        ends = {"holder": case.node_name(case.address.holder), "target": target.instance_id}
        request = {"verb": "switchover", "resource": case.address.resource, **ends}
        return self.verb(case.state.cluster_id, request, now, name)

    def verb(self, cluster: str, request: Mapping[str, Any], now: str, name: str = "") -> Element:
        """Calls the operate function after a question, which says what is true `now`."""
        label, does = (text.format(name=name, **request) for text in _VERBS[request["verb"]])
        payload = {**request, "cluster": cluster, "by": BY}
        if "target" in request:
            # Pressed twice it is one order. With the page's time, a button is not dead for good.
            once = f"dashboard-{self.now_ms // 1000}-{request['target']}"[:64]
            payload |= {"request_id": once, "wait_seconds": 0}
        asks = {"display": "popup", "confirmation": f"{label}? {now} {does}"}
        look = "main" if "target" in request else ""
        return _button(label, look, payload, **asks, endpoint=self.api_arn)


def _button(label: str, look: str, payload: Mapping[str, Any], **how: str) -> Element:
    button = element("span", element("button", label, type="button"), class_=look)
    action = element("cwdb-action", json.dumps(payload), action="call", **how)
    return element("span", button, action)
