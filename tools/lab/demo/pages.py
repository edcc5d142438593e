"""The pages of `make demo ARGS=--serve`: the widget, beside it what can be broken, and two more.

Those are the question and the answer that CloudWatch shows in a window. Nothing is served here.
"""

from __future__ import annotations

import html
import json
from dataclasses import asdict, dataclass
from typing import Any
from urllib.parse import urlencode

from tools.lab.demo.fault_panel import FaultPanel
from tools.lab.demo.widget import Action, Widget, hidden, render_with_forms

_TITLE = "EIP Arbiter, on this machine"
_STYLE = """
body{margin:0;padding:12px 16px;font:14px/1.45 system-ui,sans-serif;background:BACK;color:INK}
a{color:inherit}h1,h2{font-size:16px;margin:0 0 6px}p{margin:4px 0}
.top{display:flex;flex-wrap:wrap;gap:4px 16px;margin:0 0 10px}
.top p{margin:0}.end{margin-left:auto}
.both{display:flex;gap:16px;align-items:flex-start}
#widget{flex:1 1 0;min-width:0}#play{flex:0 0 190px}
#widget form{display:inline}
#play form{margin:0 0 6px}#play h2+p{margin-bottom:10px}#play hr{border:0;margin:12px 0 0}
#play button,.choice button{font:inherit;width:100%;min-height:34px;cursor:pointer;color:inherit;
background:none;border:1px solid #8b95a1;border-radius:6px;padding:5px 10px;text-align:left}
#play button[aria-pressed=true]{background:#b3261e;border-color:#b3261e;color:#fff}
.choice{display:flex;gap:10px;max-width:420px;margin:14px 0}.choice form{flex:1}
.choice button{min-height:44px;text-align:center;font-weight:600}
main.asks{max-width:640px}main.asks h1{font-size:19px}
pre{white-space:pre-wrap;overflow-wrap:anywhere}
@media (max-width:860px){.both{display:block}#play{margin-top:20px}}
"""
_RENEW = """
const again = async () => {
  if (document.hidden || document.querySelector(":active:not(html,body,div)")) return;
  const answer = await fetch(document.getElementById("widget").dataset.again).catch(() => null);
  if (!answer || !answer.ok) return;
  const fresh = new DOMParser().parseFromString(await answer.text(), "text/html");
  for (const id of ["widget", "play"]) {
    const before = document.getElementById(id), after = fresh.getElementById(id);
    if (!before || !after) continue;
    const reach = (part) => [...part.querySelectorAll("button,summary")];
    const focused = reach(before).indexOf(document.activeElement);
    const open = [...before.querySelectorAll("details")].map((each) => each.open);
    before.replaceWith(after);
    after.querySelectorAll("details").forEach((each, at) => { each.open = open[at] ?? each.open; });
    if (focused >= 0) reach(after)[focused]?.focus({ preventScroll: true });
  }
};
setInterval(again, 2000);
"""


@dataclass(frozen=True, slots=True)
class PageState:
    """What every form of a page sends along: the page's token, its theme, the widget's fields."""

    token: str
    dark: bool = False
    forms: str = "{}"

    @property
    def theme(self) -> str:
        """As CloudWatch names it."""
        return "dark" if self.dark else "light"

    def fields(self) -> dict[str, str]:
        """The same as hidden fields."""
        return {"token": self.token, "theme": self.theme, "forms": self.forms}


def render_dashboard(
    widget: Widget, widget_arn: str, visit: PageState, playground: FaultPanel | None, nonce: str
) -> str:
    """The widget, renewed every two seconds, and beside it what a visitor can break."""
    fields = {k: v for k, v in visit.fields().items() if k != "token"}
    again, other = f"/?{urlencode(fields)}", "light" if visit.dark else "dark"
    body = render_with_forms(widget, widget_arn, hidden_fields=visit.fields())
    elsewhere = html.escape(f"/?{urlencode({**fields, 'theme': other})}")
    switch = f'<a class="end" href="{elsewhere}">{other} theme</a>'
    note = f"<p>{_TITLE}: AWS is emulated, and Pacemaker is SIMULATED.</p>"
    play = _play(playground, visit) if playground else ""
    return _frame(
        f'<div class="top">{note}{switch}</div><div class="both">'
        f'<main id="widget" data-again="{html.escape(again)}">{body}</main>{play}</div>'
        f'<script nonce="{nonce}">{_RENEW}</script>',
        visit,
        head=f'<noscript><meta http-equiv="refresh" content="5;url={html.escape(again)}">'
        "</noscript>",
    )


def _play(playground: FaultPanel, visit: PageState) -> str:
    """The switches; those that are off are pressed."""
    parts = []
    for switch in playground.switches():
        is_off = switch.name in playground.broken
        label = html.escape(switch.repairs if is_off else switch.breaks)
        fields = _hidden({**visit.fields(), "switch": switch.name})
        button = f'<button aria-pressed="{str(is_off).lower()}">{label}</button>'
        rule = "<hr>" if switch.name.startswith("power") else ""
        parts.append(f'{rule}<form method="post" action="/break">{fields}{button}</form>')
    trouble = f"<p>{html.escape(playground.trouble)}</p>" if playground.trouble else ""
    hint = "<p>Power off the active node, and the other one takes over in some seconds.</p>"
    return f'<aside id="play"><h2>Break something</h2>{hint}{"".join(parts)}{trouble}</aside>'


def render_confirmation(action: Action, visit: PageState) -> str:
    """Asks before a call, as the console does; what changes nothing comes first."""
    ask, mark, more = (action.confirmation or "Call the function?").partition("?")
    fields = _hidden({**visit.fields(), **asdict(action)})
    yes = f'<form method="post" action="/call">{fields}<button>Yes</button></form>'
    asked = f"<h1>{html.escape(ask + mark)}</h1><p>{html.escape(more.strip())}</p>"
    choice = f'<div class="choice">{_back("No", visit)}{yes}</div>'
    return _frame(f'<main class="asks">{asked}{choice}</main>', visit)


def answer(result: Any, visit: PageState) -> str:
    """The answer of the called function: what CloudWatch shows as it is, below its sentence."""
    said = result.get("message") if isinstance(result, dict) else None
    shown = html.escape(json.dumps(result, indent=2))
    heading = f"<h1>{html.escape(str(said or ''))}</h1>"
    back = f'<div class="choice">{_back("Back", visit)}</div>'
    return _frame(f'<main class="asks">{heading}{back}<pre>{shown}</pre></main>', visit)


def _back(label: str, visit: PageState) -> str:
    """A button to the widget as it was."""
    fields = _hidden({"theme": visit.theme, "forms": visit.forms})
    return f'<form method="get" action="/">{fields}<button>{label}</button></form>'


def _hidden(fields: dict[str, str]) -> str:
    return "".join(map(str, hidden(fields)))


def _frame(body: str, visit: PageState, head: str = "") -> str:
    back, ink = ("#0f1b2a", "#e6e9ec") if visit.dark else ("#fff", "#16191f")
    style = _STYLE.replace("BACK", back).replace("INK", ink)
    return (
        '<!doctype html><html lang="en"><head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width, initial-scale=1">'
        f"{head}<title>{_TITLE}</title><style>{style}</style></head><body>{body}</body></html>"
    )
