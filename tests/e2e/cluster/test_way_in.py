"""From "the stack is up" to "a failover would work", and out again, by the real commands.

No systemd runs on these nodes, so the lab starts the agent that the installer has left there.
`WAY_IN_FROM=aws-vpc-move-ip` runs it with three tables and Systems Manager, which takes minutes.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from functools import partial
from subprocess import CompletedProcess

import pytest

from tests.e2e.cluster.cli import run_cli_json
from tests.e2e.cluster.migration import STATE, Migration
from tools.lab.emulator.journal import Move, Reroute
from tools.lab.environment import Environment, real_cluster, start_agent
from tools.lab.solutions import RESOURCE, Awseip, AwsVpcMoveIp

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(480)]

MOST_SECONDS = 300
RUNS = os.environ.get("WAY_IN_FROM", "nothing awseip").split()


@pytest.fixture
def place(runs: str) -> Iterator[Environment]:
    """A cluster that serves, and that has nothing of ours."""
    routes = {"resources": (), "overlays": {RESOURCE: "10.99.0.10"}}
    with real_cluster(**routes if runs == "aws-vpc-move-ip" else {}) as made:  # type: ignore[arg-type]
        cluster, create = made.cluster, ("n1", "resource", "create")
        made.world.make_unmanaged()
        if runs != "nothing":
            given = (Awseip() if runs == "awseip" else AwsVpcMoveIp()).prepare(made)
            options = [f"{name}={value}" for name, value in given.items()]
            times = ["op", "start", "timeout=180s", "monitor", "interval=60s", "timeout=60s"]
            cluster.pcs(*create, "vip", f"ocf:heartbeat:{runs}", *options, *times, "--group", "web")
        cluster.pcs(*create, "app", "ocf:heartbeat:Dummy", "--group", "web")
        cluster.wait_until(lambda: len(cluster.started_on("app")) == 1, "the service runs", 200)
        if runs == "nothing":
            made.world.associate(cluster.started_on("app")[0])
        for name in cluster.nodes:
            cluster.run(name, ["mkdir", "-p", "/etc/eip-agent"])
            settings = f"[agent]\nendpoint_url = {made.aws.endpoint_url}\n"
            cluster.node(name).install("/etc/eip-agent/eip-agent.conf", settings)
        yield made


def paste(place: Environment, node: str, line: str) -> CompletedProcess[str]:
    return place.cluster.node(node).run(["bash", "-c", line], check=False, seconds=200)


def counted(place: Environment, active: str) -> tuple[list[Move | Reroute], int, int]:
    """The moves so far, and which run of the service it is."""
    entries: list[Move | Reroute] = [*place.aws.journal.moves(), *place.aws.journal.reroutes()]
    run = place.cluster.node(active).path(STATE).stat()
    return [e for e in entries if e.from_interface != e.to_interface], run.st_ino, run.st_mtime_ns


@pytest.mark.parametrize("runs", RUNS)
def test_in_with_three_commands_and_out_with_two(place: Environment, runs: str) -> None:
    aws, cluster, world = place.aws, place.cluster, place.world
    (active,) = cluster.started_on("app")
    before, began = counted(place, active), time.monotonic()
    words = [f"--node={node.instance_id}" for node in world.nodes.values()]
    words += ["--resource=vip"] * (runs == "awseip")
    if runs == "aws-vpc-move-ip":  # and with Systems Manager
        words.append(f"--address={world.overlays[RESOURCE].ip}")
        aws.ssm.shells |= {
            n.instance_id: partial(paste, place, n.name) for n in world.nodes.values()
        }
    else:
        words.append(f"--address={world.addresses[RESOURCE].public_ip}")

    status, answer = run_cli_json(aws, "join", "web", *words, "--yes")
    assert (status, bool(answer.get("line"))) == (0, not aws.ssm.shells), answer
    for name in cluster.nodes:
        if answer["line"]:
            done = paste(place, name, answer["line"])
            assert done.returncode == 0, done.stdout + done.stderr
        start_agent(cluster, name)
    migration = Migration(place)
    status, said = migration.run_command(active, "eip-agent", "setup", "--yes")
    assert status == 0, said
    cluster.wait_until(
        lambda: run_cli_json(aws, "doctor", "web")[0] == 0, "a failover would work", 90
    )
    seconds = time.monotonic() - began
    assert "ocf:eip-arbiter:eip" in cluster.run(active, ["crm_mon", "-1"]).stdout
    assert counted(place, active) == before
    print(f"in, from {runs}: {seconds:.0f} s, 0 moves, 0 restarts")  # noqa: T201
    assert seconds < MOST_SECONDS

    for name in migration.nodes:
        status, answer = run_cli_json(aws, "leave", "web", "--yes")
        assert status == 3
        assert f"{name}: sudo eip-agent setup --leave" in answer["message"] or name == active
        to = [runs] * (runs == "nothing")
        status, said = migration.run_command(name, "eip-agent", "setup", "--leave", *to, "--yes")
        assert status == 0, said
    cluster.wait_until(
        lambda: run_cli_json(aws, "leave", "web", "--yes")[0] == 0, "it has left", 20
    )
    tags = aws.client("ec2").describe_tags()["Tags"]
    assert [tag for tag in tags if tag["Key"].startswith("eip-arbiter:")] == []
    assert run_cli_json(aws, "list")[1]["clusters"] == []
    cluster.run(active, ["crm_resource", "--wait"])
    assert counted(place, active) == before
    print(f"out, to {runs}: {time.monotonic() - began - seconds:.0f} s, 0 moves, 0 restarts")  # noqa: T201
