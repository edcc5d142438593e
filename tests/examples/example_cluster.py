"""Deploys the example cluster next to the arbiter's stack, and sends reports for its nodes."""

from __future__ import annotations

import base64
import itertools
import json
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

from eip_contract.envelope import build_event_source
from eip_contract.report import DETAIL_TYPE

from tests import ROOT
from tests.support.builders import node_report
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.stack import Stack, deploy_stack
from tools.lab.emulator.world import StackWorld

TEMPLATE = ROOT / "examples/cluster/template.yaml"
REQUIRED_PARAMETERS = {
    "AgentInstallerUrl": "https://packages.example/eip-agent.sh",
    "AgentInstallerSha256": "0" * 64,
    "AdminCidr": "192.0.2.0/24",
}
CLAIM_TIMEOUT_SECONDS = 40.0


def deploy_example(aws: AwsEmulator, stack_name: str, **parameters: str) -> Stack:
    """Deploy the example's template. Required parameters default to placeholder values."""
    return deploy_stack(aws.context, TEMPLATE, stack_name, {**REQUIRED_PARAMETERS, **parameters})


class ExampleCluster:
    """The example cluster with the nodes n1 and n2. The constructor deploys its stack."""

    def __init__(self, aws: AwsEmulator, folder: Path, **parameters: str) -> None:
        self.aws = aws
        self.stack = deploy_example(aws, "example", **parameters)
        outputs = self.stack.outputs
        nodes = {"n1": outputs["FirstInstance"], "n2": outputs["SecondInstance"]}
        self.world = StackWorld(aws, folder / "metadata", "web", nodes)
        self._resources = ("nginx", "vip") if "OverlayIp" in parameters else ("nginx",)
        self._sequence_numbers = itertools.count(1)

    def ref(self, logical_id: str) -> str:
        """Return the value of CloudFormation's `Ref` for a resource of the stack."""
        return self.stack.resources[logical_id].ref

    def describe_instances(self) -> list[dict[str, Any]]:
        ids = [node.instance_id for node in self.world.nodes.values()]
        reservations = self.aws.client("ec2").describe_instances(InstanceIds=ids)["Reservations"]
        return [instance for reservation in reservations for instance in reservation["Instances"]]

    def read_user_data(self) -> str:
        """Return the script that n1 runs on its first boot."""
        response = self.aws.client("ec2").describe_instance_attribute(
            InstanceId=self.world.nodes["n1"].instance_id, Attribute="userData"
        )
        return base64.b64decode(response["UserData"]["Value"]).decode()

    def send_report(self, name: str, **changes: Any) -> None:
        """Publish a node's report on the event bus. `changes` apply to all of its resources."""
        aws, node = self.aws, self.world.nodes[name]
        report = node_report(int(name[1:]), seq=next(self._sequence_numbers), **changes)
        report = replace(
            report,
            cluster_id="web",
            instance_id=node.instance_id,
            resources=dict.fromkeys(self._resources, report.resources["eip"]),
        )
        entry = {
            "EventBusName": aws.outputs["BusName"],
            "Source": build_event_source("aws", aws.region, aws.account_id, node.instance_id),
            "DetailType": DETAIL_TYPE,
            "Detail": json.dumps(report.to_detail()),
        }
        assert aws.client("events", name).put_events(Entries=[entry])["FailedEntryCount"] == 0

    def assert_switchover_works(self, has_routes: Callable[[str], bool] = lambda _: True) -> None:
        """Start the resources on n1, move them to n2, and assert that the floating IPs follow.

        `has_routes` receives a node's name, and returns True if the overlay IP is routed there.
        """
        self.send_report("n2", public_ips=())
        self._claim_until_moved("n1", has_routes)
        public_ip = self.stack.outputs["PublicAddress"]
        self.send_report("n1", state="stopped", public_ips=(public_ip,))
        self._claim_until_moved("n2", has_routes)

    def _claim_until_moved(self, name: str, has_routes: Callable[[str], bool]) -> None:
        """Repeat a node's claim as its agent would, because calls time out on a busy machine."""
        deadline = time.monotonic() + CLAIM_TIMEOUT_SECONDS
        claim = {"state": "starting", "for_ms": 0, "pending_claims": self._resources}
        while self.world.holder() != name or not has_routes(name):
            assert time.monotonic() < deadline, f"the floating IPs did not move to {name}"
            self.send_report(name, public_ips=(), **claim)
            time.sleep(1)
