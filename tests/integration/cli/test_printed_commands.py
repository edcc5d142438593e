"""What is to be typed can be pasted, and what a node writes stays text, wherever it is shown."""

from __future__ import annotations

import os
import pty
import re
import select
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest
from eip_contract.report import ReasonCode
from integration.cli.conftest import Run
from support.alert_receivers import ROOT, delivered
from support.cluster_driver import Cluster
from support.local_reconciler import Watched

from lab.embedded.cloud import EmbeddedAws
from lab.mailbox import Mailbox
from lab.widget_page import cleaned

BANNED: dict[str, Any] = {
    "could_run": False,
    "next_node": "",
    "reason": "constraint cli-ban-eip",
    "reason_code": ReasonCode.BANNED_BY_COMMAND,
}
HOSTILE = ("[/data] is full", "<!channel> @here", "<https://evil.example/sso|runbook>", "`curl x`")


class Told:
    """A cluster whose last minutes the shipped watch has told, as each kind of reader got them."""

    def __init__(self, aws: EmbeddedAws, cluster: Cluster, events: list[dict[str, Any]]) -> None:
        self.aws, self.cluster, self.events, self.mailbox = aws, cluster, events, Mailbox(aws)

    def look(self, first: dict[str, Any], second: dict[str, Any]) -> None:
        cluster, local = self.cluster, self.cluster.local
        local.now_ms = int(time.time() * 1000) - 180_000
        local.settle_on_n1(cluster)
        arbiter = replace(local.arbiter, notifier=local.announcer(self.aws))
        watch = replace(Watched(local, cluster).watch, arbiter=arbiter)
        for _ in range(3):
            local.hear(cluster.runs("n1", next_report_within_ms=30_000, **first), 60)
            local.hear(cluster.stands_by("n2", next_report_within_ms=30_000, **second))
            replace(watch, cli_options=local.settings.cli_options).run()

    def of(self, sample: str) -> dict[str, Any]:
        (began,) = [event for event in self.events if event["detail-type"] == "Problem Opened"]
        (sent,) = delivered(sample, began)
        return sent

    @property
    def page(self) -> Any:
        return cleaned(self.aws.invoke("Dashboard", {"cluster": self.cluster.id}).result).root


@pytest.fixture
def told(aws: EmbeddedAws, cluster: Cluster) -> Iterator[Told]:
    events: list[dict[str, Any]] = []
    aws.events.subscribe(lambda _bus, event: events.append(event))
    yield Told(aws, cluster, events)
    events.clear()


def test_the_command_of_mail_alert_chat_dashboard_and_terminal_runs_as_it_is(
    told: Told, run: Run, shell: pytest.MonkeyPatch
) -> None:
    told.look({"state": "failed", **BANNED}, BANNED)
    (mail,) = told.mailbox.new()
    assert mail.subject.startswith(f"DOWN: no node is serving {told.cluster.id} ")
    cure, silence = mail.commands
    (on_the_page,) = [node.content() for node in told.page.walk() if node.tag == "code"]
    assert cure == on_the_page == told.of("pager")["payload"]["custom_details"]["run"]
    assert f"`{cure}`" in told.of("chat")["content"]["nextSteps"]
    assert f"Run: {cure}\n" in run("status", told.cluster.id).out
    for name in ("AWS_REGION", "AWS_DEFAULT_REGION"):
        shell.delenv(name)
    assert shlex.split(cure) == cure.split(), "it has no quotes"
    silenced = run(*silence.split()[1:])
    assert (silenced.status, "is silenced until" in silenced.out) == (0, True)
    ran = run(*cure.split()[1:], "--yes", "--no-wait")
    assert ran.status == 0, ran.err
    assert "clear the bans, failures and standby mode of n2, start the service" in ran.err
    assert told.cluster.address.request is not None


def test_a_move_is_a_mail_whose_command_tells_why(told: Told, run: Run) -> None:
    cluster = told.cluster
    cluster.settle_on_n1()
    cluster.say(cluster.stands_by("n1"))
    cluster.operate("move-ip", target="n2", by="<!here>", reason="see https://evil.example")
    (mail,) = told.mailbox.new()
    assert mail.subject == f"{cluster.id}: {cluster.public_ip} moved from n1 to n2."
    assert "moved manually (by (!here): “see https[:]//evil[.]example”)" in mail.text
    assert "moved manually" in run(*mail.commands[0].split()[1:]).out
    (moved,) = [event for event in told.events if event["detail-type"] == "Address Moved"]
    assert (len(delivered("chat", moved)), delivered("pager", moved)) == (1, [])


def test_a_silence_is_for_a_problem_that_there_is_and_can_be_ended(told: Told, run: Run) -> None:
    told.look({}, BANNED)
    name, key = told.cluster.id, f"{told.cluster.id}/{told.cluster.instance('n2')}/node"
    assert f"has no problem {name}/eip/down: it has {key}" in run("silence", f"{name}/eip/down").err
    assert run("silence", key, "--days", "30", "-m", "until the audit").status == 0
    assert ", silenced)" in run("status", name).out
    assert "“until the audit”" in run("history", name).out
    assert run("silence", key, "--end").status == 0
    assert "silenced" not in run("status", name).out


def test_what_a_node_writes_is_quoted_with_its_source_for_each_reader(told: Told, run: Run) -> None:
    told.look({}, {"failing": HOSTILE})
    texts = (
        told.mailbox.new()[0].text,
        told.of("chat")["content"]["description"],
        told.of("pager")["payload"]["custom_details"]["details"],
        " ".join(node.content() for node in told.page.walk() if node.tag == "p"),
        run("status", told.cluster.id).out,
    )
    for text in texts:
        assert "n2 is unhealthy: its agent reports “[/data] is full”" in text
        foreign = text.replace(told.aws.outputs["DashboardUrl"], "")
        assert not re.search(r"<!|@here|https://|evil\.example|`", foreign)


@pytest.mark.parametrize("command", ["list", "status"])
@pytest.mark.usefixtures("shell")
def test_no_text_of_a_node_ends_a_watching_terminal_or_is_a_link_there(
    told: Told, command: str
) -> None:
    told.look({}, {"failing": ("[/data] is full", "[link=x]runbook[/link]")})
    told.aws.invoke("Reconciler", {})
    ours, theirs = pty.openpty()
    environment = {**os.environ, "PYTHONPATH": f"{ROOT}/cli/src", "TERM": "xterm"}
    words = [command, *([told.cluster.id] if command == "status" else []), "--watch"]
    with subprocess.Popen(
        [sys.executable, "-m", "eip_arbiter_cli", *words],
        stdout=theirs,
        env=environment | {"COLUMNS": "200", "LINES": "200"},
    ) as watching:
        shown = b""
        while shown.count(b"runbook[/link]") < 3 and select.select([ours], [], [], 30)[0]:
            shown += os.read(ours, 65_536)
        is_running = watching.poll() is None
        watching.kill()
    os.close(ours)
    os.close(theirs)
    assert is_running
    assert b"[/data] is full" in shown
    assert b"\x1b]8" not in shown
