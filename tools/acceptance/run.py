"""The context of one run, and the lookups that its checks share."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tools.acceptance.errors import AcceptanceError
from tools.acceptance.nodes import Nodes
from tools.acceptance.sam import ROOT, Sam
from tools.acceptance.stacks import Stacks
from tools.acceptance.timing import Timing
from tools.acceptance.web_client import WebClient

CLUSTER = "acceptance"
RESOURCE = "nginx"
"""The Pacemaker resource that the example cluster's Elastic IP follows."""
OVERLAY_IP = "10.99.0.10"


@dataclass(frozen=True, slots=True)
class StackNames:
    """The names of a run's stacks. The cleanup needs nothing else to find the resources."""

    bucket: str
    arbiter: str
    fixtures: str
    cluster: str

    @classmethod
    def for_run(cls, name: str) -> StackNames:
        """Return the stack names for the run with this name."""
        return cls(f"{name}-bucket", name, f"{name}-fixtures", f"{name}-cluster")


@dataclass(frozen=True, slots=True)
class Node:
    """A node of the example cluster.

    Attributes:
        name: The node's name in Pacemaker.
        instance: The ID of its instance.
        interface: The ID of its only network interface.
    """

    name: str
    instance: str
    interface: str


@dataclass
class Run:
    """The context that every check receives.

    Attributes:
        name: The prefix of the stack names, and the value of the run's tag.
        account: The AWS account ID.
        region: The AWS region.
        client: Returns the boto3 client of a service.
        sam: Deploys the arbiter.
        client_ip: This machine's public IPv4 address, which may access the web page.
        permissions_boundary: The ARN of the boundary for every IAM role, or "".
        kms_key: The ARN of the key for the arbiter's stack, or "".
        timing: The timeouts and intervals.
        web_client: Requests the cluster's web page from outside AWS.
        output_folder: Receives a folder with the report and the evidence.
    """

    name: str
    account: str
    region: str
    client: Callable[[str], Any]
    sam: Sam
    client_ip: str = ""
    permissions_boundary: str = ""
    kms_key: str = ""
    timing: Timing = field(default_factory=Timing)
    web_client: WebClient = field(default_factory=WebClient)
    output_folder: Path = ROOT / "dist/acceptance"

    def __post_init__(self) -> None:
        self.stack_names = StackNames.for_run(self.name)
        self.stacks = Stacks(self.client("cloudformation"), self.name, self.timing)
        self.nodes = Nodes(self.client("ssm"), self.timing)

    def get_instances(self) -> dict[str, str]:
        """Return the instance IDs by node name."""
        outputs = self.stacks.get_outputs(self.stack_names.cluster)
        return {"n1": outputs["FirstInstance"], "n2": outputs["SecondInstance"]}

    def get_public_address(self) -> str:
        """Return the cluster's Elastic IP."""
        return self.stacks.get_outputs(self.stack_names.cluster)["PublicAddress"]

    def describe_elastic_ip(self) -> dict[str, Any]:
        """Return EC2's description of the cluster's Elastic IP."""
        response = self.client("ec2").describe_addresses(PublicIps=[self.get_public_address()])
        return dict(response["Addresses"][0])

    @contextlib.contextmanager
    def throttle_arbiter(self) -> Iterator[None]:
        """Make Lambda refuse to run the arbiter during a block.

        The function Api stays available, because it moves an IP only on request.
        """
        lambda_client = self.client("lambda")
        with contextlib.ExitStack() as restore:
            for logical_id in ("Arbitration", "Reconciler"):
                name = self.stacks.get_physical_id(self.stack_names.arbiter, logical_id)
                lambda_client.put_function_concurrency(
                    FunctionName=name, ReservedConcurrentExecutions=0
                )
                restore.callback(lambda_client.delete_function_concurrency, FunctionName=name)
            yield

    def call_api(self, action: str, **fields: str) -> Any:
        """Call the arbiter's API for the cluster. Raise `AcceptanceError` if the function fails."""
        function = self.stacks.get_outputs(self.stack_names.arbiter)["ApiFunction"]
        payload = json.dumps({"action": action, "cluster": CLUSTER, **fields}).encode()
        response = self.client("lambda").invoke(FunctionName=function, Payload=payload)
        body = response["Payload"].read().decode()
        if "FunctionError" in response:
            raise AcceptanceError(f"The API function failed: {body}")
        return json.loads(body)

    def wait_for_active_and_standby(self) -> tuple[Node, Node]:
        """Wait until one node serves the client and the other is ready, and return the two.

        Raises:
            AcceptanceError: The cluster did not reach that state in time.
        """
        public_address = self.get_public_address()

        def find_nodes() -> tuple[Node, Node] | None:
            status = self.call_api("status")
            serving = self.web_client.fetch_node_name(public_address)
            states = {
                (each["active_node"], each["failover"]) for each in status.get("addresses", [])
            }
            if serving is None or states != {(serving, "yes")}:
                return None
            nodes = [Node(n["node"], n["instance"], n["interface"]) for n in status["nodes"]]
            active, standby = sorted(nodes, key=lambda node: node.name != serving)
            return active, standby

        if nodes := self.timing.poll(find_nodes):
            return nodes
        raise AcceptanceError(
            "The web page is unreachable from this machine, or no standby node is ready. "
            f"The arbiter reports: {self.call_api('status')['message']}"
        )
