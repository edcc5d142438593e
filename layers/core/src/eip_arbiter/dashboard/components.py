"""HTML made of elements, never of text: what is not an element is escaped.

Names and sentences on the page come from nodes and from operators, so no text reaches it as markup.
"""

from __future__ import annotations

import html
import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import Node
from eip_arbiter.health.models import CRITICAL, INFO, SEVERITY_LABELS, WARNING, Problem


class Element(str):
    """Markup that `element` made; a plain `str` is text."""

    __slots__ = ()


def element(tag: str, *children: str, **attributes: str) -> Element:
    """An element with its children; `class_` is the attribute `class`."""
    shown = "".join(
        f' {name.rstrip("_").replace("_", "-")}="{html.escape(value)}"'
        for name, value in attributes.items()
    )
    inner = "".join(c if isinstance(c, Element) else html.escape(c) for c in children)
    return Element(f"<{tag}{shown}>{inner}</{tag}>")


def table(
    columns: Iterable[Element], rows: Iterable[Element], *more: Element, **how: str
) -> Element:
    """A table with a head; `more` comes before it, such as a caption."""
    head = element("thead", element("tr", *columns))
    return element("table", *more, head, element("tbody", *rows), **how)


# The widget's look: one stylesheet, and the frame that every page of it has.
#
# CloudWatch cleans what it is given, so the stylesheet comes second: a cleaner that parses HTML as
# a document would lose one that comes first.

TONES = {CRITICAL: "bad", WARNING: "warn", INFO: "dim", None: "good"}
FAILOVERS = {
    "yes": ("good", "would work"),
    "no": ("bad", "would not work"),
    "unknown": ("warn", "unknown"),
    "manual": ("warn", "manual only"),
}

# Every page embeds the stylesheet, so comments and optional whitespace are removed from it.
_CSS_PADDING = re.compile(r"/\*.*?\*/|;\s*(?=})|\n\s*| (?={)|(?<=[:,]) ", re.DOTALL)
STYLE = _CSS_PADDING.sub("", Path(__file__).with_name("style.css").read_text(encoding="utf-8"))


def frame(*children: str, dark: bool) -> Element:
    """A whole page of the widget."""
    classes = "eip dark cwdb-no-default-styles" if dark else "eip cwdb-no-default-styles"
    # The stylesheet holds no text but ours.
    style = Element(f"<style>{STYLE}</style>")
    return element("div", style, *children, class_=classes, role="region", aria_label="Clusters")


def state_word(severity: str | None) -> Element:
    """A severity as a shape, a colour and a word, so that none of them has to do alone."""
    return element("span", SEVERITY_LABELS[severity], class_=f"state {TONES[severity]}")


# What can be pressed on the dashboard: pages of the widget itself, and the operator's verbs.
#
# CloudWatch gives the element before a `cwdb-action` the behaviour that the action describes: https
# ://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/add_custom_widget_dashboard_interactivit
# y.html That element is a `span` around a real button, which a keyboard reaches. Each pair has a
# parent of its own, so that no action can come to stand behind another one's button.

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
    "remove-node": ("Remove {node}", "The arbiter no longer counts on this instance."),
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
        asked = [problem.remediation] if problem.remediation["action"] in _VERBS else []
        if (
            problem.kind not in ("pause", "failover-pending", "unreadable")
            and not problem.silenced_until_ms
        ):
            asked.append({"action": "silence", "problem": problem.key, "minutes": 24 * 60})
        return [self.verb(problem.cluster, request, problem.message) for request in asked]

    def switch(self, case: RuleContext, target: Node, name: str, now: str) -> Element:
        """Sends the service to a node, unless it has left the holder that the page shows."""
        ends = {"active_node": case.node_name(case.address.holder), "target": target.instance_id}
        request = {"action": "switchover", "resource": case.address.resource, **ends}
        return self.verb(case.state.cluster_id, request, now, name)

    def verb(self, cluster: str, request: Mapping[str, Any], now: str, name: str = "") -> Element:
        """Calls the API function after a question, which says what is true `now`."""
        label, does = (text.format(name=name, **request) for text in _VERBS[request["action"]])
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
