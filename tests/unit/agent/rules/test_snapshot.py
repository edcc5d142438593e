"""Tests what the agent concludes from its polls and from the arbiter's state."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_agent.cluster import ClusterError, Event, Mode
from eip_agent.rules.snapshot import Task, record_arbiter_state

from tests.unit.agent.harness import N1, N2, Node

DISCONNECTED = ClusterError("not connected", is_disconnected=True)


@pytest.mark.parametrize("active", ["n1", "n2"])
@pytest.mark.parametrize("error", [ClusterError("timed out"), KeyError("a defect")])
def test_failed_poll_is_reported_as_unknown_immediately(active: str, error: Exception) -> None:
    node = Node(active).run(30)
    node.errors[Task.CLUSTER] = error
    node.set_cluster()
    node.run(0)
    assert (node.report.pacemaker_state, node.report.members) == ("unknown", ())
    assert (node.resource.state, node.resource.service) == ("unknown", None)
    assert not node.resource.is_presumed_stopped
    assert node.stored_number == node.report.number

    node.errors.clear()
    assert node.run(1).report.pacemaker_state == "online"


def test_poll_that_hangs_stops_no_report_and_is_unknown_after_30_seconds() -> None:
    node = Node("n1").run(30)
    node.delays[Task.CLUSTER] = 60
    node.set_cluster()
    node.run(0)
    states = [(each.age_ms, each.resources["eip"].state) for each in node.reports]
    assert max(age for age, state in states if state == "started") <= 30_000
    assert len([age for age, state in states if state == "unknown"]) > 20


@pytest.mark.parametrize(("active", "state"), [("n1", "unknown"), ("n2", "stopped")])
def test_only_a_stopped_resource_stays_known_without_pacemaker(active: str, state: str) -> None:
    node = Node(active).run(1)
    node.errors[Task.CLUSTER] = DISCONNECTED
    assert node.run(10).resource.state == state


def test_resource_is_not_presumed_stopped_after_pacemaker_has_run() -> None:
    """Maintenance mode may have begun after the last poll, and it leaves the resource running."""
    node = Node("n1")
    node.run(1).set_cluster(state="offline")
    assert (node.run(1).resource.state, node.resource.is_presumed_stopped) == ("unknown", False)


@pytest.mark.parametrize(
    ("state", "mode", "is_stopped"),
    [
        ("online", Mode.MANAGED, True),
        ("standby", Mode.MANAGED, True),
        ("online", Mode.UNMANAGED, False),
        ("maintenance", Mode.MANAGED, False),
    ],
)
def test_stop_is_presumed_if_pacemaker_was_shutting_down_and_managed_the_resource(
    state: str, mode: Mode, is_stopped: bool
) -> None:
    node = Node("n1").run(5)
    node.set_service(mode=mode)
    node.set_cluster(state=state, available=frozenset())
    assert not node.run(1).resource.is_presumed_stopped
    node.errors[Task.CLUSTER] = ClusterError("timed out")
    assert not node.run(11).resource.is_presumed_stopped
    node.errors[Task.CLUSTER] = DISCONNECTED
    assert node.run(11).resource.is_presumed_stopped is is_stopped


@pytest.mark.slow_after_first
@pytest.mark.parametrize(
    ("stopped", "has_polled", "is_stopped"),
    [("eip", False, True), ("app", False, True), ("other", False, False), ("app", True, False)],
)
def test_stop_is_presumed_if_pacemaker_announced_it_and_exited_before_a_poll(
    stopped: str, has_polled: bool, is_stopped: bool
) -> None:
    node = Node("n1").run(5)
    node.event = Event(frozenset({stopped}))
    if has_polled:
        node.run(1)
    node.errors[Task.CLUSTER] = DISCONNECTED
    assert node.run(11).resource.is_presumed_stopped is is_stopped


def test_resource_is_presumed_stopped_if_pacemaker_has_never_run() -> None:
    node = Node()
    node.errors[Task.CLUSTER] = DISCONNECTED
    assert node.run(1).resource.is_presumed_stopped


@pytest.mark.slow_after_first
@pytest.mark.parametrize("is_denied", [True, False])
def test_resource_is_not_presumed_stopped_if_pacemaker_has_never_been_readable(
    is_denied: bool,
) -> None:
    node = Node()
    node.errors[Task.CLUSTER] = ClusterError("failed", is_denied=is_denied)
    assert not node.run(60).resource.is_presumed_stopped
    assert node.report.is_pacemaker_denied is is_denied
    node.errors.clear()
    assert not node.run(10).report.is_pacemaker_denied


def test_denial_is_logged_once_although_the_poll_was_already_failing(
    capsys: pytest.CaptureFixture[str],
) -> None:
    node = Node()
    node.errors[Task.CLUSTER] = DISCONNECTED
    node.run(10).errors[Task.CLUSTER] = ClusterError("the ACLs deny access", is_denied=True)
    node.run(60)
    assert "".join(capsys.readouterr()).count("the ACLs deny access") == 1


@pytest.mark.parametrize(("active", "expected"), [("n1", False), ("n2", True)])
def test_clone_instance_is_a_replica_unless_it_serves(active: str, expected: bool) -> None:
    node = Node(active)
    node.set_service(replicas=frozenset({"n1", "n2"}))
    assert node.run(1).resource.is_replica is expected


def test_disabled_service_is_still_reported_after_pacemaker_stops() -> None:
    node = Node()
    node.set_service(mode=Mode.DISABLED)
    node.run(1).set_cluster(state="offline")
    service = node.run(1).resource.service
    assert service
    assert service.is_disabled


def test_resource_stays_started_while_the_node_rejoins() -> None:
    node = Node("n1").run(1)
    node.set_cluster(state="pending")
    node.place()
    assert node.run(5).resource.state == "started"


def test_resource_is_started_until_its_stop_has_finished() -> None:
    node = Node("n1").run(1)
    node.place(n1="stopping")
    assert node.run(5).resource.state == "started"
    node.place()
    assert node.run(0).resource.state == "stopped"


@pytest.mark.parametrize(
    ("on_peer", "state"), [("started", "stopped"), ("stopping", "started"), ("failed", "started")]
)
def test_stopping_instance_releases_ip_only_if_a_peer_runs_the_clone(
    on_peer: str, state: str
) -> None:
    node = Node("n1").run(1)
    node.place(n1="stopping", n2=on_peer)
    assert node.run(0).resource.state == state


@pytest.mark.parametrize("mode", Mode)
def test_report_shows_whether_running_resource_is_unmanaged(mode: Mode) -> None:
    node = Node("n1")
    node.set_service(mode=mode)
    service = node.run(1).resource.service
    assert service
    assert service.is_unmanaged == (mode is Mode.UNMANAGED)


@pytest.mark.slow_after_first
@pytest.mark.parametrize("app", ["stopped", "failed", "unpromoted", "starting", "stopping"])
def test_survivor_keeps_claiming_and_reports_how_long_its_service_is_down(app: str) -> None:
    node = Node("n2").run(1)
    node.lose()
    node.place(n1="started", app=app)
    service = node.run(20).resource.service
    assert node.report.pending_claims == ("eip",)
    assert service
    assert service.interrupted_for_ms >= 19_000


@pytest.mark.parametrize("app", ["disabled", "unmanaged", "unknown"])
def test_service_is_not_interrupted_unless_it_is_known_to_be_down(app: str) -> None:
    node = Node("n1")
    node.place(n1="started", app=app)
    service = node.run(30).resource.service
    assert service
    assert service.interrupted_for_ms == 0


def test_older_state_is_ignored_unless_the_table_is_new() -> None:
    node = Node("n1").run(1)
    node.decide(holder=N2)
    older = replace(node.arbiter_state, version=1)
    assert record_arbiter_state(node.snapshot, older, node.now).is_holder("eip")
    assert not record_arbiter_state(
        node.snapshot, replace(older, table_id="b"), node.now
    ).is_holder("eip")


def test_report_that_arrived_late_does_not_confirm_contact_with_the_arbiter() -> None:
    node = Node().run(1)
    node.is_arbiter_down = True
    node.run(15)
    node.set_report(N1, incarnation=node.report.incarnation, seq=node.report.seq, delay_ms=5_001)
    assert not node.run(1).snapshot.is_arbiter_state_current
    node.is_arbiter_down = False
    assert node.run(2).snapshot.is_arbiter_state_current
