"""DynamoDB is gone, the holder dies, and a person has nothing but the runbook's page."""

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

from tests.e2e.docs.pages import ON_A_NODE, read_blocks, split_commands
from tests.support.prerequisites import require
from tools.lab.cluster.real import RealCluster
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.environment import Environment, install, real_cluster
from tools.lab.scenes import Scenes
from tools.lab.timeline import Timeline

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(300)]

PERSON_SECONDS, MONITOR_SECONDS = 120.0, 10.0
_STEP = re.compile(r"^ +\d\. (?P<where>.*):\n +(?P<command>.*)$", re.MULTILINE)


@pytest.fixture
def place() -> Iterator[Environment]:
    with real_cluster(2, token_ms=1000) as place:
        yield place


def type_at_ec2(aws: AwsEmulator, command: str) -> None:
    """As a person with rights at EC2, elsewhere."""
    require("awscli", available=shutil.which("aws") is not None)
    key, secret = aws.credentials("operator")[:2]
    environment = {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret, "HOME": "/"}
    words = [*shlex.split(command), "--endpoint-url", aws.endpoint_url]
    subprocess.run(words, env={"PATH": "/usr/bin:/bin", **environment}, check=True, timeout=60)


def knows_the_holder(cluster: RealCluster, node: str) -> bool:
    """Whether the state that the node keeps on its disk has a holder."""
    kept = cluster.run(node, ["cat", "/var/lib/eip-agent/last-known.json"], check=False).stdout
    status = read_status(json.loads(kept)["item"]) if kept else None
    return status is not None and any(address.holder for address in status.addresses.values())


def test_the_runbooks_page_is_enough(place: Environment) -> None:
    cluster, aws, site = place.cluster, place.aws, install(place)
    scenes = Scenes(site, Timeline(aws, place.world), outage_seconds=0.0)
    active, standby = scenes.active()
    cluster.run(standby, ["pcs", "resource", "update", "eip", "op", "start", "timeout=20s"])
    cluster.wait_until(
        lambda: knows_the_holder(cluster, standby),
        "its agent has read of the grant, since it reads the state each 5 s",
    )
    aws.faults.set("error", service="dynamodb")
    cluster.power_off(active)
    cluster.wait_until(lambda: scenes.stopped_on(standby), "its start has failed", 60)
    began = time.monotonic()
    (block,) = (each for each in read_blocks("runbook.md") if each.mark == ON_A_NODE)
    (command,) = split_commands(block.text)
    told = cluster.run(standby, shlex.split(command)).stdout
    steps = [(step["where"], step["command"]) for step in _STEP.finditer(told)]
    assert len(steps) == 2, told
    for where, typed in steps:
        if where.startswith("On this node, as root"):
            cluster.run(standby, shlex.split(typed))
        else:
            type_at_ec2(aws, typed)
    cluster.wait_until(
        lambda: site.running_on() == [standby] and place.world.holder() == standby,
        f"{standby} serves at the address",
        PERSON_SECONDS - (time.monotonic() - began),
    )
    moves, since = len(aws.journal.moves()), site.running_since(standby)
    aws.faults.clear()
    cluster.wait_until(
        lambda: scenes.status()["addresses"][0]["active_node"] == standby, "the arbiter agrees", 60
    )
    assert {move.to_instance for move in aws.journal.moves()[moves:]} <= {
        place.world.nodes[standby].instance_id
    }, "nothing moves back"
    history = aws.invoke("Api", {"action": "history", "cluster": "web"}).result
    last = next(line for line in history["entries"] if line["resource"] == "eip")
    assert "its instance metadata already shows the IP" in last["message"], history
    time.sleep(MONITOR_SECONDS + 2)
    log = site.agent_log(standby).read_text()
    assert site.running_since(standby) == since, f"its service was disturbed:\n{log}"
