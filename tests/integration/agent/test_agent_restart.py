"""The agent is restarted, or away: nothing is disturbed, and nothing forgotten."""

from __future__ import annotations

import signal
import subprocess
import time
from collections.abc import Callable, Iterator

import pytest
from support.agent.fake_node import ME, PEER, PUBLIC_IP, FakeNode, wait_until
from support.agent.hostile import build_response
from support.agent.ocf_actions import start_agent_and_resource, start_in_background

pytestmark = pytest.mark.long


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_restart_of_the_agent_disturbs_nothing(node: FakeNode, number: int) -> None:
    start_agent_and_resource(node)
    incarnation = node.region.reports[-1].incarnation
    node.stop(number)
    if number == signal.SIGTERM:
        last = node.region.reports[-1]
        assert (last.cause, last.next_report_within_ms) == ("shutdown", 3_000)
    assert node.region.reports[-1].resources["eip"].state == "started"
    assert node.run_action("monitor").returncode == 0
    node.start()
    wait_until(lambda: node.region.reports[-1].incarnation > incarnation, "it reports")
    fresh = [report for report in node.region.reports if report.incarnation > incarnation]
    assert {report.resources["eip"].state for report in fresh} == {"started"}
    assert not any(report.awaiting for report in fresh)
    assert node.run_action("monitor").returncode == 0


def test_a_second_agent_does_not_start(node: FakeNode) -> None:
    start_agent_and_resource(node)
    command = [node.python, "-m", "eip_agent", "run", "--config", str(node.config)]
    second = subprocess.run(
        command, env=node.environment(), capture_output=True, text=True, timeout=60, check=False
    )
    assert (second.returncode, "already running" in second.stderr) == (1, True)
    assert node.status()


def test_a_stop_while_the_agent_is_away_is_reported_when_it_is_back(node: FakeNode) -> None:
    start_agent_and_resource(node)
    node.stop(signal.SIGKILL)
    assert node.run_action("stop").returncode == 0
    node.write_cluster(resource_state="Stopped")
    node.start()
    wait_until(
        lambda: node.region.reports[-1].resources["eip"].state == "stopped", "the release arrives"
    )
    assert node.run_action("monitor").returncode == 7


def test_a_stop_that_the_agents_settings_do_not_know_of_is_reported_once_they_do(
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
    assert states[-1] == "stopped", "and not what was remembered from before"


def test_a_start_survives_a_restart_of_the_agent(node: FakeNode) -> None:
    node.region.grants_claims = False
    node.region.grant(PEER)
    node.start()
    winner = start_in_background(node)
    time.sleep(0.5)
    node.stop(signal.SIGKILL)
    time.sleep(0.5)
    node.start()
    wait_until(lambda: node.region.reports[-1].awaiting, "it claims again")
    node.region.grant(ME)
    assert winner.wait(10) == 0


def age_the_mark(node: FakeNode, seconds: float) -> None:
    """As if the address had come so much earlier."""
    mark = node.folder / "rsctmp/eip-arbiter-eip.state"
    public_ip, granted_at, *grant = mark.read_text().split(" ")
    mark.write_text(" ".join([public_ip, f"{float(granted_at) - seconds:.3f}", *grant]))


def test_an_address_that_was_put_back_is_new_to_the_metadata_service(node: FakeNode) -> None:
    start_agent_and_resource(node)
    mark = node.folder / "rsctmp/eip-arbiter-eip.state"
    age_the_mark(node, 3600.0)
    started_at = mark.stat().st_mtime
    node.region.grant(ME)
    wait_until(lambda: f"term={node.region.term}" in node.log(), "the next term is read")
    assert node.run_action("monitor").returncode == 0
    assert mark.stat().st_mtime == started_at, "it was not started anew"
    node.stop(signal.SIGKILL)
    node.region.public_ips = []
    assert node.run_action("monitor").returncode == 0
    age_the_mark(node, 60.0)
    assert node.run_action("monitor").returncode == 7


def test_how_late_the_metadata_service_may_be_is_the_agents_setting(node: FakeNode) -> None:
    node.write_config(metadata_lag_seconds=120)
    start_agent_and_resource(node)
    node.stop(signal.SIGKILL)
    node.region.public_ips = []
    age_the_mark(node, 100.0)
    assert node.run_action("monitor").returncode == 0
    age_the_mark(node, 21.0)
    assert node.run_action("monitor").returncode == 7


def test_without_an_agent_the_metadata_service_is_the_only_evidence(node: FakeNode) -> None:
    start_agent_and_resource(node)
    node.stop(signal.SIGKILL)
    age_the_mark(node, 60.0)
    assert node.run_action("monitor").returncode == 0
    node.region.metadata_up = False
    node.region.public_ips = []
    assert node.run_action("monitor").returncode == 0
    node.region.metadata_up = True
    lost = node.run_action("monitor")
    assert (lost.returncode, PUBLIC_IP in lost.stderr) == (7, True)


def test_without_an_agent_a_start_fails_in_time_and_says_why(node: FakeNode) -> None:
    began = time.monotonic()
    failed = node.run_action("start", OCF_RESKEY_CRM_meta_timeout="4000")
    assert 1.5 < time.monotonic() - began < 4
    assert failed.returncode == 1
    assert "Run: systemctl status eip-agent.service" in failed.stderr


def test_a_start_that_failed_without_an_agent_is_forgotten_once_it_is_back(node: FakeNode) -> None:
    assert node.run_action("start", OCF_RESKEY_CRM_meta_timeout="3000").returncode == 1
    node.write_cluster(start_failed=True)
    assert node.run_action("stop").returncode == 0
    node.start()
    wait_until(node.calls, "the failure is cleaned up")
    assert node.calls() == ["--cleanup --resource eip --node n1"]


def test_a_loss_that_was_told_without_an_agent_is_forgotten_once_it_is_back(
    node: FakeNode,
) -> None:
    start_agent_and_resource(node)
    node.stop(signal.SIGKILL)
    age_the_mark(node, 60.0)
    node.region.public_ips = []
    assert node.run_action("monitor").returncode == 7
    node.region.grant(PEER)
    node.write_cluster(start_failed=True)
    node.start()
    wait_until(node.calls, "the failure is cleaned up")
    assert node.calls() == ["--cleanup --resource eip --node n1"]


def chunked(status: int, body: bytes) -> Iterator[bytes]:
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
    "encode", [chunked, bare_line_feeds, after_interim_response, truncated_address]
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
