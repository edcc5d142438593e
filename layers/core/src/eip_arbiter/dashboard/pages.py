"""The pages of the CloudWatch dashboard widget: an overview of all clusters and a page per cluster.

CloudWatch invokes the dashboard function, which calls `Dashboard.render` and returns the HTML. This
module only reads data. Buttons that change something invoke the API function instead.

Terms:
    address: A floating IP. Each address belongs to one Pacemaker resource.
    holder: The node that an address is assigned to. The pages call it the active node.
    grant: The arbiter's decision to assign an address to a node. A grant starts a move in EC2.
    term: A counter that increases with each grant of an address.
    report: The status message that the agent on each node sends to the arbiter periodically.
    verified node: A tagged instance that is known to be a member of the Corosync cluster.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from eip_arbiter.dashboard.components import (
    SEVERITY_CLASSES,
    Buttons,
    Element,
    element,
    render_frame,
    render_severity,
    render_table,
)
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import HistoryEntry, Node
from eip_arbiter.health import readiness
from eip_arbiter.health.checker import ClusterHealth, FleetHealth, FleetReader, HealthChecker
from eip_arbiter.health.models import (
    CRITICAL,
    INFO,
    SEVERITY_LABELS,
    TIMELINE_SLOT_MS,
    TIMELINE_SLOTS,
    Problem,
)
from eip_arbiter.health.problems import AddressHealth
from eip_arbiter.ports import StoreError, Telemetry
from eip_arbiter.text import (
    MANUAL_MOVE_ADVICE,
    format_age,
    format_deadline,
    format_duration,
    format_time,
    join_names,
)

DESCRIPTION = """\
## EIP Arbiter
Lists all clusters, worst first, with their problems, active node and failover readiness.
Choose a cluster's name to see its details.

Set the optional `cluster` parameter to show a single cluster. Viewers need `lambda:InvokeFunction`
on this function. To use the buttons, they also need it on the API function.
"""
"""The Markdown documentation that the CloudWatch console shows in the widget editor."""

PAGE_ID_PATTERN = re.compile(r"\w[\w.-]{0,63}(/\d{13}#[\w#*.-]{1,160})?\Z", re.ASCII)
"""Matches the ID of a page, which is a cluster's ID. For a page of older history entries, a slash
and the `position` of the page's first entry follow."""
MAX_OVERVIEW_CLUSTERS = 500
"""The most clusters that the overview lists. A Lambda response is limited to 6 MB, and a longer
table would be too long to read."""
MAX_EXPANDED_HEALTHY_CLUSTERS = 20
"""The most healthy clusters that the overview lists without a collapsible section."""
OVERVIEW_COLUMNS = {"State": "80px", "Cluster": "11%", "Address": "122px", "Active node": "11%"}
"""The title and CSS width of each column in the overview table."""
OVERVIEW_COLUMNS |= {"Since": "102px", "Failover": "118px", "24 hours": "122px", "Problem": "auto"}
FAILOVER_LABELS = {
    "yes": ("good", "ready"),
    "no": ("bad", "not ready"),
    "unknown": ("warn", "unknown"),
}
"""The CSS color class and the label for each value of `AddressHealth.failover`."""
SERVING_LABELS = {
    "yes": ("good", "serving"),
    "no": ("bad", "not serving"),
    "unknown": ("warn", "unknown"),
}
"""The CSS color class and the label for each value of `AddressHealth.serving`."""

NODE_COLUMNS = ("Node", "Role", "Zone", "Agent", "Service", "Last report", "Pacemaker")
"""The column titles of the node table on a cluster's page."""
HISTORY_ENTRIES_SHOWN = 8
"""How many history entries a cluster's page lists."""
HISTORY_ENTRIES_READ = 30
"""How many history entries are searched for the last move, and listed on each older page."""
MAX_MOVE_LEAD_TIME_MS = 600_000
"""How long before a grant an event can occur and still appear in the timeline of that move."""

MAX_HALF_WIDTH_NODES = 3
"""The most nodes that fit in a diagram that uses half of the page's width."""
NODE_WIDTH_PX = 160
"""The width of a node's box in the diagram, and of each address badge above the box."""
NODE_HEIGHT_PX = 84
"""The height of a node's box, which has three lines of text."""
NODE_GAP_PX = 48
"""The horizontal space between two boxes, where the line that connects them is drawn."""
BADGE_HEIGHT_PX = 28
"""The height of an address badge."""
BADGE_PITCH_PX = 36
"""The vertical distance from the top of one address badge to the top of the next."""
MAX_DIAGRAM_TEXT_CHARS = 18
"""The longest text that fits in a node's box."""

TIMELINE_STYLES = {
    "ok": ("good", "ok", "14"),
    "at_risk": ("warn", "at risk", "9"),
    "down": ("bad", "down", "0"),
    "moved": ("moved", "IP moved", "5"),
    "no_data": ("dim", "no data", "19"),
}
"""The CSS color class, the label and the bar's top edge in pixels for each state in a timeline.
The bars differ in height for users who cannot distinguish the colors."""
_LINK_DESCRIPTIONS = {
    "connected": "can reach each other",
    "partitioned": "cannot reach each other",
    "unknown": "are not both reporting",
}
"""The text that follows two node names to describe each result of `_get_link_status`."""


@dataclass(frozen=True)
class Dashboard:
    """The CloudWatch custom widget, which reads cluster data and renders it as HTML.

    Attributes:
        reader: Reads cluster states and history from DynamoDB.
        checker: Finds the problems of a cluster, and provides the clock.
        telemetry: Logs read errors.
        api_arn: The ARN of the API function, which the action buttons invoke.
    """

    reader: FleetReader
    checker: HealthChecker
    telemetry: Telemetry
    api_arn: str

    def render(self, event: Mapping[str, Any], widget_arn: str) -> str:
        """Return the HTML of the requested page, or an error page if DynamoDB cannot be read.

        Args:
            event: The custom widget event from CloudWatch. If it has `describe` set, this method
                returns the widget's Markdown documentation instead of HTML.
            widget_arn: The ARN with which CloudWatch invoked this function. Page links invoke it.
        """
        if event.get("describe"):
            return DESCRIPTION
        widget_context = event.get("widgetContext")
        widget_context = widget_context if isinstance(widget_context, dict) else {}
        buttons = Buttons(self.api_arn, widget_arn, self.checker.clock())
        try:
            content = self._render_page(_get_requested_page(event, widget_context), buttons)
        except StoreError as error:
            self.telemetry.error("Table read failed", error=str(error))
            content = [
                element("h2", "The state of the clusters cannot be read"),
                element("p", str(error), class_="bad"),
                element("p", "Floating IPs stay where they are, and services keep running."),
                element("p", MANUAL_MOVE_ADVICE),
                buttons.render_link("Refresh"),
            ]
        return render_frame(*content, dark=widget_context.get("theme") == "dark")

    def _render_page(self, page_id: str, buttons: Buttons) -> list[Element]:
        """Render a page of one cluster (see `PAGE_ID_PATTERN`), or the overview for ""."""
        cluster_id, _, start = page_id.partition("/")
        if cluster_id:
            # CloudWatch sends a widget's form fields with each refresh, so this hidden field keeps
            # the widget on the same page.
            hidden_field = element("input", type="hidden", name="shown", value=page_id)
            if start:
                history = self.reader.read_history(cluster_id, HISTORY_ENTRIES_READ + 1, start)
                back_link = element("nav", buttons.render_link(f"← {cluster_id}", cluster_id))
                box = _render_history(history, HISTORY_ENTRIES_READ, buttons)
                return [back_link, box, hidden_field]
            (record,) = self.reader.read_clusters([cluster_id])
            back_link = element("nav", buttons.render_link("← All clusters"))
            page = self._render_cluster(self.checker.check_record(record), buttons)
            return [back_link, *page, hidden_field]
        fleet = self.checker.check_fleet(self.reader)
        # An overview of a single cluster would only cost the user an extra click.
        if len(fleet.clusters) == 1 and not fleet.unread_count:
            return self._render_cluster(fleet.clusters[0], buttons)
        return _render_overview(fleet, buttons, self.reader.read_last_run())

    def _render_cluster(self, cluster: ClusterHealth, buttons: Buttons) -> list[Element]:
        """Read a cluster's history, and render the cluster's page."""
        if cluster.state is None:  # The state could not be read, so only the error is shown.
            return _render_cluster_page(cluster, buttons, 0, ())
        last_run_ms = self.reader.read_last_run()
        history = self.reader.read_history(cluster.cluster_id, HISTORY_ENTRIES_READ)
        return _render_cluster_page(cluster, buttons, last_run_ms, history)


def _get_requested_page(event: Mapping[str, Any], widget_context: Mapping[str, Any]) -> str:
    """Return the ID of the page to show, or "" to show the overview.

    A page link or the widget's `cluster` parameter sets `event["cluster"]`. If that key is missing,
    the ID comes from the open page's hidden form field, which is named "shown". CloudWatch sends
    the form fields when it refreshes a widget. An invalid ID results in the overview.
    """
    page_id = event.get("cluster")
    if page_id is None:
        forms = widget_context.get("forms")
        fields = forms.get("all") if isinstance(forms, dict) else None
        page_id = fields.get("shown") if isinstance(fields, dict) else None
    return page_id if isinstance(page_id, str) and PAGE_ID_PATTERN.match(page_id) else ""


def build_node_labels(nodes: Collection[Node]) -> dict[str, str]:
    """Return a short, unique label for each node, by instance ID.

    The label is normally the short name, which is the part of the node's name before the first dot.
    The full name is used if several nodes have the same short name. The full name is also used if
    the short name is a number, as in a name that is an IP address. The instance ID is used if
    several nodes report the same full name.
    """
    short_name_counts = Counter(node.name.partition(".")[0] for node in nodes)
    full_name_counts = Counter(node.name for node in nodes)
    labels = {}
    for node in nodes:
        label = node.name.partition(".")[0]
        if short_name_counts[label] > 1 or label.isdigit():
            label = node.name
        labels[node.instance_id] = label if full_name_counts[node.name] == 1 else node.instance_id
    return labels


# The overview page


def _render_overview(fleet: FleetHealth, buttons: Buttons, last_run_ms: int) -> list[Element]:
    """Render the totals and a table of the clusters, worst first.

    If there are many healthy clusters, they go into a separate, collapsible table.
    """
    total = len(fleet.clusters) + fleet.unread_count
    listed = fleet.clusters[:MAX_OVERVIEW_CLUSTERS]
    unhealthy = [cluster for cluster in listed if cluster.problems]
    healthy = [cluster for cluster in listed if not cluster.problems]
    header = [element("h2", f"{total} clusters")]
    for severity, count in fleet.counts.items():
        label, color = SEVERITY_LABELS[severity], SEVERITY_CLASSES[severity]
        header.append(element("span", element("b", str(count)), label, class_=f"count {color}"))
    header.append(element("span", f"as of {format_time(buttons.now_ms)}", class_="dim end"))
    page = [element("div", *header, class_="header")]
    page += _render_failed_zones(fleet)
    if not listed:
        page.append(element("p", "A cluster appears within a minute of its first report."))
    elif len(healthy) <= MAX_EXPANDED_HEALTHY_CLUSTERS:
        page.append(_render_cluster_table(listed, "Clusters, worst first", buttons, last_run_ms))
    else:
        if unhealthy:
            page.append(
                _render_cluster_table(unhealthy, "Clusters with problems", buttons, last_run_ms)
            )
        summary = element("summary", f"{len(healthy)} clusters are ok")
        table = _render_cluster_table(healthy, "Healthy clusters", buttons, last_run_ms)
        # The section starts expanded if the page has no other table.
        attributes = {} if unhealthy else {"open": "open"}
        page.append(element("details", summary, table, **attributes))
    if omitted := total - len(listed):
        message = f"{omitted} more clusters are not shown. Run: eip-arbiter list"
        page.append(element("p", message, class_="dim"))
    return page


def _render_failed_zones(fleet: FleetHealth) -> Iterator[Element]:
    """Render a banner for each Availability Zone in which several nodes are unreachable."""
    states = filter(None, (cluster.state for cluster in fleet.clusters))
    totals = Counter(node.zone for state in states for node in state.verified_nodes.values())
    for zone, count in fleet.unreachable_by_zone.items():
        if count > 1:
            fact = element("b", f"{count} of {totals[zone]} nodes in {zone} are unreachable.")
            text = element("p", fact, " Check AWS Health for an outage of this Availability Zone.")
            yield element("div", element("div", text, class_="body"), class_="problem warn")


def _render_cluster_table(
    clusters: Sequence[ClusterHealth], caption: str, buttons: Buttons, last_run_ms: int
) -> Element:
    """Render an overview table of the given clusters. The caption is only for screen readers."""
    headers = [
        element("th", title, scope="col", style=f"width:{width}")
        for title, width in OVERVIEW_COLUMNS.items()
    ]
    rows = [row for each in clusters for row in _render_cluster_rows(each, buttons, last_run_ms)]
    hidden_caption = element("caption", caption, class_="sr-only")
    return render_table(headers, rows, hidden_caption, class_="responsive fixed")


def _render_cluster_rows(
    cluster: ClusterHealth, buttons: Buttons, last_run_ms: int
) -> list[Element]:
    """Render a cluster's rows in the overview table, one for each address.

    Only the first row shows the cluster's state, name, timeline and worst problem. A cluster
    without an address still gets that row.
    """
    severity_cell = element("td", render_severity(cluster.severity))
    name_cell = element(
        "th", buttons.render_link(cluster.cluster_id, cluster.cluster_id), scope="row"
    )
    # Problems that are caused by another problem are neither shown nor counted.
    messages = [problem.full_message for problem in cluster.problems if not problem.cause]
    summary = messages[:1]
    if len(messages) > 1:
        summary.append(element("span", f" And {len(messages) - 1} more.", class_="dim nowrap"))
    blank = element("td")
    # A cluster without an address gets four blank cells in place of the address columns.
    address_cells = [_render_address_cells(cluster, ip) for ip in cluster.addresses] or [
        [blank] * 4
    ]
    return [
        element(
            "tr",
            severity_cell,
            name_cell,
            *address_cells[0],
            element("td", _render_timeline(cluster, buttons.now_ms, last_run_ms)),
            element("td", *summary, class_="wide"),
        ),
        *(element("tr", blank, blank, *cells, blank, blank) for cells in address_cells[1:]),
    ]


def _render_address_cells(cluster: ClusterHealth, health: AddressHealth) -> list[Element]:
    """Render the "Address", "Active node", "Since" and "Failover" cells for one address."""
    context, address = health.context, health.context.address
    color, failover_label = FAILOVER_LABELS[health.failover]
    since = format_duration(context.now_ms - address.changed_at_ms) if address.changed_at_ms else ""
    if down_since_ms := cluster.get_outage_start(health):
        since = f"down {format_duration(context.now_ms - down_since_ms)}"
    # The resource's name is shown only if it differs from the default name, which is "eip".
    resource_suffix = "" if address.resource == "eip" else f" ({address.resource})"
    active_node = build_node_labels(context.state.verified_nodes.values()).get(address.holder or "")
    return [
        element("td", f"{address.ip}{resource_suffix}"),
        element("td", active_node) if active_node else element("td", "none", class_="bad"),
        element("td", since, class_="nowrap"),
        element("td", failover_label, class_=f"failover {color}"),
    ]


# The page of one cluster


def _render_cluster_page(
    cluster: ClusterHealth,
    buttons: Buttons,
    last_run_ms: int,
    history: Sequence[HistoryEntry],
) -> list[Element]:
    """Render a cluster's problems, diagram, addresses, nodes, last move and history.

    Args:
        cluster: The cluster and its problems.
        buttons: The factory for the page's buttons.
        last_run_ms: The time of the reconciler's last run.
        history: The cluster's recent history entries, newest first.
    """
    contexts = [health.context for health in cluster.addresses]
    actions = []
    # A cluster that has a problem offers to silence that problem instead.
    if contexts and not cluster.problems and not cluster.silenced_until_ms:
        silence = {"action": "silence", "minutes": 120}
        actions.append(buttons.render_action(cluster.cluster_id, silence, cluster.message))
    header = element(
        "div",
        element("h2", cluster.cluster_id),
        render_severity(cluster.severity, is_unconfirmed=cluster.is_unconfirmed),
        element("span", f"as of {format_time(buttons.now_ms)}", class_="dim"),
        buttons.render_link("Refresh", cluster.cluster_id),
        element("span", *actions, class_="end buttons"),
        class_="header",
    )
    root_causes = [problem for problem in cluster.problems if not problem.cause]
    problems = [_render_problem(problem, cluster, buttons) for problem in root_causes]
    problems = problems or [element("p", cluster.message, class_="summary")]
    if not contexts:  # The cluster has no address, or its state could not be read.
        return [header, *problems]
    verified_nodes = contexts[0].state.verified_nodes.values()
    nodes = sorted(verified_nodes, key=lambda node: (node.name, node.instance_id))
    diagram = render_diagram(cluster, nodes)
    boxes = [_render_box("Nodes and addresses", diagram, is_wide=len(nodes) > MAX_HALF_WIDTH_NODES)]
    boxes += [_render_address_box(cluster, health, buttons) for health in cluster.addresses]
    page = [header, *problems, element("div", *boxes, class_="columns")]
    keys = (element("b", text, class_=f"state {css}") for css, text, _ in TIMELINE_STYLES.values())
    axis = element(
        "p", element("span", "24 h ago"), element("span", *keys), "now", class_="axis dim nowrap"
    )
    timeline = _render_timeline(cluster, buttons.now_ms, last_run_ms)
    page.append(_render_box("Last 24 hours", timeline, axis))
    node_headers = [element("th", title, scope="col") for title in NODE_COLUMNS]
    node_rows = [_render_node_row(cluster, node) for node in nodes]
    node_table = render_table(node_headers, node_rows, class_="responsive")
    page.append(_render_box("Nodes", node_table, element("p", cluster.fallback.message)))
    if last_move := _render_last_move(history, contexts):
        page.append(_render_box("Last move", *last_move))
    return [*page, _render_history(history, HISTORY_ENTRIES_SHOWN, buttons)]


def _render_box(title: str, *content: Element, is_wide: bool = False) -> Element:
    """Render a bordered section with a title. A wide box uses the page's full width."""
    classes = "box full-width" if is_wide else "box"
    return element("section", element("h3", title), *content, class_=classes)


def _render_problem(problem: Problem, cluster: ClusterHealth, buttons: Buttons) -> Element:
    """Render a problem with its details, the problems it causes, a command to run, and buttons."""
    now_ms, timing = buttons.now_ms, ""
    # A `since_ms` of 0 or of the current time means that the start of the problem is unknown.
    if 0 < problem.since_ms < now_ms:
        timing += f" Started {format_duration(now_ms - problem.since_ms)} ago."
    if problem.silenced_until_ms:
        timing += f" Silenced until {format_deadline(problem.silenced_until_ms, now_ms)}."
    # The effects are the problems that this problem causes. They are omitted for a critical
    # problem, because the details of an outage already describe every node.
    effects = [
        element("p", other.full_message, class_="effect")
        for other in cluster.problems
        if other.cause == problem.key and problem.severity != CRITICAL
    ]
    headline = element("p", element("b", problem.message), element("span", timing, class_="dim"))
    command = element("p", element("code", problem.command))
    body = element("div", headline, element("p", problem.details), *effects, command, class_="body")
    color = SEVERITY_CLASSES[problem.severity]
    actions = buttons.render_for_problem(problem)
    return element("div", body, *actions, class_=f"problem {color}")


def _render_address_box(cluster: ClusterHealth, health: AddressHealth, buttons: Buttons) -> Element:
    """Render an address's location, failover readiness and switchover buttons."""
    context, address = health.context, health.context.address
    labels = build_node_labels(context.state.verified_nodes.values())
    failover_color, failover_label = FAILOVER_LABELS[health.failover]
    serving_color, serving_label = SERVING_LABELS[health.serving]
    duration = format_duration(context.now_ms - address.changed_at_ms)
    since = f", last changed {duration} ago" if address.holder else ""
    # `node_reasons` lists the nodes that cannot take over, so only other nodes get a button.
    switchover_buttons = [
        buttons.render_switchover(context, node, labels[node.instance_id], cluster.message)
        for node in readiness.list_standby_nodes(context)
        if node.instance_id not in health.readiness.node_reasons
    ]
    status = "is being moved to" if context.is_moving else "is on"
    if context.move_blocked_by:
        status = "is waiting to be moved to"
    return _render_box(
        f"{address.ip} {status} {labels.get(address.holder or '', 'no node')}",
        element("p", f"Resource {address.resource}{since}.", class_="dim"),
        element("p", f"Service: {serving_label}", class_=f"state {serving_color}"),
        element("p", f"Failover: {failover_label}", class_=f"state {failover_color}"),
        element("div", *switchover_buttons, class_="actions"),
    )


def _render_node_row(cluster: ClusterHealth, node: Node) -> Element:
    """Render a node's name, role, zone, agent version, service, report time and Pacemaker state."""
    # Reachability does not depend on the address, so the context of any address will do.
    context, report = cluster.addresses[0].context, node.report
    # The last report of an unreachable node is outdated, so its Pacemaker state is not shown.
    is_reachable = not readiness.unreachable_reason(context, node)
    pacemaker = report.pacemaker_state if report and is_reachable else "unknown"
    report_age = format_age(context.now_ms - report.sent_at_ms) if report else "never"
    return element(
        "tr",
        element("th", node.name, " ", element("span", node.instance_id, class_="id"), scope="row"),
        element("td", cluster.describe_role(node)),
        element("td", node.zone or "unknown"),
        element("td", (report.agent_version if report else "") or "unknown"),
        element("td", cluster.describe_service_on(node)),
        element("td", report_age, class_="last-report"),
        element("td", pacemaker, class_="pacemaker" if pacemaker == "online" else "pacemaker bad"),
    )


def _render_timeline(cluster: ClusterHealth, now_ms: int, last_run_ms: int) -> Element:
    """Render the last 24 hours as an SVG bar. Each period has a tooltip with its state and time."""
    bars, left = [], 0.0
    for state, since_ms, count in cluster.build_timeline(now_ms, last_run_ms).list_periods(now_ms):
        (color, label, top), width = TIMELINE_STYLES[state], 100 * count / TIMELINE_SLOTS
        until = format_time(min(now_ms, since_ms + count * TIMELINE_SLOT_MS), "%H:%M UTC")
        title = element("title", f"{format_time(since_ms, '%H:%M')} to {until}: {label}")
        box = {"x": f"{left:.4g}%", "y": top, "width": f"{width:.4g}%", "height": "20"}
        bars.append(element("rect", title, class_=color, **box))
        left += width
    return element("svg", *bars, class_="day")


def _render_history(history: Sequence[HistoryEntry], count: int, buttons: Buttons) -> Element:
    """Render the first `count` entries with their age and time, and a link to any others."""
    items = []
    for entry in history[:count]:
        details = [format_age(buttons.now_ms - entry.at_ms), format_time(entry.at_ms)]
        footer = element("div", ", ".join(details), class_="dim")
        items.append(element("li", entry.message, footer))
    if len(history) > count:
        page_id = f"{history[count].cluster_id}/{history[count].position}"
        items.append(element("li", buttons.render_link("Older entries →", page_id)))
    content = element("ul", *items) if items else element("p", "No history yet.")
    return _render_box("History", content)


# The cluster diagram


def render_diagram(cluster: ClusterHealth, nodes: Sequence[Node]) -> Element:
    """Render an SVG diagram of the nodes, their addresses and the connections between them.

    The nodes are boxes in a row, in the given order. Each address is a badge above the node that
    has it, and a line between adjacent boxes shows whether those nodes can reach each other. The
    SVG uses no scripts, and its title gives the same information as text for screen readers.

    The cluster must have at least one address.
    """
    labels = build_node_labels(nodes)
    addresses_per_node = [cluster.list_addresses_on(node) for node in nodes]
    # All coordinates are in pixels, and the diagram has a margin of 2 on each side. The boxes start
    # below the tallest stack of badges.
    top = 2 + BADGE_PITCH_PX * max(map(len, addresses_per_node), default=0)
    node_pitch = NODE_WIDTH_PX + NODE_GAP_PX
    shapes, alt_text = [], []
    for index, node in enumerate(nodes):
        ips = [health.context.address.ip for health in addresses_per_node[index]]
        left = 2 + index * node_pitch
        zone, color = node.zone, _get_node_color(cluster, node)
        role = cluster.describe_role(node)
        shapes += [
            # The box has a corner radius of 6. Its three lines of text are indented by 10, and
            # their baselines are 25, 47 and 69 below the top of the box.
            _draw_rectangle(left, top, NODE_HEIGHT_PX, 6, f"node {color}"),
            _draw_text(labels[node.instance_id], left + 10, top + 25, "name"),
            _draw_text(role, left + 10, top + 47, f"text-{color}"),
            _draw_text(zone or "zone unknown", left + 10, top + 69, "text-dim"),
        ]
        # The badges are stacked upward from the box. Each has round ends and centered text.
        for position, ip in enumerate(ips, 1):
            y = top - BADGE_PITCH_PX * position
            shapes.append(_draw_rectangle(left, y, BADGE_HEIGHT_PX, BADGE_HEIGHT_PX // 2, "badge"))
            shapes.append(_draw_text(ip, left + NODE_WIDTH_PX // 2, y + 19, "badge-text"))
        zone_phrase = f" in {zone}" if zone else ""
        ip_phrase = f", and has {join_names(ips)}" if ips else ""
        alt_text.append(f"{node.name}{zone_phrase}: {role}{ip_phrase}.")
    for index, (left_node, right_node) in enumerate(pairwise(nodes), 1):
        status = _get_link_status(cluster.addresses[0].context, left_node, right_node)
        end_x, y = 2 + index * node_pitch, top + NODE_HEIGHT_PX // 2
        # The SVG path "M x y H end_x" is a horizontal line, here across the gap between the boxes.
        shapes.append(element("path", class_=status, d=f"M{end_x - NODE_GAP_PX} {y}H{end_x}"))
        if status == "partitioned":
            # The offsets center the cross just above the line.
            shapes.append(_draw_text("✕", end_x - NODE_GAP_PX // 2 - 5, y - 6, "text-bad"))
        alt_text.append(f"{left_node.name} and {right_node.name} {_LINK_DESCRIPTIONS[status]}.")
    # The width includes both margins. No gap follows the last box.
    width = 4 + max(len(nodes), 1) * node_pitch - NODE_GAP_PX
    size = {"viewBox": f"0 0 {width} {top + NODE_HEIGHT_PX + 2}"}
    # The browser scales the diagram to the available width, which would make the diagram of a small
    # cluster too large. The enlargement is therefore limited to 10%.
    size["style"] = f"max-width:{width * 11 // 10}px"
    return element("svg", element("title", " ".join(alt_text)), *shapes, role="img", **size)


def _get_node_color(cluster: ClusterHealth, node: Node) -> str:
    """Return the CSS color class for a node's box in the diagram.

    The color shows the worst severity among the node's problems and the addresses on the node. An
    address counts as critical during an outage and as healthy (None) while it is served. In all
    other cases, the node gets the neutral color of the INFO severity.
    """
    problems = [problem for problem in cluster.problems if problem.subject == node.instance_id]
    severities = [
        CRITICAL if health.outage else (None if health.serving == "yes" else INFO)
        for health in cluster.list_addresses_on(node)
    ]
    severities += [problem.severity for problem in problems]
    # The keys of SEVERITY_CLASSES are ordered worst first.
    return SEVERITY_CLASSES[min(severities or [INFO], key=list(SEVERITY_CLASSES).index)]


def _get_link_status(context: RuleContext, first: Node, second: Node) -> str:
    """Return whether two nodes can reach each other, according to their current reports.

    The result is "partitioned" if either node reports that it has lost contact with the other. In
    that case, the other node is missing from the report's `members` or is listed in its `suspects`.
    Otherwise, the result is "connected" if both nodes are reporting, and "unknown" if at least one
    node is not reporting.
    """
    status = "connected"
    for node, peer in ((first, second), (second, first)):
        if not node.report or readiness.unreachable_reason(context, node):
            status = "unknown"
        elif peer.name not in node.report.members or peer.name in node.report.suspects:
            return "partitioned"
    return status


def _draw_rectangle(x: int, y: int, height: int, corner_radius: int, class_: str) -> Element:
    """Draw a rounded SVG rectangle that is as wide as a node's box. Arguments are in pixels."""
    size = {"width": str(NODE_WIDTH_PX), "height": str(height), "rx": str(corner_radius)}
    return element("rect", class_=class_, x=str(x), y=str(y), **size)


def _draw_text(text: str, x: int, y: int, class_: str) -> Element:
    """Draw SVG text, truncated to fit in a node's box. The node table shows the full text."""
    if len(text) > MAX_DIAGRAM_TEXT_CHARS:
        text = f"{text[: MAX_DIAGRAM_TEXT_CHARS - 1]}…"
    return element("text", text, x=str(x), y=str(y), class_=class_)


# The timeline of the last move


def _render_last_move(
    history: Sequence[HistoryEntry], contexts: Sequence[RuleContext]
) -> list[Element]:
    """Render the reason for the cluster's most recent move and a timeline of its stages.

    The first stage shows its time, and each later stage shows the delay since the previous stage.
    The result is empty if `history` has no grant, or if the address of the newest grant no longer
    exists.

    `history` is ordered newest first. `contexts` has one item for each address of the cluster.
    """
    grant = next((entry for entry in history if entry.kind == "grant"), None)
    contexts_by_resource = {context.address.resource: context for context in contexts}
    if grant is None or grant.resource not in contexts_by_resource:
        return []
    stages = _find_move_stages(grant, history, contexts_by_resource[grant.resource])
    # `previous_ms` is 0 until the first stage has been added.
    items, previous_ms = [], 0
    for at_ms, label in sorted(stages, key=lambda stage: stage[0]):
        # Only events after the grant or shortly before it are considered part of this move.
        if at_ms > grant.at_ms - MAX_MOVE_LEAD_TIME_MS:
            time_label = (
                f"+{(at_ms - previous_ms) / 1000:.2f} s" if previous_ms else format_time(at_ms)
            )
            items.append(element("li", element("div", time_label, class_="dim"), label))
            previous_ms = at_ms
    reason = element("p", f"Reason: {grant.facts.reason}.")
    return [reason, element("ol", *items, class_="timeline")]


def _find_move_stages(
    grant: HistoryEntry, history: Sequence[HistoryEntry], context: RuleContext
) -> Iterator[tuple[int, str]]:
    """Yield a (time in milliseconds, label) pair for each stage of a move, in no fixed order.

    The stages before the grant come from the history and from `grant.evidence`, which holds the
    node reports that the arbiter had when it made the grant. The later stages come from the
    cluster's current state.
    """
    address, holder = context.address, context.holder
    # A grant increases the term by one. If an operator requested this move, the history therefore
    # has the request under the previous term.
    for entry in history:
        is_previous_term = entry.resource == grant.resource and entry.term == grant.term - 1
        if is_previous_term and entry.rule in ("failover", "switchover"):
            yield entry.at_ms, f"{entry.rule} requested"
            break
    for instance_id, report in json.loads(grant.evidence or "{}").items():
        if report["resources"].get(grant.resource) in ("starting", "started"):
            # `late_ms` is how long the report was in transit.
            sent_at_ms = report["received_at_ms"] - report["late_ms"]
            if instance_id == address.holder:
                yield sent_at_ms, f"{report['node']} reported the service"
            else:
                yield sent_at_ms, f"last report from {report['node']}"
    if moved_at_ms := grant.facts.fallback_moved_at_ms:
        yield moved_at_ms, f"{grant.facts.node} moved the IP itself"
    yield grant.at_ms, "move adopted" if moved_at_ms else "move approved"
    # The current state describes this move only if no later grant has started a new term.
    if address.term == grant.term and holder and holder.report:
        if not context.is_moving and not moved_at_ms:
            yield address.changed_at_ms, "IP moved in EC2"
        reported = readiness.get_reported_resource(context, holder)
        # `for_ms` is how long the resource had been in its state when the report was sent.
        started_at_ms = holder.report.sent_at_ms - reported.for_ms
        if reported.state == "started":
            yield started_at_ms, f"{address.resource} started on {holder.name}"
