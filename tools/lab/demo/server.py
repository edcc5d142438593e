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
from tools.lab.demo.dashboard import FUNCTION, DashboardError, fetch_markup, remove_overview_link
from tools.lab.demo.fault_panel import FaultPanel
from tools.lab.demo.lambda_outage import LambdaOutage
from tools.lab.demo.pages import PageState, render_dashboard, render_status
from tools.lab.demo.widget import Widget, sanitize_widget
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
        self.fault_panel = FaultPanel(cluster, LambdaOutage(aws)) if cluster else None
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
        widget: Widget | DashboardError
        try:
            widget = sanitize_widget(fetch_markup(self.aws, {**payload, "widgetContext": context}))
        except DashboardError as error:
            widget = error
        else:
            state = PageState(state.token, state.dark, json.dumps(widget.get_form_fields()))
            if self.fault_panel:  # The panel's cluster is the only one.
                remove_overview_link(widget)
        arn, client = self.aws.functions.get(FUNCTION).spec.arn, self.describe_client()
        return render_dashboard(widget, arn, state, self.fault_panel, nonce, client=client)

    def describe_client(self) -> str:
        """Return what the client sees now, or an empty string if there is no client."""
        timeline = self._timeline
        return describe_client(timeline.since(0, "client"), time.monotonic()) if timeline else ""

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Print the exception, unless the user has closed the tab during a request."""
        if not isinstance(sys.exc_info()[1], ConnectionError):
            super().handle_error(request, client_address)


class _Handler(http.server.BaseHTTPRequestHandler):
    server: WidgetServer

    def log_message(self, *_args: object) -> None:
        """Suppress the access log."""

    def do_GET(self) -> None:
        """Serve the page, or only its parts that need no Lambda function."""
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
        elif url.path == "/status":
            panel, client = self.server.fault_panel, self.server.describe_client()
            self._send(200, render_status(self._parse_state({}), panel, client))
        else:
            self._send(404, "Page not found")

    def do_POST(self) -> None:
        """Inject or repair a fault."""
        header = self.headers.get("Content-Length", "")
        length = min(int(header), _MAX_BODY_BYTES) if header.isdecimal() else 0
        form = parse_qs(self.rfile.read(length).decode("utf-8", "replace"))
        fields = {name: values[0] for name, values in form.items()}
        state = self._parse_state(fields)
        if not self._is_local() or not secrets.compare_digest(
            fields.get("token", "").encode(), self.server.token.encode()
        ):
            self._send(403, "Forbidden: reload the demo page and try again")
            return
        panel, name, action = self.server.fault_panel, fields.get("switch", ""), fields.get("set")
        if self.path != "/break" or not panel:
            self._send(404, "Page not found")
        elif action in {"inject", "repair"} and name in {s.name for s in panel.list_switches()}:
            panel.set_fault(name, is_active=action == "inject")
            self.send_response(303)
            self.send_header("Location", f"/?{urlencode(state.get_view_fields())}")
            self.end_headers()
        else:
            self._send(400, "Unknown button: reload the demo page and try again")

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
