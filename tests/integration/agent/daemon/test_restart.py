"""The daemon's restarts, its report numbers, and its exclusive use of `run_dir`."""

from __future__ import annotations

import os
import signal
import time

import pytest

from tests.support.agent.fake_node import ME, FakeNode

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("signal_number", [signal.SIGTERM, signal.SIGINT, signal.SIGKILL])
def test_restart_neither_releases_the_ip_nor_changes_the_cluster(
    node: FakeNode, signal_number: int
) -> None:
    node.region.grant(ME)
    node.run_service_on("n1")
    node.start()
    assert node.stop(signal_number) == -signal_number
    assert "Traceback" not in node.log()
    incarnation = node.region.reports[-1].incarnation
    node.region.clock_offset_seconds = 2  # systemd pauses before a restart.
    node.start()
    node.wait_for_report(
        lambda report: report.incarnation > incarnation and not report.pending_claims,
        "the new agent has seen its grant",
    )
    assert {report.resources["eip"].state for report in node.region.reports} == {"started"}
    assert node.machine.read_new_changes() == []


def test_stop_while_the_agent_is_down_is_reported_after_its_restart(node: FakeNode) -> None:
    node.run_service_on("n1")
    node.start()
    node.stop(signal.SIGKILL)
    node.run_service_on("n2")
    node.start()
    node.wait_for_report(lambda r: r.resources["eip"].state == "stopped", "the release arrives")


def test_incarnation_advances_past_a_higher_stored_report_number(node: FakeNode) -> None:
    stored_incarnation = int(time.time()) + 5000
    node.region.stored_report_number = stored_incarnation, 7
    node.start()
    assert node.region.reports[0].incarnation == stored_incarnation + 1


def test_second_agent_exits_and_leaves_the_first_running(node: FakeNode) -> None:
    node.start()
    second = node.run_command("run")
    assert second.returncode == os.EX_CONFIG
    assert f"another agent is using {node.run_dir}" in second.stderr
    node.run_service_on("n1")
    node.wait_for_report(lambda report: report.pending_claims, "the first agent still reports")


def test_unwritable_run_dir_is_reported_in_one_line(node: FakeNode) -> None:
    node.write_config(run_dir=node.config / "run")
    result = node.run_command("run")
    assert result.returncode == os.EX_CONFIG
    assert (
        result.stderr == f"eip-agent: run_dir: cannot write to {node.config}/run: Not a directory\n"
    )


def test_agent_keeps_reporting_if_its_status_file_and_its_log_cannot_be_written(
    node: FakeNode,
) -> None:
    # With this limit, every write to a regular file fails, as it does on a full disk.
    node.patch_agent("import resource\nresource.setrlimit(resource.RLIMIT_FSIZE, (0, 0))")
    node.extra_environment["PYTHONDONTWRITEBYTECODE"] = "1"
    node.spawn()
    node.wait_for_report(bool, "the first report arrives")
    node.run_service_on("n1")
    node.wait_for_report(lambda report: report.pending_claims, "the claim arrives")
    assert not (node.run_dir / "status.json").exists()


def test_agent_exits_for_a_restart_if_one_of_its_threads_dies(node: FakeNode) -> None:
    node.patch_agent("import select\nselect.select = lambda *_: 1 / 0")
    assert node.spawn().wait(60) == os.EX_SOFTWARE
    assert "ZeroDivisionError" in node.log()
