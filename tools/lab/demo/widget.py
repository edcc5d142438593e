"""An emulation of how the CloudWatch console sanitizes a custom widget and handles its links.

The emulation is strict: it removes all markup that the documentation does not clearly allow.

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
    "b", "button", "code", "div", "h2", "h3", "input", "nav", "p", "span", "style", "table",
    "tbody", "td", "th", "thead", "tr",
    ACTION,
})  # fmt: skip
"""A conservative subset of the "most HTML tags" that CloudWatch supports.

The documentation states that CloudWatch removes `iframe`, `use` and all JavaScript.
"""
ATTRIBUTES = frozenset(
    {"action", "class", "endpoint", "name", "role", "scope", "style", "type", "value"}
)
_VOID_ELEMENTS = frozenset({"input"})


@dataclasses.dataclass
class Node:
    """An HTML element, or a text node if `tag` is empty."""

    tag: str
    attributes: dict[str, str] = dataclasses.field(default_factory=dict)
    children: list[Node] = dataclasses.field(default_factory=list)
    text: str = ""

    def __str__(self) -> str:
        if not self.tag:
            return self.text if self.attributes else html.escape(self.text, quote=False)
        inner = "".join(map(str, self.children))
        attributes = "".join(f' {k}="{html.escape(v)}"' for k, v in self.attributes.items())
        return f"<{self.tag}{attributes}>" + (
            "" if self.tag in _VOID_ELEMENTS else f"{inner}</{self.tag}>"
        )

    def walk(self) -> Iterator[Node]:
        """Yield this node and all of its descendants."""
        yield self
        for child in self.children:
            yield from child.walk()

    def get_text(self) -> str:
        """Return the text of this node and all of its descendants."""
        return "".join(node.text for node in self.walk())


class _TreeParser(HTMLParser):
    """Parses a widget's HTML into a tree of nodes."""

    def __init__(self) -> None:
        super().__init__(convert_charrefs=True)
        self.root = Node("div")
        self._open = [self.root]

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        element = Node(tag, {name: value or "" for name, value in attrs})
        self._open[-1].children.append(element)
        if tag not in _VOID_ELEMENTS:
            self._open.append(element)

    def handle_endtag(self, tag: str) -> None:
        if tag in [node.tag for node in self._open[1:]]:
            while self._open.pop().tag != tag:
                pass

    def handle_data(self, data: str) -> None:
        # A browser does not decode entities in a stylesheet, so its text must not be escaped.
        attributes = {"raw": ""} if self._open[-1].tag == "style" else {}
        self._open[-1].children.append(Node("", attributes, text=data))


@dataclasses.dataclass(frozen=True)
class Widget:
    """A sanitized widget. `removed` lists the elements and attributes that were stripped."""

    root: Node
    removed: tuple[str, ...]

    def get_form_fields(self) -> dict[str, str]:
        """Return the form fields, which CloudWatch sends with each call."""
        inputs = (node.attributes for node in self.root.walk() if node.tag == "input")
        return {field["name"]: field.get("value", "") for field in inputs if "name" in field}


def sanitize_widget(markup: str) -> Widget:
    """Parse a function's HTML and remove everything that CloudWatch might not allow."""
    parser = _TreeParser()
    parser.feed(markup)
    parser.close()
    removed: list[str] = []
    first = next(iter(parser.root.children), None)
    if first and first.tag == "style":
        # An HTML parser moves a leading style element to the head, and only the body is displayed.
        parser.root.children.remove(first)
        removed.append("leading style")
    _sanitize_children(parser.root, removed)
    return Widget(parser.root, tuple(removed))


def _sanitize_children(node: Node, removed: list[str]) -> None:
    kept = []
    for child in node.children:
        if child.tag and child.tag not in ELEMENTS:
            removed.append(child.tag)
            continue
        for name, value in list(child.attributes.items()):
            is_allowed = name in ATTRIBUTES or name.startswith("aria-") or not child.tag
            if not is_allowed or value.strip().lower().startswith("javascript:"):
                removed.append(f"{child.tag} {name}")
                del child.attributes[name]
        _sanitize_children(child, removed)
        kept.append(child)
    node.children = kept


def render_with_forms(widget: Widget, widget_arn: str, *, hidden_fields: dict[str, str]) -> str:
    """Render the widget, and turn each action and its preceding element into a form.

    Args:
        widget: The sanitized widget.
        widget_arn: The only function that an action may invoke.
        hidden_fields: Additional fields for every form.

    Raises:
        ValueError: An action invokes another function, or has no element to click.
    """
    root = copy.deepcopy(widget.root)
    for node in list(root.walk()):
        children: list[Node] = []
        for child in node.children:
            if child.tag != ACTION:
                children.append(child)
            elif children and children[-1].tag:
                children[-1] = _build_form(children[-1], child, widget_arn, hidden_fields)
            else:
                excerpt = child.get_text()[:40]
                raise ValueError(f"no element directly precedes the action {excerpt}")
        node.children = children
    return str(root)


def _build_form(
    element: Node, action: Node, widget_arn: str, hidden_fields: dict[str, str]
) -> Node:
    """Build a form that does what CloudWatch does when the element is clicked."""
    endpoint, payload = action.attributes["endpoint"], action.get_text()
    json.loads(payload)
    if endpoint != widget_arn:
        raise ValueError(f"{endpoint} is not the widget's function")
    fields = {**hidden_fields, "call": payload}
    form = Node("form", {"method": "get", "action": "/"})
    buttons = [node for node in element.walk() if node.tag == "button"]
    if not buttons:
        element = Node("button", {}, [element])
    for button in buttons:
        button.attributes["type"] = "submit"
    form.children = [*build_hidden_inputs(fields), element]
    return form


def build_hidden_inputs(fields: dict[str, str]) -> list[Node]:
    """Return a hidden input element for each field."""
    return [Node("input", {"type": "hidden", "name": k, "value": v}) for k, v in fields.items()]
