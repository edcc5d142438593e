"""Tests that an Elastic IP and an overlay IP in one group move together, and only once."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import pytest

from tools.lab.deployment import CLUSTER_ID, OVERLAY_IP, get_status
from tools.lab.environment import Environment, install, real_cluster
from tools.lab.solutions import EipArbiter

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def env() -> Iterator[Environment]:
    with real_cluster(overlays={"vip": OVERLAY_IP}, tables=1) as env:
        install(env)
        yield env


def is_serving_both(env: Environment, node: str | None) -> bool:
    """Return True if the node has both IPs, and only this node runs the last group member."""
    holders = {env.world.holder(name) for name in ("eip", "vip")}
    return holders == {node} and list(env.cluster.started_on("vip-local")) == [node]


def wait_until_group_is_steady(env: Environment) -> tuple[str, str]:
    """Wait until one node serves both IPs without problems. Return the active and standby nodes."""
    env.cluster.wait_online()
    env.cluster.wait_until(
        lambda: is_serving_both(env, env.world.holder()) and EipArbiter().is_steady(env),
        "the cluster is steady",
        120,
    )
    return ("n1", "n2") if env.world.holder() == "n1" else ("n2", "n1")


@contextlib.contextmanager
def expect_one_move_each(env: Environment) -> Iterator[tuple[str, str]]:
    """Yield the active and standby nodes, then assert that each IP moved to the standby once."""
    (active, standby), journal = wait_until_group_is_steady(env), env.aws.journal
    started_at, target = journal.now(), env.world.nodes[standby]
    yield active, standby
    assert wait_until_group_is_steady(env) == (standby, active)
    moves = journal.moves(since=started_at)
    assert [move.to_instance for move in moves] == [target.instance_id]
    routes = [r for r in journal.reroutes(since=started_at) if r.from_interface != r.to_interface]
    assert [route.to_interface for route in routes] == [target.interface_id]


def wait_until_serving_both(env: Environment, node: str) -> None:
    env.cluster.wait_until(lambda: is_serving_both(env, node), f"{node} serves both IPs", 90)


def test_forced_failover_of_one_ip_in_a_split_brain_moves_both_ips(env: Environment) -> None:
    with expect_one_move_each(env) as (active, standby):
        env.cluster.partition(active)
        env.cluster.wait_until(
            lambda: any(a["split_brain"] for a in get_status(env.aws)["addresses"]),
            "the arbiter detects the split-brain",
        )
        assert env.world.holder("eip") == env.world.holder("vip") == active
        request = {"action": "failover", "cluster": CLUSTER_ID, "target": standby, "force": True}
        response = env.aws.invoke("Api", {**request, "resource": "vip"}).result
        assert response["outcome"] in ("accepted", "moved"), response
        wait_until_serving_both(env, standby)
        env.cluster.heal()


def test_planned_stop_moves_both_ips(env: Environment) -> None:
    with expect_one_move_each(env) as (active, standby):
        env.cluster.stop(active)
        wait_until_serving_both(env, standby)
        env.cluster.start(active)


def test_power_loss_moves_both_ips(env: Environment) -> None:
    with expect_one_move_each(env) as (active, standby):
        env.cluster.power_off(active)
        wait_until_serving_both(env, standby)
        env.cluster.power_on(active)


def test_failure_of_a_later_group_member_in_a_split_brain_moves_both_ips(env: Environment) -> None:
    """Pacemaker keeps the IP resources running on the active node, because it sees no peer."""
    cluster = env.cluster
    with expect_one_move_each(env) as (active, standby):
        cluster.partition(active)
        cluster.wait_until(
            lambda: any(a["split_brain"] for a in get_status(env.aws)["addresses"]),
            "the arbiter detects the split-brain",
        )
        member = ("--resource", "vip-local", "--node", active)
        cluster.run(active, ["crm_resource", "--fail", *member])
        wait_until_serving_both(env, standby)
        cluster.heal()
