"""On-call procedures on a real cluster that serves nginx, with the classic two-node properties.

The group `web` contains the resources `eip` and `nginx`. The tests share one cluster, so each test
starts with `wait_until_healthy` and leaves the cluster repaired.
"""

from __future__ import annotations

import contextlib
import re
import shlex
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore

from tests.e2e.cluster.helpers import get_peer, list_ip_changes, stop_agent
from tests.e2e.docs.pages import ON_A_NODE, Block, read_blocks, split_commands
from tests.support.prerequisites import require
from tools.lab.cluster import page
from tools.lab.deployment import CLUSTER_ID, get_status
from tools.lab.environment import Environment, install, real_cluster
from tools.lab.mailbox import Mailbox, run_cli_process

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(600)]

DOWNTIME_MS = 600_000
"""How long each node appears to be out while it is patched."""
NGINX_PORT = 8080
"""The lab's sample page uses port 80."""
NGINX_CONFIG = """\
pid /run/nginx.pid;
# By default, nginx keeps stderr open, and the resource agent waits until it is closed.
error_log /var/log/nginx/error.log;
events {{}}
http {{
    access_log off;
    server {{
        listen {address}:{port};
        return 200 {node};
    }}
}}
"""


@pytest.fixture(scope="module")
def env() -> Iterator[Environment]:
    require("nginx", available=Path("/usr/sbin/nginx").exists())
    with real_cluster() as env:
        cluster = env.cluster
        for node in cluster.nodes:
            config = NGINX_CONFIG.format(address=cluster.address(node), port=NGINX_PORT, node=node)
            cluster.node(node).install("/etc/nginx/nginx.conf", config)
        install(env)
        run_command(env, "pcs resource group add web eip", "n1")
        create = "pcs resource create nginx ocf:heartbeat:nginx configfile=/etc/nginx/nginx.conf"
        run_command(env, f"{create} op monitor interval=3s --group web", "n1")
        yield env


def run_command(env: Environment, command: str, node: str | None = None) -> None:
    """Run a command line as root on a node, or else an `eip-arbiter` command as an operator."""
    if node:
        env.cluster.run(node, ["sh", "-c", command], seconds=200)
        return
    program, *arguments = shlex.split(command)
    assert program == "eip-arbiter"
    result = run_cli_process(env.aws, *arguments)
    assert result.returncode == 0, f"{command}: {result.stdout}{result.stderr}"


def fetch_page(env: Environment) -> str | None:
    """Return the node whose nginx responds to a client of the Elastic IP, or None."""
    holder = env.world.holder()
    return page.fetch(env.cluster.address(holder), NGINX_PORT, seconds=10) if holder else None


def wait_until_healthy(env: Environment) -> tuple[str, str]:
    """Wait until nginx responds and a failover would work. Return the active and standby nodes."""

    def is_healthy() -> bool:
        status = get_status(env.aws)
        return bool(status["state"] == "ok" and status["addresses"][0]["failover"] == "yes")

    env.cluster.wait_until(lambda: bool(fetch_page(env)) and is_healthy(), "web is healthy", 180)
    active = str(env.world.holder())
    return active, get_peer(active)


@contextlib.contextmanager
def record_gaps(env: Environment) -> Iterator[list[tuple[float, float]]]:
    """Poll nginx, and collect the start and end of each gap as `time.monotonic()` values."""
    gaps, stopped = list[tuple[float, float]](), threading.Event()

    def poll() -> None:
        while not stopped.wait(0.05):
            if not fetch_page(env):
                started_at = time.monotonic()
                while not (stopped.wait(0.05) or fetch_page(env)):
                    pass
                gaps.append((started_at, time.monotonic()))

    with ThreadPoolExecutor(1) as pool:
        client = pool.submit(poll)
        try:
            yield gaps
        finally:
            stopped.set()
        client.result()


def open_store(env: Environment) -> DynamoDbFleetStore:
    return DynamoDbFleetStore(env.aws.client("dynamodb", "inspector"), env.aws.outputs["TableName"])


def reconcile_until_clear(env: Environment) -> None:
    """Run the reconciler until it has recorded the end of every problem and sent every alert.

    The test is faster than the reconciler's schedule. Without this step, one late report on a busy
    machine would count as the continuation of a backdated problem.
    """
    store = open_store(env)

    def is_clear() -> bool:
        env.aws.invoke("Reconciler", {})
        check = store.read_last_check(CLUSTER_ID)
        return not check.unsent and all(alert.cleared_at_ms for alert in check.alerts.values())

    env.cluster.wait_until(is_clear, "the reconciler finds no problem", 120)


def skip_downtime(env: Environment) -> None:
    """Backdate the cluster's warnings by `DOWNTIME_MS`, and run the reconciler on them.

    Outages keep their real age. Otherwise, one late report could become a ten-minute outage.
    """
    store = open_store(env)
    since_ms = int(time.time() * 1000) - DOWNTIME_MS

    def backdate_and_check() -> bool:
        check = store.read_last_check(CLUSTER_ID)
        alerts = {
            key: replace(alert, problem=replace(alert.problem, since_ms=since_ms))
            for key, alert in check.alerts.items()
            if alert.problem.kind != "down"
        }
        store.save_check(CLUSTER_ID, replace(check, alerts={**check.alerts, **alerts}))
        assert not env.aws.invoke("Reconciler", {}).error
        problems = get_status(env.aws)["problems"]
        return ("warning", since_ms) in [(each["severity"], each["since_ms"]) for each in problems]

    env.cluster.wait_until(backdate_and_check, "web has been at risk for ten minutes", 120)


def run_documented_step(env: Environment, block: Block, node: str = "n1") -> None:
    """Run the commands of one step of the patching procedure, with `node` in the place of n1."""
    names = {"n1": node, "n2": get_peer(node)}
    for command in split_commands(re.sub(r"\bn[12]\b", lambda name: names[name[0]], block.text)):
        if command == "reboot":  # The nodes have no systemd.
            env.cluster.stop(node)
            stop_agent(env.cluster, node)
            env.cluster.power_off(node)
            skip_downtime(env)
            env.cluster.power_on(node)
            env.cluster.wait_online(seconds=180)
        else:
            run_command(env, command, node if block.mark == ON_A_NODE else None)


def test_patching_as_documented_sends_no_alert_and_interrupts_only_for_switchovers(
    env: Environment,
) -> None:
    steps = read_blocks("operations.md", "Patch or reboot a node")
    begin, switch_over, reboot, rejoin, verify, end = steps
    nodes = wait_until_healthy(env)
    reconcile_until_clear(env)
    mailbox, events, switchovers = Mailbox(env.aws), list[Any](), list[tuple[float, float]]()
    env.aws.events.subscribe(lambda _bus, event: events.append(event))
    earlier_moves = len(list_ip_changes(env))

    with record_gaps(env) as gaps:
        run_documented_step(env, begin)
        # Starting with the active node is the worst case, because it takes two switchovers.
        for node in nodes:
            started_at = time.monotonic()
            run_documented_step(env, switch_over, node)
            switchovers.append((started_at, time.monotonic()))
            assert fetch_page(env) == get_peer(node)
            run_documented_step(env, reboot, node)
            run_documented_step(env, rejoin, node)
            wait_until_healthy(env)
            run_documented_step(env, verify, node)
            reconcile_until_clear(env)
        run_documented_step(env, end)
        env.aws.invoke("Reconciler", {})

    assert any(event["detail-type"] == "Address Moved" for event in events)
    alerts = [event["detail"] for event in events if event["detail-type"] == "Problem Opened"]
    assert not alerts, str(alerts)
    assert not [mail for mail in mailbox.receive() if re.search("DOWN|at risk", mail.subject)]
    # Durations vary with the machine's load. Instead of comparing them, require that each gap is
    # the one gap of a planned switchover, so that the other steps add nothing.
    assert len(list_ip_changes(env)) - earlier_moves == len(gaps) == 2
    for (gap_start, gap_end), (started_at, ended_at) in zip(gaps, switchovers, strict=True):
        assert started_at < gap_start < gap_end < ended_at
