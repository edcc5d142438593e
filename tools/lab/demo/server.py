"""Serves the dashboard's widget on loopback, from the real function at the embedded AWS."""

from __future__ import annotations

import http.server
import json
import secrets
import threading
from typing import TYPE_CHECKING, Any, Self
from urllib.parse import parse_qs, urlencode, urlsplit

from tools.lab.demo.fault_panel import FaultPanel
from tools.lab.demo.pages import PageState, answer, render_confirmation, render_dashboard
from tools.lab.demo.widget import Action, sanitize_widget
from tools.lab.emulator.server import explain_bind_errors

if TYPE_CHECKING:
    from tools.lab.cluster.protocol import Cluster
    from tools.lab.emulator.cloud import AwsEmulator

_LOOPBACK = "127.0.0.1"
_MOST_BYTES = 20_000


class WidgetServer(http.server.ThreadingHTTPServer):
    """One page for one person of this machine; with a cluster, that person can break it.

    Only loopback may ask, under a loopback name, and an order needs the page's own token: another
    page that is open in the same browser must not press a button here.
    """

    daemon_threads = True

    def __init__(self, aws: AwsEmulator, port: int = 0, cluster: Cluster | None = None) -> None:
        with explain_bind_errors(_LOOPBACK, port):
            super().__init__((_LOOPBACK, port), _Handler)
        self.aws = aws
        self.token = secrets.token_urlsafe()
        self.playground = FaultPanel(cluster) if cluster else None
        self._thread = threading.Thread(target=self.serve_forever, daemon=True)

    @property
    def url(self) -> str:
        """Where the page is."""
        return f"http://{_LOOPBACK}:{self.server_address[1]}/"

    def __enter__(self) -> Self:
        """Looks once, since the reconciler's first minute is still to come, and serves."""
        self.aws.invoke("Reconciler", {})
        self._thread.start()
        return self

    def __exit__(self, *_exc: object) -> None:
        """Stops serving."""
        self.shutdown()
        self.server_close()
        if self.playground:
            self.playground.close()

    def page(self, payload: dict[str, Any], visit: PageState, nonce: str) -> str:
        """The widget as it answers now, to a button of its own or to a refresh."""
        forms = _fields(visit.forms) if self.aws.assumptions.widgets_receive_forms else {}
        context = {"theme": visit.theme, "forms": {"all": forms}, "params": {}}
        markup = self.aws.invoke("Dashboard", {**payload, "widgetContext": context}).result
        widget = sanitize_widget(str(markup))
        visit = PageState(visit.token, visit.dark, json.dumps(widget.fields()))
        arn = self.aws.functions.get("Dashboard").spec.arn
        return render_dashboard(widget, arn, visit, self.playground, nonce)


class _Handler(http.server.BaseHTTPRequestHandler):
    server: WidgetServer

    def log_message(self, *_args: object) -> None:
        """Stays silent: what happens is on the page."""

    def do_GET(self) -> None:
        """The widget."""
        asked = urlsplit(self.path)
        if not self._is_local():
            self._send(403, "only this machine's own page")
        elif asked.path == "/":
            fields = {name: values[0] for name, values in parse_qs(asked.query).items()}
            nonce = secrets.token_urlsafe()
            page = self.server.page(_fields(fields.get("call", "")), self._visit(fields), nonce)
            self._send(200, page, nonce)
        else:
            self._send(404, "no such page")

    def do_POST(self) -> None:
        """The question before an order, the order, and what a visitor breaks."""
        length = min(int(self.headers.get("Content-Length") or 0), _MOST_BYTES)
        sent = parse_qs(self.rfile.read(length).decode("utf-8", "replace"))
        fields = {name: values[0] for name, values in sent.items()}
        visit = self._visit(fields)
        if not self._is_local() or not secrets.compare_digest(
            fields.get("token", ""), self.server.token
        ):
            self._send(403, "not from this page")
            return
        action = Action(
            fields.get("endpoint", ""), fields.get("payload", ""), fields.get("confirmation", "")
        )
        if self.path == "/confirm":
            self._send(200, render_confirmation(action, visit))
        elif self.path == "/call":
            self._send(200, answer(self._call(action), visit))
        elif self.path == "/break" and self.server.playground:
            self.server.playground.press(fields.get("switch", ""))
            self.send_response(303)
            self.send_header(
                "Location", f"/?{urlencode({'theme': visit.theme, 'forms': visit.forms})}"
            )
            self.end_headers()
        else:
            self._send(404, "no such page")

    def _visit(self, fields: dict[str, str]) -> PageState:
        dark = fields.get("theme") == "dark"
        return PageState(self.server.token, dark, json.dumps(_fields(fields.get("forms", ""))))

    def _call(self, action: Action) -> Any:
        return self.server.aws.functions.invoke(action.endpoint, action.payload.encode()).result

    def _is_local(self) -> bool:
        """Whether the browser asked for this machine by name, not for a name that leads here."""
        host = self.headers.get("Host", "").rpartition(":")[0]
        return host in {_LOOPBACK, "localhost"}

    def _send(self, status: int, page: str, nonce: str = "") -> None:
        body = page.encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Cache-Control", "no-store")
        # The page's own script renews the widget; none that slipped through with a text may run.
        script = f"script-src 'nonce-{nonce}'; connect-src 'self'; " if nonce else ""
        policy = f"default-src 'none'; {script}style-src 'unsafe-inline'; form-action 'self'"
        self.send_header("Content-Security-Policy", policy)
        self.end_headers()
        self.wfile.write(body)


def _fields(text: str) -> dict[str, Any]:
    """A JSON object, empty for anything else."""
    try:
        found = json.loads(text) if text else {}
    except ValueError:
        return {}
    return found if isinstance(found, dict) else {}
