"""Tests the state that the agent reports for a resource that runs again after a failure."""

from __future__ import annotations

import pytest
from eip_agent.cluster import ClusterError, Failure, Mode
from eip_agent.rules.recovery import MONITOR_MARGIN_SECONDS
from eip_agent.rules.report import STEADY_SECONDS
from eip_agent.rules.snapshot import Task
from eip_contract.service import ServiceInstance, ServiceReport, ServiceState

from tests.unit.agent.harness import Node

INTERVALS = pytest.mark.parametrize("interval", [10, 30, 60, 300])
NODES = pytest.mark.parametrize("active", ["n1", "n2"], ids=["this node", "a peer"])
SLACK_SECONDS = MONITOR_MARGIN_SECONDS + STEADY_SECONDS + 1
"""How long after the monitor's interval the next poll has certainly ended a recovery."""


def crash(
    node: Node, interval: float, active: str = "n1", *, part: str = "app", start_seconds: float = 1
) -> None:
    """Let a part fail and start again. The fail count stays at 1, as if it kept expiring."""
    failure = Failure(part, failed_at=node.time(), monitor_seconds=interval)
    node.set_service(failures={active: (failure,)})
    node.place(**{active: "started"}, app="starting")
    node.run(start_seconds)
    node.place(**{active: "started"})
    node.run(0)


def start_crash_loop(interval: float) -> Node:
    node = Node("n1").run(1)
    crash(node, interval)
    crash(node.run(interval), interval)
    assert get_state(node) == "crashing"
    return node


def get_service(node: Node) -> ServiceReport:
    assert node.resource.service
    return node.resource.service


def get_state(node: Node, active: str = "n1") -> str:
    return get_service(node).get_instance(active, "eip").state


@pytest.mark.slow_after_first
@INTERVALS
@NODES
@pytest.mark.parametrize("start_seconds", [1, 400])
def test_resource_is_restarted_until_a_monitor_has_had_time_to_run(
    interval: int, active: str, start_seconds: int
) -> None:
    node = Node(active).run(1)
    crash(node, interval, active, start_seconds=start_seconds)
    service = get_service(node.run(interval + 1))
    assert service.instances == (ServiceInstance(active, ServiceState.RESTARTED, "app"),)
    assert service.interrupted_for_ms == 0
    assert node.snapshot.is_serving("eip") == (active == "n1")
    assert get_state(node.run(SLACK_SECONDS), active) == "running"


@pytest.mark.slow
@INTERVALS
@NODES
def test_crash_loop_is_one_interruption_until_a_monitor_has_passed(
    interval: int, active: str
) -> None:
    node = Node(active).run(1)
    crash(node, interval, active)
    node.run(interval + 1).reports.clear()
    for _ in range(3):
        crash(node, interval, active)
        node.run(interval + 1)
    services = [each.resources["eip"].service for each in node.reports]
    states = {each.instances[0].state for each in services if each}
    assert states == {"starting", "crashing"}
    assert get_service(node).interrupted_for_ms >= 2 * (interval + 2) * 1000
    assert get_state(node.run(SLACK_SECONDS), active) == "running"
    assert get_service(node).interrupted_for_ms == 0


@pytest.mark.slow_after_first
@INTERVALS
def test_occasional_crashes_are_no_crash_loop(interval: int) -> None:
    node = Node("n1").run(1)
    for _ in range(3):
        crash(node, interval)
        assert get_state(node) == "restarted"
        node.run(interval + SLACK_SECONDS)


def test_failures_of_different_resources_are_no_crash_loop() -> None:
    node = Node("n1").run(1)
    crash(node, 30)
    crash(node.run(5), 30, part="eip")
    assert get_state(node) == "restarted"


def test_failures_without_a_run_in_between_are_no_crash_loop() -> None:
    node = Node("n1").run(1)
    node.set_service(failures={"n1": (Failure("app", False, node.time(), 0, 30),)})
    node.place(n1="started", app="failed")
    crash(node.run(5), 30)
    assert get_state(node) == "restarted"


def test_failure_counts_once_if_its_time_appears_after_its_count() -> None:
    node = Node("n1").run(1)
    node.set_service(failures={"n1": (Failure("app", monitor_seconds=30),)})
    crash(node.run(1), 30)
    assert get_state(node) == "restarted"


def test_resource_without_a_monitor_is_running_immediately() -> None:
    node = Node("n1").run(1)
    for _ in range(3):
        crash(node, 0)
        assert get_state(node) == "running"


def test_recovery_continues_after_the_failure_is_cleaned_up() -> None:
    node = Node("n1").run(1)
    crash(node, 60)
    node.set_service(failures={})
    assert get_state(node.run(60)) == "restarted"
    crash(node, 60)
    assert get_state(node) == "crashing"


def test_failure_that_is_first_seen_after_failed_polls_continues_the_crash_loop() -> None:
    node = start_crash_loop(10)
    node.errors[Task.CLUSTER] = ClusterError("timed out")
    crash(node.run(20), 10)
    node.errors.clear()
    assert get_state(node.run(2)) == "crashing"


@pytest.mark.parametrize("skew_seconds", [-3600, 3600])
def test_observed_recovery_does_not_depend_on_the_clock_of_a_peer(skew_seconds: int) -> None:
    node = Node("n2").run(1)
    at = node.time() + skew_seconds
    node.set_service(failures={"n2": (Failure("app", False, at, at, 60),)})
    assert get_state(node.run(61), "n2") == "restarted"
    assert get_state(node.run(SLACK_SECONDS), "n2") == "running"


@INTERVALS
def test_new_agent_ignores_an_old_failure(interval: int) -> None:
    node = Node("n1")
    at = node.time() - interval - MONITOR_MARGIN_SECONDS
    node.set_service(failures={"n1": (Failure("app", False, at, at, interval),)})
    assert get_state(node.run(0)) == "running"
    assert node.resource.failed_resource == "app"


@pytest.mark.slow_after_first
@INTERVALS
def test_new_agent_waits_for_the_rest_of_the_interval_after_a_slow_start(interval: int) -> None:
    node = Node("n1")
    failed_at, started_at = node.time() - 1000, node.time() - interval / 2
    node.set_service(failures={"n1": (Failure("app", False, failed_at, started_at, interval),)})
    assert get_state(node.run(interval / 2)) == "restarted"
    assert get_state(node.run(SLACK_SECONDS)) == "running"


@pytest.mark.slow
def test_failover_ends_a_crash_loop_but_the_new_node_must_pass_a_monitor() -> None:
    node = start_crash_loop(300)
    node.place(n2="started")
    assert (get_state(node.run(0), "n2"), get_service(node).interrupted_for_ms) == ("restarted", 0)
    assert get_state(node.run(300 + SLACK_SECONDS), "n2") == "running"
    node.place(n1="started")
    assert get_state(node.run(0)) == "running"


def test_crashes_that_follow_the_service_from_node_to_node_are_a_crash_loop() -> None:
    node, states = Node("n1").run(1), []
    for failed, started in (("n1", "n2"), ("n2", "n1"), ("n1", "n2")):
        node.set_service(failures={failed: (Failure("app", False, node.time(), 0, 30),)})
        node.place(**{started: "started"})
        states.append(get_state(node.run(30), started))
    assert states == ["restarted", "crashing", "crashing"]


def test_refused_promotion_does_not_put_the_previous_primary_in_doubt() -> None:
    node = Node("n1").run(1)
    node.place()
    node.run(1).set_service(failures={"n2": (Failure("app", True, node.time(), 0, 75),)})
    node.run(11).place(n1="started")
    assert get_state(node.run(0)) == "running"


def test_failures_of_a_replica_do_not_affect_the_active_node() -> None:
    node = Node("n1").run(1)
    for _ in range(3):
        node.set_service(failures={"n2": (Failure("app", False, node.time(), 0, 30),)})
        assert get_state(node.run(11)) == "running"
    node.run(30 + SLACK_SECONDS).place(n2="started")
    assert get_state(node.run(0), "n2") == "running"


def test_failure_of_a_replica_does_not_end_the_crash_loop_of_the_active_node() -> None:
    node = start_crash_loop(60)
    node.set_service(failures={"n2": (Failure("app", False, node.time(), 0, 60),)})
    assert get_state(node.run(11)) == "crashing"


@pytest.mark.parametrize(("disabled", "expected"), [("eip", "crashing"), ("app", "disabled")])
def test_disabled_part_hides_only_its_own_crash_loop(disabled: str, expected: str) -> None:
    node = start_crash_loop(60)
    node.set_service(instances={"n1": ServiceInstance("n1", ServiceState.DISABLED, disabled)})
    assert get_state(node.run(11)) == expected


def test_maintenance_mode_does_not_end_a_crash_loop() -> None:
    node = start_crash_loop(10)
    node.set_service(mode=Mode.UNMANAGED)
    assert get_state(node.run(100)) == "crashing"
    node.set_service(mode=Mode.MANAGED)
    assert get_state(node.run(20 + SLACK_SECONDS)) == "running"


def test_disabling_the_service_ends_a_crash_loop() -> None:
    node = start_crash_loop(300)
    node.set_service(mode=Mode.DISABLED)
    node.place()
    node.run(1).set_service(mode=Mode.MANAGED)
    node.place(n1="started")
    assert get_state(node.run(0)) == "running"
