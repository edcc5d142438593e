"""An AWS account on this machine: the AWS emulator, plus fakes of the services that it lacks."""

from __future__ import annotations

import contextlib
import json
import socket
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from botocore.exceptions import ClientError

from tests import ROOT
from tests.tools.acceptance.fake_services import FakeIam, FakeInternet, FakeS3
from tests.tools.acceptance.fake_ssm import FakeSsm
from tests.tools.acceptance.stubs import Json, ServiceError, create_stub
from tools.acceptance.run import CLUSTER, STANDALONE_TAG, Account, Names
from tools.acceptance.runner import run_acceptance_test
from tools.acceptance.timing import Timing
from tools.lab.deployment import build_simulated_cluster, make_aws_blocker
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.connectivity import Layout
from tools.lab.emulator.stack import Stack, deploy_stack
from tools.lab.emulator.translate import translate
from tools.lab.emulator.world import StackWorld

MINIMAL_ARBITER = Path(__file__).with_name("minimal_arbiter.yaml")
TIMING = Timing(
    poll_interval=0.5, fast_poll_interval=0.1, stack_timeout=60, boot_timeout=120,
    health_timeout=200, command_timeout=120, propagation_timeout=40, metric_timeout=1,
    iam_timeout=3, client_timeout=15, settle_delay=1, dns_delay=0, associate_window=5,
    disassociate_window=9, move_count=6,
)  # fmt: skip
LAYOUT = Layout(
    "public subnet with short delays",
    assigns_public_ip=True,
    mapping_seconds=1.0,
    new_address_seconds=4.0,
    metadata_lag_seconds=0.5,
    describe_lag_seconds=0.2,
)
UNSUPPORTED = {
    **dict.fromkeys(["route_traffic", "ipv6_outage", "endpoint_outage"], "no VPC networking"),
    **dict.fromkeys(["impersonation", "forged_report", "forged_alert"], "no event bus policies"),
    **dict.fromkeys(["alarm", "metrics", "logs", "event_latency"], "no CloudWatch processing"),
    "arbiter_events": "no event bus policies",
}


@dataclass(frozen=True)
class FakeBuilder:
    """Does not need `sam`. `between_stacks` runs once the arbiter is deployed."""

    template: Path = ROOT / "template.yaml"
    between_stacks: Callable[[], object] = lambda: None

    def build_template(self, _bucket: str, _folder: Path) -> Path:
        return self.template

    def build_agent_package(self, folder: Path) -> Path:
        self.between_stacks()
        package = folder / "eip-agent_0.3.0_all.deb"
        package.write_bytes(b"Simulated nodes do not download the package.")
        return package


@dataclass
class StackRecord:
    """A CloudFormation stack. If its creation failed, it has a `failure` instead of a `stack`."""

    template: Path
    parameters: dict[str, str]
    tags: list[Json]
    failure: str
    stack: Stack | None = None


class EmulatedAccount:
    """A new account. Deploying the example cluster starts two simulated nodes with real agents.

    Attributes:
        access: The account as the acceptance test sees it.
        log: The progress messages of all runs.
        stack_failure: Receives a new stack's parameters. Returns "Resource: reason" to fail it.
    """

    def __init__(self, aws: AwsEmulator, folder: Path) -> None:
        self.aws, self.folder = aws, folder
        self.names = Names("eip-acceptance", aws.account_id, aws.region)
        self.log: list[str] = []
        self.stacks: dict[str, StackRecord] = {}
        self.stack_failure: Callable[[dict[str, str]], str] = lambda _: ""
        self.quotas = {"L-1216C47A": 5.0, "L-0263D0A3": 5.0, "L-F678F1CE": 5.0}
        self.ssm: FakeSsm | None = None
        self.s3, self.iam = FakeS3(aws.account_id), FakeIam(aws)
        self._internet = FakeInternet(aws, LAYOUT.mapping_seconds)
        handlers = {
            "cloudformation": self._handle_cloudformation,
            "iam": self.iam.handle_iam,
            "s3": self.s3.handle,
            "service-quotas": self._handle_quotas,
            "ssm": self._handle_ssm,
            "sts": self.iam.handle_sts,
        }
        self._stubs = {name: create_stub(name, handler) for name, handler in handlers.items()}
        self.access = Account(
            self.client, self.names, UNSUPPORTED, self._internet, self.iam.create_ec2_client
        )

    def client(self, service: str, **_options: Any) -> Any:
        """Return a client, like `boto3.Session.client`."""
        return self._stubs.get(service) or self.aws.client(service, "operator")

    def run_test(self, builder: FakeBuilder | None = None, **options: Any) -> int:
        options = {"timing": TIMING, "log": self.log.append, **options}
        return run_acceptance_test(self.access, builder or FakeBuilder(), self.folder, **options)

    def read_results(self, field: str) -> Json:
        """Return one field of each check in the report, by check ID."""
        report = json.loads((self.folder / "acceptance.json").read_text())
        return {check["id"]: check[field] for check in report["checks"]}

    def is_empty(self) -> bool:
        """Return True if no resource of a run exists. This does not use the code under test."""
        ec2 = self.client("ec2")
        instances = [i for r in ec2.describe_instances()["Reservations"] for i in r["Instances"]]
        standalone = [{"Name": "tag-key", "Values": [STANDALONE_TAG]}]
        return not (
            self.stacks
            or self.s3.buckets
            or self.iam.role_tags
            or self.client("dynamodb").list_tables()["TableNames"]
            or self.client("sqs").list_queues(QueueNamePrefix=self.names.queue).get("QueueUrls")
            or ec2.describe_addresses()["Addresses"]
            or ec2.describe_network_interfaces(Filters=standalone)["NetworkInterfaces"]
            or any(instance["State"]["Name"] != "terminated" for instance in instances)
        )

    def _handle_quotas(self, operation: str, request: Json) -> Json:
        if operation != "GetServiceQuota" or request["QuotaCode"] not in self.quotas:
            raise ServiceError("AccessDeniedException")
        return {"Quota": {"Value": self.quotas[request["QuotaCode"]]}}

    def _handle_ssm(self, operation: str, request: Json) -> Json:
        assert self.ssm, "the cluster has not been deployed"
        return self.ssm.handle(operation, request)

    def _handle_cloudformation(self, operation: str, request: Json) -> Json:
        name = request["StackName"]
        parameters = {
            parameter["ParameterKey"]: parameter["ParameterValue"]
            for parameter in request.get("Parameters", [])
            if "ParameterValue" in parameter
        }
        if operation == "CreateStack":
            self._create_stack(name, parameters, request)
        elif not (record := self.stacks.get(name)):
            raise ServiceError("ValidationError", f"Stack with id {name} does not exist")
        elif operation == "UpdateStack":
            assert record.parameters | parameters != record.parameters, "AWS rejects empty updates"
            record.parameters |= parameters
            translation = translate(record.template, record.parameters, self.aws.region)
            record.stack = Stack(translation, replace(self.aws.context, name=name), record.stack)
            record.stack.deploy()
        elif operation == "DeleteStack":
            if record.stack:
                self._delete_resources(record.stack)
            del self.stacks[name]
        else:
            return _describe_stack(operation, name, record)
        return {}

    def _create_stack(self, name: str, parameters: dict[str, str], request: Json) -> None:
        assert name not in self.stacks
        template = Path(tempfile.mkdtemp(dir=self.folder)) / "template.yaml"
        record = StackRecord(template, parameters, request["Tags"], self.stack_failure(parameters))
        self.stacks[name] = record
        if record.failure:
            return
        for code in ("functions", "layers"):
            template.with_name(code).symlink_to(ROOT / code)
        if "TemplateBody" in request:
            template.write_text(request["TemplateBody"])
        else:
            url = urlsplit(request["TemplateURL"])
            template.write_bytes(self.s3.buckets[url.netloc.split(".")[0]].objects[url.path[1:]])
        stack = record.stack = deploy_stack(self.aws.context, template, name, parameters)
        for resource in stack.resources.values():
            if resource.type == "AWS::IAM::Role":
                self.iam.check_boundary(resource.properties)
        if name == self.names.arbiter_stack:
            self.aws.outputs = stack.outputs
            # CloudFormation copies a stack's tags to its resources.
            dynamodb = self.aws.client("dynamodb", "cloudformation")
            table = dynamodb.describe_table(TableName=stack.resources["Table"].ref)["Table"]
            dynamodb.tag_resource(ResourceArn=table["TableArn"], Tags=record.tags)
        elif "FirstInstance" in stack.outputs:
            parameters.setdefault("PrivateEndpoints", "no")  # CloudFormation also lists defaults.
            self._internet.allowed_cidr = parameters["AdminCidr"]
            self._boot_nodes(stack)

    def _boot_nodes(self, stack: Stack) -> None:
        instances = {"n1": stack.outputs["FirstInstance"], "n2": stack.outputs["SecondInstance"]}
        world = StackWorld(self.aws, self.folder / "metadata", CLUSTER, instances, LAYOUT)
        ports = {node: _find_free_port() for node in instances}
        self._internet.ports = {instances[node]: port for node, port in ports.items()}
        # The example cluster has no fallback by default if it has an overlay IP.
        cluster = build_simulated_cluster(
            self.folder, self.aws, world, ports, cluster_id=CLUSTER, has_fallback=False
        )
        nodes = {instance: node for node, instance in instances.items()}
        ssm = self.ssm = FakeSsm(cluster, nodes, self.aws.scheduler)
        block_aws = make_aws_blocker(self.aws)

        def on_connectivity_change(node: str, has_ipv4: bool) -> None:
            # The emulator has one endpoint for IPv4 and IPv6. The agent would fall back to IPv6,
            # so an outage is applied only to a node that runs a probe, which insists on IPv4.
            if any("setsid" in script for script in ssm.scripts[node]):
                (ssm.disconnected.discard if has_ipv4 else ssm.disconnected.add)(node)
                block_aws(node, None if has_ipv4 else "refuse")
                self.aws.faults.break_connections(node)

        world.auto_ips.on_connectivity_change = on_connectivity_change
        cluster.boot_all()

    def _delete_resources(self, stack: Stack) -> None:
        """Delete the stack's resources that `is_empty` checks, except for the retained table."""
        ec2, resources = self.aws.client("ec2", "cloudformation"), stack.resources.values()
        if instances := [r.ref for r in resources if r.type == "AWS::EC2::Instance"]:
            assert self.ssm
            self.ssm.stop_nodes()
            ec2.terminate_instances(InstanceIds=instances)
        for ip in [r.ref for r in resources if r.type == "AWS::EC2::EIP"]:
            (address,) = ec2.describe_addresses(PublicIps=[ip])["Addresses"]
            if "AssociationId" in address:
                with contextlib.suppress(ClientError):  # The description may be stale.
                    ec2.disassociate_address(AssociationId=address["AssociationId"])
            ec2.release_address(AllocationId=address["AllocationId"])


def _describe_stack(operation: str, name: str, record: StackRecord) -> Json:
    status = "CREATE_COMPLETE" if record.stack else "CREATE_FAILED"
    if operation == "DescribeStacks":
        outputs, parameters = record.stack.outputs if record.stack else {}, record.parameters
        description = {
            "StackStatus": status,
            "Tags": record.tags,
            "Outputs": [{"OutputKey": k, "OutputValue": v} for k, v in outputs.items()],
            "Parameters": [{"ParameterKey": k, "ParameterValue": v} for k, v in parameters.items()],
        }
        return {"Stacks": [{"StackName": name, "CreationTime": 0, **description}]}
    common = {"StackId": name, "StackName": name, "Timestamp": 0, "ResourceStatus": status}
    if operation == "DescribeStackEvents":
        logical_id, _, reason = record.failure.partition(": ")
        event = {"EventId": "1", "LogicalResourceId": logical_id, "ResourceStatusReason": reason}
        return {"StackEvents": [{**common, **event}]}
    assert record.stack
    resources = [
        {**common, "LogicalResourceId": key, "PhysicalResourceId": r.ref, "ResourceType": r.type}
        for key, r in record.stack.resources.items()
    ]
    return {"StackResources": resources}


def _find_free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


@contextlib.contextmanager
def start_account(folder: Path) -> Iterator[EmulatedAccount]:
    template = Path(__file__).with_name("empty.yaml")
    with AwsEmulator(template, work_dir=folder / "aws", stack_name="empty") as aws:
        account = EmulatedAccount(aws, folder)
        try:
            yield account
        finally:
            if account.ssm:
                account.ssm.stop_nodes()
