"""Pacemaker's node health on a real cluster, including the recipes in docs/nodes.md.

The tests share one cluster. The last test powers off a node.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterator

import pytest

from tests import ROOT
from tests.e2e.cluster.helpers import (
    is_serving,
    is_stopped_after_failed_start,
    run_cli_json,
    wait_until_steady,
)
from tools.lab.environment import Environment, install, real_cluster

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(400)]

APP_AGENT = """#!/bin/sh
[ "$1" = stop ] && [ -e /etc/stop-fails ] && exit 1
exec /usr/lib/ocf/resource.d/heartbeat/Dummy "$@"
"""
RED = "Pacemaker node health is red"


@pytest.fixture(scope="module")
def env() -> Iterator[Environment]:
    with real_cluster(token_ms=3000) as environment:
        install(environment)
        environment.cluster.shell("n1", read_recipe("node-health-strategy"))
        yield environment


def read_recipe(keyword: str) -> str:
    """Return the only code block in docs/nodes.md that contains the keyword, as a script."""
    blocks = (ROOT / "docs/nodes.md").read_text().split("```")[1::2]
    (block,) = (block for block in blocks if keyword in block)
    return f"set -e{block}"


def set_health(env: Environment, node: str, color: str) -> None:
    env.cluster.shell(node, re.sub(r"=red\b", f"={color}", read_recipe("#health-app")))


def wait_for_ip(env: Environment, node: str) -> None:
    env.cluster.wait_until(lambda: env.world.holder() == node, f"{node} has the IP", 120)


def wait_until_status_shows_red(env: Environment) -> None:
    env.cluster.wait_until(lambda: RED in str(run_cli_json(env.aws, "status")[1]), RED, 120)


def count_starts(env: Environment) -> int:
    logs = (env.cluster.node(name).home / "log/eip-agent.log" for name in env.cluster.nodes)
    return sum(log.read_text().count("Resource start allowed") for log in logs)


def prefer(env: Environment, node: str) -> None:
    env.cluster.shell(node, "pcs resource meta eip resource-stickiness=1")
    env.cluster.shell(node, f"pcs constraint location add prefer eip {node} 100")


def test_red_attribute_keeps_the_ip_off_a_preferred_node_across_a_restart(env: Environment) -> None:
    sick, other = wait_until_steady(env)
    prefer(env, sick)
    set_health(env, sick, "red")
    wait_for_ip(env, other)
    wait_until_status_shows_red(env)
    env.cluster.stop(sick)
    env.cluster.start(sick)
    env.cluster.wait_online(sick, other)
    env.cluster.shell(other, "crm_resource --wait")
    assert (env.world.holder(), is_serving(env)) == (other, True)
    set_health(env, sick, "green")
    wait_for_ip(env, sick)
    env.cluster.shell(sick, "pcs constraint delete prefer")


def test_failing_check_resource_moves_the_ip_once_until_it_passes(env: Environment) -> None:
    sick, other = wait_until_steady(env)
    prefer(env, sick)
    env.cluster.install("/usr/local/bin/check-node", "#!/bin/sh\n[ ! -e /etc/sick ]\n", 0o755)
    starts = count_starts(env)
    for command in read_recipe("monitor_hook").replace("\\\n", "").splitlines():
        env.cluster.shell(sick, command)
    env.cluster.shell(sick, "touch /etc/sick")
    wait_for_ip(env, other)
    env.cluster.wait_started("eip", other)
    time.sleep(25)  # The check's failure expires after 10 s, which must not pull the IP back.
    assert (env.world.holder(), count_starts(env)) == (other, starts + 1)
    env.cluster.shell(sick, "rm /etc/sick")
    wait_for_ip(env, sick)
    env.cluster.shell(sick, "pcs constraint delete prefer location-eip")


def test_red_node_whose_stop_fails_loses_the_ip_in_a_partition(env: Environment) -> None:
    cluster = env.cluster
    active, standby = wait_until_steady(env)
    cluster.install("/usr/lib/ocf/resource.d/heartbeat/App", APP_AGENT, 0o755)
    cluster.shell(active, "pcs resource group add web eip")
    cluster.shell(active, "pcs resource create app ocf:heartbeat:App --group web")
    cluster.wait_started("app", active)
    cluster.shell(active, "touch /etc/stop-fails")
    cluster.partition(active)
    cluster.wait_until(
        lambda: is_stopped_after_failed_start(cluster, "eip", standby), "the start is refused", 120
    )
    assert env.world.holder() == active
    cluster.shell(active, "attrd_updater --name '#health-disk' --update red")
    wait_for_ip(env, standby)

    cluster.shell(active, "rm /etc/stop-fails; crm_resource --cleanup; crm_resource --wait")
    cluster.shell(active, "attrd_updater --name '#health-disk' --delete")
    cluster.stop(active)
    cluster.heal()
    cluster.start(active)


def test_tolerated_red_node_takes_over_without_a_forecast(env: Environment) -> None:
    active, standby = wait_until_steady(env)
    env.cluster.shell(active, "crm_attribute -t rsc_defaults -n allow-unhealthy-nodes -v true")
    hanging = "#!/bin/sh\nexec sleep 600\n"
    env.cluster.node(standby).install("/usr/local/sbin/crm_simulate", hanging, 0o755)
    set_health(env, standby, "red")
    wait_until_status_shows_red(env)
    env.cluster.power_off(active)
    wait_for_ip(env, standby)
    env.cluster.wait_started("eip", standby)
