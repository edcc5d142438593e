"""The local page gives orders only to whoever it was shown to."""

from __future__ import annotations

import html
import http.client
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from tools.lab.cluster.protocol import ClusterError
from tools.lab.demo.fault_panel import FaultPanel
from tools.lab.demo.pages import PageState, render_confirmation
from tools.lab.demo.server import WidgetServer
from tools.lab.demo.widget import Action, render_with_forms, sanitize_widget
from tools.lab.emulator.cloud import AwsEmulator

ROOT = Path(__file__).parents[3]


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[WidgetServer]:
    folder = tmp_path_factory.mktemp("aws")
    with (
        AwsEmulator(ROOT / "template.yaml", work_dir=folder, minute_seconds=0) as aws,
        WidgetServer(aws) as serving,
    ):
        yield serving


def ask(
    server: WidgetServer, path: str = "/", host: str = "127.0.0.1", **fields: str
) -> tuple[int, str]:
    connection = http.client.HTTPConnection(*server.server_address[:2])  # type: ignore[arg-type]
    headers = {"Host": f"{host}:{server.server_address[1]}"}
    body = urlencode(fields) if fields else None
    connection.request("POST" if fields else "GET", path, body=body, headers=headers)
    answer = connection.getresponse()
    assert "default-src 'none'" in str(answer.getheader("Content-Security-Policy"))
    page = answer.read().decode()
    connection.close()
    return answer.status, page


def order(server: WidgetServer) -> dict[str, str]:
    arn = server.aws.functions.get("Api").spec.arn
    return {"endpoint": arn, "payload": '{"action": "status", "cluster": "web"}'}


def test_shows_the_widget_and_nothing_else(server: WidgetServer) -> None:
    status, page = ask(server)
    assert status == 200
    assert "A cluster appears within a minute" in page
    assert "SIMULATED" in page
    assert "Break something" not in page, "there is no cluster to break"
    assert ask(server, "/favicon.ico")[0] == 404
    assert ask(server, "/else", token=server.token)[0] == 404
    assert ask(server, "/break", token=server.token, switch="ring")[0] == 404


def test_asks_first_and_then_calls_and_shows_the_answer(server: WidgetServer) -> None:
    fields = {
        **order(server),
        "confirmation": "Really <b>? Now: all is well.",
        "token": server.token,
    }
    status, page = ask(server, "/confirm", **fields)
    assert status == 200
    assert "<h1>Really &lt;b&gt;?</h1><p>Now: all is well.</p>" in page
    status, page = ask(server, "/call", **fields)
    assert status == 200
    assert "none of its nodes has reported" in page


def test_every_page_has_the_theme_and_the_fields_of_the_page_before(server: WidgetServer) -> None:
    dark, light = "background:#0f1b2a", "background:#fff"
    hidden = '<input type="hidden" name="theme" value="dark">'
    forms = '{"shown": "web"}'
    fields = {**order(server), "token": server.token, "forms": forms}
    assert dark in ask(server, "/?theme=dark")[1]
    for path in ("/confirm", "/call"):
        page = ask(server, path, theme="dark", **fields)[1]
        assert dark in page
        assert hidden in page
        assert f'name="forms" value="{html.escape(forms)}"' in page
        page = ask(server, path, theme="light", **fields)[1]
        assert light in page
        assert hidden not in page


def test_the_fields_of_a_page_go_to_the_function_as_cloudwatch_sends_them(
    server: WidgetServer,
) -> None:
    asked = urlencode({"forms": '{"shown": "web"}'})
    assert "web cannot be read" in ask(server, f"/?{asked}")[1]
    asked = urlencode({"forms": '{"shown": "web"}', "call": '{"cluster": ""}'})
    assert "A cluster appears within a minute" in ask(server, f"/?{asked}")[1]
    for nonsense in ("[1]", "{", '"web"'):
        assert ask(server, f"/?{urlencode({'forms': nonsense, 'call': nonsense})}")[0] == 200


def test_no_is_a_button_and_comes_before_yes() -> None:
    page = render_confirmation(Action("arn:x", "{}", "Sure?"), PageState("the-token"))
    assert re.findall("<button>([^<]*)</button>", page) == ["No", "Yes"]


@pytest.mark.parametrize("token", ["", "wrong"])
def test_calls_nothing_without_the_pages_own_token(server: WidgetServer, token: str) -> None:
    invoked = len(server.aws.functions.invocations)
    for path in ("/call", "/break"):
        assert ask(server, path, **order(server), token=token)[0] == 403
    assert len(server.aws.functions.invocations) == invoked


def test_answers_no_name_that_only_leads_here(server: WidgetServer) -> None:
    assert ask(server, host="evil.example")[0] == 403
    fields = {**order(server), "token": server.token}
    assert ask(server, "/call", host="evil.example", **fields)[0] == 403


BUTTON = '<span><button type="button">Go &lt;</button></span>'
ACTION = (
    '<cwdb-action action="call" display="popup" endpoint="arn:x" confirmation="Sure?">'
    "{&quot;a&quot;: 1}</cwdb-action>"
)


def test_a_button_and_its_action_become_one_form_that_carries_both() -> None:
    widget = sanitize_widget(f"<p>a &amp; b</p><div>{BUTTON}{ACTION}</div><p>c</p>")
    page = render_with_forms(widget, "arn:widget", hidden_fields={"token": "t"})
    assert page == (
        '<div><p>a &amp; b</p><div><form method="post" action="/confirm">'
        '<input type="hidden" name="token" value="t">'
        '<input type="hidden" name="endpoint" value="arn:x">'
        '<input type="hidden" name="payload" value="{&quot;a&quot;: 1}">'
        '<input type="hidden" name="confirmation" value="Sure?">'
        '<span><button type="submit">Go &lt;</button></span></form></div><p>c</p></div>'
    )


def test_an_action_without_an_element_before_it_or_for_a_strange_function_is_an_error() -> None:
    for markup in (f"<div>{ACTION}</div>", f"<div>text{ACTION}</div>"):
        with pytest.raises(ValueError, match="no element stands right before"):
            render_with_forms(sanitize_widget(markup), "arn:widget", hidden_fields={})
    replaces = ACTION.replace('display="popup" ', "")
    with pytest.raises(ValueError, match="would replace the widget"):
        render_with_forms(
            sanitize_widget(f"<div>{BUTTON}{replaces}</div>"), "arn:widget", hidden_fields={}
        )


@pytest.mark.parametrize(
    ("markup", "removed"),
    [
        ("<p>a</p><script>alert(1)</script>", "script"),
        ('<p>a</p><iframe src="x"></iframe>', "iframe"),
        ('<svg><use href="#x"></use></svg>', "use"),
        ('<p onclick="x()">a</p>', "p onclick"),
        ('<p style="javascript:x()">a</p>', "p style"),
        ("<style>p{color:red}</style><p>a</p>", "style before all else"),
    ],
)
def test_what_cloudwatch_removes_is_removed_here_as_well(markup: str, removed: str) -> None:
    widget = sanitize_widget(markup)
    assert widget.removed == (removed,)
    assert "x()" not in render_with_forms(widget, "arn:widget", hidden_fields={})


class Nodes:
    """A cluster that writes down what is done to it."""

    nodes = ("n1", "n2")

    def __init__(self) -> None:
        self.done: list[str] = []

    def __getattr__(self, what: str) -> Callable[..., None]:
        return lambda *arguments: self.done.append(" ".join([what, *arguments]))


def test_what_a_visitor_breaks_can_be_repaired_and_says_so() -> None:
    nodes: Any = Nodes()
    playground = FaultPanel(nodes)
    before = [switch.name for switch in playground.switches()]
    for name in (*before, "corosync n1", "ring", "power n1", "no such switch"):
        playground.press(name)
    playground.close(wait=True)
    assert sorted(nodes.done) == sorted(
        [
            "partition n2", "heal", "power_off n1", "power_on n1", "power_off n2",
            "block_aws n1 blackhole", "block_aws n2 blackhole",
        ]
    )  # fmt: skip
    assert playground.broken == {"aws n1", "aws n2", "power n2"}
    assert "corosync n2" in before
    assert "corosync n2" not in [switch.name for switch in playground.switches()]


def test_what_does_not_work_is_said_on_the_page() -> None:
    nodes: Any = Nodes()

    def heal() -> None:
        raise ClusterError("after 30 s still not: n1 has stopped (n1: None)")

    nodes.heal = heal
    playground = FaultPanel(nodes, broken={"ring"})
    playground.press("ring")
    playground.close(wait=True)
    assert playground.trouble == "after 30 s still not: n1 has stopped"
