"""Tests the state that the agent reports after an operator has added a resource to a service."""

from __future__ import annotations

import pytest
from eip_agent.cluster import ClusterError, Failure
from eip_agent.rules.snapshot import Task
from eip_contract.service import ServiceInstance, ServiceState

from tests.unit.agent.harness import Node


def poll(node: Node, **states: str) -> ServiceInstance:
    """Set the state of each part after `eip` on n1, and return the instance in the next report.

    The worst state comes last.
    """
    part, state = list(states.items())[-1]
    instance = ServiceInstance("n1", ServiceState(state), "" if state == "running" else part)
    part_states = {"eip": "running", **states}
    node.set_service(
        parts=tuple(part_states), part_states={"n1": part_states}, instances={"n1": instance}
    )
    service = node.run(1).resource.service
    assert service
    return service.get_instance("n1", "eip")


@pytest.mark.slow
@pytest.mark.parametrize("state", ["stopped", "starting", "failed"])
def test_added_resource_does_not_interrupt_the_service(state: str) -> None:
    node = Node("n1").run(1)
    assert poll(node, app="running", backup=state) == ServiceInstance(
        "n1", ServiceState.NEW, "backup"
    )
    service = node.run(600).resource.service
    assert service
    assert (service.instances[0].state, service.interrupted_for_ms) == ("new", 0)


def test_resource_that_was_created_disabled_is_new_when_it_starts() -> None:
    node = Node("n1").run(1)
    assert poll(node, app="running", backup="disabled").state == "disabled"
    assert poll(node, app="running", backup="starting").state == "new"


def test_added_resource_counts_after_it_has_run() -> None:
    node = Node("n1").run(1)
    poll(node, app="running", backup="starting")
    assert poll(node, app="running", backup="running").state == "running"
    assert poll(node, app="running", backup="starting").state == "starting"


def test_added_clone_stays_new_while_it_runs_only_on_another_node() -> None:
    node = Node("n1").run(1)
    running = dict.fromkeys(("eip", "app", "backup"), "running")
    node.set_service(
        parts=tuple(running),
        part_states={"n1": {**running, "backup": "starting"}, "n2": running},
        instances={
            "n1": ServiceInstance("n1", ServiceState.STARTING, "backup"),
            "n2": ServiceInstance("n2", ServiceState.RUNNING),
        },
    )
    assert node.run(1).snapshot.get_instance("eip", "n1").state == "new"


def test_added_resource_does_not_hide_that_another_resource_is_stopped() -> None:
    node = Node("n1").run(1)
    assert poll(node, app="stopped", backup="starting").state == "starting"


def test_added_resource_does_not_hide_a_crash_loop() -> None:
    node = Node("n1").run(1)
    for _ in range(2):
        failure = Failure("app", failed_at=node.time(), monitor_seconds=30)
        node.set_service(failures={"n1": (failure,)})
        poll(node, backup="stopped", app="starting")
        instance = poll(node, app="running", backup="stopped")
    assert instance == ServiceInstance("n1", ServiceState.CRASHING, "app")


def test_resource_stays_new_after_a_failed_poll() -> None:
    node = Node("n1").run(1)
    poll(node, app="running", backup="starting")
    node.errors[Task.CLUSTER] = ClusterError("timeout")
    node.run(15).errors.clear()
    assert poll(node.run(15), app="running", backup="starting").state == "new"


def test_restarted_agent_assumes_that_every_resource_has_run() -> None:
    node = Node("n1").run(1)
    poll(node, app="running", backup="starting")
    node.restart()
    assert poll(node, app="running", backup="starting").state == "starting"
