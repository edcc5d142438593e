"""The HTML page of `make demo ARGS=--serve`, with the dashboard widget and the fault panel."""

from __future__ import annotations

import html
from dataclasses import dataclass
from urllib.parse import urlencode

from tools.lab.demo.fault_panel import FaultPanel
from tools.lab.demo.widget import Widget, build_hidden_inputs, render_with_forms

_TITLE = "EIP Arbiter demo"
_STYLE = """
body{margin:0;padding:12px 16px;font:14px/1.45 system-ui,sans-serif;
background:BACKGROUND;color:TEXT_COLOR}
a{color:inherit}h1,h2{font-size:16px;margin:0 0 6px}p{margin:4px 0}
.top{display:flex;flex-wrap:wrap;gap:4px 16px;margin:0 0 10px}
.top p{margin:0}.end{margin-left:auto}
.columns{display:flex;gap:16px;align-items:flex-start}
#widget{flex:1 1 0;min-width:0}#faults{flex:0 0 190px}
#client{margin:0 0 12px;padding:8px 12px;border:1px solid #8b95a1;border-radius:6px;font-weight:600}
#widget form{display:inline}
#faults form{margin:0 0 6px}#faults h2+p{margin-bottom:10px}#faults hr{border:0;margin:12px 0 0}
#faults button{font:inherit;width:100%;min-height:34px;cursor:pointer;color:inherit;
background:none;border:1px solid #8b95a1;border-radius:6px;padding:5px 10px;text-align:left}
#faults button[aria-pressed=true]{background:#b3261e;border-color:#b3261e;color:#fff}
@media (max-width:860px){.columns{display:block}#faults{margin-top:20px}}
"""
_REFRESH_SCRIPT = """
const refresh = async () => {
  if (document.hidden || document.querySelector(":active:not(html,body,div)")) return;
  const response = await fetch(document.getElementById("widget").dataset.url).catch(() => null);
  if (!response || !response.ok) return;
  const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
  for (const id of ["client", "widget", "faults"]) {
    const before = document.getElementById(id), after = fresh.getElementById(id);
    if (!before || !after) continue;
    const controls = (part) => [...part.querySelectorAll("button")];
    const focused = controls(before).indexOf(document.activeElement);
    before.replaceWith(after);
    if (focused >= 0) controls(after)[focused]?.focus({ preventScroll: true });
  }
};
setInterval(refresh, 2000);
"""


@dataclass(frozen=True, slots=True)
class PageState:
    """The values that every form submits: the CSRF token, the theme and the widget's fields."""

    token: str
    dark: bool = False
    forms: str = "{}"

    @property
    def theme(self) -> str:
        """The theme's name in CloudWatch."""
        return "dark" if self.dark else "light"

    def get_form_fields(self) -> dict[str, str]:
        """Return the state as form fields."""
        return {"token": self.token, "theme": self.theme, "forms": self.forms}


def render_dashboard(
    widget: Widget,
    widget_arn: str,
    state: PageState,
    panel: FaultPanel | None,
    nonce: str,
    *,
    client: str = "",
) -> str:
    """Render the widget, which refreshes every two seconds, next to the fault panel.

    `client` is a line about the demo's client, which is not part of the real dashboard.
    """
    fields = {k: v for k, v in state.get_form_fields().items() if k != "token"}
    refresh_url, other_theme = f"/?{urlencode(fields)}", "light" if state.dark else "dark"
    body = render_with_forms(widget, widget_arn, hidden_fields=state.get_form_fields())
    theme_url = html.escape(f"/?{urlencode({**fields, 'theme': other_theme})}")
    switch = f'<a class="end" href="{theme_url}">Use {other_theme} theme</a>'
    note = f"<p>{_TITLE}: AWS is emulated and Pacemaker is simulated.</p>"
    panel_html = _render_fault_panel(panel, state) if panel else ""
    client_html = f'<p id="client" role="status">{html.escape(client)}</p>' if client else ""
    return _render_document(
        f'<div class="top">{note}{switch}</div>{client_html}<div class="columns">'
        f'<main id="widget" data-url="{html.escape(refresh_url)}">{body}</main>{panel_html}</div>'
        f'<script nonce="{nonce}">{_REFRESH_SCRIPT}</script>',
        state,
        head=f'<noscript><meta http-equiv="refresh" content="5;url={html.escape(refresh_url)}">'
        "</noscript>",
    )


def _render_fault_panel(panel: FaultPanel, state: PageState) -> str:
    """Render the fault switches. The switches of active faults appear pressed."""
    parts = []
    for switch in panel.list_switches():
        is_active = switch.name in panel.active_faults
        label = html.escape(switch.repair_label if is_active else switch.inject_label)
        fields = _render_hidden_inputs({**state.get_form_fields(), "switch": switch.name})
        button = f'<button aria-pressed="{str(is_active).lower()}">{label}</button>'
        separator = "<hr>" if switch.name.startswith("power") else ""
        parts.append(f'{separator}<form method="post" action="/break">{fields}{button}</form>')
    error = f"<p>{html.escape(panel.error)}</p>" if panel.error else ""
    hint = "<p>Power off the active node, and watch the standby node take over.</p>"
    return f'<aside id="faults"><h2>Inject a fault</h2>{hint}{"".join(parts)}{error}</aside>'


def _render_hidden_inputs(fields: dict[str, str]) -> str:
    return "".join(map(str, build_hidden_inputs(fields)))


def _render_document(body: str, state: PageState, head: str = "") -> str:
    background, text_color = ("#0f1b2a", "#e6e9ec") if state.dark else ("#fff", "#16191f")
    style = _STYLE.replace("BACKGROUND", background).replace("TEXT_COLOR", text_color)
    return (
        '<!doctype html><html lang="en"><head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width, initial-scale=1">'
        f"{head}<title>{_TITLE}</title><style>{style}</style></head><body>{body}</body></html>"
    )
