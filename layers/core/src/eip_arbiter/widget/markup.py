"""HTML made of elements, never of text: what is not an element is escaped.

Names and sentences on the page come from nodes and from operators, so no text reaches it as markup.
"""

from __future__ import annotations

import html
from collections.abc import Iterable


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
