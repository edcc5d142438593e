"""HTML building blocks for the CloudWatch dashboard widget: elements, the page frame and buttons.

Names and messages on the dashboard come from nodes and operators, so they are untrusted. Pages are
therefore built only with `element`, which escapes every string that is not already an `Element`.

A button either opens another page of the widget or sends a request to the API function, which is
the Lambda function that runs operator commands such as "switchover" and "silence".
"""

from __future__ import annotations

import html
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import Node
from eip_arbiter.health.models import (
    CRITICAL,
    INFO,
    PLANNED_KINDS,
    SEVERITY_LABELS,
    WARNING,
    Problem,
)
from eip_arbiter.health.move_warnings import MoveWarning, list_power_off_warnings
from eip_arbiter.health.outages import describe_switchover_blocker

SEVERITY_CLASSES = {CRITICAL: "bad", WARNING: "warn", INFO: "dim", None: "good"}
"""The CSS color class of each severity, worst first. None means that there is no problem."""

_CSS_PADDING = re.compile(r"/\*.*?\*/|;\s*(?=})|\n\s*| (?={)|(?<=[:,]) ", re.DOTALL)
"""Matches the comments, optional whitespace and optional semicolons in the stylesheet."""

STYLE = _CSS_PADDING.sub("", Path(__file__).with_name("style.css").read_text(encoding="utf-8"))
"""The stylesheet. It is minified because every page embeds it."""

REQUESTED_BY = "a dashboard button"
"""The requester that the cluster's history records for a button's request.

CloudWatch does not pass the user's identity to the function. Only CloudTrail records the user.
"""

_ACTION_TEXTS = {
    "failover": ("Fail over to {name}", "The service will move even without the active node."),
    "forced-failover": (
        "Force a failover to {target}",
        (
            "Pacemaker will clear manual bans, failures and standby mode on {target} "
            "and start the service."
        ),
    ),
    "switchover": (
        "Switch over to {name}",
        "The service and its floating IP will move, and connections will drop for a few seconds.",
    ),
    "cancel": (
        "Cancel the move",
        "If Pacemaker has already moved the service, the floating IP will still follow it.",
    ),
    "remove-node": ("Remove {node}", "The arbiter will no longer treat this instance as a node."),
    "silence": ("Silence for a day", "No alerts will be sent for this problem or its effects."),
    "cluster-silence": ("Silence for 2 hours", "Only DOWN alerts will be sent. Failover stays on."),
}
"""The button label and the confirmation warning for each API action that has a button.

The `name` placeholder is the target node's display name. The others are fields of the request.
"""


class Element(str):
    """A string of safe HTML. In contrast, a plain `str` is text that still has to be escaped."""

    __slots__ = ()


def element(tag: str, *children: str, **attributes: str) -> Element:
    """Build an HTML element, escaping its attribute values and any children that are plain text.

    In attribute names, a trailing underscore is dropped and other underscores become hyphens, so
    `class_` becomes `class` and `aria_label` becomes `aria-label`.
    """
    attribute_html = "".join(
        f' {name.rstrip("_").replace("_", "-")}="{html.escape(value)}"'
        for name, value in attributes.items()
    )
    content = (child if isinstance(child, Element) else html.escape(child) for child in children)
    return Element(f"<{tag}{attribute_html}>{''.join(content)}</{tag}>")


def render_table(
    headers: Iterable[Element], rows: Iterable[Element], *caption: Element, class_: str
) -> Element:
    """Build a table from `th` header cells, `tr` rows and an optional `caption` element."""
    head = element("thead", element("tr", *headers))
    return element("table", *caption, head, element("tbody", *rows), class_=class_)


def render_frame(*children: str, dark: bool) -> Element:
    """Wrap a page's content in the widget's root element, with the stylesheet and color theme."""
    classes = "eip dark cwdb-no-default-styles" if dark else "eip cwdb-no-default-styles"
    # The stylesheet contains no untrusted text, so it needs no escaping. It goes inside the root
    # element because CloudWatch sanitizes the HTML, and a sanitizer that parses the HTML as a
    # document would drop a leading <style> element.
    style = Element(f"<style>{STYLE}</style>")
    return element("div", style, *children, class_=classes, role="region", aria_label="Clusters")


def render_severity(severity: str | None, *, is_unconfirmed: bool = False) -> Element:
    """Build a badge that shows a severity as a shape, a color and a label.

    The shape and the label help users who cannot distinguish the colors.
    A severity of None means that there is no problem and is shown as "ok".
    """
    label = SEVERITY_LABELS[severity] + (" (unconfirmed)" if is_unconfirmed else "")
    return element("span", label, class_=f"state {SEVERITY_CLASSES[severity]}")


@dataclass(frozen=True, slots=True)
class Buttons:
    """A factory for the buttons on one page.

    Attributes:
        api_arn: The ARN of the API function, which the action buttons invoke.
        widget_arn: The ARN of the dashboard function, which the page links invoke.
        now_ms: The time at which the page is rendered.
    """

    api_arn: str
    widget_arn: str
    now_ms: int

    def render_link(self, label: str, page_id: str = "") -> Element:
        """Build a link to a page of a cluster, or to the overview if `page_id` is empty."""
        return _render_button(label, "link", {"cluster": page_id}, endpoint=self.widget_arn)

    def render_for_problem(self, problem: Problem) -> list[Element]:
        """Build the buttons that fix and silence a problem, omitting any that do not apply."""
        requests = [problem.remediation] if problem.remediation["action"] in _ACTION_TEXTS else []
        # A silence suppresses alerts, so the kinds of problems that are never alerted get no
        # silence button. These are the planned problems, and a state that cannot be read.
        can_be_silenced = problem.kind not in (*PLANNED_KINDS, "unreadable")
        if can_be_silenced and not problem.silenced_until_ms:
            requests.append({"action": "silence", "problem": problem.key, "minutes": 24 * 60})
        # The details of a problem include the precautions for the failover that it suggests.
        return [
            self.render_action(
                problem.cluster,
                request,
                problem.full_message if "target" in request else problem.message,
            )
            for request in requests
        ]

    def render_switchover(
        self, context: RuleContext, target: Node, target_name: str, status: str
    ) -> Element:
        """Build a button that moves the service and its floating IP to the `target` node.

        The service might move between the time the page is rendered and the time the user clicks.
        The request therefore names the node that is active now, and the API function rejects the
        request if a different node has become active. If the active node is unhealthy, the button
        requests a failover, because a switchover would be refused.

        `status` is the cluster's status message, which the confirmation prompt shows.
        """
        request = {
            "action": "failover" if describe_switchover_blocker(context, target) else "switchover",
            "resource": context.address.resource,
            "active_node": context.node_name(context.address.holder),
            "target": target.instance_id,
        }
        warnings = list_power_off_warnings(context)
        return self.render_action(context.state.cluster_id, request, status, target_name, warnings)

    def render_action(
        self,
        cluster_id: str,
        request: Mapping[str, Any],
        status: str,
        target_name: str = "",
        move_warnings: Sequence[MoveWarning] = (),
    ) -> Element:
        """Build a button that asks for confirmation and then sends a request to the API function.

        Args:
            cluster_id: The cluster that the request applies to.
            request: The request's fields, including "action".
            status: A sentence about the current situation, shown in the confirmation prompt.
            target_name: The display name of the target node. Only an unforced move needs it.
            move_warnings: The risks to add to the prompt if the request moves the service.
        """
        templates = _ACTION_TEXTS["forced-failover" if request.get("force") else request["action"]]
        if request["action"] == "silence" and "problem" not in request:
            templates = _ACTION_TEXTS["cluster-silence"]
        label, warning = (template.format(name=target_name, **request) for template in templates)
        payload = {**request, "cluster": cluster_id, "by": REQUESTED_BY}
        if "target" in request:
            # Requests with the same ID count as one failover request, so a double click is
            # harmless. The ID includes the second in which the page was rendered, so that the
            # button works again after a refresh. An ID is limited to 64 characters.
            request_id = f"dashboard-{self.now_ms // 1000}-{request['target']}"[:64]
            # With `wait_seconds` set to 0, the API function does not wait for the move to finish.
            payload |= {"request_id": request_id, "wait_seconds": 0}
            warning += "".join(f" Warning: {risk.message}" for risk in move_warnings)
        prompt = {"display": "popup", "confirmation": f"{label}? {status} {warning}"}
        css_class = "primary" if "target" in request and not request.get("force") else ""
        return _render_button(label, css_class, payload, **prompt, endpoint=self.api_arn)


def _render_button(label: str, class_: str, payload: Mapping[str, Any], **options: str) -> Element:
    """Build a button that makes CloudWatch invoke a Lambda function with `payload`.

    A `cwdb-action` element describes the call. CloudWatch makes the call when the user clicks the
    preceding element. That element is a `span` around a real `button`, which keyboard users can
    reach. An outer `span` encloses both elements, so that the call can never attach to a different
    button. See
    https://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/add_custom_widget_dashboard_interactivity.html

    `options` become attributes of the `cwdb-action` element. The `endpoint` option is required and
    is the ARN of the function to invoke.
    """
    button = element("span", element("button", label, type="button"), class_=class_)
    action = element("cwdb-action", json.dumps(payload), action="call", **options)
    return element("span", button, action)
