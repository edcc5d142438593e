"""The HTML page of `make demo ARGS=--serve`, with the fault panel and the dashboard widget.

`page.js` refreshes the parts by their IDs. If it cannot, it sets `data-stale` on them, and
`page.css` then shows their `if-stale` notice in place of their `live` content.
"""

from __future__ import annotations

import html
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path
from urllib.parse import urlencode

from tools.lab.demo.dashboard import DashboardError
from tools.lab.demo.fault_panel import FaultPanel, Switch
from tools.lab.demo.widget import Widget, build_hidden_inputs, render_with_forms

_TITLE = "EIP Arbiter demo"
_STYLE = Path(__file__).with_name("page.css").read_text(encoding="utf-8")
_SCRIPT = Path(__file__).with_name("page.js").read_text(encoding="utf-8")
_STALE_STATUS = "This page cannot refresh, so the state is unknown. Retrying..."
_STALE_WIDGET = "The dashboard is hidden until it can be refreshed."
_WIDGET_CAPTION = (
    "Below is the dashboard that CloudWatch would show. "
    "It relies on the nodes' reports, so it can lag."
)
_HINT = (
    "Power off the active node, and watch the standby node take over. "
    "If the arbiter is down, the standby node moves the IP itself."
)


@dataclass(frozen=True, slots=True)
class PageState:
    """The values that forms submit: the CSRF token, the theme and the widget's fields."""

    token: str
    dark: bool = False
    forms: str = "{}"

    @property
    def theme(self) -> str:
        """The theme's name in CloudWatch."""
        return "dark" if self.dark else "light"

    def get_view_fields(self) -> dict[str, str]:
        """Return the fields that select what the page shows. They are safe to put in a URL."""
        return {"theme": self.theme, "forms": self.forms}


def render_dashboard(
    widget: Widget | DashboardError,
    widget_arn: str,
    state: PageState,
    panel: FaultPanel | None,
    nonce: str,
    *,
    client: str = "",
) -> str:
    """Render the whole page, with the widget or with the reason why there is none.

    `client` is a line about the demo's client, which is not part of the real dashboard.
    """
    fields = state.get_view_fields()
    refresh_url = html.escape(f"/?{urlencode(fields)}")
    if isinstance(widget, DashboardError):
        body = (
            '<div class="failure"><h2>The dashboard is unavailable</h2>'
            f"<p>{html.escape(str(widget))}</p></div>"
        )
    else:
        body = render_with_forms(widget, widget_arn, hidden_fields=fields)
    other_theme = "light" if state.dark else "dark"
    theme_url = html.escape(f"/?{urlencode({**fields, 'theme': other_theme})}")
    switch = f'<a id="theme" href="{theme_url}">Use {other_theme} theme</a>'
    caption = f'<p class="caption">{_WIDGET_CAPTION}</p>' if panel else ""
    note = f"<p>{_TITLE}: AWS is emulated and Pacemaker is simulated.</p>"
    return _render_document(
        f'<div class="top">{note}{switch}</div>{render_status(state, panel, client)}'
        f"{caption}"
        f'<main id="widget" data-url="{refresh_url}"><p class="if-stale">{_STALE_WIDGET}</p>'
        f'<div class="live">{body}</div></main><script nonce="{nonce}">{_SCRIPT}</script>',
        state,
        head=f'<noscript><meta http-equiv="refresh" content="5;url={refresh_url}"></noscript>',
    )


def render_status(state: PageState, panel: FaultPanel | None, client: str) -> str:
    """Render the parts that need no Lambda function: the client's line and the fault panel."""
    line = (
        f'<div id="client" role="status"><p class="if-stale">{_STALE_STATUS}</p>'
        f'<p class="live">{html.escape(client)}</p></div>'
    )
    return (line if client else "") + (_render_fault_panel(panel, state) if panel else "")


def _render_fault_panel(panel: FaultPanel, state: PageState) -> str:
    """Render the buttons, and below them the texts, whose length must not move a button."""
    switches, groups = list(panel.list_switches()), []
    for _node, group in groupby(switches, lambda switch: switch.node):
        buttons = (
            _render_button(panel, switch, state, injects=injects)
            for switch in group
            for injects in (True, False)
        )
        groups.append(f'<div class="group">{"".join(buttons)}</div>')
    active = "; ".join(each.description for each in switches if each.name in panel.active_faults)
    error = f'<p role="alert"><b>{html.escape(panel.error)}.</b></p>' if panel.error else ""
    return (
        f'<aside id="faults"><h2>Inject a fault</h2><p>{_HINT}</p>'
        f'<div class="groups">{"".join(groups)}</div>'
        f'<div class="live"><p>Faults: {html.escape(active or "none")}.</p>{error}</div></aside>'
    )


def _render_button(panel: FaultPanel, switch: Switch, state: PageState, *, injects: bool) -> str:
    """Render a button that always has the same label and the same effect.

    A button that would change nothing is dimmed with `aria-disabled`, because `disabled` would
    take the focus away.
    """
    is_current = injects == (switch.name in panel.active_faults)
    attributes = ' aria-disabled="true"' if is_current or not panel.is_available(switch) else ""
    attributes += " data-injected" if is_current and injects else ""
    label = html.escape(switch.inject_label if injects else switch.repair_label)
    fields = {
        **state.get_view_fields(),
        "token": state.token,
        "switch": switch.name,
        "set": "inject" if injects else "repair",
    }
    inputs = "".join(map(str, build_hidden_inputs(fields)))
    return (
        f'<form method="post" action="/break">{inputs}<button{attributes}>{label}</button></form>'
    )


def _render_document(body: str, state: PageState, head: str = "") -> str:
    background, text_color = ("#0f1b2a", "#e6e9ec") if state.dark else ("#fff", "#16191f")
    style = _STYLE.replace("BACKGROUND", background).replace("TEXT_COLOR", text_color)
    return (
        '<!doctype html><html lang="en"><head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width, initial-scale=1">'
        f"{head}<title>{_TITLE}</title><style>{style}</style></head><body>{body}</body></html>"
    )
