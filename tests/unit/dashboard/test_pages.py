"""Tests for the content, size and HTML sanitization of dashboard pages, using fake clusters."""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.dashboard.components import STYLE
from eip_arbiter.dashboard.pages import (
    MAX_EXPANDED_HEALTHY_CLUSTERS,
    MAX_OVERVIEW_CLUSTERS,
    build_node_labels,
)
from eip_arbiter.decision.models import HistoryEntry, Membership
from eip_arbiter.health.checker import ClusterRecord
from eip_arbiter.ports import StoreError
from eip_contract.report import ResourceState
from eip_contract.service import ServiceInstance, ServiceStatus
from eip_contract.validation import NAME_PATTERN
from hypothesis import given
from hypothesis import strategies as st

from tests.support.builders import N1, N2, N3, NOW, address
from tests.support.fake_fleet import (
    ARN,
    FakeFleet,
    active_node,
    build_cluster,
    build_dashboard,
    build_fleet,
    build_fleet_after_failover,
    build_healthy_clusters,
    build_unhealthy_clusters,
    standby_node,
)
from tools.lab.demo.widget import ACTION, Node, Widget, render_with_forms, sanitize_widget

LAMBDA_RESPONSE_LIMIT_BYTES = 6_291_556
"""The maximum size of a Lambda response. CloudWatch documents no separate limit for a widget.
https://docs.aws.amazon.com/lambda/latest/dg/gettingstarted-limits.html"""
PAGE_BUDGET_BYTES = 512_000
"""The project's own size limit, which keeps an automatically refreshing dashboard fast."""


def page(clusters: FakeFleet, cluster_id: str = "", **context: Any) -> Widget:
    """Render a page as CloudWatch shows it, and check that sanitization removes nothing."""
    event = {"widgetContext": context, **({"cluster": cluster_id} if cluster_id else {})}
    widget = sanitize_widget(build_dashboard(clusters).render(event, f"{ARN}-Dashboard"))
    assert widget.removed == ()
    return widget


def text(widget: Widget) -> str:
    """Return the visible text, without the stylesheet and the actions."""
    return " ".join(_texts(widget.root))


def _texts(node: Node) -> Iterator[str]:
    if node.tag in {"style", ACTION}:
        return
    if node.text.strip():
        yield node.text.strip()
    for child in node.children:
        yield from _texts(child)


def labels(widget: Widget) -> list[str]:
    return [node.get_text() for node in widget.root.walk() if node.tag == "button"]


def actions(widget: Widget) -> dict[str, tuple[dict[str, Any], str]]:
    """Return the request and the confirmation prompt of each button, keyed by its label."""
    action_nodes = [node for node in widget.root.walk() if node.tag == ACTION]
    button_actions = [
        (json.loads(a.get_text()), a.attributes.get("confirmation", "")) for a in action_nodes
    ]
    return dict(zip(labels(widget), button_actions, strict=True))


PAGES = {
    "the fleet": page(build_fleet(*build_unhealthy_clusters(), *build_healthy_clusters(295))),
    "one cluster": page(build_fleet_after_failover()),
    "no cluster": page(build_fleet()),
    **{
        record.cluster_id: page(
            build_fleet(*build_unhealthy_clusters(), *build_healthy_clusters(1)), record.cluster_id
        )
        for record in build_unhealthy_clusters()
    },
}


@pytest.mark.parametrize("name", PAGES)
def test_each_action_directly_follows_its_own_button(name: str) -> None:
    widget = PAGES[name]
    for node in widget.root.walk():
        tags = [child.tag for child in node.children]
        assert tags.count(ACTION) <= 1
        assert ACTION not in tags or tags == ["span", ACTION]
    assert render_with_forms(widget, f"{ARN}-Dashboard", hidden_fields={}).count("<form") == len(
        labels(widget)
    )


def test_overview_starts_with_totals_and_lists_worst_clusters_first() -> None:
    content = text(PAGES["the fleet"])
    assert content.startswith("300 clusters 1 DOWN 2 at risk 2 info 295 ok as of 2026-11-22 13:00")
    order = [label for label in labels(PAGES["the fleet"]) if "-" not in label]
    assert order == ["mail", "payments", "search", "chat", "wiki"]
    assert "n2 is unhealthy: its agent reports “/srv is read-only”" in content
    assert "295 clusters are ok" in content


def test_healthy_clusters_are_collapsed_only_if_there_are_many() -> None:
    def open_states(*records: ClusterRecord) -> list[bool]:
        nodes = page(build_fleet(*records)).root.walk()
        return ["open" in node.attributes for node in nodes if node.tag == "details"]

    assert (
        open_states(
            *build_unhealthy_clusters(), *build_healthy_clusters(MAX_EXPANDED_HEALTHY_CLUSTERS)
        )
        == []
    )
    assert open_states(
        *build_unhealthy_clusters(), *build_healthy_clusters(MAX_EXPANDED_HEALTHY_CLUSTERS + 1)
    ) == [False]
    assert open_states(*build_healthy_clusters(MAX_EXPANDED_HEALTHY_CLUSTERS + 1)) == [True], (
        "the list must be open if it is the only content"
    )


def test_overview_is_small_for_300_clusters_and_below_lambda_limit_for_any_number() -> None:
    def long_named_cluster(number: int) -> ClusterRecord:
        name = f"{number:05d}".rjust(64, "x")
        node = f"{number:03d}.{'n' * 60}"
        unhealthy: dict[str, Any] = {
            "node_name": node,
            "health_failures": ("&" * 48,),
            "members": (node,),
        }
        return build_cluster(name, active_node(**unhealthy), standby_node(**unhealthy))

    def response_bytes(count: int) -> int:
        dashboard = build_dashboard(build_fleet(*map(long_named_cluster, range(count))))
        return len(json.dumps(dashboard.render({}, f"{ARN}-Dashboard")).encode())

    assert response_bytes(300) < PAGE_BUDGET_BYTES
    assert response_bytes(MAX_OVERVIEW_CLUSTERS + 100) < LAMBDA_RESPONSE_LIMIT_BYTES / 4
    assert "100 more clusters are not shown" in text(
        page(build_fleet(*map(long_named_cluster, range(MAX_OVERVIEW_CLUSTERS + 100))))
    )


def test_cluster_with_two_addresses_has_a_row_for_each() -> None:
    record = build_cluster("pair")
    assert record.state is not None
    second = replace(address(), resource="db", ip="203.0.113.99", holder=N2)
    addresses = {**record.state.addresses, "db": second}
    record = replace(record, state=replace(record.state, addresses=addresses))
    overview = page(build_fleet(record, *build_healthy_clusters(1)))
    assert "203.0.113.99 (db)" in text(overview)
    assert labels(overview).count("pair") == 1
    cluster_page = page(build_fleet(record, *build_healthy_clusters(1)), "pair")
    assert "203.0.113.99 is on n2" in text(cluster_page)


def test_single_cluster_is_shown_directly_and_other_cluster_pages_have_back_button() -> None:
    assert "← All clusters" not in labels(PAGES["one cluster"])
    assert PAGES["one cluster"].get_form_fields() == {}
    assert labels(PAGES["mail"])[0] == "← All clusters"


def test_dashboard_refresh_stays_on_open_page() -> None:
    clusters = build_fleet(*build_unhealthy_clusters())
    fields = page(clusters, "mail").get_form_fields()
    assert "DOWN: no node is serving mail" in text(page(clusters, forms={"all": fields}))
    back, _ = actions(page(clusters, "mail"))["← All clusters"]
    html = build_dashboard(clusters).render(
        {**back, "widgetContext": {"forms": {"all": fields}}}, ARN
    )
    assert "5 clusters" in text(sanitize_widget(html))


def test_switchover_button_has_request_and_prompt_for_current_state() -> None:
    buttons = actions(PAGES["one cluster"])
    assert list(buttons) == [
        "Refresh",
        "Silence for 2 hours",
        "Switch over to n1",
    ]
    switchover, prompt = buttons["Switch over to n1"]
    assert switchover == {
        "action": "switchover",
        "cluster": "web",
        "resource": "eip",
        "active_node": "n2",
        "target": N1,
        "request_id": f"dashboard-{NOW // 1000}-{N1}",
        "wait_seconds": 0,
        "by": "a dashboard button",
    }
    assert NAME_PATTERN.match(switchover["request_id"])
    assert prompt.startswith(
        "Switch over to n1? web is ok: nginx and eip run on n2, and a standby node is ready."
    )


def test_failover_request_is_shown_with_a_button_to_cancel_it() -> None:
    chat = PAGES["chat"]
    assert (
        "chat: the service is being moved to n2 at an operator's request. Started 9 s ago."
        in text(chat)
    )
    assert actions(chat)["Cancel the move"][0]["action"] == "cancel"


def test_down_cluster_offers_forced_failover_and_explains_its_effect() -> None:
    buttons = actions(PAGES["mail"])
    assert list(buttons)[1:] == ["Refresh", "Force a failover to n2", "Silence for a day"]
    request, prompt = buttons["Force a failover to n2"]
    assert (request["action"], request["target"], request["force"]) == ("failover", "n2", True)
    assert "clear manual bans, failures and standby mode on n2 and start the service" in prompt
    (command,) = [node.get_text() for node in PAGES["mail"].root.walk() if node.tag == "code"]
    assert command == "eip-agent doctor"


def test_last_move_is_shown_as_timeline() -> None:
    steps = [node.get_text() for node in PAGES["one cluster"].root.walk() if node.tag == "li"]
    assert steps[:5] == [
        "2026-11-22 12:28:56 UTClast report from n1",
        "+3.90 sn2 reported the service",
        "+0.04 smove approved",
        "+0.03 sIP moved in EC2",
        "+0.10 seip started on n2",
    ]


def test_active_node_keeps_its_label_when_clone_has_same_name() -> None:
    record = build_cluster(
        "web", active_node(), standby_node(3, node_name="n1"), membership=Membership((N1,))
    )
    assert "n1" in text(page(build_fleet(record, *build_healthy_clusters(1)))).split()


def diagram_description(clusters: FakeFleet, cluster_id: str = "") -> str:
    nodes = page(clusters, cluster_id).root.walk()
    return next(node.get_text() for node in nodes if node.tag == "title")


def test_diagram_has_text_description() -> None:
    assert diagram_description(build_fleet_after_failover()) == (
        "n1 in eu-central-1a: standby. "
        "n2 in eu-central-1b: active, and has 203.0.113.10. n1 and n2 can reach each other."
    )
    assert diagram_description(build_fleet(*build_unhealthy_clusters()), "payments").endswith(
        "n1 and n2 cannot reach each other."
    )
    assert diagram_description(build_fleet(*build_unhealthy_clusters()), "mail").endswith(
        "n1 and n2 cannot reach each other."
    )


@pytest.mark.parametrize("count", [3, 6])
def test_node_order_in_diagram_does_not_depend_on_active_node(count: int) -> None:
    def node_order(active: int) -> list[str]:
        members = tuple(f"n{n}" for n in range(1, count + 1))
        nodes = [
            (active_node if n == active else standby_node)(n, members=members)
            for n in range(count, 0, -1)
        ]
        widget = page(
            build_fleet(
                build_cluster("web", *nodes, at={"holder": nodes[count - active].instance_id})
            )
        )
        return [
            node.get_text()
            for node in widget.root.walk()
            if node.tag == "text" and "name" in node.attributes["class"]
        ]

    assert node_order(1) == node_order(count) == [f"n{n}" for n in range(1, count + 1)]


def test_node_that_died_while_active_is_not_reported_as_multiple_active() -> None:
    dead_node = active_node(1, ago_ms=13_000)
    new_holder = active_node(2, for_ms=900, suspects={"n1": 8_000}, members=("n2",))
    record = build_cluster(
        "web", dead_node, new_holder, at={"holder": N2, "changed_at_ms": NOW - 1_000}
    )
    content = text(page(build_fleet(record)))
    assert "at the same time" not in content
    assert "n1 has not reported since n2 lost contact with it" in content


def test_store_error_is_shown_with_refresh_button() -> None:
    class FailingStore(FakeFleet):
        def list_cluster_ids(self) -> frozenset[str]:
            raise StoreError("DynamoDB did not respond")

    widget = page(FailingStore({}))
    assert "The state of the clusters cannot be read DynamoDB did not respond" in text(widget)
    assert labels(widget) == ["Refresh"]


@pytest.mark.parametrize("cluster_id", ["nowhere", "<b>", ["web"]])
def test_page_renders_for_unknown_or_invalid_cluster_id(cluster_id: Any) -> None:
    content = text(page(build_fleet(*build_unhealthy_clusters()), cluster_id))
    assert ("of nowhere cannot be read" in content) == (cluster_id == "nowhere")


def test_node_labels_omit_domain_and_are_unique() -> None:
    def labels_for(*names: str) -> list[str]:
        nodes = [standby_node(number, node_name=name) for number, name in enumerate(names, 1)]
        return list(build_node_labels(nodes).values())

    assert labels_for("a.example", "b.example") == ["a", "b"]
    assert labels_for("a.one", "a.two") == ["a.one", "a.two"]
    assert labels_for("10.0.0.1", "20.0.0.2") == ["10.0.0.1", "20.0.0.2"]
    assert labels_for("n1", "n1", "n2") == [N1, N2, "n2"]


ANY_TEXT = st.text(st.characters(exclude_categories=["Cs", "Cc"]), min_size=1, max_size=40)


@given(ANY_TEXT)
def test_text_from_node_or_operator_is_never_rendered_as_markup(untrusted_text: str) -> None:
    def tags(value: str) -> list[str]:
        entry = HistoryEntry("web", 1, "eip", 7, NOW - 5_000, "update", value, "", value)
        nodes = (
            active_node(health_failures=(value,)),
            standby_node(health_failures=(value,)),
        )
        record = build_cluster("web", *nodes)
        widget = page(build_fleet(record, lines={"web": (entry,)}))
        assert value.strip() in text(widget)
        return [node.tag for node in widget.root.walk() if node.tag]

    assert tags(untrusted_text) == tags("plain")


def palette(theme: str) -> dict[str, str]:
    (block,) = re.findall(rf"(?:^|}})\.{re.escape(theme)}{{(--[^}}]*)", STYLE)
    return dict(re.findall(r"--([\w-]+):(#[0-9a-f]{6})", block))


def luminance(color: str) -> float:
    """Return the luminance as defined in https://www.w3.org/TR/WCAG21/#dfn-relative-luminance."""
    channels = [int(color[i : i + 2], 16) / 255 for i in (1, 3, 5)]
    linear = [c / 12.92 if c <= 0.04045 else ((c + 0.055) / 1.055) ** 2.4 for c in channels]
    return sum(
        weight * channel for weight, channel in zip((0.2126, 0.7152, 0.0722), linear, strict=True)
    )


COLOR_PAIRS = [
    (foreground, background)
    for foreground in ("text", "dim", "good", "warn", "bad", "accent")
    for background in ("background", "surface")
]


@pytest.mark.parametrize(
    ("theme", "pair"),
    list(itertools.product(("eip", "eip.dark"), [*COLOR_PAIRS, ("on-accent", "accent")])),
)
def test_colors_have_sufficient_contrast_in_both_themes(theme: str, pair: tuple[str, str]) -> None:
    darker, lighter = sorted(luminance(palette(theme)[name]) for name in pair)
    assert (lighter + 0.05) / (darker + 0.05) >= 4.5


def test_diagram_shows_each_of_three_availability_zones() -> None:
    members = ("n1", "n2", "n3")
    nodes = [
        active_node(1, members=members),
        standby_node(2, members=members),
        standby_node(3, members=members),
    ]
    widget = page(build_fleet(build_cluster("web", *nodes)))
    texts = [node.get_text() for node in widget.root.walk() if node.tag == "text"]
    assert [label for label in texts if label.startswith("eu-")] == [
        "eu-central-1a",
        "eu-central-1b",
        "eu-central-1c",
    ]
    assert N3 in text(widget)


def test_history_links_lead_to_the_oldest_entry_and_pages_survive_a_refresh() -> None:
    entries = [HistoryEntry("web", 1, "*", 0, NOW - n, "note", f"<{n}>", "") for n in range(128)]
    clusters = build_fleet(build_cluster("web"), lines={"web": entries})
    pages = [page(clusters)]
    while link := actions(pages[-1]).get("Older entries →"):
        pages.append(page(clusters, link[0]["cluster"]))
    assert re.findall(r"<\d+>", " ".join(map(text, pages))) == [e.message for e in entries]
    (field,) = (node.attributes for node in pages[-1].root.walk() if node.tag == "input")
    assert text(page(clusters, forms={"all": {field["name"]: field["value"]}})) == text(pages[-1])


def reporting(state: str, **fields: Any) -> dict[str, Any]:
    return {"resources": {"eip": ResourceState(state, 60_000, **fields)}}


@pytest.mark.parametrize(
    ("first", "second", "roles"),
    [
        ({}, {}, ("active", "standby")),
        ({}, {"ago_ms": 200_000}, ("active", "not reporting")),
        ({}, {"pacemaker_state": "standby"}, ("active", "standby mode")),
        ({}, {"could_run": False}, ("active", "not ready")),
        ({}, {"state": "started"}, ("active", "running without IP")),
        (reporting("stopped"), reporting("starting"), ("not serving", "starting: eip")),
        (
            reporting(
                "started", service=ServiceStatus((ServiceInstance("n1", "failed", "nginx"),))
            ),
            reporting("stopped", could_run=False, failed_resource="db"),
            ("failed: nginx", "failed: db"),
        ),
    ],
)
def test_node_table_shows_role_zone_and_agent_version(
    first: dict[str, Any], second: dict[str, Any], roles: tuple[str, str]
) -> None:
    record = build_cluster("web", active_node(**first), standby_node(**second))
    content = text(page(build_fleet(record)))
    assert f"{N1} {roles[0]} eu-central-1a 0.5.0" in content
    assert f"{N2} {roles[1]} eu-central-1b 0.5.0" in content


def test_overview_shows_the_age_of_an_outage_instead_of_the_association() -> None:
    assert re.search(r"DOWN mail \S+ n1 down 2 min ", text(PAGES["the fleet"]))


@pytest.mark.parametrize("cluster_id", ["", "api-01"])
def test_timeline_has_no_data_since_the_reconciler_stopped(cluster_id: str) -> None:
    clusters = build_fleet(*build_healthy_clusters(2), last_run_ms=NOW - 7_200_000)
    content = text(page(clusters, cluster_id))
    assert "13:20 to 11:00 UTC: ok 11:00 to 13:00 UTC: no data" in content


def test_overview_names_a_zone_only_if_several_of_its_nodes_are_unreachable() -> None:
    failed = [build_cluster(name, active_node(), standby_node(ago_ms=90_000)) for name in "ab"]
    fleet = build_fleet(*failed, *build_healthy_clusters(1))
    assert "2 of 3 nodes in eu-central-1b are unreachable" in text(page(fleet))
    assert "nodes in eu-central" not in text(PAGES["the fleet"])


def test_healthy_page_names_the_service_and_offers_a_silence() -> None:
    widget = PAGES["one cluster"]
    assert "nginx and eip run on n2" in text(widget)
    assert "Service: serving" in text(widget)
    assert "R070" not in text(widget)
    request, _ = actions(widget)["Silence for 2 hours"]
    assert (request["action"], request["minutes"], "problem" in request) == ("silence", 120, False)


def test_service_of_nodes_that_stopped_reporting_is_unknown() -> None:
    cluster = build_cluster("web", active_node(ago_ms=200_000), standby_node(ago_ms=200_000))
    content = text(page(build_fleet(cluster)))
    assert content.startswith("web DOWN (unconfirmed) ")
    assert "Service: unknown" in content
    assert "running:" not in content
