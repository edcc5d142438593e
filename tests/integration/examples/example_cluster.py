"""The classic environment beside the arbiter's stack, and what its nodes would say there."""

from __future__ import annotations

import base64
import itertools
import json
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from eip_contract.envelope import build_event_source
from eip_contract.report import DETAIL_TYPE

from tests.support.builders import node_report
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.stack import Stack, deploy_stack
from tools.lab.emulator.world import StackWorld

ROOT = Path(__file__).parents[3]
TEMPLATE = ROOT / "examples/cluster/template.yaml"
PARAMETERS = {
    "AgentPackageUrl": "https://packages.example/eip-agent_0.3.0_all.deb",
    "AgentPackageSha256": "0" * 64,
    "AdminCidr": "192.0.2.0/24",
}
CLAIM_SECONDS = 40.0
NUMBERS = itertools.count(1)
"""Each report has a higher number than the one before."""


@dataclass(frozen=True)
class Classic:
    """Both stacks in one account."""

    aws: AwsEmulator
    stack: Stack
    world: StackWorld

    def ref(self, logical_id: str) -> str:
        return self.stack.resources[logical_id].ref

    def instances(self) -> list[dict[str, Any]]:
        ids = [node.instance_id for node in self.world.nodes.values()]
        found = self.aws.client("ec2").describe_instances(InstanceIds=ids)["Reservations"]
        return [instance for reservation in found for instance in reservation["Instances"]]


def deployed(aws: AwsEmulator, folder: Path, **parameters: str) -> Classic:
    """The environment with these parameters, its nodes by their names."""
    stack = deploy_stack(aws.context, TEMPLATE, "classic", {**PARAMETERS, **parameters})
    nodes = {"n1": stack.outputs["FirstInstance"], "n2": stack.outputs["SecondInstance"]}
    return Classic(aws, stack, StackWorld(aws, folder / "metadata", "web", nodes))


def user_data(classic: Classic) -> str:
    """What the first node runs at its first boot."""
    instance = classic.instances()[0]["InstanceId"]
    found = classic.aws.client("ec2").describe_instance_attribute(
        InstanceId=instance, Attribute="userData"
    )
    return base64.b64decode(found["UserData"]["Value"]).decode()


def say(classic: Classic, node: str, *about_too: str, **changes: Any) -> None:
    """A report of one of the stack's instances, put on the bus as its agent would.

    What it says of `eip` it says of the resources in `about_too` as well.
    """
    about = classic.world.nodes[node]
    report = replace(
        node_report(int(node[1:]), seq=next(NUMBERS), **changes),
        cluster_id="web",
        instance_id=about.instance_id,
        availability_zone=about.availability_zone,
    )
    (found,) = report.resources.values()
    report = replace(report, resources=dict.fromkeys(("eip", *about_too), found))
    entry = {
        "EventBusName": classic.aws.outputs["BusName"],
        "Source": build_event_source(
            "aws", classic.aws.region, classic.aws.account_id, about.instance_id
        ),
        "DetailType": DETAIL_TYPE,
        "Detail": json.dumps(report.to_detail()),
    }
    answer = classic.aws.client("events", node).put_events(Entries=[entry])
    assert answer["FailedEntryCount"] == 0


def claim(
    classic: Classic, node: str, granted: Callable[[], bool], what: str, *about_too: str
) -> None:
    """The node claims until it is granted.

    As its agent does, it says so again: on a busy machine a call may come to nothing.
    """
    awaiting, deadline = ("eip", *about_too), time.monotonic() + CLAIM_SECONDS
    while not granted():
        assert time.monotonic() < deadline, f"not within {CLAIM_SECONDS} s: {what}"
        about = {"state": "starting", "for_ms": 0, "awaiting": awaiting, "cause": "claim"}
        say(classic, node, *about_too, public_ips=(), **about)
        time.sleep(1)
