"""HTML building blocks for the CloudWatch dashboard widget: elements, tables, links and the frame.

Names and messages on the dashboard come from nodes and operators, so they are untrusted. Pages are
therefore built only with `element`, which escapes every string that is not already an `Element`.
"""

from __future__ import annotations

import html
import json
from collections.abc import Iterable
from pathlib import Path

STYLE = Path(__file__).with_name("style.css").read_text(encoding="utf-8")
"""The stylesheet, which every page embeds."""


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


def render_table(titles: Iterable[str], rows: Iterable[Iterable[str]], class_: str) -> Element:
    """Build a table from its column titles and the content of each row's cells."""
    head = element("tr", *(element("th", title, scope="col") for title in titles))
    body = (element("tr", *(element("td", cell) for cell in row)) for row in rows)
    table = element("table", element("thead", head), element("tbody", *body))
    return element("div", table, class_=f"table {class_}")


def render_link(label: str, page_id: str, widget_arn: str) -> Element:
    """Build a link to a page of a cluster, or to the overview if `page_id` is empty.

    When the user clicks the element that precedes a `cwdb-action`, CloudWatch invokes the function
    `widget_arn`, and replaces the widget's content with the response. That element contains a real
    `button`, which keyboard users can reach. See
    https://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/add_custom_widget_dashboard_interactivity.html
    """
    button = element("span", element("button", label, type="button"))
    payload = json.dumps({"cluster": page_id})
    action = element("cwdb-action", payload, action="call", endpoint=widget_arn)
    return element("span", button, action)


def render_frame(*children: str, dark: bool) -> Element:
    """Wrap a page's content in the widget's root element, with the stylesheet and color theme."""
    classes = "eip dark cwdb-no-default-styles" if dark else "eip cwdb-no-default-styles"
    # The stylesheet contains no untrusted text, so it needs no escaping. It goes inside the root
    # element because CloudWatch sanitizes the HTML, and a sanitizer that parses the HTML as a
    # document would drop a leading <style> element.
    style = Element(f"<style>{STYLE}</style>")
    return element("div", style, *children, class_=classes, role="region", aria_label="Clusters")
