"""The interruption that `switchover` and `failover` print, which is the figure of the history."""

# ruff: noqa: F811 - the tests use imported fixtures

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any

import pytest
from eip_arbiter_cli.client.control_plane import ControlPlane
from eip_arbiter_cli.client.errors import AwsFailureError, ExitCode
from eip_arbiter_cli.move import interruption
from eip_contract.report import ResourceReport, ResourceState

from tests.support.cli.probe import (
    Port,
    on_request,
    port,  # noqa: F401
    short_waits,  # noqa: F401
    web,  # noqa: F401
)
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster

pytestmark = pytest.mark.slow


def report_serving(web: Cluster) -> None:
    """Let n2 report that its whole service runs."""
    serving = ResourceReport(ResourceState.STARTED, 0, seen_ms_ago={"serving": 0})
    web.send(web.runs("n2", resources={"eip": serving}, next_report_within_ms=60_000))


def move(web: Cluster) -> None:
    """Complete the pending request, without a report that the whole service runs."""
    request_id = web.address.decision.request.id
    stopped = ResourceReport(ResourceState.STOPPED, 0, seen_ms_ago={"served": 0, "stopped": 0})
    web.send(web.stands_by("n1", resources={"eip": stopped}))
    web.send(web.keeps_claiming("n2", lost=()))
    web.send(web.completes("n2", request_id, for_ms=0))


def after_reading_history(shell: pytest.MonkeyPatch, step: Callable[[], object]) -> None:
    send = ControlPlane.send

    def send_and_react(self: ControlPlane, action: Any, **fields: Any) -> Any:
        response = send(self, action, **fields)
        if action == "history":
            step()
        return response

    shell.setattr(ControlPlane, "send", send_and_react)


@pytest.mark.parametrize("command", ["switchover", "failover"])
def test_move_waits_for_the_figure_but_not_for_the_reconciler(
    run: Run, web: Cluster, shell: pytest.MonkeyPatch, command: str
) -> None:
    shell.setattr(interruption, "_TIMEOUT_SECONDS", 60.0)
    on_request(shell, lambda: move(web))
    after_reading_history(shell, cache(lambda: report_serving(web)))  # It runs once.
    result = run(command, web.id, "--to=n2", "--yes", "--json")
    grant = next(each for each in web.call_api("history")["entries"] if each["kind"] == "grant")
    expected = {
        "duration_ms": grant["facts"]["timeline"]["duration_ms"],
        "message": grant["summary"],
    }
    assert (result.status, result.response["interruption"]) == (ExitCode.OK, expected)


def test_missing_figure_leads_to_the_history(
    run: Run, web: Cluster, shell: pytest.MonkeyPatch
) -> None:
    shell.setattr(interruption, "_TIMEOUT_SECONDS", 0.0)
    on_request(shell, lambda: move(web))
    result = run("switchover", web.id, "--to=n2", "--yes")
    assert (result.status, "Interrupted" in result.out) == (ExitCode.OK, False)
    assert result.out.endswith(f"Run: eip-arbiter history {web.id} --verbose\n")


@pytest.mark.parametrize(
    ("error", "status"),
    [
        (AwsFailureError("no response", ExitCode.UNREACHABLE), ExitCode.OK),
        (KeyboardInterrupt(), ExitCode.INTERRUPTED),
    ],
)
def test_success_is_reported_if_the_history_is_not_read(
    run: Run, web: Cluster, shell: pytest.MonkeyPatch, error: BaseException, status: ExitCode
) -> None:
    def fail() -> None:
        raise error

    on_request(shell, lambda: move(web))
    after_reading_history(shell, fail)
    result = run("switchover", web.id, "--to=n2", "--yes")
    assert (result.status, "served by n2" in result.out + result.err) == (status, True)


@pytest.mark.usefixtures("port")
def test_figure_precedes_the_gap_and_what_the_probe_cannot_see(
    run: Run, web: Cluster, shell: pytest.MonkeyPatch
) -> None:
    on_request(shell, lambda: move(web), lambda: report_serving(web))
    result = run("switchover", web.id, "--to=n2", "--yes", "--probe=5432")
    _, figure, gap, caveat = result.out.split("\n", 3)
    assert figure.startswith("Interrupted for about ")
    assert (gap.startswith("Longest gap"), "demoted database" in caveat) == (True, True)


def test_figure_is_omitted_while_clients_cannot_connect(
    run: Run, web: Cluster, port: Port, shell: pytest.MonkeyPatch
) -> None:
    shell.setattr("eip_arbiter_cli.move.probe._RECOVERY_TIMEOUT_SECONDS", 1.0)
    on_request(shell, lambda: port.refuse(10_000), lambda: move(web), lambda: report_serving(web))
    result = run("switchover", web.id, "--to=n2", "--yes", "--probe=443", "--json")
    assert (result.status, result.response["outcome"]) == (ExitCode.PROBLEMS, "moved")
    assert "interruption" not in result.response
