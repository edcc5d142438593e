"""Claims, refusals, releases and monitors: real processes, with AWS and Pacemaker as fakes."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from integration.agent.test_socket import ask
from support.agent.fake_node import ME, PEER, PUBLIC_IP, RESOURCE_AGENT, FakeNode, wait_until
from support.agent.ocf_actions import start_agent_and_resource, start_in_background


def losing(node: FakeNode, timeout_ms: int = 20_000) -> subprocess.Popen[str]:
    """A start that claims, behind a cut, what the other node holds and keeps."""
    node.region.grants_claims = False
    node.region.grant(PEER)
    node.write_cluster(peer_online=False, links_up=False)
    node.start()
    loser = start_in_background(node, timeout_ms)
    wait_until(lambda: node.region.reports[-1].awaiting == ("eip",), "it claims")
    return loser


def test_a_start_claims_waits_for_the_grant_and_a_stop_releases(node: FakeNode) -> None:
    node.start()
    assert node.run_action("monitor").returncode == 7
    began = time.monotonic()
    assert node.run_action("start").returncode == 0
    assert time.monotonic() - began < 8
    claim = next(report for report in node.region.reports if report.awaiting)
    assert (claim.cause, claim.resources["eip"].state) == ("claim", "starting")
    assert claim.next_report_within_ms == 200
    node.write_cluster(resource_state="Started")
    assert node.run_action("monitor").returncode == 0
    assert node.run_action("start").returncode == 0
    wait_until(lambda: not node.region.reports[-1].awaiting, "the claim is over")
    wait_until(lambda: node.region.reports[-1].public_ips == (PUBLIC_IP,), "the address shows")
    assert node.run_action("stop").returncode == 0
    wait_until(lambda: any(each.cause == "release" for each in node.region.reports), "it lets go")
    assert node.region.reports[-1].resources["eip"].state == "stopped"
    assert node.run_action("monitor").returncode == 7
    assert node.run_action("stop").returncode == 0


def test_a_refused_start_says_who_holds_it_and_is_cleaned_up_when_whole(node: FakeNode) -> None:
    loser = losing(node, timeout_ms=4_000)
    assert [suspect.node_name for suspect in node.region.reports[-1].suspects] == ["n2"]
    _, said = loser.communicate(timeout=10)
    assert loser.returncode == 1
    assert "ocf-exit-reason:IP not granted: 203.0.113.7 is on n2" in said
    node.write_cluster(start_failed=True)
    time.sleep(1)
    assert not node.calls()
    node.write_cluster(peer_online=True, links_up=True)
    wait_until(node.calls, "the failure is cleaned up")
    assert node.calls() == ["--cleanup --resource eip --node n1"]
    assert node.region.reports[-1].suspects == ()
    assert node.region.reports[-1].next_report_within_ms == 500, "alert: it runs nowhere"
    node.write_cluster(peer_runs=True)
    wait_until(lambda: node.region.reports[-1].next_report_within_ms == 3_000, "it runs there")
    assert node.region.reports[-1].resources["eip"].state == "stopped"


def test_a_start_that_a_stop_overtook_is_cleaned_up_too(node: FakeNode) -> None:
    # Pacemaker stops what timed out, as after a node that stood still, and bans the node for it.
    loser = losing(node)
    assert node.run_action("stop").returncode == 0
    _, said = loser.communicate(timeout=10)
    assert loser.returncode == 1
    assert "another operation took this start's place" in said
    node.write_cluster(start_failed=True, peer_online=True, links_up=True)
    wait_until(node.calls, "the failure is cleaned up")
    assert node.calls() == ["--cleanup --resource eip --node n1"]
    assert node.region.reports[-1].resources["eip"].state == "stopped"


def test_a_start_claims_no_more_once_pacemaker_has_died(node: FakeNode) -> None:
    """It would get the address for a node on which Pacemaker then runs nothing."""
    node.region.grants_claims = False
    node.region.grant(PEER)
    node.start()
    executor = "import subprocess, sys; subprocess.run(sys.argv[1:])"
    command = [sys.executable, "-c", executor, str(RESOURCE_AGENT), "start"]
    with subprocess.Popen(command, env=node.ocf_environment()) as pacemaker:
        wait_until(lambda: node.region.reports[-1].awaiting == ("eip",), "it claims")
        pacemaker.kill()
    wait_until(lambda: not node.region.reports[-1].awaiting, "it claims no more", 5)
    time.sleep(1)  # nor does it ask once more
    assert node.region.reports[-1].resources["eip"].state == "stopped"


def test_a_start_is_granted_as_soon_as_the_holder_lets_go(node: FakeNode) -> None:
    node.region.grants_claims = False
    node.region.grant(PEER)
    node.start()
    winner = start_in_background(node)
    time.sleep(1)
    assert winner.poll() is None
    node.region.grant(ME)
    assert winner.wait(10) == 0


def test_a_grant_from_before_the_start_is_not_believed(node: FakeNode) -> None:
    node.region.grants_claims = False
    node.region.grant(ME)
    node.region.behavior = "reject"
    node.start()
    loser = start_in_background(node, timeout_ms=4_000)
    _, said = loser.communicate(timeout=10)
    assert loser.returncode == 1
    assert "did not answer in time" in said


def test_an_address_with_a_later_term_elsewhere_is_lost(node: FakeNode) -> None:
    start_agent_and_resource(node)
    assert node.run_action("monitor").returncode == 0
    node.region.grants_claims = False
    node.region.grant(PEER)
    wait_until(lambda: node.run_action("monitor").returncode == 7, "the monitor sees the loss")
    wait_until(
        lambda: node.region.reports[-1].resources["eip"].state == "stopped", "it claims no more"
    )
    assert node.run_action("monitor").returncode == 7


@pytest.mark.parametrize("restarted", [False, True], ids=["the agent lives on", "it restarts"])
def test_a_loss_that_no_resource_agent_lived_to_act_on_is_told_again(
    node: FakeNode, restarted: bool
) -> None:
    """Pacemaker kills a monitor that it cancels, and then the copy would count as a good one."""
    start_agent_and_resource(node)
    node.region.grants_claims = False
    node.region.grant(PEER)
    question = b'{"resource":"eip","op":"monitor"}\n'
    wait_until(lambda: ask(node, question)["outcome"] == "lost", "the loss is told")
    if restarted:
        node.stop()
        node.start()
    assert node.run_action("monitor").returncode == 7
    assert node.region.reports[-1].resources["eip"].state == "stopped"
    node.region.grant(ME)
    assert node.run_action("start").returncode == 0
    assert node.run_action("monitor").returncode == 0


def test_monitors_at_the_same_time_all_report_a_loss(node: FakeNode) -> None:
    """Pacemaker may have ended the one that finds it, and listens to its own probe."""
    start_agent_and_resource(node)
    node.region.grants_claims = False
    node.region.grant(PEER)
    wait_until(lambda: "active_node=n2" in node.log(), "the loss is read")
    question = b'{"resource":"eip","op":"monitor"}\n'
    outcomes: set[str] = set()

    def one_finds_it() -> bool:
        outcomes.clear()
        with ThreadPoolExecutor(3) as pool:
            outcomes.update(pool.map(lambda _: ask(node, question)["outcome"], range(3)))
        return "lost" in outcomes

    wait_until(one_finds_it, "the loss is told")
    assert outcomes == {"lost"}


def test_a_loss_that_nobody_acted_on_is_over_when_the_address_is_back(node: FakeNode) -> None:
    start_agent_and_resource(node)
    node.region.grants_claims = False
    node.region.grant(PEER)
    question = b'{"resource":"eip","op":"monitor"}\n'
    wait_until(lambda: ask(node, question)["outcome"] == "lost", "the loss is told")
    node.region.grant(ME)
    wait_until(lambda: node.status()["addresses"]["eip"]["active_node"] == ME, "the return is read")
    assert node.run_action("monitor").returncode == 0
    wait_until(lambda: node.region.reports[-1].resources["eip"].state == "started", "it is told")


def test_a_loss_that_was_read_before_is_none_while_the_table_does_not_answer(
    node: FakeNode,
) -> None:
    # Between that read and now the address may have come back here.
    start_agent_and_resource(node)
    node.region.grants_claims = False
    node.region.grant(PEER)
    wait_until(lambda: "active_node=n2" in node.log(), "the loss is read")
    node.region.behavior = "drop"
    assert node.run_action("monitor").returncode == 0
    node.region.behavior = "ok"
    wait_until(lambda: node.run_action("monitor").returncode == 7, "the loss is read again")


@pytest.mark.parametrize("answer", ["drop", "throttle"])
def test_an_unreachable_control_plane_is_never_a_lost_address(node: FakeNode, answer: str) -> None:
    start_agent_and_resource(node)
    node.region.behavior = answer
    wait_until(
        lambda: "Operation failed  operation=read_arbiter_state" in node.log(),
        "the outage is noticed",
    )
    assert node.run_action("monitor").returncode == 0
    began = time.monotonic()
    assert node.run_action("stop").returncode == 0
    assert time.monotonic() - began < 1.5
    node.region.behavior = "ok"
    wait_until(
        lambda: node.region.reports[-1].resources["eip"].state == "stopped", "the release arrives"
    )


def test_an_operators_order_is_followed_and_its_progress_told(node: FakeNode) -> None:
    node.region.grants_claims = False
    node.replace_command("crm_simulate", "exit 1")
    node.start()
    far = int(time.time() * 1000) + 60_000
    # Forced, since no scheduler answers.
    node.region.failover_request = {"id": "o1", "to": ME, "u": far, "f": True}
    node.region.grant(ME)
    wait_until(lambda: any("--move" in call for call in node.calls()), "Pacemaker is asked")
    wait_until(lambda: node.region.reports[-1].request is not None, "progress is reported")
    node.region.failover_request = None
    wait_until(lambda: node.region.reports[-1].request is None, "the order is over")
    assert node.calls()[-1] == "--clear --resource eip --node n1"


def test_an_alert_makes_the_agent_look_at_once(node: FakeNode) -> None:
    node.write_config(report_seconds=60, status_seconds=60)
    node.start()
    wait_until(lambda: node.region.reports, "it reports")
    alert = Path(__file__).parents[3] / "node_agent/alert/eip-agent-alert"
    node.write_cluster(peer_online=False)
    environment = {"PATH": os.environ["PATH"], "CRM_alert_recipient": str(node.socket)}
    subprocess.run([alert], env=environment, check=True, timeout=5)
    wait_until(lambda: node.region.reports[-1].suspects, "the loss is reported")
    node.stop()
    assert subprocess.run([alert], env=environment, check=False, timeout=5).returncode == 0


def test_a_link_that_goes_down_is_reported_before_pacemaker_notices(node: FakeNode) -> None:
    node.write_config(report_seconds=60)
    node.start()
    wait_until(lambda: node.region.reports, "it reports")
    node.write_cluster(links_up=False)
    wait_until(lambda: node.region.reports[-1].suspects, "the suspicion is reported")
    first = next(report for report in node.region.reports if report.suspects)
    assert (first.cause, first.pacemaker.members) == ("membership", ("n1", "n2"))
    assert first.next_report_within_ms == 500


def test_a_loss_is_told_though_nothing_can_be_written(node: FakeNode) -> None:
    start_agent_and_resource(node)
    shutil.rmtree(node.folder / "state")
    (node.folder / "state").touch()
    node.region.grants_claims = False
    node.region.grant(PEER)
    wait_until(
        lambda: node.run_action("monitor").returncode == 7, "the monitor says that it is lost"
    )
    said = "Operation failed  operation=write_state_cache"
    wait_until(lambda: said in node.log(), "what cannot be kept is said")
    assert node.status()["refused_starts"] == ["eip"]


def test_a_waiting_start_gives_up_when_the_arbiter_says_no(node: FakeNode) -> None:
    loser = losing(node)
    node.region.reply_reason = "split"
    assert loser.wait(30) == 1
    assert "split-brain: " in node.log()
    assert float(node.log().split("after_seconds=")[-1].split()[0]) < 15, "not by its time-out"
