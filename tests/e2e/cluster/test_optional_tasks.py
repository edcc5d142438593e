"""Tests that a broken optional part of the agent blocks no failover and hides no outage."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from tests.e2e.cluster.helpers import APP_STATE_FILE, get_peer, is_serving, stop_agent
from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import get_status
from tools.lab.environment import Environment, install, real_cluster, start_agent

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(400)]

SIMULATOR = "/usr/sbin/crm_simulate"
DAEMON = "/usr/lib/eip-agent/eip_agent/daemon.py"
BROKEN_SIMULATORS = {"missing": "", "hanging": "exec sleep 600", "garbage": "echo '<cib %!'"}
OPTIONAL_TASKS = {
    "check_services",
    "find_stop_reasons",
    "poll_node_list",
    "query_scheduler",
    "run_unreachable_command",
    "write_state_cache",
}
PLANTED_ERRORS = """
from eip_agent.pacemaker import cluster_monitor, tasks

def _fail(*_):
    raise KeyError("planted")

tasks.ServiceMonitor.step = tasks.ForecastUpdater.step = tasks.find_unconfigured = _fail
StatusCache.step = OutageHook.step = cluster_monitor.find_stop_reasons = _fail
"""


@pytest.fixture(scope="module")
def env() -> Iterator[Environment]:
    with real_cluster() as env:
        install(env, unreachable_command="true")
        # With `on-fail=stop`, a crash leaves the IP on a node without its service.
        monitor = "op monitor interval=2s on-fail=stop"
        for command in (
            f"resource create app ocf:heartbeat:Dummy {monitor} --disabled",
            "constraint colocation add app with eip INFINITY influence=false",
            "resource enable app",
        ):
            env.cluster.pcs("n1", *command.split())
        yield env


def wait_for_both_nodes(env: Environment) -> tuple[str, str]:
    """Boot the node that an earlier test powered off, and return the active and standby nodes."""
    cluster = env.cluster
    for node in cluster.nodes:
        if not cluster.node(node).is_powered_on:
            cluster.power_on(node)

    def is_ready() -> bool:
        if not is_serving(env) or cluster.started_on("app") != cluster.started_on("eip"):
            return False
        views = map(cluster.view, cluster.nodes)
        return all(view and len(view.online) == 2 for view in views) and [
            node["pacemaker"] for node in get_status(env.aws)["nodes"]
        ] == ["online", "online"]

    cluster.wait_until(is_ready, "the service runs, and both nodes are online", 120)
    return str(env.world.holder()), get_peer(str(env.world.holder()))


def restart_agent_with_errors(cluster: RealCluster, node: str, tasks: set[str]) -> None:
    """Restart an agent, and wait until its status shows an error for exactly these tasks."""

    def list_failing_tasks() -> set[str]:
        output = cluster.run(node, ["eip-agent", "status", "--json"], check=False).stdout
        return set(json.loads(output or "{}").get("task_errors", ()))

    stop_agent(cluster, node)
    start_agent(cluster, node)
    cluster.wait_until(lambda: list_failing_tasks() == tasks, f"{sorted(tasks)} fail", 90)


def break_simulator(cluster: RealCluster, node: str, script: str) -> None:
    cluster.run(node, ["rm", "-f", SIMULATOR])
    if script:
        cluster.node(node).install(SIMULATOR, f"#!/bin/sh\n{script}\n", mode=0o755)
    restart_agent_with_errors(cluster, node, {"query_scheduler"})


def assert_power_loss_fails_over(env: Environment, active: str, standby: str) -> None:
    cluster = env.cluster
    agent = min(cluster.node(standby).pids("eip-agent"))
    cluster.power_off(active)
    cluster.wait_until(
        lambda: env.world.holder() == standby and cluster.started_on("app") == (standby,),
        f"{standby} takes over",
        60,
    )
    assert agent in cluster.node(standby).pids("eip-agent")


def test_service_crash_is_reported_without_a_forecast(env: Environment) -> None:
    cluster, (active, _) = env.cluster, wait_for_both_nodes(env)
    break_simulator(cluster, active, BROKEN_SIMULATORS["hanging"])

    cluster.run(active, ["rm", APP_STATE_FILE])

    cluster.wait_until(lambda: "DOWN" in get_status(env.aws)["message"], "the status is DOWN", 60)
    assert f"{active} has the floating IP, but app" in get_status(env.aws)["message"]
    cluster.run(active, ["crm_resource", "--cleanup"])


@pytest.mark.parametrize("fault", BROKEN_SIMULATORS)
def test_power_loss_fails_over_without_a_forecast(env: Environment, fault: str) -> None:
    active, standby = wait_for_both_nodes(env)
    break_simulator(env.cluster, standby, BROKEN_SIMULATORS[fault])

    assert_power_loss_fails_over(env, active, standby)


def test_power_loss_fails_over_while_every_optional_task_fails(env: Environment) -> None:
    cluster, (active, standby) = env.cluster, wait_for_both_nodes(env)
    cluster.run(standby, ["sh", "-c", f'printf %s "$0" >> {DAEMON}', PLANTED_ERRORS])
    restart_agent_with_errors(cluster, standby, OPTIONAL_TASKS)
    for command in ("status", "doctor"):
        output = cluster.run(standby, ["eip-agent", command], check=False).stdout
        assert "task check_services is failing" in " ".join(output.split())

    assert_power_loss_fails_over(env, active, standby)

    cluster.wait_until(
        lambda: "cannot determine whether the service" in str(get_status(env.aws)["problems"]),
        "the status shows the service as unknown",
        60,
    )
