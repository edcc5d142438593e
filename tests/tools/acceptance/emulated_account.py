"""An AWS account on this machine: the AWS emulator, plus fakes of the parts that it lacks."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

from tests.tools.acceptance.fake_cloudformation import FakeCloudFormation, FakeSam
from tests.tools.acceptance.stubs import Json, create_stub
from tools.acceptance.deployment import AGENT_STATUS, WAIT_FOR_BOOT
from tools.acceptance.evidence import READ_JOURNAL
from tools.acceptance.failovers import POWER_LOSS, START_PACEMAKER, STOP_PACEMAKER
from tools.acceptance.nodes import AGENT_LIBRARY
from tools.acceptance.probe import CONFIG_FILE
from tools.acceptance.run import CLUSTER, Run
from tools.acceptance.timing import Timing
from tools.acceptance.web_client import TIMEOUT_SECONDS, WebClient
from tools.lab.deployment import AGENT_PATH, build_simulated_cluster, find_free_port
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.connectivity import LAYOUTS
from tools.lab.emulator.metrics import Metric
from tools.lab.emulator.wire import WireError
from tools.lab.emulator.world import StackWorld

CLIENT_IP = "198.51.100.77"
LAYOUT = replace(LAYOUTS["dual-stack"], mapping_seconds=2.0, new_address_seconds=8.0)
TIMING = Timing(poll_seconds=0.5, wait_seconds=150, settle_seconds=3)
_SEARCH = re.compile(r"""SEARCH\('\{"(.+)",Cluster\} MetricName="(\w+)"', 'Sum', 60\)""")


class SimulatedNodes(WebClient):
    """The example cluster's nodes with real agents, and a fake of the internet in front of them.

    Attributes:
        unreachable_node: The name of a node that the client's packets do not reach, or "".
    """

    def __init__(self, account: EmulatedAccount) -> None:
        record = account.cloudformation.stacks[account.run.stack_names.cluster]
        instances = {"n1": record.outputs["FirstInstance"], "n2": record.outputs["SecondInstance"]}
        self._aws, self._admin_cidr = account.aws, record.parameters["AdminCidr"]
        self.installed_on: list[str] = []
        self.unreachable_node, self._account = "", account
        self._names = {instance: name for name, instance in instances.items()}
        self._ports = {name: find_free_port() for name in instances}
        world = StackWorld(self._aws, account.folder / "metadata", CLUSTER, instances, LAYOUT)
        self._auto_ips = world.auto_ips
        self.cluster = build_simulated_cluster(
            account.folder,
            self._aws,
            world,
            self._ports,
            cluster_id=CLUSTER,
            has_fallback=account.will_join,
        )
        for name, instance in instances.items():
            self._aws.ssm.shells[instance] = partial(self._run_command, name)

    def fetch_node_name(self, address: str, port: int = 80) -> str | None:
        """Request the page from the node that has an Elastic IP, if that node runs the service."""
        moves = [move for move in self._aws.journal.moves() if move.public_ip == address]
        node = self._names.get(moves[-1].to_instance or "") if moves else None
        is_mapped = moves and time.monotonic() - moves[-1].at >= LAYOUT.mapping_seconds
        is_admitted = (self._admin_cidr, port) == (f"{CLIENT_IP}/32", 80)
        is_admitted &= node != self.unreachable_node
        if node and is_mapped and is_admitted and self.cluster.running_since(node):
            return super().fetch_node_name("127.0.0.1", self._ports[node])
        time.sleep(TIMEOUT_SECONDS)  # Packets are dropped, not rejected.
        return None

    def show_auto_assigned_ips(self, parsed: Json, **_: object) -> None:
        """Add the addresses that only the metadata has to a response of `DescribeInstances`."""
        for reservation in parsed.get("Reservations", ()):
            for instance in reservation["Instances"]:
                instance.pop("PublicIpAddress", None)
                address = self._auto_ips.get(self._names.get(instance["InstanceId"], ""))
                if address and self._account.assigns_public_ips:
                    instance["PublicIpAddress"] = address

    def _run_command(self, name: str, script: str) -> subprocess.CompletedProcess[str]:
        """Run a command with the node's files. Simulate the commands that need a real machine."""
        python, config = shlex.quote(sys.executable), self.cluster.node(name).config
        if script == POWER_LOSS:
            self.cluster.power_off(name)
            script = "true"
        elif script in {STOP_PACEMAKER, START_PACEMAKER}:
            (self.cluster.stop if script == STOP_PACEMAKER else self.cluster.start)(name)
            script = "true"
        elif "eip-agent-installers/" in script:  # The simulated nodes already run the agent.
            self.installed_on.append(name)
            script = "true"
        elif script == WAIT_FOR_BOOT:
            script = "true" if self._account.is_user_data_working else "false"
        elif script == READ_JOURNAL:
            script = f"echo 'The journal of {name}'"
        elif script == AGENT_STATUS:
            script = f"PYTHONPATH={AGENT_PATH} {python} -m eip_agent status --config {config}"
        else:
            assert CONFIG_FILE in script, "only the probe may run on this machine"
            script = script.replace(f"{AGENT_LIBRARY} python3", f"{AGENT_PATH} {python}")
            script = script.replace(CONFIG_FILE, str(config))
        return subprocess.run(
            ["sh", "-c", script],
            env={"PATH": os.environ["PATH"]},
            capture_output=True,
            text=True,
            check=False,
            timeout=120,
        )


class EmulatedAccount:
    """A new account. Deploying the example cluster starts two simulated nodes.

    Attributes:
        run: A run in this account, which has not started yet.
        is_user_data_working: False if cloud-init reports an error.
        assigns_public_ips: False if EC2 shows no auto-assigned addresses.
        will_join: False if `join` will fail. The simulated agents cannot restart, so they begin
            with the setting for the fallback that they would have after `join`.
        throttled_functions: The names of the functions whose reserved concurrency is 0.
    """

    def __init__(self, aws: AwsEmulator, folder: Path, exits: contextlib.ExitStack) -> None:
        self.aws, self.folder, self._exits = aws, folder, exits
        self.cloudformation = FakeCloudFormation(aws, folder)
        self.cloudformation.on_created = self._boot_nodes
        self.is_user_data_working = self.assigns_public_ips = True
        self.will_join = True
        self.throttled_functions: set[str] = set()
        self._invoke = aws.functions.invoke
        exits.enter_context(patch.object(aws.functions, "invoke", self._invoke_unless_throttled))
        concurrency = create_stub("lambda", self._handle_concurrency)
        for method in ("put_function_concurrency", "delete_function_concurrency"):
            setattr(aws.client("lambda", "operator"), method, getattr(concurrency, method))
        handlers = {
            "cloudformation": self.cloudformation.handle_cloudformation,
            "cloudwatch": self._handle_cloudwatch,
            "s3": self.cloudformation.handle_s3,
            "sts": lambda _operation, _request: {"Account": aws.account_id},
        }
        self._stubs = {name: create_stub(name, handler) for name, handler in handlers.items()}
        sam = FakeSam(aws.region, cloudformation=self.cloudformation)
        self.run = Run(
            "eip-acceptance",
            aws.account_id,
            aws.region,
            self.client,
            sam,
            CLIENT_IP,
            timing=TIMING,
            output_folder=folder / "output",
        )

    def client(self, service: str, **_options: Any) -> Any:
        """Return a client, like `boto3.Session.client`."""
        return self._stubs.get(service) or self.aws.client(service, "operator")

    def list_resources(self) -> list[str]:
        """Return the kind of each resource that exists. This does not use the code under test."""
        ec2, iam = self.client("ec2"), self.client("iam")
        instances = [i for r in ec2.describe_instances()["Reservations"] for i in r["Instances"]]
        resources = {
            "stack": self.cloudformation.stacks,
            "bucket": self.cloudformation.buckets,
            "table": self.client("dynamodb").list_tables()["TableNames"],
            "policy": [
                policy
                for role in iam.list_roles()["Roles"]
                for policy in iam.list_role_policies(RoleName=role["RoleName"])["PolicyNames"]
            ],
            "address": ec2.describe_addresses()["Addresses"],
            "instance": [each for each in instances if each["State"]["Name"] != "terminated"],
        }
        return [kind for kind, existing in resources.items() for _ in existing]

    def _boot_nodes(self, stack_name: str) -> None:
        if stack_name == self.run.stack_names.cluster:
            arbiter = self.cloudformation.stacks[self.run.stack_names.arbiter]
            assert arbiter.deployed
            self.aws.stack, self.aws.outputs = arbiter.deployed, arbiter.outputs
            self._prepare_for_join()
            nodes = self.run.web_client = SimulatedNodes(self)
            self.client("ec2").meta.events.register(
                "after-call.ec2.DescribeInstances", nodes.show_auto_assigned_ips
            )
            self._exits.callback(nodes.cluster.tear_down)
            nodes.cluster.boot_all()

    def _prepare_for_join(self) -> None:
        """Give the CLI credentials, and create the IAM resources that the emulator only records."""
        key, secret = self.aws.credentials("operator")
        environment = {
            **{name: value for name, value in os.environ.items() if not name.startswith("AWS_")},
            "AWS_ENDPOINT_URL": self.aws.endpoint_url,
            "AWS_ACCESS_KEY_ID": key,
            "AWS_SECRET_ACCESS_KEY": secret,
            "HOME": str(self.folder),
        }
        self._exits.enter_context(patch.dict(os.environ, environment, clear=True))
        iam, ec2 = self.aws.client("iam", "lab"), self.aws.client("ec2", "lab")
        role = self.run.stacks.get_physical_id(self.run.stack_names.cluster, "NodeRole")
        statement = {"Effect": "Allow", "Action": "events:PutEvents", "Resource": "*"}
        iam.create_policy(
            PolicyName=self.aws.outputs["NodePolicyArn"].rpartition("/")[2],
            PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [statement]}),
        )
        iam.create_role(RoleName=role, AssumeRolePolicyDocument="{}")
        iam.create_instance_profile(InstanceProfileName=role)
        iam.add_role_to_instance_profile(InstanceProfileName=role, RoleName=role)
        for instance in self.run.get_instances().values():
            ec2.associate_iam_instance_profile(
                InstanceId=instance, IamInstanceProfile={"Name": role}
            )

    def _handle_concurrency(self, operation: str, request: Json) -> Json:
        """Fake a reserved concurrency of 0, with which Lambda throttles every invocation."""
        if operation == "PutFunctionConcurrency":
            assert request["ReservedConcurrentExecutions"] == 0
            self.throttled_functions.add(request["FunctionName"])
        else:
            self.throttled_functions.remove(request["FunctionName"])
        return {}

    def _invoke_unless_throttled(self, name: str, payload: bytes, **options: bool) -> Any:
        if self.aws.functions.get(name).spec.name in self.throttled_functions:
            raise WireError("TooManyRequestsException", "Rate Exceeded.", 429)
        return self._invoke(name, payload, **options)

    def _handle_cloudwatch(self, operation: str, request: Json) -> Json:
        """Fake a SEARCH expression with the metrics that the functions have really emitted."""
        if operation == "DescribeAlarms":
            alarms = self.aws.client("cloudwatch").describe_alarms(**request)["MetricAlarms"]
            keys = ("StateValue", "StateReason")
            return {"MetricAlarms": [{key: alarm[key] for key in keys} for alarm in alarms]}
        if operation == "GetDashboard":
            response = self.aws.client("cloudwatch").get_dashboard(**request)
            return {"DashboardBody": response["DashboardBody"]}
        (query,) = request["MetricDataQueries"]
        period = request["StartTime"].timestamp(), request["EndTime"].timestamp()
        if "MetricStat" in query:
            given = query["MetricStat"]["Metric"]
            dimensions = {each["Name"]: each["Value"] for each in given["Dimensions"]}
            metric = Metric.of(given["Namespace"], given["MetricName"], **dimensions)
        else:
            search = _SEARCH.fullmatch(query["Expression"])
            assert search
            metric = Metric.of(search[1], search[2], Cluster=CLUSTER)
        (total,) = self.aws.metrics.values(metric, "Sum", [period], time.time())
        return {"MetricDataResults": [] if total is None else [{"Values": [total]}]}


@contextlib.contextmanager
def start_account(folder: Path) -> Iterator[EmulatedAccount]:
    template = Path(__file__).with_name("empty.yaml")
    with contextlib.ExitStack() as exits:
        aws = exits.enter_context(
            AwsEmulator(template, work_dir=folder / "aws", stack_name="empty")
        )
        yield EmulatedAccount(aws, folder, exits)
