"""When an unfinished move waits, what ends the wait, and how operators see it."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace

import pytest
from core.arbitrate.moving import ASSOCIATE, after_the_deadline
from core.arbitrate.test_races import Meanwhile, long_running
from core.harness import Cluster
from core.local import Local
from eip_arbiter.decision.snapshot import Phase

from lab.embedded.faults import Fault


@pytest.fixture
def unfinished(cluster: Cluster, local: Local, at_ec2: Callable[..., Fault]) -> Cluster:
    """Return a cluster in which n1 stopped reporting, and EC2 throttled the move to n2."""
    local.settle_on_n1(cluster)
    claim = local.n1_dies(cluster)
    throttling = at_ec2("throttle")
    local.hear(claim)
    throttling.clear()
    after_the_deadline(local)
    local.forget()
    return cluster


@pytest.mark.parametrize("state", ["stopped", "failed"])
def test_move_waits_while_the_target_does_not_run_the_service(
    unfinished: Cluster, local: Local, state: str
) -> None:
    local.hear(unfinished.stands_by("n2", state=state))
    assert ASSOCIATE not in local.calls.made
    assert local.told.of("count") == [], "no failed move is counted"


def test_move_resumes_when_the_previous_node_reports_stopped(
    unfinished: Cluster, local: Local
) -> None:
    local.hear(unfinished.stands_by("n2"))
    local.hear(unfinished.stands_by("n1"))
    assert unfinished.world.holder() == "n2"


def test_move_resumes_when_ec2_shows_the_previous_node_as_stopped(
    unfinished: Cluster, local: Local
) -> None:
    local.hear(unfinished.stands_by("n2"))
    local.arbiter.on_instance_state(unfinished.instance("n1"), "stopped", local.now_ms)
    assert unfinished.world.holder() == "n2"


def test_move_waits_when_the_previous_node_has_been_silent_since_it_reported_stopped(
    unfinished: Cluster, local: Local, at_ec2: Callable[..., Fault]
) -> None:
    throttling = at_ec2("throttle")
    local.hear(unfinished.stands_by("n2"))
    local.hear(unfinished.stands_by("n1"))
    throttling.clear()
    local.wait(60)
    local.arbiter.on_snapshot(unfinished.snapshot)
    assert unfinished.world.holder() == "n1"


def test_move_is_not_resumed_from_a_state_read_before_the_target_stopped(
    unfinished: Cluster, local: Local
) -> None:
    read_earlier = unfinished.snapshot
    local.hear(unfinished.stands_by("n2"))
    local.arbiter.on_snapshot(read_earlier)
    assert unfinished.world.holder() == "n1"


def test_manual_move_does_not_wait(
    cluster: Cluster, local: Local, at_ec2: Callable[..., Fault]
) -> None:
    local.settle_on_n1(cluster)
    local.wait(60)
    throttling = at_ec2("throttle")
    local.operate({"verb": "move", "cluster": cluster.id, "target": "n2", "force": True})
    throttling.clear()
    assert (cluster.address.phase, cluster.world.holder()) == (Phase.MOVING, "n1")
    local.hear(cluster.stands_by("n2"), after_seconds=10)
    assert cluster.world.holder() == "n2"


@pytest.mark.parametrize("verb", ["status", "doctor"])
def test_waiting_move_is_not_shown_as_an_ec2_failure_or_an_outage(
    unfinished: Cluster, local: Local, verb: str
) -> None:
    local.hear(unfinished.stands_by("n2"), after_seconds=120)
    problems = local.operate({"verb": verb, "cluster": unfinished.id})["problems"]
    assert {problem["severity"] for problem in problems} == {"at risk"}
    assert "EC2" not in json.dumps(problems)
    assert "move to n2 is waiting" in json.dumps(problems)


def test_late_call_is_not_repaired_toward_a_node_that_has_stopped(
    cluster: Cluster, local: Local
) -> None:
    """The slow call for n2 takes effect after n1 got the IP back and then stopped the service."""
    local.settle_on_n1(cluster)
    claim = local.n1_dies(cluster)

    def fail_back_and_stop() -> None:
        after_the_deadline(local)
        local.hear(cluster.stands_by("n2"))
        local.hear(cluster.claims("n1", lost=()))
        local.hear(cluster.stands_by("n1"))
        assert (cluster.holder, cluster.address.phase) == ("n1", Phase.SETTLED)

    slow = Meanwhile(local, fail_back_and_stop, slow=True)
    replace(long_running(local), floating_ips=slow).on_report(claim, local.now_ms)
    assert cluster.world.holder() == "n2", "n2 may be serving without being able to report it"

    local.hear(cluster.claims("n1", lost=()), after_seconds=2)
    assert cluster.world.holder() == "n1"
