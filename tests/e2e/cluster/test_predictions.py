"""On a real cluster, `doctor` and the readiness metric detect what blocks a failover."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from tools.lab.cluster.protocol import ClusterError
from tools.lab.deployment import CLUSTER_ID, START_TIMEOUT_SECONDS
from tools.lab.environment import ALERT_AGENT, Environment, install_agents, real_cluster

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(240)]

DETECTION_SECONDS = 30.0
"""An agent polls Pacemaker every 10 seconds unless an event wakes it."""

# The command that blocks a failover, the command that unblocks it, and the expected reason.
OBSTACLES = {
    "ban": ("pcs resource ban eip {node}", "pcs resource clear eip", "constraint cli-ban-eip-on-"),
    # A cleanup removes only the fail counts that were set through the attribute manager.
    "failed group member": (
        "attrd_updater --name fail-count-app#start_0 --update INFINITY",
        "pcs resource cleanup app",
        "app failed on",
    ),
    "resource maintenance": (
        "pcs resource meta eip maintenance=true",
        "pcs resource meta eip maintenance=",
        "eip is not managed",
    ),
}


@pytest.fixture(scope="module")
def env() -> Iterator[Environment]:
    with real_cluster() as env:
        install_agents(env)
        cluster = env.cluster
        cluster.pcs("n1", "alert", "create", "id=eip-agent", f"path={ALERT_AGENT}")
        options = f"op start timeout={START_TIMEOUT_SECONDS}s meta multiple-active=block"
        cluster.pcs("n1", "resource", "create", "eip", "ocf:eip-arbiter:eip", *options.split())
        cluster.wait_started("eip", "n1")
        cluster.pcs("n1", "resource", "create", "app", "ocf:heartbeat:Dummy")
        # crm_mon shows a fail count only on a node on which the resource has been started before.
        cluster.wait_started("app", "n2")
        cluster.pcs("n1", "resource", "group", "add", "web", "eip", "app")
        cluster.wait_until(
            lambda: cluster.started_on("app") == cluster.started_on("eip") != (),
            "the group runs on one node",
        )
        yield env


def call_api(env: Environment, action: str, **parameters: str) -> Any:
    return env.aws.invoke("Api", {"action": action, "cluster": CLUSTER_ID, **parameters}).result


def count_not_ready(env: Environment) -> int:
    return int(env.aws.invoke("Reconciler", {}).result["not_ready"])


def wait_until_ready(env: Environment, seconds: float) -> None:
    with suppress(ClusterError):  # The assertion below gives a more useful message.
        env.cluster.wait_until(lambda: call_api(env, "doctor")["outcome"] == "ok", "ready", seconds)
    response = call_api(env, "doctor")
    assert response["outcome"] == "ok", response["message"]
    assert count_not_ready(env) == 0


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_failover_obstacle_is_reported_until_it_is_removed(env: Environment, obstacle: str) -> None:
    block, unblock, reason = OBSTACLES[obstacle]
    env.cluster.wait_online()
    wait_until_ready(env, 60)
    active = env.world.holder()
    assert active is not None
    standby = "n2" if active == "n1" else "n1"
    assert call_api(env, "doctor")["failovers"][0]["to"] == standby

    env.cluster.run(standby, block.format(node=standby).split())
    env.cluster.wait_until(
        lambda: reason in call_api(env, "doctor")["message"],
        f"doctor reports the {obstacle}",
        DETECTION_SECONDS,
    )
    assert call_api(env, "doctor")["outcome"] == "problems"
    assert count_not_ready(env) == 1
    (plan,) = call_api(env, "doctor")["failovers"]
    assert any(reason in text for text in plan["reasons"]), plan
    if obstacle != "failed group member":
        assert plan["pacemaker"][standby] == ""
        assert "no node would serve" in plan["message"]

    env.cluster.run(standby, unblock.split())
    wait_until_ready(env, DETECTION_SECONDS)
    assert env.world.holder() == active
