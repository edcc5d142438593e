"""Claims, refusals, releases and monitors, with real processes and a fake AWS and Pacemaker."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.agent.fake_node import (
    ME,
    PEER,
    PUBLIC_IP,
    RESOURCE_AGENT,
    FakeNode,
    send_request,
    wait_until,
)
from tests.support.agent.ocf_actions import start_agent_and_resource, start_in_background


def start_in_partition(node: FakeNode, timeout_ms: int = 20_000) -> subprocess.Popen[str]:
    """Begin a start while this node is partitioned from the peer, which keeps the IP."""
    node.region.grants_claims = False
    node.region.grant(PEER)
    node.write_cluster(peer_online=False, links_up=False)
    node.start()
    start = start_in_background(node, timeout_ms)
    wait_until(lambda: node.region.reports[-1].pending_claims == ("eip",), "the node claims the IP")
    return start


def test_start_claims_the_ip_and_stop_releases_it(node: FakeNode) -> None:
    node.start()
    assert node.run_action("monitor").returncode == 7
    # On a busy machine, the next heartbeat can overtake the claim report, or replace it before it
    # is sent. Both are valid, so repeat the start until a claim report itself has arrived.
    for _ in range(5):
        started_at = time.monotonic()
        assert node.run_action("start").returncode == 0
        assert time.monotonic() - started_at < 8
        claim = next((report for report in node.region.reports if report.cause == "claim"), None)
        if claim is not None:
            break
        assert node.run_action("stop").returncode == 0
    assert claim is not None
    assert (claim.pending_claims, claim.resources["eip"].state) == (("eip",), "starting")
    assert claim.next_report_within_ms == 250
    node.write_cluster(resource_state="Started")
    assert node.run_action("monitor").returncode == 0
    assert node.run_action("start").returncode == 0
    wait_until(lambda: not node.region.reports[-1].pending_claims, "the claim is over")
    wait_until(lambda: node.region.reports[-1].public_ips == (PUBLIC_IP,), "the IP is reported")
    reports_before_stop = len(node.region.reports)
    assert node.run_action("stop").returncode == 0
    wait_until(
        lambda: any(
            report.cause == "release" for report in node.region.reports[reports_before_stop:]
        ),
        "the release arrives",
    )
    assert node.region.reports[-1].resources["eip"].state == "stopped"
    assert node.run_action("monitor").returncode == 7
    assert node.run_action("stop").returncode == 0


def test_refused_start_names_the_holder_and_is_cleaned_up_after_the_partition(
    node: FakeNode,
) -> None:
    start = start_in_partition(node, timeout_ms=4_000)
    assert [suspect.node_name for suspect in node.region.reports[-1].suspects] == ["n2"]
    _, message = start.communicate(timeout=10)
    assert start.returncode == 1
    assert "ocf-exit-reason:IP not granted: 203.0.113.7 is on n2" in message
    node.write_cluster(start_failed=True)
    time.sleep(1)
    assert not node.calls()
    node.write_cluster(peer_online=True, links_up=True)
    wait_until(node.calls, "the failure is cleaned up")
    assert node.calls() == ["--cleanup --resource eip --node n1"]
    assert node.region.reports[-1].suspects == ()
    assert node.region.reports[-1].next_report_within_ms == 1_000, "no node runs the resource"
    node.write_cluster(peer_runs=True)
    wait_until(
        lambda: node.region.reports[-1].next_report_within_ms == 10_000, "reporting slows down"
    )
    assert node.region.reports[-1].resources["eip"].state == "stopped"


def test_start_superseded_by_a_stop_is_cleaned_up(node: FakeNode) -> None:
    # If a start times out, for example on a frozen node, Pacemaker runs a stop and bans the node.
    start = start_in_partition(node)
    assert node.run_action("stop").returncode == 0
    _, message = start.communicate(timeout=10)
    assert start.returncode == 1
    assert "a later action superseded this start" in message
    node.write_cluster(start_failed=True, peer_online=True, links_up=True)
    wait_until(node.calls, "the failure is cleaned up")
    assert node.calls() == ["--cleanup --resource eip --node n1"]
    assert node.region.reports[-1].resources["eip"].state == "stopped"


def test_claim_is_withdrawn_when_pacemaker_dies(node: FakeNode) -> None:
    """Otherwise the IP would move to a node on which Pacemaker cannot start the service."""
    node.region.grants_claims = False
    node.region.grant(PEER)
    node.start()
    executor = "import subprocess, sys; subprocess.run(sys.argv[1:])"
    command = [sys.executable, "-c", executor, str(RESOURCE_AGENT), "start"]
    with subprocess.Popen(command, env=node.ocf_environment()) as pacemaker:
        wait_until(
            lambda: node.region.reports[-1].pending_claims == ("eip",), "the node claims the IP"
        )
        pacemaker.kill()
    wait_until(lambda: not node.region.reports[-1].pending_claims, "the claim ends", 5)
    time.sleep(1)  # Leave time for a retry, which must not happen.
    assert node.region.reports[-1].resources["eip"].state == "stopped"


def test_pending_start_succeeds_when_the_ip_is_granted(node: FakeNode) -> None:
    node.region.grants_claims = False
    node.region.grant(PEER)
    node.start()
    start = start_in_background(node)
    time.sleep(1)
    assert start.poll() is None
    node.region.grant(ME)
    assert start.wait(10) == 0


def test_start_ignores_a_grant_from_before_its_claim(node: FakeNode) -> None:
    node.region.grants_claims = False
    node.region.grant(ME)
    node.region.behavior = "reject"
    node.start()
    start = start_in_background(node, timeout_ms=4_000)
    _, message = start.communicate(timeout=10)
    assert start.returncode == 1
    assert "did not respond in time" in message


def test_monitor_fails_when_a_peer_has_a_newer_grant(node: FakeNode) -> None:
    start_agent_and_resource(node)
    assert node.run_action("monitor").returncode == 0
    node.region.grants_claims = False
    node.region.grant(PEER)
    wait_until(lambda: node.run_action("monitor").returncode == 7, "the monitor sees the loss")
    wait_until(
        lambda: node.region.reports[-1].resources["eip"].state == "stopped", "the claim ends"
    )
    assert node.run_action("monitor").returncode == 7


@pytest.mark.parametrize("restarted", [False, True], ids=["same agent", "restarted agent"])
def test_loss_is_reported_again_if_the_resource_agent_did_not_act(
    node: FakeNode, restarted: bool
) -> None:
    """Pacemaker kills a monitor that it cancels, so that monitor's result is never delivered."""
    start_agent_and_resource(node)
    node.region.grants_claims = False
    node.region.grant(PEER)
    request = b'{"resource":"eip","op":"monitor"}\n'
    wait_until(lambda: send_request(node, request)["outcome"] == "lost", "the loss is reported")
    if restarted:
        node.stop()
        node.start()
    assert node.run_action("monitor").returncode == 7
    assert node.region.reports[-1].resources["eip"].state == "stopped"
    node.region.grant(ME)
    assert node.run_action("start").returncode == 0
    assert node.run_action("monitor").returncode == 0


def test_probe_waits_for_a_slow_agent_to_report_a_loss(node: FakeNode) -> None:
    start_agent_and_resource(node)
    node.region.grants_claims = False
    node.region.grant(PEER)
    request = b'{"resource":"eip","op":"monitor"}\n'
    wait_until(lambda: send_request(node, request)["outcome"] == "lost", "the loss is reported")
    assert node.process
    node.process.send_signal(signal.SIGSTOP)

    with ThreadPoolExecutor() as pool:
        probe = pool.submit(node.run_action, "monitor", OCF_RESKEY_CRM_meta_interval="0")
        time.sleep(2)  # A recurring monitor would have given up by now.
        node.process.send_signal(signal.SIGCONT)

    assert probe.result().returncode == 7


def test_concurrent_monitors_all_report_a_loss(node: FakeNode) -> None:
    """Pacemaker may cancel the monitor that detects the loss and use a probe's result instead."""
    start_agent_and_resource(node)
    node.region.grants_claims = False
    node.region.grant(PEER)
    wait_until(lambda: "active_node=n2" in node.log(), "the loss is read")
    request = b'{"resource":"eip","op":"monitor"}\n'
    outcomes: set[str] = set()

    def any_monitor_reports_loss() -> bool:
        outcomes.clear()
        with ThreadPoolExecutor(3) as pool:
            outcomes.update(pool.map(lambda _: send_request(node, request)["outcome"], range(3)))
        return "lost" in outcomes

    wait_until(any_monitor_reports_loss, "the loss is reported")
    assert outcomes == {"lost"}


def test_pending_loss_is_dropped_when_the_ip_returns(node: FakeNode) -> None:
    start_agent_and_resource(node)
    node.region.grants_claims = False
    node.region.grant(PEER)
    request = b'{"resource":"eip","op":"monitor"}\n'
    wait_until(lambda: send_request(node, request)["outcome"] == "lost", "the loss is reported")
    node.region.grant(ME)
    wait_until(lambda: node.status()["addresses"]["eip"]["active_node"] == ME, "the return is read")
    assert node.run_action("monitor").returncode == 0
    wait_until(
        lambda: node.region.reports[-1].resources["eip"].state == "started", "the state is reported"
    )


def test_loss_is_not_reported_until_a_new_status_confirms_it(
    node: FakeNode,
) -> None:
    # The IP may have returned to this node since the last successful read.
    start_agent_and_resource(node)
    node.region.grants_claims = False
    node.region.grant(PEER)
    wait_until(lambda: "active_node=n2" in node.log(), "the loss is read")
    node.region.behavior = "drop"
    assert node.run_action("monitor").returncode == 0
    node.region.behavior = "ok"
    wait_until(lambda: node.run_action("monitor").returncode == 7, "the loss is read again")


@pytest.mark.parametrize("behavior", ["drop", "throttle"])
def test_monitor_succeeds_while_the_arbiter_is_unreachable(node: FakeNode, behavior: str) -> None:
    start_agent_and_resource(node)
    node.region.behavior = behavior
    wait_until(
        lambda: "Operation failed  operation=read_arbiter_state" in node.log(),
        "the outage is noticed",
    )
    assert node.run_action("monitor").returncode == 0
    started_at = time.monotonic()
    assert node.run_action("stop").returncode == 0
    assert time.monotonic() - started_at < 1.5
    node.region.behavior = "ok"
    wait_until(
        lambda: node.region.reports[-1].resources["eip"].state == "stopped", "the release arrives"
    )


def test_failover_request_is_run_and_its_progress_is_reported(node: FakeNode) -> None:
    node.region.grants_claims = False
    node.replace_command("crm_simulate", "exit 1")
    node.start()
    expires_at_ms = int(time.time() * 1000) + 60_000
    # The request is forced because crm_simulate fails.
    node.region.failover_request = {"id": "o1", "to": ME, "u": expires_at_ms, "f": True}
    node.region.grant(ME)
    wait_until(lambda: node.has_run_cibadmin("--patch"), "Pacemaker is asked")
    wait_until(lambda: node.region.reports[-1].request is not None, "progress is reported")
    node.region.failover_request = None
    wait_until(lambda: node.region.reports[-1].request is None, "the request ends")
    wait_until(lambda: node.has_run_cibadmin("--delete-all"), "the ban is removed")


def test_alert_triggers_an_immediate_poll(node: FakeNode) -> None:
    node.patch_timing(REPORT_INTERVAL_SECONDS=60, STATUS_POLL_SECONDS=60)
    node.start()
    wait_until(lambda: node.region.reports, "the agent reports")
    alert = Path(__file__).parents[3] / "node_agent/alert/eip-agent-alert"
    node.write_cluster(peer_online=False)
    environment = {"PATH": os.environ["PATH"], "CRM_alert_recipient": str(node.socket)}
    subprocess.run([alert], env=environment, check=True, timeout=5)
    wait_until(lambda: node.region.reports[-1].suspects, "the loss is reported")
    node.stop()
    assert subprocess.run([alert], env=environment, check=False, timeout=5).returncode == 0


def test_a_link_that_goes_down_is_reported_before_pacemaker_notices(node: FakeNode) -> None:
    node.patch_timing(REPORT_INTERVAL_SECONDS=60)
    node.start()
    wait_until(lambda: node.region.reports, "the agent reports")
    node.write_cluster(links_up=False)
    wait_until(lambda: node.region.reports[-1].suspects, "the suspicion is reported")
    first = next(report for report in node.region.reports if report.suspects)
    assert (first.cause, first.pacemaker.members) == ("membership", ("n1", "n2"))
    assert first.next_report_within_ms == 1_000


def test_loss_is_reported_even_if_the_state_directory_is_unwritable(node: FakeNode) -> None:
    node.shorten_delay("arbiter", "_CACHE_POLL_SECONDS", 0.2)
    start_agent_and_resource(node)
    (node.folder / "state").rename(node.folder / "old-state")
    (node.folder / "state").touch()
    node.region.grants_claims = False
    node.region.grant(PEER)
    wait_until(lambda: node.run_action("monitor").returncode == 7, "the monitor reports the loss")
    message = "Operation failed  operation=write_state_cache"
    wait_until(lambda: message in node.log(), "the write error is logged")
    assert node.status()["refused_starts"] == ["eip"]


def test_pending_start_fails_early_when_the_arbiter_refuses(node: FakeNode) -> None:
    start = start_in_partition(node)
    node.region.reply_reason = "split"
    assert start.wait(30) == 1
    assert "split-brain: " in node.log()
    assert float(node.log().split("after_seconds=")[-1].split()[0]) < 15, "before the timeout"
