"""Resources keep running and no action is lost while the agent restarts or is down."""

from __future__ import annotations

import signal
import subprocess
import time
from collections.abc import Callable, Iterator

import pytest

from tests.support.agent.fake_node import ME, PEER, PUBLIC_IP, FakeNode, wait_until
from tests.support.agent.hostile import build_response
from tests.support.agent.ocf_actions import start_agent_and_resource, start_in_background


@pytest.mark.parametrize("signal_number", [signal.SIGTERM, signal.SIGKILL])
def test_agent_restart_keeps_the_resource_started(node: FakeNode, signal_number: int) -> None:
    start_agent_and_resource(node)
    incarnation = node.region.reports[-1].incarnation
    node.stop(signal_number)
    if signal_number == signal.SIGTERM:
        last = node.region.reports[-1]
        assert (last.cause, last.next_report_within_ms) == ("shutdown", 10_000)
    assert node.region.reports[-1].resources["eip"].state == "started"
    assert node.run_action("monitor").returncode == 0
    node.start()
    wait_until(lambda: node.region.reports[-1].incarnation > incarnation, "the agent reports")
    new_reports = [report for report in node.region.reports if report.incarnation > incarnation]
    assert {report.resources["eip"].state for report in new_reports} == {"started"}
    assert not any(report.pending_claims for report in new_reports)
    assert node.run_action("monitor").returncode == 0


def test_a_second_agent_does_not_start(node: FakeNode) -> None:
    start_agent_and_resource(node)
    command = [node.python, "-m", "eip_agent", "run", "--config", str(node.config)]
    second = subprocess.run(
        command, env=node.environment(), capture_output=True, text=True, timeout=60, check=False
    )
    assert (second.returncode, "already running" in second.stderr) == (1, True)
    assert node.status()


def test_stop_while_the_agent_is_down_is_reported_after_its_restart(node: FakeNode) -> None:
    start_agent_and_resource(node)
    node.stop(signal.SIGKILL)
    assert node.run_action("stop").returncode == 0
    node.write_cluster(resource_state="Stopped")
    node.start()
    wait_until(
        lambda: node.region.reports[-1].resources["eip"].state == "stopped", "the release arrives"
    )
    assert node.run_action("monitor").returncode == 7


def test_stop_of_an_unconfigured_resource_is_reported_once_it_is_configured(
    node: FakeNode,
) -> None:
    start_agent_and_resource(node)
    node.stop()
    node.write_config(resources="vip")
    node.start()
    assert node.run_action("stop").returncode == 0
    node.write_cluster(resource_state="Stopped")
    node.stop()
    node.write_config()
    node.start()
    states = [r.resources["eip"].state for r in node.region.reports if "eip" in r.resources]
    assert states[-1] == "stopped", "the stop overrides the saved state"


def test_a_start_survives_a_restart_of_the_agent(node: FakeNode) -> None:
    node.region.grants_claims = False
    node.region.grant(PEER)
    node.start()
    start = start_in_background(node)
    wait_until(lambda: node.region.reports[-1].pending_claims, "the node claims the IP")
    node.stop(signal.SIGKILL)
    time.sleep(0.5)
    node.start()
    wait_until(lambda: node.region.reports[-1].pending_claims, "the node claims again")
    node.region.grant(ME)
    assert start.wait(10) == 0


def backdate_grant(node: FakeNode, seconds: float) -> None:
    """Move the grant time in the resource agent's state file into the past."""
    state_file = node.folder / "rsctmp/eip-arbiter-eip.state"
    public_ip, granted_at, *grant = state_file.read_text().split(" ")
    state_file.write_text(" ".join([public_ip, f"{float(granted_at) - seconds:.3f}", *grant]))


def test_new_grant_restarts_the_imds_lag_period(node: FakeNode) -> None:
    start_agent_and_resource(node)
    state_file = node.folder / "rsctmp/eip-arbiter-eip.state"
    backdate_grant(node, 3600.0)
    started_at = state_file.stat().st_mtime
    node.region.grant(ME)
    wait_until(lambda: f"term={node.region.term}" in node.log(), "the next term is read")
    assert node.run_action("monitor").returncode == 0
    assert state_file.stat().st_mtime == started_at, "the start time is unchanged"
    node.stop(signal.SIGKILL)
    node.region.public_ips = []
    assert node.run_action("monitor").returncode == 0
    backdate_grant(node, 60.0)
    assert node.run_action("monitor").returncode == 7


def test_monitor_without_the_agent_uses_the_agents_imds_lag(node: FakeNode) -> None:
    node.patch_timing(METADATA_LAG_SECONDS=120)
    start_agent_and_resource(node)
    node.stop(signal.SIGKILL)
    node.region.public_ips = []
    backdate_grant(node, 100.0)
    assert node.run_action("monitor").returncode == 0
    backdate_grant(node, 21.0)
    assert node.run_action("monitor").returncode == 7


def test_monitor_without_the_agent_relies_on_imds(node: FakeNode) -> None:
    start_agent_and_resource(node)
    node.stop(signal.SIGKILL)
    backdate_grant(node, 60.0)
    assert node.run_action("monitor").returncode == 0
    node.region.metadata_up = False
    node.region.public_ips = []
    assert node.run_action("monitor").returncode == 0
    node.region.metadata_up = True
    lost = node.run_action("monitor")
    assert (lost.returncode, PUBLIC_IP in lost.stderr) == (7, True)


def test_start_without_the_agent_fails_in_time_with_a_remediation(node: FakeNode) -> None:
    started_at = time.monotonic()
    failed = node.run_action("start", OCF_RESKEY_CRM_meta_timeout="4000")
    assert 1.5 < time.monotonic() - started_at < 4
    assert failed.returncode == 1
    assert "Run: systemctl status eip-agent.service" in failed.stderr


def test_start_failure_without_the_agent_is_cleaned_up_after_its_restart(node: FakeNode) -> None:
    assert node.run_action("start", OCF_RESKEY_CRM_meta_timeout="3000").returncode == 1
    node.write_cluster(start_failed=True)
    assert node.run_action("stop").returncode == 0
    node.start()
    wait_until(node.calls, "the failure is cleaned up")
    assert node.calls() == ["--cleanup --resource eip --node n1"]


def test_loss_without_the_agent_is_cleaned_up_after_its_restart(
    node: FakeNode,
) -> None:
    start_agent_and_resource(node)
    node.stop(signal.SIGKILL)
    backdate_grant(node, 60.0)
    node.region.public_ips = []
    assert node.run_action("monitor").returncode == 7
    node.region.grant(PEER)
    node.write_cluster(start_failed=True)
    node.start()
    wait_until(node.calls, "the failure is cleaned up")
    assert node.calls() == ["--cleanup --resource eip --node n1"]


def build_chunked_response(status: int, body: bytes) -> Iterator[bytes]:
    yield b"HTTP/1.1 %d\r\nTransfer-Encoding: chunked\r\n\r\n" % status
    yield from (b"1\r\n%c\r\n" % byte for byte in body)
    yield b"0\r\n\r\n"


def bare_line_feeds(status: int, body: bytes) -> Iterator[bytes]:
    yield b"HTTP/1.1 %d\nServer: x\n\n%s" % (status, body)


def after_interim_response(status: int, body: bytes) -> Iterator[bytes]:
    yield b"HTTP/1.1 102 Processing\r\n\r\n" + build_response(status, body)


def truncated_address(status: int, body: bytes) -> Iterator[bytes]:
    yield build_response(status, body).removesuffix(PUBLIC_IP[-2:].encode())


@pytest.mark.parametrize("is_here", [True, False])
@pytest.mark.parametrize(
    "encode", [build_chunked_response, bare_line_feeds, after_interim_response, truncated_address]
)
def test_monitor_without_the_agent_reads_each_form_of_imds_response_correctly(
    node: FakeNode, encode: Callable[[int, bytes], Iterator[bytes]], is_here: bool
) -> None:
    state_file = node.folder / "rsctmp/eip-arbiter-eip.state"
    state_file.parent.mkdir()
    state_file.write_text(f"{PUBLIC_IP} 0 0 1\n")
    node.region.rewrite_response, node.region.public_ips = encode, [PUBLIC_IP] if is_here else []
    if is_here:
        assert node.run_action("monitor").returncode == 0
    else:
        # On a busy machine a read may time out, which is not evidence.
        wait_until(lambda: node.run_action("monitor").returncode == 7, "the loss is detected", 15)
