"""The fallback's rule. Several tests record a simpler rule that failed on a real cluster."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from eip_agent.aws.http import AwsError
from eip_agent.cluster import Mode, SetPreference
from eip_agent.rules.fallback import find_objection
from eip_arbiter.health.problems import GRACE_MS
from eip_contract.address import Phase
from eip_contract.report import NodeState, ResourceReport, ResourceState
from eip_contract.state import Membership

from tests.unit.agent.harness import IP, N1, N2, N3, Node

STARTED = {"eip": ResourceReport(ResourceState.STARTED, 0)}
HERE, ON_N2 = frozenset({"eni-1"}), frozenset({"eni-2"})
DENIED = AwsError("refused", "AssociateAddress: UnauthorizedOperation")


def start(active: str = "n2", *, fencing: bool = False) -> Node:
    return Node(active, fencing=fencing, fallback="on").run(20)


def take_over(node: Node) -> Node:
    """Let n2 drop out, and let Pacemaker start the resource here."""
    node.lose("n2")
    node.place(n1="started")
    return node


def report_from_other_partition(node: Node, seconds: int) -> None:
    """Store a report per second in which n2 serves, and cannot reach this node."""
    for _ in range(seconds):
        report = node.arbiter_state.nodes[N2].report
        assert report is not None
        node.set_report(N2, seq=report.seq + 1, members=("n2",), resources=STARTED)
        node.run(1)


def get_objection(node: Node) -> str:
    return find_objection(node.snapshot, "eip")


# When the node acts


@pytest.mark.slow_after_first
@pytest.mark.parametrize("is_table_readable", [True, False])
def test_survivor_moves_ip_once_after_five_seconds_of_silence(is_table_readable: bool) -> None:
    node = start()
    node.is_arbiter_down = True
    if not is_table_readable:
        node.fail_aws()
    assert not take_over(node).run(4.9).calls["move"]
    assert len(node.run(0.2).calls["move"]) == 1
    assert len(node.run(300).calls["move"]) == 1
    assert get_objection(node) == "this node has the IP"


@pytest.mark.slow
def test_node_moves_ip_if_arbiter_ignores_its_claim_for_fifteen_seconds() -> None:
    node = take_over(start())
    assert not node.run(14.9).calls["move"]
    assert node.run(1.2).location == HERE


@pytest.mark.slow
def test_reports_of_holder_without_a_claim_do_not_delay_move() -> None:
    node = start()
    node.place(n1="started")
    for seq in range(2, 18):
        node.set_report(N2, seq=seq, resources={})
        node.run(1)
    assert node.location == HERE


@pytest.mark.slow
def test_node_makes_no_call_while_arbiter_responds_and_holder_claims() -> None:
    """With "10 s without a rival", a late heartbeat or mutual fencing would cause a move."""
    node = take_over(start(fencing=True))  # With fencing, the holder is never a rival.
    for _ in range(25):
        report_from_other_partition(node, 1)
        node.run(11)
    assert len(node.calls["locate"]) == len(node.calls["dry_run"])
    assert not node.calls["move"]
    assert get_objection(node) == "the arbiter is responding"


def test_node_finishes_granted_move_after_ten_seconds() -> None:
    node = take_over(start())
    report_from_other_partition(node, 3)  # The grant overrules this evidence.
    node.decide(holder=N1, term=2, phase=Phase.MOVING)
    assert not node.run(9.9).calls["move"]
    assert node.run(1.2).location == HERE


@pytest.mark.slow
def test_late_ec2_call_is_repaired_although_resource_started_long_ago() -> None:
    node = start("n1")
    node.fail_aws()
    assert not node.run(60).calls["move"]
    node.location = ON_N2
    assert node.run(5.1).location == HERE


@pytest.mark.slow
def test_failed_move_is_retried() -> None:
    node = take_over(start())
    node.fail_aws()
    node.errors["move"] = AwsError("throttled", "RequestLimitExceeded")
    assert len(node.run(16).calls["move"]) == 3
    assert not node.resource.fallback_moved_at_ms
    del node.errors["move"]
    assert node.run(5).location == HERE


@pytest.mark.slow
def test_overlay_ip_is_moved_if_only_some_routes_point_here() -> None:
    node = take_over(start())
    node.location = HERE | ON_N2
    node.fail_aws()
    assert node.run(6).location == HERE


@pytest.mark.slow
@pytest.mark.parametrize(("active", "moves"), [("n1", 0), ("n2", 1)])
def test_failed_lookup_blocks_no_failover_and_causes_no_other_move(active: str, moves: int) -> None:
    node = start(active)
    node.fail_aws()
    node.errors["locate"] = AwsError("throttled", "RequestLimitExceeded")
    assert len(take_over(node).run(60).calls["move"]) == moves


@pytest.mark.slow_after_first
@pytest.mark.parametrize(("is_arbiter_up", "moves"), [(True, 0), (False, 1)])
def test_arbiter_gets_time_to_respond_after_isolation(is_arbiter_up: bool, moves: int) -> None:
    node = take_over(start(fencing=True))  # With fencing, the holder is never a rival.
    node.fail_aws()
    node.errors["locate"] = AwsError("connect", "no route to host")
    node.run(19.9)
    del node.errors["locate"]
    assert not node.run(4).calls["move"]
    if is_arbiter_up:
        node.errors.clear()
    report_from_other_partition(node, 20)
    assert len(node.calls["move"]) == moves


@pytest.mark.parametrize("suspended_seconds", [7, 21])
@pytest.mark.parametrize(
    "quorum_mode", [pytest.param("two_node", marks=pytest.mark.slow), "majority"]
)
@pytest.mark.parametrize(("state_on_n2", "location"), [("started", ON_N2), ("stopped", HERE)])
def test_resumed_node_waits_for_current_view_before_it_takes_ip_back(
    suspended_seconds: int, quorum_mode: str, state_on_n2: str, location: frozenset[str]
) -> None:
    """After a suspension, Pacemaker can need more than 5 s to show that a peer has taken over."""
    node = start("n1")
    node.set_cluster(quorum_mode=quorum_mode, stops_without_quorum=True)
    node.fail_aws()
    node.run(20).location = ON_N2
    node.now += suspended_seconds
    assert not node.run(13).calls["move"]
    node.place(n1="started", n2=state_on_n2)
    assert node.run(3).location == location


def test_failed_lookup_causes_no_move_after_restart_if_metadata_shows_ip() -> None:
    node = start("n1")
    node.fail_aws()
    node.errors["locate"] = AwsError("throttled", "RequestLimitExceeded")
    node.restart()
    assert not node.run(60).calls["move"]


@pytest.mark.slow
def test_node_acts_after_restart_during_outage() -> None:
    node = start()
    node.fail_aws()
    node.restart()
    assert take_over(node).run(6).location == HERE


def test_node_acts_in_new_cluster_that_has_no_list_of_members_yet() -> None:
    node = Node(fencing=False, fallback="on")
    node.set_arbiter_state(membership=Membership())
    node.run(2).fail_aws()
    node.restart()
    assert take_over(node).run(6).location == HERE


# When it does not


@pytest.mark.slow
def test_disabled_fallback_makes_no_call() -> None:
    node = take_over(Node(fencing=False).run(20))
    node.fail_aws()
    assert not {"locate", "move", "dry_run", "save"} & node.run(300).calls.keys()
    assert (node.report.has_fallback, node.report.fallback_error) == (False, "")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("members", "peers"), [((N2, N3), {N1}), ((N2, N3), {N1, "i-0000000c"}), ((), {N1})]
)
def test_instance_that_never_joined_does_not_act(members: tuple[str], peers: set[str]) -> None:
    node = Node("n1", fencing=False, fallback="on")
    node.set_arbiter_state(membership=Membership(members))
    node.location = ON_N2
    node.set_cluster(instance_ids=frozenset(peers))
    node.run(20).fail_aws()
    assert not node.run(300).calls["move"]
    assert "no other node has confirmed" in node.report.fallback_error


@pytest.mark.slow
def test_removed_node_does_not_act_after_restart() -> None:
    node = start()
    node.set_arbiter_state(membership=Membership((N2, N3)))
    node.run(7).fail_aws()
    node.restart()
    assert not take_over(node).run(60).calls["move"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cluster", "service", "objection"),
    [
        ({"fencing": {"n3": "pending"}}, {}, "n3 must be fenced first"),
        ({"state": "maintenance"}, {}, "this node's state is maintenance"),
        ({"state": "pending"}, {}, "this node's state is pending"),
        ({}, {"moves_ip": True}, "another resource agent moves the IP"),
        ({}, {"resource_states": {"n1": "stopping"}}, "eip does not run on this node"),
        ({}, {"resource_states": {"n1": "failed"}}, "eip does not run on this node"),
    ],
)
def test_node_shows_why_it_does_not_act(
    cluster: dict[str, Any], service: dict[str, Any], objection: str
) -> None:
    node = take_over(start())
    node.set_cluster(**cluster)
    node.set_service(**service)
    node.fail_aws()
    assert not node.run(60).calls["move"]
    assert get_objection(node) == objection


def test_node_does_not_take_ip_that_was_never_the_clusters() -> None:
    node = start()
    node.decide(holder=None)
    node.set_address(node.arbiter_state.addresses["eip"].with_observed(is_foreign=True))
    node.run(7).fail_aws()
    assert not take_over(node).run(60).calls["move"]
    assert node.report.fallback_error == f"{IP} is in use outside the cluster"


def test_node_does_not_act_if_resource_stops_during_lookup(monkeypatch: pytest.MonkeyPatch) -> None:
    node = take_over(start())
    node.fail_aws()
    locate = node.agent.ec2.locate

    def stop_and_locate(address: Any) -> Any:
        node.cluster, node.delays["locate"] = replace(node.cluster, state=NodeState.OFFLINE), 2
        return locate(address)

    monkeypatch.setattr(node.agent.ec2, "locate", stop_and_locate)
    assert not node.run(30).calls["move"]
    assert node.snapshot.cluster.state == "offline", "The lookup has taken place"


def test_ip_of_unmanaged_resource_stays_on_other_node_until_that_node_is_lost() -> None:
    node = start("n1")
    node.set_service(mode=Mode.UNMANAGED)
    node.fail_aws()
    node.location = ON_N2
    assert not node.run(60).calls["move"]
    assert get_objection(node) == "n2 has the IP, and eip is unmanaged"
    node.lose("n2")
    assert node.run(6).location == HERE


# Clones


def test_first_survivor_by_name_takes_ip_of_clone() -> None:
    """With "no reachable peer runs the resource", no node would act."""
    node = start()
    node.fail_aws()
    node.lose("n2")
    node.place(n1="started", n3="started")
    assert node.run(6).location == HERE


def test_second_survivor_by_name_leaves_ip_of_clone_to_first() -> None:
    node = start()
    node.fail_aws()
    node.lose("n2")
    node.place(n0="started", n1="started")
    assert not node.run(60).calls["move"]


@pytest.mark.slow
def test_ip_stays_on_reachable_node_that_runs_clone() -> None:
    node = start()
    node.fail_aws()
    node.place(n1="started", n2="started")
    assert not node.run(60).calls["move"]
    assert get_objection(node) == "n2 has the IP, and runs eip too"


def test_ip_stays_on_peer_until_its_instance_of_clone_is_probed() -> None:
    node = start()
    node.fail_aws()
    node.place(n1="started", n2="unknown")
    assert not node.run(20).calls["move"]
    node.place(n1="started")
    assert node.run(6).location == HERE


@pytest.mark.slow
@pytest.mark.parametrize("phase_seconds", range(0, 10, 2))
def test_node_takes_ip_of_clone_soon_after_an_unannounced_stop_on_a_peer(
    phase_seconds: int,
) -> None:
    node = start()
    node.fail_aws()
    node.place(n1="started", n2="started")
    node.run(60 + phase_seconds)
    node.place(n1="started")
    node.event = None  # Pacemaker alerts only the node that has run the operation.
    assert node.run(6.1).location == HERE


@pytest.mark.slow
def test_node_in_minority_does_not_take_ip_of_clone() -> None:
    """The node would then stop the clone, and the majority would wait for two minutes."""
    node = start()
    node.fail_aws()
    node.place(n1="started", n2="started")
    node.unreachable = frozenset({"n2"})
    assert not node.run(20).calls["move"], "Corosync has not determined the quorum yet"
    node.lose("n2")
    node.place(n1="started")
    node.set_cluster(quorate=False, stops_without_quorum=True)
    assert not node.run(20).calls["move"]
    node.set_cluster(stops_without_quorum=False)
    assert node.run(6).location == HERE


# Partitions


@pytest.mark.slow
def test_node_takes_ip_back_from_other_partition_only_after_two_minutes() -> None:
    """With a wait of 20 s, a partition of 75 s moved the IP four times."""
    node = start("n1")
    node.fail_aws()
    node.lose("n2")
    node.location = ON_N2
    assert node.run(120).location == ON_N2
    assert node.run(12).location == HERE, "A crashed instance stays running, so the wait must end"


@pytest.mark.slow
def test_node_waits_again_after_each_loss_of_ip() -> None:
    node = take_over(start())
    node.fail_aws()
    node.run(20).location = ON_N2
    assert node.run(119).location == ON_N2
    assert node.run(12).location == HERE


@pytest.mark.slow
def test_node_keeps_waiting_if_arbiter_returns_only_to_adopt_move_of_rival() -> None:
    node = start("n1")
    node.fail_aws()
    node.lose("n2")
    node.location = ON_N2
    node.run(20).errors.clear()
    node.decide(holder=N2, term=2)
    assert node.run(5.1).snapshot.get_holder("eip") == N2
    node.fail_aws()
    assert node.run(90).location == ON_N2
    assert node.run(17).location == HERE


def test_wait_ends_if_ec2_shows_that_rival_has_stopped() -> None:
    node = start("n1")
    node.fail_aws()
    node.lose("n2")
    node.location = ON_N2
    assert not node.run(30).calls["move"]
    assert "n2 has the IP, and may still be serving" in get_objection(node)
    node.stopped_instances.add(N2)
    assert node.run(5.1).location == HERE


@pytest.mark.slow
def test_outage_during_partition_causes_no_move_for_two_minutes() -> None:
    node = take_over(start())
    report_from_other_partition(node, 10)
    node.fail_aws()
    assert not node.run(118).calls["move"]
    assert node.run(8).location == HERE


@pytest.mark.parametrize(
    ("quorum_mode", "stops_without_quorum", "location"),
    [
        ("majority", True, HERE),
        ("device", True, HERE),
        ("majority", False, ON_N2),
        ("two_node", True, ON_N2),
        ("unknown", True, ON_N2),
    ],
)
def test_node_ignores_rival_only_if_lack_of_quorum_stops_it(
    quorum_mode: str, stops_without_quorum: bool, location: frozenset[str]
) -> None:
    """With "quorum overrules a rival", both sides took the IP under `no-quorum-policy=ignore`."""
    node = take_over(start())
    node.set_cluster(quorum_mode=quorum_mode, stops_without_quorum=stops_without_quorum)
    report_from_other_partition(node, 3)
    node.fail_aws()
    assert node.run(7).location == location


@pytest.mark.slow
def test_former_holder_lets_new_holder_reconnect_after_move_in_split_brain() -> None:
    """The arbiter waits for 23 s, which is longer than the wait of an unopposed claim."""
    node = start("n1")
    node.lose("n2")
    report_from_other_partition(node, 5)
    node.decide(holder=N2, term=2)
    node.location = ON_N2
    assert not node.run(30).calls["move"]
    assert "n2 has the IP, and may still be serving" in get_objection(node)


@pytest.mark.slow
def test_node_does_not_act_while_holders_reports_keep_arriving() -> None:
    node = take_over(start())
    node.is_arbiter_down = True  # Only this node's reports are lost.
    report_from_other_partition(node, 200)
    assert not node.calls["move"]


def test_last_report_of_dead_holder_is_no_evidence_of_partition() -> None:
    node = take_over(start())
    node.set_report(N2, seq=2, members=("n1", "n2"), resources=STARTED)
    node.run(1).fail_aws()
    assert node.run(6).location == HERE


@pytest.mark.slow
def test_fenced_holder_gets_no_grace_period() -> None:
    node = start(fencing=True)
    node.lose("n2")
    report_from_other_partition(node, 10)
    node.fail_aws()
    assert take_over(node).run(6).location == HERE


@pytest.mark.slow
def test_rival_keeps_ip_while_merge_shows_its_resource_as_stopped() -> None:
    node = start()
    merged = node.cluster
    report_from_other_partition(take_over(node), 10)
    node.fail_aws()
    node.run(20).set_cluster(members=merged.members, lost=frozenset())
    assert not node.run(14).calls["move"]
    assert node.run(7).location == HERE


@pytest.mark.slow
def test_earlier_partition_does_not_delay_failover() -> None:
    node = start()
    merged = node.cluster
    report_from_other_partition(take_over(node), 10)
    node.set_cluster(members=merged.members, lost=frozenset(), services=merged.services)
    node.run(20).fail_aws()
    assert take_over(node).run(6).location == HERE


def test_former_holder_does_not_wait_if_ip_left_with_its_resource() -> None:
    node = start("n1")
    node.fail_aws()
    node.place(n2="started")
    node.run(1).location = ON_N2
    assert take_over(node.run(10)).run(1).location == HERE


@pytest.mark.slow
def test_node_prefers_itself_after_its_own_move() -> None:
    """A preference that needed a grant made the merge stop the instance that had the IP."""
    node = take_over(start())
    node.fail_aws()
    assert not node.run(4).changes
    assert node.run(3).changes == [SetPreference("eip", "n1")]


# Reports and checks


@pytest.mark.slow
def test_move_is_reported_until_arbiter_has_recorded_it_even_after_restart() -> None:
    node = take_over(start())
    node.is_arbiter_down = True
    at_ms = node.run(7).resource.fallback_moved_at_ms
    assert at_ms == pytest.approx(node.now_ms() - 2000, abs=100)
    node.restart()
    node.is_arbiter_down = False
    assert node.run(60).resource.fallback_moved_at_ms == at_ms
    node.decide(holder=N1, term=2, fallback_moves={N1: at_ms})
    assert not node.run(6).resource.fallback_moved_at_ms


@pytest.mark.slow
def test_move_is_reported_although_its_response_was_lost() -> None:
    node = take_over(start())
    node.fail_aws()
    node.errors["move"] = AwsError("timeout", "no response")
    node.run(6).location = HERE
    assert node.run(5).resource.fallback_moved_at_ms
    assert len(node.calls["move"]) == 1


def test_fallback_is_not_ready_before_its_first_check() -> None:
    node = Node(fallback="on")
    node.delays["dry_run"] = 3
    node.run(20)
    assert node.reports[0].fallback_error
    assert (node.report.has_fallback, node.report.fallback_error) == (True, "")


def test_working_fallback_makes_one_dry_run_per_day() -> None:
    node = start()
    node.calls.clear()
    node.now += 86_000
    assert not node.run(300).calls["dry_run"]
    assert len(node.run(300).calls["dry_run"]) == 1


@pytest.mark.slow
@pytest.mark.parametrize("call", ["dry_run", "locate", "save"])
def test_failed_check_is_reported_and_retried_with_backoff(call: str) -> None:
    node = Node(fallback="on")
    node.errors[call] = OSError("read-only\n" * 30) if call == "save" else DENIED
    assert node.run(1500).report.fallback_error
    assert 8 <= len(node.calls[call]) <= 13
    del node.errors[call]
    assert not node.run(601).report.fallback_error


def test_denied_read_is_reported_in_time_for_an_alert_within_15_minutes() -> None:
    node = start()
    node.errors["locate"] = DENIED
    # The reconciler runs once a minute. One run starts the grace period, and another one ends it.
    alert_delay_seconds = GRACE_MS / 1000 + 2 * 60
    assert node.run(15 * 60 - alert_delay_seconds - 20).report.fallback_error
    del node.errors["locate"]
    assert not node.run(120).report.fallback_error


@pytest.mark.slow
def test_single_failed_read_causes_neither_an_error_nor_a_dry_run() -> None:
    node = start()
    node.calls.clear()
    node.reports.clear()
    for _ in range(2):
        node.errors["locate"], count = AwsError("timeout", "no response"), len(node.calls["locate"])
        for _ in range(601):
            if len(node.run(1).calls["locate"]) > count:
                break
        del node.errors["locate"]
        assert len(node.run(10).calls["locate"]) == count + 2
    assert not any(report.fallback_error for report in node.reports)
    assert not node.calls["dry_run"]


@pytest.mark.slow
def test_successful_reads_do_not_clear_a_failed_dry_run() -> None:
    node = Node(fallback="on")
    node.errors["dry_run"] = DENIED
    assert all(report.fallback_error for report in node.run(700).reports)


@pytest.mark.slow
def test_error_remains_if_only_the_reads_are_allowed_again() -> None:
    node = start()
    node.errors.update(locate=DENIED, dry_run=DENIED)
    node.run(620).reports.clear()
    del node.errors["locate"]
    assert all(report.fallback_error for report in node.run(700).reports)


def test_check_is_repeated_if_node_loses_its_public_ip() -> None:
    node = start("n1")
    node.errors["dry_run"], node.ips = AwsError("connect", "no route"), ()
    assert "no route" in node.run(12).report.fallback_error
