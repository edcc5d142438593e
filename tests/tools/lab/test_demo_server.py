"""The demo's web server, its emulation of CloudWatch widgets, and its fault panel."""

from __future__ import annotations

import http.client
import socket
import struct
from collections.abc import Iterator
from typing import Any
from urllib.parse import urlencode

import pytest

from tests import ROOT
from tests.support.recording_cluster import RecordingCluster
from tools.lab.cluster.protocol import ClusterError
from tools.lab.demo.client import describe_client
from tools.lab.demo.fault_panel import FaultPanel
from tools.lab.demo.server import WidgetServer
from tools.lab.demo.widget import render_with_forms, sanitize_widget
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.runtime import Invocation
from tools.lab.timeline import Event


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[WidgetServer]:
    folder = tmp_path_factory.mktemp("aws")
    with (
        AwsEmulator(ROOT / "template.yaml", work_dir=folder, minute_seconds=0) as aws,
        WidgetServer(aws) as widget_server,
    ):
        yield widget_server


def send_request(
    server: WidgetServer, path: str = "/", host: str = "127.0.0.1", **fields: str
) -> tuple[int, str]:
    connection = http.client.HTTPConnection(*server.server_address[:2])  # type: ignore[arg-type]
    headers = {"Host": f"{host}:{server.server_address[1]}"}
    body = urlencode(fields) if fields else None
    connection.request("POST" if fields else "GET", path, body=body, headers=headers)
    response = connection.getresponse()
    assert "default-src 'none'" in str(response.getheader("Content-Security-Policy"))
    page = response.read().decode()
    connection.close()
    return response.status, page


def test_server_shows_the_widget_and_returns_404_for_other_paths(server: WidgetServer) -> None:
    status, page = send_request(server)
    assert status == 200
    assert "A cluster appears within a minute" in page
    assert "Pacemaker is simulated" in page
    assert "Inject a fault" not in page, "the server has no cluster"
    assert send_request(server, "/favicon.ico")[0] == 404
    assert send_request(server, "/else", token=server.token)[0] == 404
    assert send_request(server, "/break", token=server.token, switch="partition")[0] == 404


def test_links_preserve_the_theme(server: WidgetServer) -> None:
    for theme, background in (("dark", "#0f1b2a"), ("light", "#fff")):
        query = urlencode({"theme": theme, "call": '{"cluster": "web"}'})
        page = send_request(server, f"/?{query}")[1]
        assert f"background:{background};color" in page
        assert f'<input type="hidden" name="theme" value="{theme}">' in page


def test_form_fields_reach_the_function_as_in_cloudwatch(
    server: WidgetServer,
) -> None:
    query = urlencode({"forms": '{"shown": "web"}'})
    assert "knows no cluster with that name" in send_request(server, f"/?{query}")[1]
    query = urlencode({"forms": '{"shown": "web"}', "call": '{"cluster": ""}'})
    assert "A cluster appears within a minute" in send_request(server, f"/?{query}")[1]
    for invalid in ("[1]", "{", '"web"'):
        assert send_request(server, f"/?{urlencode({'forms': invalid, 'call': invalid})}")[0] == 200


@pytest.mark.parametrize("token", ["", "wrong", "wröng"])
def test_post_without_the_csrf_token_is_rejected(server: WidgetServer, token: str) -> None:
    assert send_request(server, "/break", switch="partition", token=token)[0] == 403


def test_request_with_a_foreign_host_header_is_rejected(server: WidgetServer) -> None:
    assert send_request(server, host="evil.example")[0] == 403
    assert send_request(server, "/status", host="evil.example")[0] == 403
    assert send_request(server, "/break", host="evil.example", token=server.token)[0] == 403


BUTTON = '<span><button type="button">Go &lt;</button></span>'
ACTION = '<cwdb-action action="call" endpoint="arn:widget">{&quot;a&quot;: 1}</cwdb-action>'


def test_button_and_its_action_become_one_form() -> None:
    widget = sanitize_widget(f"<p>a &amp; b</p><div>{BUTTON}{ACTION}</div><p>c</p>")
    page = render_with_forms(widget, "arn:widget", hidden_fields={"token": "t"})
    assert page == (
        '<div><p>a &amp; b</p><div><form method="get" action="/">'
        '<input type="hidden" name="token" value="t">'
        '<input type="hidden" name="call" value="{&quot;a&quot;: 1}">'
        '<span><button type="submit">Go &lt;</button></span></form></div><p>c</p></div>'
    )


def test_action_without_an_element_or_with_a_foreign_endpoint_is_rejected() -> None:
    for markup in (f"<div>{ACTION}</div>", f"<div>text{ACTION}</div>"):
        with pytest.raises(ValueError, match="no element directly precedes"):
            render_with_forms(sanitize_widget(markup), "arn:widget", hidden_fields={})
    with pytest.raises(ValueError, match="is not the widget's function"):
        render_with_forms(sanitize_widget(f"{BUTTON}{ACTION}"), "arn:other", hidden_fields={})


@pytest.mark.parametrize(
    ("markup", "removed"),
    [
        ("<p>a</p><script>alert(1)</script>", "script"),
        ('<p>a</p><iframe src="x"></iframe>', "iframe"),
        ('<p><use href="#x"></use></p>', "use"),
        ('<p onclick="x()">a</p>', "p onclick"),
        ('<p style="javascript:x()">a</p>', "p style"),
        ("<style>p{color:red}</style><p>a</p>", "leading style"),
    ],
)
def test_sanitizer_removes_markup_that_cloudwatch_removes(markup: str, removed: str) -> None:
    widget = sanitize_widget(markup)
    assert widget.removed == (removed,)
    assert "x()" not in render_with_forms(widget, "arn:widget", hidden_fields={})


def test_fault_panel_sets_the_named_state_once_and_in_order() -> None:
    nodes: Any = RecordingCluster()
    panel = FaultPanel(nodes)
    names = [switch.name for switch in panel.list_switches()]
    for name in (*names, *names):
        panel.set_fault(name, is_active=True)
    for name in ("corosync n1", "partition", "partition", "power n1", "power n1", "corosync n1"):
        panel.set_fault(name, is_active=False)
    panel.close()
    assert nodes.calls == [
        "power_off n1", "block_aws n1 blackhole", "power_off n2", "block_aws n2 blackhole",
        "partition n2", "heal", "power_on n1",
    ]  # fmt: skip
    assert panel.active_faults == {"aws n1", "aws n2", "power n2"}


def test_power_cycle_ends_a_stop_of_corosync() -> None:
    nodes: Any = RecordingCluster()
    panel = FaultPanel(nodes)
    for name, is_active in (("corosync n1", True), ("power n1", True), ("power n1", False)):
        panel.set_fault(name, is_active=is_active)
    panel.close()
    assert nodes.calls == ["stop n1", "power_off n1", "power_on n1"]
    assert panel.active_faults == set()


def test_fault_panel_keeps_the_error_and_the_state_after_a_failed_action() -> None:
    nodes: Any = RecordingCluster()

    def heal() -> None:
        raise ClusterError("timed out: n1 has stopped (n1: None)")

    nodes.heal = heal
    panel = FaultPanel(nodes, active_faults={"partition"})
    panel.set_fault("partition", is_active=False)
    panel.close()
    assert panel.error == '"Repair the network" failed: timed out: n1 has stopped'
    assert panel.active_faults == {"partition"}


@pytest.mark.parametrize(
    "fields",
    [
        {"switch": "partition"},
        {"switch": "partition", "set": "x"},
        {"switch": "x", "set": "inject"},
    ],
)
def test_post_without_a_known_switch_and_state_changes_nothing(
    server: WidgetServer, fields: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes: Any = RecordingCluster()
    monkeypatch.setattr(server, "fault_panel", FaultPanel(nodes))
    assert send_request(server, "/break", token=server.token, **fields)[0] == 400
    assert nodes.calls == []


def test_crash_of_the_function_is_shown_as_text_without_a_traceback(
    server: WidgetServer, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    error = {"errorType": "KeyError", "errorMessage": "<b>x"}
    crash = Invocation("ReadOnlyApi", "id", b"{}", None, error, False, 0.0, 0.0, ())
    monkeypatch.setattr(server.aws.functions, "invoke", lambda *_arguments, **_options: crash)
    status, page = send_request(server)
    assert status == 200
    assert "function failed with KeyError: &lt;b&gt;x" in page
    assert "Traceback" not in capfd.readouterr().err


def test_lambda_without_a_response_is_named_on_the_page(server: WidgetServer) -> None:
    server.aws.faults.set("refuse", service="lambda", times=1)
    assert "Lambda did not respond." in send_request(server)[1]


def test_closed_tab_causes_no_traceback(
    server: WidgetServer, capfd: pytest.CaptureFixture[str]
) -> None:
    port = server.server_address[1]
    with socket.create_connection(("127.0.0.1", port)) as tab:
        tab.setsockopt(
            socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)
        )  # Send a reset.
        tab.sendall(f"GET / HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\n\r\n".encode())
    for _ in range(2):  # These requests take longer than the first one.
        assert send_request(server)[0] == 200
    assert "Traceback" not in capfd.readouterr().err


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, "The client has had no response yet."),
        ({1: "n1"}, "The client is served by n1. Last gap: none."),
        ({1: "n1", 5: ""}, "The client has had no response for 15 s."),
        (
            {1: "n1", 2: "", 6: "n2", 8: "", 9.5: "n1"},
            "The client is served by n1. Last gap: 1.5 s.",
        ),
    ],
)
def test_client_is_described_with_its_node_and_its_last_gap(
    changes: dict[float, str], expected: str
) -> None:
    events = [Event(at, "client", node, "") for at, node in changes.items()]
    assert describe_client(events, now=20) == expected
