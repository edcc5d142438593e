"""Tests the runbook's break-glass procedure after both DynamoDB and the active node fail."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import subprocess
import time
from collections.abc import Iterator

import pytest
from eip_contract.state import read_status

from tests.e2e.cluster.helpers import is_stopped_after_failed_start, wait_until_steady
from tests.e2e.docs.pages import ON_A_NODE, read_blocks, split_commands
from tests.support.prerequisites import require
from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import get_status
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.environment import Environment, install, real_cluster

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(300)]

MAX_RECOVERY_SECONDS = 120.0
MONITOR_SECONDS = 10.0
_STEP = re.compile(r"^ +\d\. (?P<where>.*):\n +(?P<command>.*)$", re.MULTILINE)


@pytest.fixture
def env() -> Iterator[Environment]:
    with real_cluster() as env:
        yield env


def run_aws_cli(aws: AwsEmulator, command: str) -> None:
    """Run an AWS CLI command outside the cluster, with an operator's credentials."""
    require("awscli", available=shutil.which("aws") is not None)
    key, secret = aws.credentials("operator")[:2]
    environment = {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret, "HOME": "/"}
    argv = [*shlex.split(command), "--endpoint-url", aws.endpoint_url]
    subprocess.run(argv, env={"PATH": "/usr/bin:/bin", **environment}, check=True, timeout=60)


def has_cached_grant(cluster: RealCluster, node: str) -> bool:
    """Return True if the arbiter state that the node has cached on disk names an active node.

    In a new cluster, the first grant can precede the standby node's registration, so the cached
    state must also contain both nodes.
    """
    cached = cluster.run(node, ["cat", "/var/lib/eip-agent/last-known.json"], check=False).stdout
    status = read_status(json.loads(cached)["item"]) if cached else None
    return (
        status is not None
        and any(address.holder for address in status.addresses.values())
        and {each.name for each in status.nodes.values() if each.interface_id} == set(cluster.nodes)
    )


def test_runbook_procedure_restores_service_while_dynamodb_is_down(env: Environment) -> None:
    cluster, aws, deployment = env.cluster, env.aws, install(env)
    active, standby = wait_until_steady(env)
    cluster.run(standby, ["pcs", "resource", "update", "eip", "op", "start", "timeout=20s"])
    cluster.wait_until(
        lambda: has_cached_grant(cluster, standby),
        "the standby node has cached the grant",
    )
    aws.faults.set("error", service="dynamodb")
    cluster.power_off(active)
    cluster.wait_until(
        lambda: "eip: starting" in cluster.shell(standby, "eip-agent status"), "the start waits", 60
    )
    (block,) = (each for each in read_blocks("runbook.md") if each.mark == ON_A_NODE)
    (command,) = split_commands(block.text)
    instructions = cluster.run(standby, shlex.split(command)).stdout
    steps = [(step["where"], step["command"]) for step in _STEP.finditer(instructions)]
    assert len(steps) == 2, instructions
    # The operator is slow, so the start that was pending has timed out before the first step.
    cluster.wait_until(
        lambda: is_stopped_after_failed_start(cluster, "eip", standby), "the start fails", 60
    )
    started_at = time.monotonic()
    for where, step_command in steps:
        if where.startswith("On this node, as root"):
            cluster.run(standby, ["sh", "-c", step_command], seconds=MAX_RECOVERY_SECONDS)
        else:
            run_aws_cli(aws, step_command)
    cluster.wait_until(
        lambda: deployment.running_on() == [standby] and env.world.holder() == standby,
        f"{standby} serves the IP",
        MAX_RECOVERY_SECONDS - (time.monotonic() - started_at),
    )
    moves, since = len(aws.journal.moves()), deployment.running_since(standby)
    aws.faults.clear()
    cluster.wait_until(
        lambda: get_status(aws)["addresses"][0]["active_node"] == standby,
        "the arbiter accepts the manual move",
        60,
    )
    assert {move.to_instance for move in aws.journal.moves()[moves:]} <= {
        env.world.nodes[standby].instance_id
    }, "the IP must not move back"
    history = aws.invoke("Api", {"action": "history", "cluster": "web"}).result
    last = next(line for line in history["entries"] if line["resource"] == "eip")
    assert "its instance metadata already shows the IP" in last["message"], history
    time.sleep(MONITOR_SECONDS + 2)
    log = deployment.agent_log(standby).read_text()
    assert deployment.running_since(standby) == since, f"The service restarted:\n{log}"
