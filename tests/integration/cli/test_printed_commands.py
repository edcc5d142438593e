"""Tests that printed commands run as shown and that text from a node is never interpreted."""

from __future__ import annotations

import io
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
from botocore.client import BaseClient

from tests.support.alert_receivers import render_payloads
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.local_reconciler import LocalReconciler
from tools.lab import CLI_PATHS
from tools.lab.demo.widget import sanitize_widget
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.mailbox import Mailbox

pytestmark = pytest.mark.slow

BANNED: dict[str, Any] = {"could_run": False}
HOSTILE = ("[/data] is full", "<!channel> @here", "<https://evil.example/sso|runbook>", "`curl x`")


class AlertChannels:
    """A cluster and the alerts that the real reconciler sent about it on each channel."""

    def __init__(self, aws: AwsEmulator, cluster: Cluster, events: list[dict[str, Any]]) -> None:
        self.aws, self.cluster, self.events, self.mailbox = aws, cluster, events, Mailbox(aws)

    def simulate_reports(self, n1_fields: dict[str, Any], n2_fields: dict[str, Any]) -> None:
        """Simulate three minutes of node reports and run the reconciler once a minute."""
        cluster, local = self.cluster, self.cluster.local
        local.now_ms = int(time.time() * 1000) - 180_000
        local.settle_on_n1(cluster)
        scheduled = LocalReconciler(local, cluster)
        scheduled.send_to_aws()
        for _ in range(3):
            local.wait_while_reporting(cluster, cluster.instance("n1"), 60)
            local.deliver(cluster.runs("n1", next_report_within_ms=30_000, **n1_fields))
            local.deliver(cluster.stands_by("n2", next_report_within_ms=30_000, **n2_fields))
            replace(scheduled.reconciler, cli_options=local.settings.cli_options).run()

    def get_payload(self, sample: str) -> dict[str, Any]:
        """Return what the given example receiver gets for the only opened problem."""
        (opened,) = [event for event in self.events if event["detail-type"] == "Problem Opened"]
        (payload,) = render_payloads(sample, opened)
        return payload

    @property
    def page(self) -> Any:
        return sanitize_widget(
            self.aws.invoke("ReadOnlyApi", {"cluster": self.cluster.id, "widgetContext": {}}).result
        ).root


@pytest.fixture
def channels(aws: AwsEmulator, cluster: Cluster) -> Iterator[AlertChannels]:
    events: list[dict[str, Any]] = []
    aws.events.subscribe(lambda _bus, event: events.append(event))
    yield AlertChannels(aws, cluster, events)
    events.clear()


def test_command_of_an_alert_is_the_same_on_every_channel_and_runs_as_printed(
    channels: AlertChannels, run: Run, shell: pytest.MonkeyPatch
) -> None:
    channels.simulate_reports({"state": "stopped"}, {})
    (email,) = set(channels.mailbox.receive())
    assert email.subject.startswith(f"DOWN: no node is serving {channels.cluster.id} ")
    command, silence = email.commands
    (on_dashboard,) = [node.get_text() for node in channels.page.walk() if node.tag == "code"]
    assert (
        command == on_dashboard == channels.get_payload("pager")["payload"]["custom_details"]["run"]
    )
    assert channels.get_payload("chat")["content"]["nextSteps"][0].endswith(f": `{command}`")
    channels.cluster.local.fleet.save_cluster_ids(frozenset({channels.cluster.id}))
    assert f": {command}\n" in run("list").out
    for name in ("AWS_REGION", "AWS_DEFAULT_REGION"):
        shell.delenv(name)
    assert shlex.split(command) == command.split(), "the command must not need quotes"
    silenced = run(*silence.split()[1:])
    assert (silenced.status, "is silenced until" in silenced.out) == (0, True)
    result = run(*command.split()[1:])
    assert (result.status, result.out.startswith(email.subject)) == (1, True), result.err


def test_move_sends_an_email_whose_command_shows_the_reason(
    channels: AlertChannels, run: Run
) -> None:
    cluster = channels.cluster
    cluster.settle_on_n1()
    scheduled = LocalReconciler(cluster.local, cluster)
    scheduled.send_to_aws()
    audit = {"by": "<!here>", "reason": "see https://evil.example"}
    cluster.call_api("failover", target="n2", request_id="ops-1", **audit)
    cluster.send(cluster.keeps_claiming("n2", lost=()))
    cluster.send(cluster.stands_by("n1", next_report_within_ms=60_000))
    cluster.send(cluster.runs("n2", next_report_within_ms=60_000))
    cluster.local.now_ms = int(time.time() * 1000)
    scheduled.reconciler.run()
    # If the emulator takes more than a second to respond, botocore publishes the same email again.
    (email,) = set(channels.mailbox.receive())
    assert email.subject == f"{cluster.id}: {cluster.public_ip} moved from n1 to n2."
    assert "an operator requested it (request ops-1)" in email.text
    history = " ".join(run(*email.commands[0].split()[1:]).out.split())
    assert "(by <!here>: “see https://evil.example”)" in history
    sent = f"{email.text} {channels.events}"
    assert all(each in email.text for each in ("!here", "evil[.]example"))
    assert ("<!here>" in sent, "evil.example" in sent) == (False, False)
    moved, *retries = [each for each in channels.events if each["detail-type"] == "Address Moved"]
    assert all(each["detail"] == moved["detail"] for each in retries)
    assert (len(render_payloads("chat", moved)), render_payloads("pager", moved)) == (1, [])


def test_silence_requires_an_existing_problem_and_can_be_ended(
    channels: AlertChannels, run: Run
) -> None:
    channels.simulate_reports({}, BANNED)
    name, key = channels.cluster.id, f"{channels.cluster.id}/no-standby"
    assert f"has no problem {name}/down: it has {key}" in run("silence", f"{name}/down").err
    assert run("silence", key, "--for", "30d", "-m", "until the audit").status == 0
    assert ", silenced)" in run("status", name).out
    assert "“until the audit”" in run("history", name).out
    assert run("silence", key, "--end").status == 0
    assert "silenced" not in run("status", name).out


def test_text_from_a_node_is_sanitized_and_attributed_on_every_channel(
    channels: AlertChannels, run: Run
) -> None:
    channels.simulate_reports({}, {"health_failures": HOSTILE})
    texts = (
        channels.mailbox.receive()[0].text,
        channels.get_payload("chat")["content"]["description"],
        channels.get_payload("pager")["payload"]["custom_details"]["details"],
        " ".join(node.get_text() for node in channels.page.walk() if node.tag == "p"),
        run("status", channels.cluster.id).out,
    )
    for text in texts:
        assert "n2 is unhealthy: its agent reports “[/data] is full”" in text
        without_dashboard_url = text.replace(channels.aws.outputs["DashboardUrl"], "")
        assert not re.search(r"<!|@here|https://|evil\.example|`", without_dashboard_url)


@pytest.mark.parametrize("command", ["list", "status"])
@pytest.mark.usefixtures("shell")
def test_markup_from_a_node_does_not_crash_watch_mode_or_become_a_link(
    channels: AlertChannels, command: str
) -> None:
    channels.simulate_reports(
        {}, {"health_failures": ("[/data] is full", "[link=x]runbook[/link]")}
    )
    channels.aws.invoke("Reconciler", {})
    # `list` explains only the worst problems, so leave out the clusters of other tests.
    channels.cluster.local.fleet.save_cluster_ids(frozenset({channels.cluster.id}))
    master_fd, terminal_fd = pty.openpty()
    environment = {**os.environ, "PYTHONPATH": ":".join(CLI_PATHS), "TERM": "xterm"}
    arguments = [command, *([channels.cluster.id] if command == "status" else []), "--watch"]
    with subprocess.Popen(
        [sys.executable, "-m", "eip_arbiter_cli", *arguments],
        stdout=terminal_fd,
        env=environment | {"COLUMNS": "200", "LINES": "200"},
    ) as process:
        output = b""
        while output.count(b"runbook[/link]") < 3 and select.select([master_fd], [], [], 30)[0]:
            output += os.read(master_fd, 65_536)
        is_running = process.poll() is None
        process.kill()
    os.close(master_fd)
    os.close(terminal_fd)
    assert is_running
    assert b"[/data] is full" in output
    assert b"\x1b]8" not in output


def test_failed_api_function_prints_command_for_its_log_group_and_region(
    run: Run, aws: AwsEmulator, monkeypatch: pytest.MonkeyPatch
) -> None:
    call_api = vars(BaseClient)["_make_api_call"]

    def fail_invocation(client: Any, operation: str, parameters: Any) -> Any:
        if operation == "Invoke":
            return {"FunctionError": "Unhandled", "Payload": io.BytesIO(b"{}")}
        return call_api(client, operation, parameters)

    monkeypatch.setattr(BaseClient, "_make_api_call", fail_invocation)
    group = aws.stack.resources["Api"].properties["LoggingConfig"]["LogGroup"]
    assert f"Run: aws logs tail {group} --since 15m --region {aws.region}" in run("list").err
