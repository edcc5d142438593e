"""A local web server for the widget that the real dashboard function renders."""

from __future__ import annotations

import http.server
import json
import secrets
import sys
import threading
import time
from typing import TYPE_CHECKING, Any, Self
from urllib.parse import parse_qs, urlencode, urlsplit

from tools.lab.demo.client import describe_client
from tools.lab.demo.fault_panel import FaultPanel
from tools.lab.demo.pages import PageState, render_dashboard
from tools.lab.demo.widget import sanitize_widget
from tools.lab.emulator.server import explain_bind_errors

if TYPE_CHECKING:
    from tools.lab.cluster.protocol import Cluster
    from tools.lab.emulator.cloud import AwsEmulator
    from tools.lab.timeline import Timeline

LOOPBACK = "127.0.0.1"
_MAX_BODY_BYTES = 20_000


class WidgetServer(http.server.ThreadingHTTPServer):
    """Serves the dashboard to a local user, with a fault panel if a cluster is given.

    If a timeline with a running client is given, the page also shows what that client sees.

    Other websites in the same browser must not be able to trigger actions. The server therefore
    accepts only loopback host names, and requires a CSRF token in every POST request.
    """

    daemon_threads = True

    def __init__(
        self,
        aws: AwsEmulator,
        port: int = 0,
        cluster: Cluster | None = None,
        timeline: Timeline | None = None,
    ) -> None:
        with explain_bind_errors(LOOPBACK, port):
            super().__init__((LOOPBACK, port), _Handler)
        self.aws, self._timeline = aws, timeline
        self.token = secrets.token_urlsafe()
        self.fault_panel = FaultPanel(cluster) if cluster else None
        self._thread = threading.Thread(target=self.serve_forever, daemon=True)

    @property
    def url(self) -> str:
        """The URL of the dashboard page."""
        return f"http://{LOOPBACK}:{self.server_address[1]}/"

    def __enter__(self) -> Self:
        """Run the reconciler, whose first scheduled run takes a minute, and start serving."""
        self.aws.invoke("Reconciler", {})
        self._thread.start()
        return self

    def __exit__(self, *_exc: object) -> None:
        """Stop serving."""
        self.shutdown()
        self.server_close()
        if self.fault_panel:
            self.fault_panel.close()

    def render_page(self, payload: dict[str, Any], state: PageState, nonce: str) -> str:
        """Invoke the dashboard function with a link's payload, if any, and render the page."""
        forms = (
            _parse_json_object(state.forms) if self.aws.assumptions.widgets_receive_forms else {}
        )
        context = {"theme": state.theme, "forms": {"all": forms}, "params": {}}
        markup = self.aws.invoke("ReadOnlyApi", {**payload, "widgetContext": context}).result
        widget = sanitize_widget(str(markup))
        state = PageState(state.token, state.dark, json.dumps(widget.get_form_fields()))
        arn = self.aws.functions.get("ReadOnlyApi").spec.arn
        timeline = self._timeline
        client = describe_client(timeline.since(0, "client"), time.monotonic()) if timeline else ""
        return render_dashboard(widget, arn, state, self.fault_panel, nonce, client=client)

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Print the exception, unless the user has closed the tab during a request."""
        if not isinstance(sys.exc_info()[1], ConnectionError):
            super().handle_error(request, client_address)


class _Handler(http.server.BaseHTTPRequestHandler):
    server: WidgetServer

    def log_message(self, *_args: object) -> None:
        """Suppress the access log."""

    def do_GET(self) -> None:
        """Serve the dashboard page."""
        url = urlsplit(self.path)
        if not self._is_local():
            self._send(403, "Forbidden: use 127.0.0.1 or localhost")
        elif url.path == "/":
            fields = {name: values[0] for name, values in parse_qs(url.query).items()}
            nonce = secrets.token_urlsafe()
            page = self.server.render_page(
                _parse_json_object(fields.get("call", "")), self._parse_state(fields), nonce
            )
            self._send(200, page, nonce)
        else:
            self._send(404, "Page not found")

    def do_POST(self) -> None:
        """Toggle a fault."""
        length = min(int(self.headers.get("Content-Length") or 0), _MAX_BODY_BYTES)
        form = parse_qs(self.rfile.read(length).decode("utf-8", "replace"))
        fields = {name: values[0] for name, values in form.items()}
        state = self._parse_state(fields)
        if not self._is_local() or not secrets.compare_digest(
            fields.get("token", ""), self.server.token
        ):
            self._send(403, "Forbidden: reload the demo page and try again")
            return
        if self.path == "/break" and self.server.fault_panel:
            self.server.fault_panel.press(fields.get("switch", ""))
            self.send_response(303)
            self.send_header(
                "Location", f"/?{urlencode({'theme': state.theme, 'forms': state.forms})}"
            )
            self.end_headers()
        else:
            self._send(404, "Page not found")

    def _parse_state(self, fields: dict[str, str]) -> PageState:
        dark = fields.get("theme") == "dark"
        return PageState(
            self.server.token, dark, json.dumps(_parse_json_object(fields.get("forms", "")))
        )

    def _is_local(self) -> bool:
        """Return True if the Host header is a loopback name. This prevents DNS rebinding."""
        host = self.headers.get("Host", "").rpartition(":")[0]
        return host in {LOOPBACK, "localhost"}

    def _send(self, status: int, page: str, nonce: str = "") -> None:
        body = page.encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Cache-Control", "no-store")
        # Allow only the page's refresh script, so that a script injected via text cannot run.
        script = f"script-src 'nonce-{nonce}'; connect-src 'self'; " if nonce else ""
        policy = f"default-src 'none'; {script}style-src 'unsafe-inline'; form-action 'self'"
        self.send_header("Content-Security-Policy", policy)
        self.end_headers()
        self.wfile.write(body)


def _parse_json_object(text: str) -> dict[str, Any]:
    """Parse a JSON object. Return an empty dictionary for any other input."""
    try:
        value = json.loads(text) if text else {}
    except ValueError:
        return {}
    return value if isinstance(value, dict) else {}
