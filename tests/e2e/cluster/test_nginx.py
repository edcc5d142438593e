"""On-call procedures on a real cluster that serves nginx, with the classic two-node properties.

The group `web` contains the resources `eip` and `nginx`. The tests share one cluster, so each test
starts with `wait_until_healthy` and leaves the cluster repaired.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster.helpers import get_peer
from tests.support.prerequisites import require
from tools.lab.cluster import page
from tools.lab.deployment import get_status
from tools.lab.environment import Environment, install, real_cluster
from tools.lab.mailbox import run_cli_process

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(600)]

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
        return status["state"] == "ok" and status["addresses"][0]["failover"] == "yes"

    env.cluster.wait_until(lambda: bool(fetch_page(env)) and is_healthy(), "web is healthy", 180)
    active = str(env.world.holder())
    return active, get_peer(active)


def test_nginx_runs_only_on_the_active_node(env: Environment) -> None:
    active, standby = wait_until_healthy(env)
    assert fetch_page(env) == active
    assert page.fetch(env.cluster.address(standby), NGINX_PORT) is None
