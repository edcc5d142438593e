"""Fakes of CloudFormation, its buckets and the SAM CLI, on top of the emulator's deployments."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from tests import ROOT
from tests.tools.acceptance.stubs import Json, ServiceError
from tools.acceptance.errors import CheckFailedError
from tools.acceptance.sam import Sam
from tools.acceptance.stacks import RUN_TAG
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.stack import Stack, deploy_stack


@dataclass
class StackRecord:
    """A stack. `deployed` is None for the stack of a bucket, which the emulator cannot deploy."""

    tags: list[Json]
    outputs: Mapping[str, str]
    parameters: Mapping[str, str] = field(default_factory=dict)
    deployed: Stack | None = None
    status: str = "CREATE_COMPLETE"


class FakeCloudFormation:
    """Creates and deletes stacks immediately.

    Attributes:
        stacks: The existing stacks by name.
        buckets: The keys of the objects in each existing bucket.
        on_created: Called with the name of each new stack.
        failing_stacks: The names of the stacks that fail after they have created their resources.
    """

    def __init__(self, aws: AwsEmulator, folder: Path) -> None:
        self._aws, self._folder = aws, folder
        self.stacks: dict[str, StackRecord] = {}
        self.buckets: dict[str, set[str]] = {}
        self.on_created: Callable[[str], None] = lambda _name: None
        self.failing_stacks: set[str] = set()

    def create(
        self, name: str, template: Path, parameters: Mapping[str, str], tags: list[Json]
    ) -> None:
        if name in self.stacks:
            raise ServiceError("AlreadyExistsException")
        if "AWS::S3::Bucket" in template.read_text():
            self.buckets[name] = set()
            self.stacks[name] = StackRecord(tags, {"BucketName": name})
            return
        stack = deploy_stack(self._aws.context, template, name, parameters)
        self.stacks[name] = StackRecord(tags, stack.outputs, parameters, stack)
        if table := stack.resources.get("Table"):  # A resource inherits the tags of its stack.
            dynamodb = self._aws.client("dynamodb", "cloudformation")
            arn = dynamodb.describe_table(TableName=table.ref)["Table"]["TableArn"]
            dynamodb.tag_resource(ResourceArn=arn, Tags=tags)
        if name in self.failing_stacks:
            self.stacks[name].status, self.stacks[name].outputs = "CREATE_FAILED", {}
        else:
            self.on_created(name)

    def handle_cloudformation(self, operation: str, request: Json) -> Json:
        name = request["StackName"]
        if operation == "CreateStack":
            template = Path(tempfile.mkdtemp(dir=self._folder)) / "template.yaml"
            template.write_text(request["TemplateBody"])
            parameters = {p["ParameterKey"]: p["ParameterValue"] for p in request["Parameters"]}
            self.create(name, template, parameters, request["Tags"])
            return {}
        if name not in self.stacks:
            raise ServiceError("ValidationError", f"Stack with id {name} does not exist")
        if operation == "DeleteStack":
            self._delete(name)
            return {}
        return _describe(operation, request, self.stacks[name])

    def handle_s3(self, operation: str, request: Json) -> Json:
        if (keys := self.buckets.get(request["Bucket"])) is None:
            raise ServiceError("NoSuchBucket")
        if operation == "ListObjectsV2":
            return {"Contents": [{"Key": key} for key in keys]}
        {"PutObject": keys.add, "DeleteObject": keys.discard}[operation](request["Key"])
        return {}

    def _delete(self, name: str) -> None:
        """Delete a stack with its bucket, instances and Elastic IPs. The table is retained."""
        record = self.stacks[name]
        is_imported = any(name == s.parameters.get("ArbiterStack") for s in self.stacks.values())
        if self.buckets.get(name) or is_imported:
            record.status = "DELETE_FAILED"
            return
        ec2 = self._aws.client("ec2", "cloudformation")
        resources = list(record.deployed.resources.values()) if record.deployed else []
        if instances := [each.ref for each in resources if each.type == "AWS::EC2::Instance"]:
            ec2.terminate_instances(InstanceIds=instances)
            # The termination also removes the associations of the Elastic IPs.
            ec2.get_waiter("instance_terminated").wait(
                InstanceIds=instances, WaiterConfig={"Delay": 1, "MaxAttempts": 120}
            )
        for address in (each for each in resources if each.type == "AWS::EC2::EIP"):
            ec2.release_address(AllocationId=address.attributes["AllocationId"])
        self.buckets.pop(name, None)
        del self.stacks[name]


def _describe(operation: str, request: Json, record: StackRecord) -> Json:
    if operation == "DescribeStacks":
        stack = {
            "StackName": request["StackName"],
            "CreationTime": 0,
            "StackStatus": record.status,
            "Tags": record.tags,
            "Outputs": [{"OutputKey": k, "OutputValue": v} for k, v in record.outputs.items()],
        }
        return {"Stacks": [stack]}
    if operation == "DescribeStackEvents":
        event = {
            **dict.fromkeys(
                ("StackId", "EventId", "StackName", "LogicalResourceId"), request["StackName"]
            ),
            "Timestamp": 0,
            "ResourceStatus": record.status,
            "ResourceProperties": str(record.parameters),
        }
        return {"StackEvents": [event]}
    assert operation == "DescribeStackResource"
    assert record.deployed
    resource = record.deployed.resources[request["LogicalResourceId"]]
    detail = {
        "LogicalResourceId": request["LogicalResourceId"],
        "PhysicalResourceId": resource.ref,
        "ResourceType": resource.type,
        "LastUpdatedTimestamp": 0,
        "ResourceStatus": "CREATE_COMPLETE",
    }
    return {"StackResourceDetail": detail}


@dataclass(frozen=True, kw_only=True)
class FakeSam(Sam):
    """Deploys a template without building it. tests/deploy uses the real SAM CLI."""

    cloudformation: FakeCloudFormation
    template: Path = ROOT / "template.yaml"

    def deploy(self, name: str, bucket: str, parameters: Mapping[str, str]) -> None:
        self.cloudformation.buckets[bucket].add("code.zip")
        overrides = {key: value for key, value in parameters.items() if value}
        self.cloudformation.create(
            name, self.template, overrides, [{"Key": RUN_TAG, "Value": name}]
        )
        if name in self.cloudformation.failing_stacks:
            raise CheckFailedError("sam deploy failed")
