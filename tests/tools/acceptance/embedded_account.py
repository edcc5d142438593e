"""An account on this machine: the embedded AWS, and stand-ins of what it does not have.

CloudFormation deploys with the lab's own maker of stacks, S3 keeps objects in memory, IAM and STS
know one caller and one role, the quotas are a new account's, and the Systems Manager carries
commands out on simulated nodes. Everything else is the embedded AWS over its wire. `BLIND` says
what such an account cannot show.
"""

from __future__ import annotations

import contextlib
import dataclasses
import shutil
import socket
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from botocore.exceptions import ClientError

from tests.tools.acceptance.answered import RefusedError, answered
from tests.tools.acceptance.commands import SimulatedCommands
from tests.tools.acceptance.internet import FakeInternet
from tests.tools.acceptance.roles import FakeRoles
from tools.acceptance.packaging import ROOT
from tools.acceptance.rows import Row
from tools.acceptance.run import CLUSTER, LOOSE_TAG, Account, Names, Run
from tools.acceptance.waiting import Pace
from tools.acceptance.whole import make
from tools.lab.deployment import build_simulated_cluster, make_aws_blocker
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.connectivity import Layout
from tools.lab.emulator.stack import Stack, deploy_stack
from tools.lab.emulator.translate import translate
from tools.lab.emulator.world import StackWorld
from tools.lab.simulated.cluster import SimulatedCluster

EMPTY = ROOT / "tests/tools/acceptance/empty.yaml"
LAYOUT = Layout(
    "public, quick",
    assigns_public_ip=True,
    mapping_seconds=1.0,
    new_address_seconds=4.0,
    metadata_lag_seconds=0.5,
    describe_lag_seconds=0.2,
)
BLIND = {
    "packets": "the embedded AWS has no packets",
    "way_ipv6": "the embedded AWS has one endpoint, on loopback",
    "way_endpoint": "the embedded AWS has one endpoint, on loopback",
    "identity": "the embedded AWS judges no policy of the bus",
    "forged_report": "the embedded AWS judges no policy of the bus",
    "forged_notice": "the embedded AWS judges no policy of the bus",
    "alarm": "the embedded AWS's alarms do not act",
    "search": "the embedded AWS makes no metrics of what functions print",
    "logs": "the embedded AWS keeps the functions' lines in a file",
    "event_latency": "the embedded AWS does not time its rules",
}


class EmbeddedAccount:
    """Answers for one account; `close` ends its nodes."""

    def __init__(self, aws: AwsEmulator, folder: Path, names: Names) -> None:
        self.aws, self.names, self._folder = aws, names, folder
        self.stacks: dict[str, tuple[Stack, list[dict[str, str]]]] = {}
        self._parameters: dict[str, dict[str, str]] = {}
        self.buckets: dict[str, dict[str, bytes]] = {}
        self.bucket_tags: dict[str, list[dict[str, str]]] = {}
        self.bucket_owners: dict[str, str] = {}
        """The owners of the buckets that belong to other accounts and allow everyone access."""
        self.world: StackWorld | None = None
        self.cluster: SimulatedCluster | None = None
        self.commands: SimulatedCommands | None = None
        self._cut: set[str] = set()
        self.has_ipv6 = True
        self.layout = LAYOUT
        self.internet, self.roles = FakeInternet(aws), FakeRoles(aws)
        self.quotas = {"L-1216C47A": 5.0, "L-0263D0A3": 5.0, "L-F678F1CE": 5.0}
        self.fails: Callable[[str, dict[str, str]], str] = lambda _stack, _parameters: ""
        """Why CloudFormation fails to make a stack with these parameters: "Resource: reason"."""
        self.after_boot: Callable[[], None] = lambda: None
        self._failed: dict[str, tuple[str, list[dict[str, str]]]] = {}
        self._clients = {
            "iam": answered("iam", self.roles.iam),
            "service-quotas": answered("service-quotas", self._quota),
            "cloudformation": answered("cloudformation", self._cloudformation),
            "s3": answered("s3", self._s3),
            "ssm": answered("ssm", self._ssm),
            "sts": answered("sts", self.roles.sts),
        }

    def client(self, service: str) -> Any:
        """A client for the run."""
        return self._clients.get(service) or self.aws.client(service, "operator")

    def account(self) -> Account:
        """What the run is given."""
        return Account(self.client, self.names, BLIND, self.internet, self.roles.ec2_as)

    def make_well(self, pace: Pace) -> dict[str, Row]:
        """Makes the stacks for tests that measure something else; returns the rows of that."""
        run = Run(self.account(), dataclasses.replace(pace, boot=pace.ready), lambda _: None)
        make(run, PlainPacker(), self._folder)
        assert run.has("doctor"), run.rows
        return run.rows

    def is_empty(self) -> bool:
        """Whether nothing is left that a run can make, asked without the run's own clean-up."""
        ec2 = self.client("ec2")
        found = [i for r in ec2.describe_instances()["Reservations"] for i in r["Instances"]]
        loose = [{"Name": "tag-key", "Values": [LOOSE_TAG]}]
        return not (
            self.stacks
            or self._failed
            or self.buckets
            or self.roles.made
            or self.client("dynamodb").list_tables()["TableNames"]
            or self.client("sqs").list_queues(QueueNamePrefix=self.names.queue).get("QueueUrls")
            or ec2.describe_addresses()["Addresses"]
            or ec2.describe_network_interfaces(Filters=loose)["NetworkInterfaces"]
            or any(instance["State"]["Name"] != "terminated" for instance in found)
        )

    def close(self) -> None:
        """Ends the nodes."""
        if self.commands:
            self.commands.close()
        if self.cluster:
            self.cluster.down()

    def _quota(self, operation: str, asked: dict[str, Any]) -> dict[str, Any]:
        assert operation == "GetServiceQuota"
        if asked["QuotaCode"] not in self.quotas:
            raise RefusedError("AccessDeniedException", "not authorized")
        return {"Quota": {"Value": self.quotas[asked["QuotaCode"]]}}

    def _ssm(self, operation: str, asked: dict[str, Any]) -> dict[str, Any]:
        assert self.commands, "there are no nodes"
        return self.commands.answer(operation, asked)

    def _s3(self, operation: str, asked: dict[str, Any]) -> dict[str, Any]:
        bucket = asked["Bucket"]
        if operation == "CreateBucket":
            return self._create_bucket(bucket, asked)
        if bucket not in self.buckets:
            raise RefusedError("NoSuchBucket", "The specified bucket does not exist", 404)
        owner = self.bucket_owners.get(bucket, self.names.account)
        if asked.get("ExpectedBucketOwner", owner) != owner:
            raise RefusedError("AccessDenied", "Access Denied", 403)
        return self._use_bucket(bucket, operation, asked)

    def _create_bucket(self, bucket: str, asked: dict[str, Any]) -> dict[str, Any]:
        if bucket in self.bucket_owners:
            raise RefusedError("BucketAlreadyExists", "The name is not available", 409)
        if bucket in self.buckets:
            raise RefusedError("BucketAlreadyOwnedByYou", "It is yours", 409)
        self.buckets[bucket] = {}
        self.bucket_tags[bucket] = asked.get("CreateBucketConfiguration", {}).get("Tags", [])
        return {}

    def _use_bucket(self, bucket: str, operation: str, asked: dict[str, Any]) -> dict[str, Any]:
        match operation:
            case "GetBucketTagging":
                if not self.bucket_tags.get(bucket):
                    raise RefusedError("NoSuchTagSet", "The TagSet does not exist", 404)
                return {"TagSet": self.bucket_tags[bucket]}
            case "PutObject":
                self.buckets[bucket][asked["Key"]] = asked["Body"]
            case "ListObjectsV2":
                return {"Contents": [{"Key": key} for key in self.buckets[bucket]]}
            case "DeleteObject":
                del self.buckets[bucket][asked["Key"]]
            case "DeleteBucket":
                if self.buckets[bucket]:
                    raise RefusedError("BucketNotEmpty", "The bucket is not empty", 409)
                del self.buckets[bucket]
            case _:
                raise NotImplementedError(operation)
        return {}

    def _cloudformation(self, operation: str, asked: dict[str, Any]) -> dict[str, Any]:
        name = asked["StackName"]
        if operation == "CreateStack":
            return {"StackId": self._create(name, asked)}
        if name in self._failed:
            return self._of_failed(name, operation)
        if name not in self.stacks:
            raise RefusedError("ValidationError", f"Stack with id {name} does not exist")
        stack, tags = self.stacks[name]
        now = datetime.now(UTC)
        match operation:
            case "DescribeStacks":
                outputs = [{"OutputKey": k, "OutputValue": v} for k, v in stack.outputs.items()]
                shown = {"StackName": name, "CreationTime": now, "StackStatus": "CREATE_COMPLETE"}
                given = [
                    {"ParameterKey": k, "ParameterValue": v}
                    for k, v in self._parameters[name].items()
                ]
                told = {"Outputs": outputs, "Tags": tags, "Parameters": given}
                return {"Stacks": [{**shown, **told}]}
            case "DescribeStackResources":
                resources = [
                    {
                        "LogicalResourceId": logical_id,
                        "PhysicalResourceId": made.ref,
                        "ResourceType": made.type,
                        "ResourceStatus": "CREATE_COMPLETE",
                        "Timestamp": now,
                    }
                    for logical_id, made in stack.resources.items()
                ]
                return {"StackResources": resources}
            case "UpdateStack":
                self.stacks[name] = self._update(name, stack, asked), tags
                return {}
            case "DeleteStack":
                self._delete(stack)
                del self.stacks[name]
                for export in [e for e in self.aws.context.exports if e.startswith(f"{name}-")]:
                    del self.aws.context.exports[export]
                return {}
        # A stand-in never pretends: a call that it does not know fails by its name.
        raise NotImplementedError(operation)

    def _of_failed(self, name: str, operation: str) -> dict[str, Any]:
        why, tags = self._failed[name]
        now, status = datetime.now(UTC), "CREATE_FAILED"
        if operation == "DescribeStacks":
            shown = {"StackName": name, "CreationTime": now, "StackStatus": status, "Tags": tags}
            return {"Stacks": [shown]}
        if operation == "DescribeStackEvents":
            resource, _, said = why.partition(": ")
            event = {"StackId": name, "EventId": "1", "StackName": name, "Timestamp": now}
            told = {"LogicalResourceId": resource, "ResourceStatusReason": said}
            return {"StackEvents": [{**event, **told, "ResourceStatus": status}]}
        assert operation == "DeleteStack"
        del self._failed[name]
        return {}

    def _create(self, name: str, asked: dict[str, Any]) -> str:
        if name in self.stacks or name in self._failed:
            raise RefusedError("AlreadyExistsException", f"Stack [{name}] already exists")
        parameters = {p["ParameterKey"]: p["ParameterValue"] for p in asked["Parameters"]}
        if why := self.fails(name, parameters):
            self._failed[name] = why, asked["Tags"]
            return name
        folder = self._folder / name
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        for code in ("functions", "layers"):
            (folder / code).symlink_to(ROOT / code)
        (folder / "template.yaml").write_bytes(self._body(asked))
        site = self.aws.context
        # CloudFormation shows the defaults too; this is the one that a run looks at.
        has_nodes = "AdminCidr" in parameters
        self._parameters[name] = (
            {"PrivateEndpoints": "no"} | parameters if has_nodes else parameters
        )
        stack = deploy_stack(site, folder / "template.yaml", name, parameters)
        self.stacks[name] = stack, asked["Tags"]
        for made in stack.resources.values():
            if made.type == "AWS::DynamoDB::Table":
                # CloudFormation passes a stack's tags on.
                arn = f"arn:aws:dynamodb:{site.region}:{site.account_id}:table/{made.ref}"
                client = self.aws.client("dynamodb", "cloudformation")
                client.tag_resource(ResourceArn=arn, Tags=asked["Tags"])
        if name == self.names.control:
            self.aws.outputs = stack.outputs
        elif "FirstInstance" in stack.outputs:
            self.internet.admitted = parameters["AdminCidr"]
            self._boot(stack)
        return f"arn:aws:cloudformation:{site.region}:{site.account_id}:stack/{name}/local"

    def _update(self, name: str, former: Stack, asked: dict[str, Any]) -> Stack:
        """The same template with other parameters: what a condition adds is made."""
        said = {p["ParameterKey"]: p.get("ParameterValue") for p in asked["Parameters"]}
        assert asked["UsePreviousTemplate"]
        before = dict(self._parameters[name])
        self._parameters[name] |= {k: v for k, v in said.items() if v is not None}
        if self._parameters[name] == before:
            raise RefusedError("ValidationError", "No updates are to be performed.")
        self.internet.admitted = self._parameters[name]["AdminCidr"]
        path = self._folder / name / "template.yaml"
        translation = translate(path, self._parameters[name], self.aws.region)
        updated = Stack(translation, dataclasses.replace(self.aws.context, name=name), former)
        updated.deploy()
        return updated

    def _body(self, asked: dict[str, Any]) -> bytes:
        if "TemplateBody" in asked:
            return bytes(asked["TemplateBody"].encode())
        url = urlsplit(asked["TemplateURL"])
        assert url.hostname
        return self.buckets[url.hostname.partition(".")[0]][url.path.removeprefix("/")]

    def _boot(self, stack: Stack) -> None:
        instances = {"n1": stack.outputs["FirstInstance"], "n2": stack.outputs["SecondInstance"]}
        metadata = self._folder / "metadata"
        self.world = StackWorld(self.aws, metadata, CLUSTER, instances, self.layout)
        cut = make_aws_blocker(self.aws)

        def on_connectivity_change(node: str, works: bool) -> None:
            # There is one endpoint here for both families. Only a probe insists on IPv4.
            ran = (
                [text for on, text in self.commands.carried_out if on == node]
                if self.commands
                else []
            )
            is_probed = any("setsid" in text for text in ran)
            if self.has_ipv6 and not is_probed and node not in self._cut:
                return
            (self._cut.discard if works else self._cut.add)(node)
            cut(node, None if works else "unreachable")
            self.aws.faults.break_connections(node)

        self.world.auto_ips.on_connectivity_change = on_connectivity_change
        pages = {node: _free_port() for node in instances}
        self.internet.serve({instances[node]: port for node, port in pages.items()}, self.layout)
        self.cluster = build_simulated_cluster(
            self._folder, self.aws, self.world, pages, cluster_id=CLUSTER
        )
        names = {instance: node for node, instance in instances.items()}
        self.commands = SimulatedCommands(
            self.cluster, names, self._cut.__contains__, self.aws.scheduler
        )
        self.cluster.up()
        self.after_boot()

    def _delete(self, stack: Stack) -> None:
        """What has another life than the stack's goes as CloudFormation would have it go."""
        ec2 = self.aws.client("ec2", "cloudformation")
        for made in stack.resources.values():
            if made.type == "AWS::EC2::Instance":
                ec2.terminate_instances(InstanceIds=[made.ref])
        for made in stack.resources.values():
            if made.type == "AWS::EC2::EIP":
                (found,) = ec2.describe_addresses(PublicIps=[made.ref])["Addresses"]
                if "AssociationId" in found:
                    with contextlib.suppress(ClientError):  # the description may be late
                        ec2.disassociate_address(AssociationId=found["AssociationId"])
                ec2.release_address(AllocationId=found["AllocationId"])
        for made in stack.resources.values():
            self._free_name(made.type, made.ref)
        if any(made.type == "AWS::EC2::Instance" for made in stack.resources.values()):
            self.close()

    def _free_name(self, kind: str, name: str) -> None:
        """So that a stack of the same name can be made again."""
        if kind == "AWS::Logs::LogGroup":
            self.aws.client("logs", "cloudformation").delete_log_group(logGroupName=name)
        if kind == "AWS::Events::EventBus":
            self.aws.client("events", "cloudformation").delete_event_bus(Name=name)
        if kind == "AWS::Lambda::Url":
            self.aws.functions.url_function_arn = None
        if kind == "AWS::SNS::Topic":
            sns = self.aws.client("sns", "cloudformation")
            for found in sns.list_subscriptions_by_topic(TopicArn=name)["Subscriptions"]:
                sns.unsubscribe(SubscriptionArn=found["SubscriptionArn"])


def _free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


class PlainPacker:
    """The templates as they are written, and a package of a few bytes: no `sam`, no `dpkg-deb`."""

    def control(self, _bucket: str, _folder: Path) -> Path:
        """The product's template, whose code is where it is."""
        return ROOT / "template.yaml"

    def agent(self, folder: Path) -> Path:
        """What no simulated node fetches."""
        package = folder / "eip-agent_0.3.0_all.deb"
        package.write_bytes(b"fetched by nobody")
        return package


@contextlib.contextmanager
def embedded_account(folder: Path, name: str = "eip-acceptance") -> Iterator[EmbeddedAccount]:
    """An empty account, to the end of the block."""
    with AwsEmulator(EMPTY, work_dir=folder / "aws", stack_name="empty") as aws:
        made = EmbeddedAccount(aws, folder, Names(name, aws.account_id, aws.region))
        try:
            yield made
        finally:
            made.close()
