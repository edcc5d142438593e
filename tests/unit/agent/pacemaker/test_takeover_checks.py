"""The count of votes, and when the agent checks and reports quorum and fencing."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_agent.cluster import BeginMove, ClusterError, TakeoverChecks
from eip_agent.pacemaker.corosync import parse_votes
from eip_agent.pacemaker.takeover import evaluate_votes
from eip_agent.rules.snapshot import Task
from eip_contract.report import CheckCode

from tests import ROOT
from tests.unit.agent.harness import N3, Node

PASSED, NOT_CHECKED = CheckCode.PASSED, CheckCode.NOT_CHECKED
TOO_FEW, NO_VOTE = CheckCode.TOO_FEW_VOTES, CheckCode.NO_DEVICE_VOTE
BROKEN = CheckCode.FENCE_DEVICE_FAILED
SAMPLES = ROOT / "tests/support/agent/samples"


def build_output(votes: list[int], expected: int, needed: int, flags: str, device: int) -> str:
    rows = [f"{id_:10} {count:10} n{id_}" for id_, count in enumerate(votes, 1)]
    rows += [f"{0:10} {device:10}            Qdevice"] * ("Qdevice" in flags)
    header = [f"Expected votes:   {expected}", f"Quorum:           {needed}  ", f"Flags:  {flags}"]
    return "\n".join([*header, *rows])


# Each case has the members' votes, the expected and the needed votes, the flags, the device's votes
# for this node, and the result of the first node's failure.
VOTES: dict[str, tuple[list[int], int, int, str, int | None, CheckCode]] = {
    "two_node": ([1, 1], 2, 1, "2Node Quorate WaitForAll", None, PASSED),
    "two nodes without two_node": ([1, 1], 2, 2, "Quorate", None, TOO_FEW),
    "three nodes": ([1, 1, 1], 3, 2, "Quorate", None, PASSED),
    "one of three is down": ([1, 1], 3, 2, "Quorate", None, TOO_FEW),
    "one of five is down": ([1, 1, 1, 1], 5, 3, "Quorate", None, PASSED),
    "still waiting for all": ([1, 1, 1, 1], 5, 3, "WaitForAll", None, TOO_FEW),
    "heavy node fails": ([2, 1], 3, 2, "Quorate", None, TOO_FEW),
    "light node fails": ([1, 2], 3, 2, "Quorate", None, PASSED),
    "ffsplit": ([1, 1], 3, 2, "Quorate Qdevice", 1, PASSED),
    "ffsplit, two of four are down": ([1, 1], 5, 3, "Quorate Qdevice", 1, TOO_FEW),
    "lms, one of three is down": ([1, 1], 5, 3, "Quorate Qdevice", 2, PASSED),
    "device gives no vote": ([1, 1], 3, 2, "Quorate Qdevice", 0, NO_VOTE),
    "device runs on no node": ([1, 1], 3, 2, "Quorate", 0, NO_VOTE),
    "device is not needed": ([1, 1, 1, 1], 5, 3, "Quorate Qdevice", 0, PASSED),
    "tie": ([1, 1], 2, 2, "Quorate AutoTieBreaker", None, NOT_CHECKED),
    "no tie": ([1, 1], 4, 3, "Quorate AutoTieBreaker", None, TOO_FEW),
    "last man standing": ([1, 1, 1], 3, 2, "Quorate LastManStanding", None, PASSED),
}


@pytest.mark.parametrize("name", VOTES)
def test_votes_of_the_survivors_determine_the_code(name: str) -> None:
    votes, expected, needed, flags, device, code = VOTES[name]
    output = build_output(votes, expected, needed, flags, device or 0)
    assert evaluate_votes(parse_votes(output, has_device=device is not None), 1) == code


@pytest.mark.parametrize(
    ("sample", "code"),
    [
        ("healthy.n1", PASSED),
        ("device_votes.n2", PASSED),
        ("device_unreachable.n2", NO_VOTE),
        ("device_stopped_here.n2", NO_VOTE),
        ("device_stopped_everywhere.n2", NO_VOTE),
    ],
)
def test_recorded_output_has_the_expected_code(sample: str, code: CheckCode) -> None:
    output = (SAMPLES / f"{sample}.quorumtool.txt").read_text()
    peer_id = 2 if sample.endswith("n1") else 1
    assert evaluate_votes(parse_votes(output, has_device="device" in sample), peer_id) == code


def test_output_without_votes_is_an_error() -> None:
    with pytest.raises(ClusterError):
        parse_votes("Flags: Quorate", has_device=False)


def set_fencing(node: Node, **codes: CheckCode) -> None:
    checks = node.takeover_checks
    node.takeover_checks = replace(checks, fencing={**checks.fencing, **codes})


def test_passed_checks_add_nothing_to_the_report() -> None:
    assert not {"quorum_checks", "fence_checks"} & Node().run(5).report.to_detail().keys()


def test_fault_is_reported_within_the_interval_and_checked_again_soon() -> None:
    node = Node().run(5)
    set_fencing(node, n2=BROKEN)
    assert node.run(180).report.fence_checks == {"n2": BROKEN}
    set_fencing(node, n2=PASSED)
    assert node.run(30).report.fence_checks == {}


def test_report_has_the_result_for_the_new_active_node_without_another_check() -> None:
    node = Node()
    set_fencing(node, n3=BROKEN)
    assert node.run(5).report.fence_checks == {}
    node.place(n3="started")
    node.decide(holder=N3)
    assert node.run(11).report.fence_checks == {"n3": BROKEN}


def test_change_of_the_membership_or_the_configuration_is_checked_soon() -> None:
    node = Node().run(5)
    node.lose("n3")
    assert len(node.run(11).calls[Task.TAKEOVER]) == 2
    node.set_cluster(has_fencing=False)
    assert len(node.run(31).calls[Task.TAKEOVER]) == 3


def test_check_that_cannot_run_is_reported_as_not_checked() -> None:
    node = Node().run(5)
    node.takeover_checks = TakeoverChecks({"n2": PASSED}, error="no fencer")
    report = node.run(180).report
    assert (report.quorum_checks, report.fence_checks) == ({}, {"n2": NOT_CHECKED})
    assert node.snapshot.errors[Task.TAKEOVER] == "no fencer"
    node.errors[Task.TAKEOVER] = ClusterError("no cluster")
    assert node.run(30).report.quorum_checks == {"n2": NOT_CHECKED}


def test_check_is_pending_after_a_restart_until_it_has_finished() -> None:
    node = Node()
    set_fencing(node, n2=BROKEN)
    node.delays[Task.TAKEOVER] = 20
    node.run(25)
    codes = [each.fence_checks["n2"] for each in node.reports if each.fence_checks]
    assert list(dict.fromkeys(codes)) == [CheckCode.PENDING, BROKEN]


def test_slow_check_delays_no_report_and_no_switchover() -> None:
    node = Node()
    node.request()
    node.delays[Task.TAKEOVER] = 20
    node.run(1)
    assert len(node.reports) >= 20
    assert BeginMove("r1", "eip") in node.changes
