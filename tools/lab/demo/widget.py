"""A custom widget as CloudWatch's console shows it: cleaned, and with buttons that work.

What the documentation says is imitated, and nothing kinder than that: what is not known to be
allowed is removed. Pure functions over HTML; nothing is served here.

https://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/add_custom_widget_dashboard_security.html
https://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/add_custom_widget_dashboard_interactivity.html
"""

from __future__ import annotations

import copy
import dataclasses
import html
import json
from collections.abc import Iterator
from html.parser import HTMLParser

ACTION = "cwdb-action"
ELEMENTS = frozenset({
    "a", "b", "br", "button", "caption", "code", "details", "div", "h1", "h2", "h3", "input", "li",
    "nav", "ol", "p", "pre", "section", "span", "style", "summary", "table", "tbody", "td", "th",
    "thead", "tr", "ul",
    "svg", "path", "rect", "text", "title",
    ACTION,
})  # fmt: skip
"""The plainest of "most HTML tags", and of SVG. `iframe`, `use` and all that runs JavaScript are
named as removed."""
ATTRIBUTES = frozenset({
    "class", "name", "open", "role", "scope", "style", "type", "value",
    "d", "height", "rx", "text-anchor", "viewbox", "width", "x", "y",
    "action", "confirmation", "display", "endpoint",
})  # fmt: skip
VOID = frozenset({"br", "input"})


@dataclasses.dataclass(frozen=True, slots=True)
class Action:
    """A call that a widget offers: which function, with what, and the question before it."""

    endpoint: str
    payload: str
    confirmation: str


@dataclasses.dataclass
class Node:
    """An element, or a text where `tag` is empty."""

    tag: str
    attributes: dict[str, str] = dataclasses.field(default_factory=dict)
    children: list[Node] = dataclasses.field(default_factory=list)
    text: str = ""

    def __str__(self) -> str:
        if not self.tag:
            return self.text if self.attributes else html.escape(self.text, quote=False)
        inner = "".join(map(str, self.children))
        shown = "".join(f' {k}="{html.escape(v)}"' for k, v in self.attributes.items())
        return f"<{self.tag}{shown}>" + ("" if self.tag in VOID else f"{inner}</{self.tag}>")

    def walk(self) -> Iterator[Node]:
        """This one and all below it."""
        yield self
        for child in self.children:
            yield from child.walk()

    def content(self) -> str:
        """The text of all that is below it."""
        return "".join(node.text for node in self.walk())


class _Reader(HTMLParser):
    """Reads a widget into a tree, as a browser would."""

    def __init__(self) -> None:
        super().__init__(convert_charrefs=True)
        self.root = Node("div")
        self._open = [self.root]

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        made = Node(tag, {name: value or "" for name, value in attrs})
        self._open[-1].children.append(made)
        if tag not in VOID:
            self._open.append(made)

    def handle_endtag(self, tag: str) -> None:
        if tag in [node.tag for node in self._open[1:]]:
            while self._open.pop().tag != tag:
                pass

    def handle_data(self, data: str) -> None:
        # A browser takes a stylesheet as it is written.
        as_written = {"raw": ""} if self._open[-1].tag == "style" else {}
        self._open[-1].children.append(Node("", as_written, text=data))


@dataclasses.dataclass(frozen=True)
class Widget:
    """A widget after the cleaning; `removed` are the elements and attributes that it lost."""

    root: Node
    removed: tuple[str, ...]

    def fields(self) -> dict[str, str]:
        """The form fields, which CloudWatch sends along with each call."""
        found = (node.attributes for node in self.root.walk() if node.tag == "input")
        return {field["name"]: field.get("value", "") for field in found if "name" in field}


def sanitize_widget(markup: str) -> Widget:
    """The widget that is left of a function's answer."""
    reader = _Reader()
    reader.feed(markup)
    reader.close()
    removed: list[str] = []
    first = next(iter(reader.root.children), None)
    if first and first.tag == "style":
        # Whoever parses this as a document finds it in the head, and shows the body.
        reader.root.children.remove(first)
        removed.append("style before all else")
    _clean(reader.root, removed)
    return Widget(reader.root, tuple(removed))


def _clean(node: Node, removed: list[str]) -> None:
    kept = []
    for child in node.children:
        if child.tag and child.tag not in ELEMENTS:
            removed.append(child.tag)
            continue
        for name, value in list(child.attributes.items()):
            known = name in ATTRIBUTES or name.startswith("aria-") or not child.tag
            if not known or value.strip().lower().startswith("javascript:"):
                removed.append(f"{child.tag} {name}")
                del child.attributes[name]
        _clean(child, removed)
        kept.append(child)
    node.children = kept


def render_with_forms(widget: Widget, widget_arn: str, *, hidden_fields: dict[str, str]) -> str:
    """The widget's HTML with a form for each action, around the element right before it.

    Args:
        widget: after the cleaning.
        widget_arn: the function that may replace what the widget shows.
        hidden_fields: hidden fields of every form.
    """
    root = copy.deepcopy(widget.root)
    for node in list(root.walk()):
        children: list[Node] = []
        for child in node.children:
            if child.tag != ACTION:
                children.append(child)
            elif children and children[-1].tag:
                children[-1] = _form(children[-1], child, widget_arn, hidden_fields)
            else:
                widget_has = child.content()[:40]
                raise ValueError(f"no element stands right before the action {widget_has}")
        node.children = children
    return str(root)


def _form(before: Node, action: Node, widget_arn: str, hidden_fields: dict[str, str]) -> Node:
    """What CloudWatch does when the element is clicked, as a form without a script."""
    given, payload = action.attributes, action.content()
    json.loads(payload)
    endpoint = given["endpoint"]
    if given.get("display", "widget") == "widget":
        if endpoint != widget_arn:
            raise ValueError(f"{endpoint} would replace the widget, which it knows nothing of")
        fields = {**hidden_fields, "call": payload}
        form = Node("form", {"method": "get", "action": "/"})
    else:
        asked = Action(endpoint, payload, given.get("confirmation", ""))
        fields = {**hidden_fields, **dataclasses.asdict(asked)}
        form = Node("form", {"method": "post", "action": "/confirm"})
    buttons = [node for node in before.walk() if node.tag == "button"]
    if not buttons:
        before = Node("button", {}, [before])
    for button in buttons:
        button.attributes["type"] = "submit"
    form.children = [*hidden(fields), before]
    return form


def hidden(fields: dict[str, str]) -> list[Node]:
    """Fields that a form sends and does not show."""
    return [Node("input", {"type": "hidden", "name": k, "value": v}) for k, v in fields.items()]
