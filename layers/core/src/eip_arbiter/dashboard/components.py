"""HTML made of elements, never of text: what is not an element is escaped.

Names and sentences on the page come from nodes and from operators, so no text reaches it as markup.
"""

from __future__ import annotations

import html
import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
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
# a document would lose one that comes first. All of it is below `.eip`, since nobody says whether a
# widget's styles stay its own. The console paints the background.

TONES = {CRITICAL: "bad", WARNING: "warn", INFO: "dim", None: "good"}
FAILOVERS = {
    "yes": ("good", "would work"),
    "no": ("bad", "would not work"),
    "unknown": ("warn", "unknown"),
    "manual": ("warn", "manual only"),
}

STYLE = """
.eip{--ink:#16191f;--dim:#5a6572;--line:#dfe3e8;--soft:#f4f6f8;--back:#ffffff;--blue:#0966c2;
--good:#1b7a2f;--warn:#8a5a00;--bad:#c4150c;--on:#ffffff}
.eip.dark{--ink:#e6e9ec;--dim:#a3adb9;--line:#354252;--soft:#182637;--back:#0f1b2a;
--blue:#7cb8f2;--good:#5fc873;--warn:#e8b64c;--bad:#ff8a80;--on:#0f1b2a}
.eip{container-type:inline-size;font:14px/1.45 system-ui,sans-serif;color:var(--ink);
padding:4px 8px;overflow-wrap:anywhere}
.eip *{box-sizing:border-box}
.eip h2{font-size:20px;line-height:1.2;margin:0;font-weight:650;color:var(--ink)}
.eip h3{font-size:14px;margin:0 0 8px;font-weight:650;color:var(--ink)}
.eip p{margin:4px 0}
.eip ul,.eip ol{margin:4px 0;padding:0;list-style:none}
.eip li+li{margin-top:4px}
.eip .sr{position:absolute;width:1px;height:1px;overflow:hidden;clip-path:inset(50%)}
.eip .thin{white-space:nowrap}

.eip .dim{color:var(--dim)}.eip .good{color:var(--good)}
.eip .warn{color:var(--warn)}.eip .bad{color:var(--bad)}
.eip .state{font-weight:600}
.eip .state::before{content:"";display:inline-block;width:9px;height:9px;border-radius:50%;
margin-right:6px;background:currentColor}
.eip .warn.state::before{border-radius:2px;transform:rotate(45deg) scale(.85)}
.eip .bad.state::before{border-radius:1px}

.eip button{font:inherit;font-weight:600;cursor:pointer;border:1px solid var(--blue);
border-radius:6px;color:var(--blue);background:none;padding:6px 14px;min-height:34px}
.eip .main button{background:var(--blue);color:var(--on)}
.eip .link button{border:0;padding:0;min-height:0;text-align:left;overflow-wrap:anywhere}
.eip .link button:hover{text-decoration:underline}
.eip button:focus-visible,.eip summary:focus-visible{outline:2px solid var(--blue);
outline-offset:2px}
.eip .press{display:flex;flex-wrap:wrap;gap:8px;margin-top:10px}

.eip .head{display:flex;flex-wrap:wrap;align-items:baseline;gap:4px 18px;margin:2px 0 10px}
.eip .end{margin-left:auto}
.eip .count b{font-size:20px;margin-right:5px}
.eip .note{border-left:3px solid currentColor;background:var(--soft);padding:8px 12px;
margin:0 0 10px;display:flex;flex-wrap:wrap;align-items:center;gap:6px 14px}
.eip .note .say{color:var(--ink);flex:1 1 300px}
.eip .cols{display:flex;flex-wrap:wrap;gap:14px;margin:0 0 14px}
.eip .box{flex:1 1 340px;min-width:0;border:1px solid var(--line);border-radius:8px;
padding:12px 14px}
.eip .whole{flex-basis:100%}
.eip code{font:13px ui-monospace,monospace;user-select:all}
.eip>.box{margin:0 0 14px}
.eip .why{color:var(--dim);padding-left:15px}

.eip table{border-collapse:collapse;width:100%;font-size:13px;background:none}
.eip .even{table-layout:fixed}
.eip th{text-align:left;font-weight:600;color:var(--ink)}
.eip thead th{color:var(--dim)}
@media(min-width:900px){.eip thead th{white-space:nowrap}}
.eip th,.eip td{padding:5px 14px 5px 0;border:0;border-bottom:1px solid var(--line);
vertical-align:top;background:none}
.eip td:last-child,.eip th:last-child{padding-right:0}
.eip td .state{white-space:nowrap}
.eip .id{color:var(--dim);font-weight:400;white-space:nowrap}
.eip summary{cursor:pointer;padding:8px 0;font-weight:600}

.eip svg{display:block;width:100%;height:auto;margin:0 auto}
.eip svg text{fill:var(--ink);font:13px system-ui,sans-serif}
.eip svg .t-dim{fill:var(--dim)}.eip svg .t-good{fill:var(--good)}
.eip svg .t-warn{fill:var(--warn)}.eip svg .t-bad{fill:var(--bad)}
.eip svg .name{font-weight:600;font-size:14px}
.eip svg .node{fill:var(--soft);stroke:var(--line);stroke-width:1.5}
.eip svg .good,.eip svg .warn,.eip svg .bad{stroke:currentColor}
.eip svg .pill{fill:var(--blue)}
.eip svg .on{fill:var(--on);font-weight:600;text-anchor:middle}
.eip svg path{fill:none;stroke:var(--dim);stroke-width:1.5}
.eip svg .sees{stroke:var(--good)}
.eip svg .cut{stroke:var(--bad);stroke-dasharray:3 4}
.eip svg .lost{stroke-dasharray:2 4}

.eip .time{display:flex;margin-top:10px}
.eip .time li{flex:1 1 0;margin:0;padding:14px 12px 0 0;position:relative;
border-top:2px solid var(--line)}
.eip .time li:last-child{flex:0 1 auto;border-color:transparent}
.eip .time li::before{content:"";position:absolute;left:0;top:-6px;width:10px;height:10px;
border-radius:50%;background:var(--blue)}

@container (max-width:640px){
.eip .end{margin-left:0}
.eip .fold thead{position:absolute;clip-path:inset(50%)}
.eip .fold tr{display:flex;flex-wrap:wrap;gap:2px 12px;padding:8px 0;
border-bottom:1px solid var(--line)}
.eip .fold td,.eip .fold th{border:0;padding:0}
.eip .fold td:empty{display:none}
.eip .fold .all{flex:1 1 100%}
.eip .fold .over::before{content:"failover "}
.eip .fold .heard::before{content:"reported "}
.eip .fold .pcmk::before{content:"Pacemaker "}
.eip .time{display:block}
.eip .time li,.eip .time li:last-child{border:0;border-left:2px solid var(--line);
padding:0 0 12px 16px}
.eip .time li::before{left:-6px;top:4px}
.eip .press button{min-height:44px}
}
"""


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
