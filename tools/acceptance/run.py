"""The state of one run, and the operations that its measurements share."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NoReturn

from tools.acceptance.checks import Result
from tools.acceptance.errors import AcceptanceError, PrerequisiteError
from tools.acceptance.nodes import Nodes
from tools.acceptance.on_node import commands
from tools.acceptance.stacks import Stacks
from tools.acceptance.timing import Timing
from tools.acceptance.web_client import WebClient

CLUSTER = "acceptance"
INSTANCE_TYPE = "t4g.micro"
RESOURCE = "eip"
RESOURCES = (RESOURCE, "vip")
"""The Pacemaker resources of the Elastic IP and the overlay IP, which are in one group."""
OVERLAY_IP = "10.99.0.10"
CLUSTER_TAG = "eip-arbiter:cluster"
STANDALONE_TAG = "eip-arbiter-acceptance-part"
"""Marks the resources that a run creates outside its stacks. The value is the run's name."""
ARBITER_POLICY = "arbiter"
"""The inline policy that lets the arbiter move addresses. The test role gets a copy."""
UNAUTHORIZED = "UnauthorizedOperation"
_NETWORK_TEMPLATE = Path(__file__).with_name("network.yaml")


def _raise_not_configured(*_: Any) -> NoReturn:
    raise AcceptanceError("This run was not configured with a function that the step requires")


@dataclass(frozen=True, slots=True)
class Names:
    """The names of a run's resources. The cleanup needs nothing else to find them."""

    run: str
    account: str
    region: str

    @property
    def arbiter_stack(self) -> str:
        """The stack of the arbiter."""
        return self.run

    @property
    def cluster_stack(self) -> str:
        """The stack of the example cluster."""
        return f"{self.run}-cluster"

    @property
    def bucket(self) -> str:
        """The bucket for the Lambda code and the agent package."""
        return f"{self.run}-{self.account}-{self.region}"

    @property
    def queue(self) -> str:
        """The queue that subscribes to the alert topic."""
        return f"{self.run}-alerts"

    @property
    def role(self) -> str:
        """The role for the policy checks. The name includes the region because IAM is global."""
        return f"{self.run}-{self.region}-policy"


@dataclass(frozen=True, slots=True)
class Account:
    """Access to one region of an AWS account.

    Attributes:
        client: Returns the boto3 client of a service.
        names: The names of the run's resources.
        unsupported: The checks that cannot run here, with the reasons. Empty on real AWS.
        web_client: Requests the cluster's web page from outside AWS.
        create_ec2_client: Returns an EC2 client for the credentials of an assumed role.
        permissions_boundary: The ARN of the boundary for every role that the run creates, or "".
        kms_key: The ARN of the key for the arbiter's stack, or "".
    """

    client: Callable[[str], Any]
    names: Names
    unsupported: Mapping[str, str] = field(default_factory=dict)
    web_client: WebClient = field(default_factory=WebClient)
    create_ec2_client: Callable[[Mapping[str, Any]], Any] = _raise_not_configured
    permissions_boundary: str = ""
    kms_key: str = ""


@dataclass
class Run:
    """The context that is passed to every measurement.

    Attributes:
        results: The results so far, by check ID.
        test_address: The allocation ID of the run's extra Elastic IP, once it is allocated.
        unhealthy_since: The ID of the check after which the cluster did not recover, if any.
        save: Writes the results so far to disk, so that the run can be resumed.
    """

    account: Account
    timing: Timing
    log: Callable[[str], None]
    results: dict[str, Result] = field(default_factory=dict)
    test_address: str = ""
    unhealthy_since: str = ""
    build_template: Callable[[], Path] = _raise_not_configured
    build_agent_package: Callable[[], Path] = _raise_not_configured
    save: Callable[[], object] = lambda: None

    def __post_init__(self) -> None:
        self.names = self.account.names
        self.client = self.account.client
        self.stacks = Stacks(self.client("cloudformation"), self.names.run, self.timing, self.log)
        self.nodes = Nodes(self.client("ssm"), self.timing)

    def has_measured(self, check_id: str) -> bool:
        """Return True if the check's measurement finished, whether or not it passed."""
        return check_id in self.results and self.results[check_id].is_measured

    def require(self, *check_ids: str) -> None:
        """Raise `PrerequisiteError` unless all these checks were measured.

        If a required check was itself skipped, the error names the check that is the root cause.
        """
        for check_id in check_ids:
            if not self.has_measured(check_id):
                message = self.results[check_id].message if check_id in self.results else ""
                was_skipped = message.startswith("requires `")
                raise PrerequisiteError(message.split("`")[1] if was_skipped else check_id)

    def ensure_network(self) -> dict[str, str]:
        """Return the cluster stack's resources. If the stack failed, replace it with a bare VPC."""
        name = self.names.cluster_stack
        if not self.stacks.is_usable(name):
            self.stacks.delete(name)
            self.stacks.create(name, {"TemplateBody": _NETWORK_TEMPLATE.read_text()}, {})
        return self.stacks.get_resources(name)

    def find_untagged(self, ids: Sequence[str]) -> list[str]:
        """Return the instances or network interfaces among `ids` that lack the cluster tag."""
        filters = build_filters({"resource-id": ids, "key": [CLUSTER_TAG]})
        tags = self.client("ec2").describe_tags(Filters=filters)["Tags"]
        tagged = {tag["ResourceId"] for tag in tags}
        return [resource_id for resource_id in ids if resource_id not in tagged]

    def tag(self, ids: Sequence[str]) -> None:
        """Add the cluster tag to EC2 resources."""
        if ids:
            tags = [{"Key": CLUSTER_TAG, "Value": CLUSTER}]
            self.client("ec2").create_tags(Resources=list(ids), Tags=tags)

    def untag(self, ids: Sequence[str]) -> None:
        """Remove the cluster tag from EC2 resources."""
        self.client("ec2").delete_tags(Resources=list(ids), Tags=[{"Key": CLUSTER_TAG}])

    def get_instances(self) -> dict[str, str]:
        """Return the instance IDs of both nodes by node name."""
        outputs = self.stacks.get_outputs(self.names.cluster_stack)
        return {"n1": outputs["FirstInstance"], "n2": outputs["SecondInstance"]}

    def describe_instance(self, instance: str) -> Any:
        """Return EC2's description of an instance."""
        response = self.client("ec2").describe_instances(InstanceIds=[instance])
        return response["Reservations"][0]["Instances"][0]

    def get_interface(self, instance: str) -> str:
        """Return the ID of an instance's only network interface."""
        return str(self.describe_instance(instance)["NetworkInterfaces"][0]["NetworkInterfaceId"])

    def invoke(self, logical_id: str, payload: Mapping[str, Any]) -> Any:
        """Invoke one of the arbiter's functions. Raise `AcceptanceError` if the function fails."""
        name = self.stacks.get_resources(self.names.arbiter_stack)[logical_id]
        response = self.client("lambda").invoke(
            FunctionName=name, Payload=json.dumps(payload).encode()
        )
        body = json.loads(response["Payload"].read())
        if "FunctionError" in response:
            raise AcceptanceError(f"Function {logical_id} failed: {json.dumps(body)[:400]}")
        return body

    def call_api(self, action: str, **fields: Any) -> dict[str, Any]:
        """Call the arbiter's API for the test cluster.

        Raises:
            AcceptanceError: The action was refused, had no effect or has an unknown outcome.
        """
        response = self.invoke("Api", {"action": action, "cluster": CLUSTER, **fields})
        if response["outcome"] in {"refused", "ended", "unknown"}:
            raise AcceptanceError(f"{action}: {response['message']}")
        return dict(response)

    def get_active_and_standby(self) -> tuple[str, str]:
        """Return the names of the active and the standby node. If neither is active, assume n1."""
        try:
            active = index_addresses(self.call_api("status"))[RESOURCE]["active_node"]
        except (AcceptanceError, KeyError):
            active = None
        return ("n2", "n1") if active == "n2" else ("n1", "n2")

    def find_problem(self) -> str:
        """Return the reason why a failover would not work now, or "" if the cluster is healthy."""
        try:
            response = self.call_api("doctor")
            if response["outcome"] != "ok":
                return str(response["message"])
            return "" if self._is_started_on_one_node() else "The service has not started yet."
        except AcceptanceError as error:
            return str(error)

    def wait_until_healthy(self, timeout: float) -> bool:
        """Wait until a failover would work, and return False if the wait times out."""
        return bool(self.timing.poll(lambda: not self.find_problem(), timeout))

    def restore_health(self, timeout: float) -> tuple[str, str]:
        """Wait for a healthy cluster. If that fails, repair it like an operator and wait again.

        Returns:
            The problem and the attempted repair. Both are empty if no repair was needed.
        """
        problem = ""

        def can_stop_waiting() -> bool:
            nonlocal problem
            problem = self.find_problem()
            return not problem or UNAUTHORIZED in problem  # Waiting does not fix a permission.

        self.timing.poll(can_stop_waiting, timeout)
        if not problem:
            return "", ""
        self.log(f"The cluster is not healthy: {problem}")
        instances, repairs = list(self.get_instances().values()), []
        if UNAUTHORIZED in problem:
            untagged = self.find_untagged([self.get_interface(instance) for instance in instances])
            if untagged:
                self.tag(untagged)
                repairs.append("tagged the network interfaces")
        if self._clear_failures(instances):
            repairs.append("cleaned up Pacemaker's failures")
        if repairs:
            self.wait_until_healthy(self.timing.health_timeout)
        return problem, " and ".join(repairs) or "waited"

    def _clear_failures(self, instances: Sequence[str]) -> bool:
        """Clear Pacemaker's bans and failures via any booted node, and return True on success."""
        if self.has_measured("boot"):
            for instance in instances:
                with contextlib.suppress(AcceptanceError):
                    self.nodes.run(instance, commands.clear_bans(RESOURCE), commands.CLEAR_FAILURES)
                    return True
        return False

    def _is_started_on_one_node(self) -> bool:
        """Return True if one node has the addresses and their resources, and the other is idle."""
        status, stopped = self.call_api("status"), dict.fromkeys(RESOURCES, "stopped")
        idle = [node for node in status.get("nodes", []) if node.get("resources") == stopped]
        return len(idle) == 1 and any(is_serving(status, node) for node in self.get_instances())


def build_filters(values_by_name: Mapping[str, Sequence[str]]) -> list[dict[str, Any]]:
    """Return the `Filters` argument of an EC2 call."""
    return [{"Name": name, "Values": list(values)} for name, values in values_by_name.items()]


def index_addresses(status: Mapping[str, Any]) -> dict[str, Any]:
    """Return the addresses in a `status` response by resource name."""
    return {address["resource"]: address for address in status["addresses"]}


def is_serving(status: Mapping[str, Any], node: str) -> bool:
    """Return True if a `status` response shows both addresses and their resources on a node."""
    addresses = index_addresses(status)
    # A node that has just registered has not reported any resources yet.
    states = {entry["node"]: entry.get("resources", {}) for entry in status.get("nodes", [])}
    return all(
        name in addresses
        and (addresses[name]["active_node"], addresses[name]["phase"]) == (node, "settled")
        and states.get(node, {}).get(name) == "started"
        for name in RESOURCES
    )
