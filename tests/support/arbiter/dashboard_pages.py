"""What `test_pages.py` shares with other tests."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

from eip_contract.history import HistoryEntry

from tests.support.builders import NOW
from tests.support.fake_fleet import (
    ARN,
    FakeFleet,
    build_cluster,
    build_dashboard,
    build_fleet,
)
from tools.lab.demo.widget import ACTION, Node, Widget, sanitize_widget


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


def links(widget: Widget) -> dict[str, dict[str, Any]]:
    """Return the payload of each link, by its label."""
    payloads = [json.loads(node.get_text()) for node in widget.root.walk() if node.tag == ACTION]
    return dict(zip(labels(widget), payloads, strict=True))


def rows(widget: Widget) -> list[list[str]]:
    """Return the text of each cell, for all table rows except the headers."""
    table_rows = (node.children for node in widget.root.walk() if node.tag == "tr")
    return [[" ".join(_texts(cell)) for cell in row] for row in table_rows if row[0].tag == "td"]


ENTRIES = [HistoryEntry("web", 1, "*", 0, NOW - n, "note", f"<{n}>", {}) for n in range(128)]
LONG_HISTORY = build_fleet(build_cluster("web"), lines={"web": ENTRIES})
