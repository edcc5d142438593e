"""Tests failover after a power loss while one AWS service is unavailable."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from tests.e2e.cluster.helpers import wait_until_steady
from tools.lab.cluster import network
from tools.lab.deployment import Deployment
from tools.lab.environment import Environment, install, real_cluster

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(300)]

Outage = Callable[[Environment, str], None]


def fail_api(service: str, operation: str = "*", code: str = "InternalError") -> Outage:
    def start_outage(env: Environment, _standby: str) -> None:
        env.aws.faults.set("error", service=service, operation=operation, code=code)

    return start_outage


def stall_async_queue(env: Environment, _standby: str) -> None:
    env.aws.functions.async_queue_stalled = True


def block_metadata(env: Environment, standby: str) -> None:
    network.block_input(env.cluster.node(standby).pid, network.METADATA_TRAFFIC, "DROP")


@pytest.fixture(scope="module")
def env() -> Iterator[Environment]:
    with real_cluster() as env:
        yield env


@pytest.fixture(scope="module")
def deployment(env: Environment) -> Deployment:
    return install(env)


@pytest.mark.parametrize(
    ("start_outage", "ip_can_move"),
    [
        pytest.param(fail_api("events"), True, id="EventBridge"),
        pytest.param(stall_async_queue, True, id="Lambda async queue"),
        pytest.param(fail_api("lambda", "InvokeFunctionUrl"), True, id="function URL"),
        pytest.param(
            fail_api("ec2", "AssociateAddress", "Unavailable"), False, id="AssociateAddress"
        ),
        pytest.param(block_metadata, True, id="standby instance metadata"),
    ],
)
def test_standby_node_takes_over_during_the_outage(
    env: Environment, deployment: Deployment, start_outage: Outage, *, ip_can_move: bool
) -> None:
    cluster = env.cluster
    active, standby = wait_until_steady(env)
    start_outage(env, standby)
    cluster.power_off(active)
    cluster.wait_until(lambda: deployment.running_on() == [standby], f"{standby} serves", 60)
    if ip_can_move:  # On a busy machine, the service may start before the IP has moved.
        cluster.wait_until(lambda: env.world.holder() == standby, "the IP moves in the outage", 30)
    since = deployment.running_since(standby)
    env.aws.faults.clear()
    env.aws.functions.async_queue_stalled = False
    if start_outage is block_metadata:
        network.unblock_input(cluster.node(standby).pid, network.METADATA_TRAFFIC, "DROP")
    cluster.wait_until(lambda: env.world.holder() == standby, "the IP moves", 60)
    cluster.power_on(active)
    cluster.wait_online()
    assert deployment.running_since(standby) == since, deployment.agent_log(standby).read_text()
