"""The dashboard's pages from clusters in memory: what they say, what they weigh, what survives."""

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
from eip_arbiter.health.problems import ClusterRecord
from eip_arbiter.ports import StoreError
from eip_contract.validation import NAME_PATTERN
from hypothesis import given, settings
from hypothesis import strategies as st
from support.builders import N1, N2, N3, NOW, address
from support.fake_fleet import (
    ARN,
    Clusters,
    board,
    cluster,
    fleet,
    ill,
    moved,
    runs,
    waits,
    well,
)

from lab.widget_page import ACTION, Node, Widget, cleaned, pressable

LAMBDAS_LIMIT = 6_291_556
"""Bytes of an answer; CloudWatch names no limit of its own for a widget.
https://docs.aws.amazon.com/lambda/latest/dg/gettingstarted-limits.html"""
LIGHT = 512_000
"""What we allow ourselves, so that a dashboard that renews itself stays quick."""


def page(clusters: Clusters, wanted: str = "", **context: Any) -> Widget:
    """A page as CloudWatch shows it; nothing of it may get lost on the way."""
    event = {"widgetContext": context, **({"cluster": wanted} if wanted else {})}
    shown = cleaned(board(clusters).render(event, f"{ARN}-Dashboard"))
    assert shown.removed == ()
    return shown


def text(widget: Widget) -> str:
    """What can be read, without the stylesheet and the actions."""
    return " ".join(_texts(widget.root))


def _texts(node: Node) -> Iterator[str]:
    if node.tag in {"style", ACTION}:
        return
    if node.text.strip():
        yield node.text.strip()
    for child in node.children:
        yield from _texts(child)


def labels(widget: Widget) -> list[str]:
    return [node.content() for node in widget.root.walk() if node.tag == "button"]


def actions(widget: Widget) -> dict[str, tuple[dict[str, Any], str]]:
    """By the button's words: the request, and the question before it."""
    found = [node for node in widget.root.walk() if node.tag == ACTION]
    said = [(json.loads(a.content()), a.attributes.get("confirmation", "")) for a in found]
    return dict(zip(labels(widget), said, strict=True))


PAGES = {
    "the fleet": page(fleet(*ill(), *well(295))),
    "one cluster": page(moved()),
    "no cluster": page(fleet()),
    **{read.cluster_id: page(fleet(*ill(), *well(1)), read.cluster_id) for read in ill()},
}


@pytest.mark.parametrize("name", PAGES)
def test_every_action_stands_right_behind_its_own_button(name: str) -> None:
    shown = PAGES[name]
    for node in shown.root.walk():
        tags = [child.tag for child in node.children]
        assert tags.count(ACTION) <= 1
        assert ACTION not in tags or tags == ["span", ACTION]
    assert pressable(shown, f"{ARN}-Dashboard", further={}).count("<form") == len(labels(shown))


def test_the_fleet_begins_with_its_totals_and_the_worst() -> None:
    said = text(PAGES["the fleet"])
    assert said.startswith("300 clusters 1 DOWN 2 at risk 2 info 295 ok as of 2026-11-22 13:00")
    order = [label for label in labels(PAGES["the fleet"]) if "-" not in label]
    assert order == ["mail", "payments", "search", "chat", "wiki"]
    assert "n2 is unhealthy: its agent reports “/srv is read-only”" in said
    assert "295 clusters are ok" in said


def test_what_is_ok_is_folded_away_only_where_there_is_much_of_it() -> None:
    def folds(*reads: ClusterRecord) -> list[bool]:
        nodes = page(fleet(*reads)).root.walk()
        return ["open" in node.attributes for node in nodes if node.tag == "details"]

    assert folds(*ill(), *well(MAX_EXPANDED_HEALTHY_CLUSTERS)) == []
    assert folds(*ill(), *well(MAX_EXPANDED_HEALTHY_CLUSTERS + 1)) == [False]
    assert folds(*well(MAX_EXPANDED_HEALTHY_CLUSTERS + 1)) == [True], "nothing else is there to see"


def test_300_clusters_with_long_names_are_light_and_any_number_stays_below_the_limit() -> None:
    def long(number: int) -> ClusterRecord:
        name = f"{number:05d}".rjust(64, "x")
        node = f"{number:03d}.{'n' * 60}"
        sick: dict[str, Any] = {"node_name": node, "failing": ("&" * 48,), "members": (node,)}
        return cluster(name, runs(**sick), waits(**sick))

    def weighs(count: int) -> int:
        many = board(fleet(*map(long, range(count))))
        return len(json.dumps(many.render({}, f"{ARN}-Dashboard")).encode())

    assert weighs(300) < LIGHT
    assert weighs(MAX_OVERVIEW_CLUSTERS + 100) < LAMBDAS_LIMIT / 4
    assert "100 more clusters are not shown" in text(
        page(fleet(*map(long, range(MAX_OVERVIEW_CLUSTERS + 100))))
    )


def test_a_cluster_of_two_addresses_has_a_line_for_each() -> None:
    read = cluster("pair")
    assert read.state is not None
    second = replace(address(), resource="db", ip="203.0.113.99", holder=N2)
    both = {**read.state.addresses, "db": second}
    read = replace(read, state=replace(read.state, addresses=both))
    both_lines = page(fleet(read, *well(1)))
    assert "203.0.113.99 (db)" in text(both_lines)
    assert labels(both_lines).count("pair") == 1
    own = page(fleet(read, *well(1)), "pair")
    assert "203.0.113.99 is on n2" in text(own)


def test_the_only_cluster_is_shown_at_once_and_others_have_a_way_back() -> None:
    assert "← All clusters" not in labels(PAGES["one cluster"])
    assert PAGES["one cluster"].fields() == {}
    assert labels(PAGES["mail"])[0] == "← All clusters"


def test_a_refresh_of_the_dashboard_stays_on_the_page_that_is_open() -> None:
    clusters = fleet(*ill())
    fields = page(clusters, "mail").fields()
    assert "DOWN: no node is serving mail" in text(page(clusters, forms={"all": fields}))
    back, _ = actions(page(clusters, "mail"))["← All clusters"]
    html = board(clusters).render({**back, "widgetContext": {"forms": {"all": fields}}}, ARN)
    assert "5 clusters" in text(cleaned(html))


def test_the_question_of_a_switchover_says_what_is_true_now() -> None:
    offered = actions(PAGES["one cluster"])
    assert list(offered) == ["Refresh", "Pause for 1 hour", "Switch over to n1"]
    switchover, question = offered["Switch over to n1"]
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
    assert question.startswith(
        "Switch over to n1? web is ok: the service is running on n2, and a failover would work."
    )


def test_a_move_and_a_pause_are_told_as_such_and_can_be_ended() -> None:
    chat, wiki = PAGES["chat"], PAGES["wiki"]
    assert (
        "chat: the service is being moved to n2 at an operator's request. Started 9 s ago."
        in text(chat)
    )
    assert actions(chat)["Cancel the move"][0]["action"] == "cancel"
    assert "paused until 14:00 UTC. Paused by alice: “kernel update”." in text(wiki)
    assert actions(wiki)["Resume now"][0]["action"] == "resume"
    assert "Pause for 1 hour" not in labels(wiki)


def test_a_cluster_that_is_down_offers_the_cure_and_says_what_that_does() -> None:
    offered = actions(PAGES["mail"])
    assert list(offered)[1:] == ["Refresh", "Force a failover to n2", "Silence for a day"]
    request, question = offered["Force a failover to n2"]
    assert (request["action"], request["target"], request["force"]) == ("failover", "n2", True)
    assert "clear bans, failures and standby mode on n2 and start the service" in question
    (typed,) = [node.content() for node in PAGES["mail"].root.walk() if node.tag == "code"]
    assert typed.startswith("eip-arbiter failover mail --to n2 --force --stack ")


def test_the_last_move_is_told_by_its_stages() -> None:
    steps = [node.content() for node in PAGES["one cluster"].root.walk() if node.tag == "li"]
    assert steps[:5] == [
        "2026-11-22 12:28:56 UTClast report from n1",
        "+3.90 sn2 requested the IP",
        "+0.04 smove approved",
        "+0.03 sIP moved in EC2",
        "+0.10 seip started on n2",
    ]


def test_a_copy_with_the_holders_name_does_not_take_that_name_from_it() -> None:
    read = cluster("web", runs(), waits(3, node_name="n1"), membership=Membership((N1,)))
    assert "n1" in text(page(fleet(read, *well(1)))).split()


def picture(clusters: Clusters, wanted: str = "") -> str:
    nodes = page(clusters, wanted).root.walk()
    return next(node.content() for node in nodes if node.tag == "title")


def test_the_picture_says_in_words_what_it_shows() -> None:
    assert picture(moved()) == (
        "n1 in eu-central-1a: not running eip. "
        "n2 in eu-central-1b: running eip, and has 203.0.113.10. n1 and n2 can reach each other."
    )
    assert picture(fleet(*ill()), "payments").endswith("n1 and n2 cannot reach each other.")
    assert picture(fleet(*ill()), "mail").endswith("n1 and n2 cannot reach each other.")


@pytest.mark.parametrize("count", [3, 6])
def test_nodes_keep_their_places_whoever_is_active(count: int) -> None:
    def places(active: int) -> list[str]:
        members = tuple(f"n{n}" for n in range(1, count + 1))
        nodes = [(runs if n == active else waits)(n, members=members) for n in range(count, 0, -1)]
        shown = page(
            fleet(cluster("web", *nodes, at={"holder": nodes[count - active].instance_id}))
        )
        return [
            node.content()
            for node in shown.root.walk()
            if node.tag == "text" and "name" in node.attributes["class"]
        ]

    assert places(1) == places(count) == [f"n{n}" for n in range(1, count + 1)]


def test_a_node_that_died_as_it_ran_the_service_does_not_count_as_a_second_copy() -> None:
    died = runs(1, ago_ms=13_000)
    took_over = runs(2, for_ms=900, suspects={"n1": 8_000}, members=("n2",))
    read = cluster("web", died, took_over, at={"holder": N2, "changed_at_ms": NOW - 1_000})
    said = text(page(fleet(read)))
    assert "at the same time" not in said
    assert "n1 has not reported since n2 lost contact with it" in said


def test_a_table_that_does_not_answer_is_said_and_can_be_asked_again() -> None:
    class Silent(Clusters):
        def list_cluster_ids(self) -> frozenset[str]:
            raise StoreError("DynamoDB did not answer")

    shown = page(Silent({}))
    assert "The state of the clusters cannot be read DynamoDB did not answer" in text(shown)
    assert labels(shown) == ["Refresh"]


@pytest.mark.parametrize("wanted", ["nowhere", "<b>", ["web"]])
def test_a_cluster_that_there_is_not_is_no_error(wanted: Any) -> None:
    said = text(page(fleet(*ill()), wanted))
    assert ("of nowhere cannot be read" in said) == (wanted == "nowhere")


def test_nodes_go_without_their_domain_and_no_two_share_a_label() -> None:
    def called(*names: str) -> list[str]:
        nodes = [waits(number, node_name=name) for number, name in enumerate(names, 1)]
        return list(build_node_labels(nodes).values())

    assert called("a.example", "b.example") == ["a", "b"]
    assert called("a.one", "a.two") == ["a.one", "a.two"]
    assert called("10.0.0.1", "20.0.0.2") == ["10.0.0.1", "20.0.0.2"]
    assert called("n1", "n1", "n2") == [N1, N2, "n2"]


ANYTHING = st.text(st.characters(exclude_categories=["Cs", "Cc"]), min_size=1, max_size=40)


@given(ANYTHING)
@settings(deadline=None, max_examples=60)
def test_no_text_of_a_node_or_a_person_is_ever_markup(said: str) -> None:
    def tags(told: str) -> list[str]:
        line = HistoryEntry("web", 1, "eip", 7, NOW - 5_000, "update", told, "", told)
        nodes = runs(failing=(told,)), waits(failing=(told,), reason=told)
        read = cluster("web", *nodes, paused_until_ms=NOW + 5_000, paused_by=told)
        shown = page(fleet(read, lines={"web": (line,)}))
        assert told.strip() in text(shown)
        return [node.tag for node in shown.root.walk() if node.tag]

    assert tags(said) == tags("calm")


def palette(theme: str) -> dict[str, str]:
    (block,) = re.findall(rf"(?:^|}})\.{re.escape(theme)}{{(--[^}}]*)", STYLE)
    return dict(re.findall(r"--([\w-]+):(#[0-9a-f]{6})", block))


def luminance(colour: str) -> float:
    """https://www.w3.org/TR/WCAG21/#dfn-relative-luminance."""
    channels = [int(colour[i : i + 2], 16) / 255 for i in (1, 3, 5)]
    linear = [c / 12.92 if c <= 0.04045 else ((c + 0.055) / 1.055) ** 2.4 for c in channels]
    return sum(part * of for part, of in zip((0.2126, 0.7152, 0.0722), linear, strict=True))


INKS = [
    (ink, back)
    for ink in ("text", "dim", "good", "warn", "bad", "accent")
    for back in ("background", "surface")
]


@pytest.mark.parametrize(
    ("theme", "pair"),
    list(itertools.product(("eip", "eip.dark"), [*INKS, ("on-accent", "accent")])),
)
def test_every_colour_can_be_read_in_light_and_dark(theme: str, pair: tuple[str, str]) -> None:
    one, other = sorted(luminance(palette(theme)[name]) for name in pair)
    assert (other + 0.05) / (one + 0.05) >= 4.5


def test_three_zones_are_three_boxes() -> None:
    members = ("n1", "n2", "n3")
    nodes = [runs(1, members=members), waits(2, members=members), waits(3, members=members)]
    shown = page(fleet(cluster("web", *nodes)))
    said = [node.content() for node in shown.root.walk() if node.tag == "text"]
    assert [each for each in said if each.startswith("eu-")] == [
        "eu-central-1a",
        "eu-central-1b",
        "eu-central-1c",
    ]
    assert N3 in text(shown)
