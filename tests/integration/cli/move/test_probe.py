"""Tests of `switchover --probe`. The lab suite `switchover` compares it with a real client."""

# ruff: noqa: F811 - the parameters are imported fixtures

from __future__ import annotations

import shlex
import socket
import threading
import time
from types import SimpleNamespace

import pytest
from eip_arbiter_cli.client.errors import CommandError, ExitCode
from eip_arbiter_cli.move import probe
from eip_arbiter_cli.move.probe import Probe

from tests.support.cli.probe import Port, on_request, port, short_waits, web  # noqa: F401
from tests.support.cli_fixtures import CliResult, Run
from tests.support.cluster_driver import Cluster

pytestmark = pytest.mark.slow


def move_to_n2(web: Cluster) -> None:
    assert web.address.decision.request
    web.send(web.stands_by("n1", could_run=None))
    web.send(web.keeps_claiming("n2", lost=()))
    web.send(web.completes("n2", web.address.decision.request.id, for_ms=0))


def switch_over(run: Run, web: Cluster, *options: str) -> CliResult:
    return run("switchover", web.id, "--to", "n2", "--probe", "443", *options)


def test_switchover_shows_the_outage_and_reports_its_length(
    run: Run, web: Cluster, port: Port, shell: pytest.MonkeyPatch
) -> None:
    on_request(shell, lambda: port.refuse(10), lambda: move_to_n2(web))
    result = switch_over(run, web, "--yes", "--json")
    assert (result.status, result.response["probe"]["reachable"]) == (ExitCode.OK, True)
    assert result.response["probe"]["longest_gap_seconds"] >= 0.5
    assert set(port.destinations) == {(web.public_ip, 443)}
    assert (result.err.count("cannot connect"), result.err.count("again after")) == (1, 1)


def test_unreachable_target_fails_and_only_the_printed_command_moves_back(
    run: Run, web: Cluster, port: Port, shell: pytest.MonkeyPatch
) -> None:
    shell.setattr(probe, "_RECOVERY_TIMEOUT_SECONDS", 1.0)
    on_request(shell, lambda: port.refuse(10_000), lambda: move_to_n2(web))
    result = switch_over(run, web, "--yes", "--region", web.aws.region)
    assert (result.status, web.holder, web.address.decision.request) == (
        ExitCode.PROBLEMS,
        "n2",
        None,
    )
    command = shlex.split(result.out.rpartition("run: eip-arbiter")[2])
    assert command[-2:] == ["--region", web.aws.region]
    web.send(web.runs("n2", next_report_within_ms=60_000))
    web.send(web.stands_by("n1", next_report_within_ms=60_000))
    response = run(*command, "--yes", "--no-wait", "--json").response
    assert (response["outcome"], response["to"]) == ("accepted", "n1")


@pytest.mark.usefixtures("port")
def test_service_that_returns_to_the_old_node_during_the_probe_is_a_failure(
    run: Run, web: Cluster, shell: pytest.MonkeyPatch
) -> None:
    def move_back(_probe: Probe) -> bool:
        web.send(web.stands_by("n2"))
        web.send(web.claims("n1", lost=()))
        return True

    on_request(shell, lambda: move_to_n2(web))
    shell.setattr(Probe, "wait_until_stable", move_back)
    result = switch_over(run, web, "--yes")
    assert (web.holder, result.status) == ("n1", ExitCode.PROBLEMS)
    assert "is now on n1" in result.err


def test_failed_switchover_is_measured_until_the_service_recovers(
    run: Run, web: Cluster, port: Port, shell: pytest.MonkeyPatch
) -> None:
    on_request(shell, lambda: web.call_api("cancel"), lambda: port.refuse(10))
    result = switch_over(run, web, "--yes", "--json")
    assert (result.status, result.response["outcome"]) == (ExitCode.PROBLEMS, "ended")
    measured = result.response["probe"]
    assert (measured["reachable"], measured["undo_command"]) == (True, None)
    assert measured["longest_gap_seconds"] >= 0.5


@pytest.mark.parametrize(
    ("option", "is_open", "status"),
    [
        ("--json", False, ExitCode.REFUSED),
        ("--dry-run", False, ExitCode.REFUSED),
        ("--dry-run", True, ExitCode.OK),
        ("--no-wait", True, ExitCode.USAGE),
    ],
)
def test_nothing_is_requested_unless_the_move_can_be_measured(
    run: Run, web: Cluster, port: Port, *, option: str, is_open: bool, status: ExitCode
) -> None:
    port.is_open = lambda: is_open
    assert (switch_over(run, web, "--yes", option).status, web.address.decision.request) == (
        status,
        None,
    )


def test_switchover_is_refused_if_the_port_closes_during_the_prompt(
    run: Run, web: Cluster, port: Port, shell: pytest.MonkeyPatch
) -> None:
    shell.setattr(
        "eip_arbiter_cli.terminal.options.Context.confirm", lambda *_, **__: port.refuse(100)
    )
    assert (switch_over(run, web).status, web.address.decision.request) == (ExitCode.REFUSED, None)


@pytest.mark.usefixtures("port")
def test_pending_request_does_not_count_as_reachable(run: Run, web: Cluster) -> None:
    result = switch_over(run, web, "--yes", "--json", "--timeout", "1")
    assert (result.status, result.response["probe"]["reachable"]) == (ExitCode.TIMEOUT, None)


@pytest.mark.usefixtures("port")
@pytest.mark.parametrize("has_moved", [False, True])
def test_ctrl_c_prints_the_gap_and_the_next_step(
    run: Run, web: Cluster, shell: pytest.MonkeyPatch, *, has_moved: bool
) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    on_request(shell, lambda: move_to_n2(web) if has_moved else interrupt())
    shell.setattr(Probe, "wait_until_stable", interrupt)
    result = switch_over(run, web, "--yes")
    assert (result.status, "Longest gap" in result.err) == (ExitCode.INTERRUPTED, True)
    assert ("--to n1" in result.err, "still pending" in result.err) == (has_moved, not has_moved)


def test_old_node_that_still_responds_does_not_hide_an_unreachable_target(
    port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(probe, "_PROPAGATION_SECONDS", 1.2)
    monkeypatch.setattr(probe, "_RECOVERY_TIMEOUT_SECONDS", 2.0)
    client = Probe("192.0.2.1", 443)
    with client.run():
        traffic_moves_at = time.monotonic() + 0.7
        port.is_open = lambda: time.monotonic() < traffic_moves_at
        assert not client.wait_until_stable()


def test_hanging_attempts_neither_delay_others_nor_start_an_outage_later(
    port: Port, capsys: pytest.CaptureFixture[str]
) -> None:
    timed_out = threading.Event()
    client = Probe("192.0.2.1", 443)
    with client.run():
        port.is_open = lambda: len(port.destinations) > 11 or not timed_out.wait()
        is_stable = client.wait_until_stable()
        timed_out.set()
    assert is_stable
    assert client.summarize()["longest_gap_seconds"] >= 0.5
    assert "cannot connect" not in capsys.readouterr().err


def test_delay_of_the_probe_itself_is_no_gap(monkeypatch: pytest.MonkeyPatch) -> None:
    client = Probe("192.0.2.1", 443)
    monkeypatch.setattr(probe, "time", SimpleNamespace(monotonic=lambda: time.monotonic() + 60))
    assert client.summarize()["longest_gap_seconds"] == 0


def test_real_port_of_an_overlay_ip_is_reachable_only_while_it_listens() -> None:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        client = Probe("127.0.0.1/32", server.getsockname()[1])
        with pytest.raises(CommandError):
            client.check_reachable()
        server.listen()
        client.check_reachable()


@pytest.mark.parametrize("address", ["pl-0123456789abcdef0", "10.99.0.0/24"])
def test_destination_with_several_addresses_is_a_usage_error(address: str) -> None:
    with pytest.raises(CommandError) as error:
        Probe(address, 443)
    assert error.value.exit_code is ExitCode.USAGE
