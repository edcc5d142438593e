"""The emulator's entry point: it connects the services, deploys a template and serves the API."""

from __future__ import annotations

import itertools
import json
import logging
import os
import sys
import time
from typing import TYPE_CHECKING, Any, Self

import boto3
from botocore.config import Config
from moto.ec2.models import ec2_backends

from tools.lab.emulator import (
    alternative_responses,
    cloudformation,
    ec2_corrections,
    ec2_limits,
    function_url,
    moto_services,
    route_tables,
)
from tools.lab.emulator.alarms import MINUTE, Alarms, Change
from tools.lab.emulator.assumptions import PUBLISHED, Assumptions, Latencies
from tools.lab.emulator.deployment import StackContext
from tools.lab.emulator.eventbridge import EventBridge
from tools.lab.emulator.faults import FaultSwitch
from tools.lab.emulator.functions import Functions
from tools.lab.emulator.journal import Journal, Move, Reroute
from tools.lab.emulator.metrics import Metric, Metrics
from tools.lab.emulator.power import PowerControl
from tools.lab.emulator.resource_policies import (
    authorize_events,
    authorize_invocation,
    authorize_table_access,
    remove_bus_policy,
)
from tools.lab.emulator.role_policies import authorize, authorize_key_use
from tools.lab.emulator.s3 import FakeS3
from tools.lab.emulator.scheduler import Scheduler
from tools.lab.emulator.server import Server
from tools.lab.emulator.shared_vpcs import SharedVpcs
from tools.lab.emulator.stack import Stack
from tools.lab.emulator.systems_manager import FakeSystemsManager
from tools.lab.emulator.translate import translate
from tools.lab.emulator.wire import Reply, Request, WireError, access_key_id

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from pathlib import Path

    from tools.lab.emulator.ec2_corrections import Association
    from tools.lab.emulator.runtime import FunctionSpec, Invocation

REGION = "eu-central-1"
ACCOUNT_ID = "123456789012"
_LOG = logging.getLogger(__name__)
_STATE_CODES = {"pending": 0, "running": 16, "shutting-down": 32, "stopping": 64}


class AwsEmulator:
    """A context manager that emulates an AWS account with one deployed stack.

    Only one emulator can run in a process at a time, because moto's state is global.

    Args:
        template: The SAM template to deploy.
        work_dir: The directory for `journal.jsonl` and `functions.jsonl`.
        bind: The address to listen on.
        port: The port to listen on, or 0 for any free port.
        parameters: The template's parameters.
        stack_name: The name of the stack.
        async_retry_seconds: The delay before each retry of a failed asynchronous invocation. The
            defaults match Lambda.
        minute_seconds: The real duration of one minute in an EventBridge schedule. 0 disables both
            schedules and the automatic evaluation of alarms.
        latencies: How long AWS operations take. Use `INSTANT` if timing does not matter.
        validates_policies: False to deploy a release whose resource policies AWS would reject.
    """

    region = REGION
    account_id = ACCOUNT_ID
    _running = False

    def __init__(
        self,
        template: Path,
        *,
        work_dir: Path,
        bind: str = "127.0.0.1",
        port: int = 0,
        parameters: Mapping[str, str] | None = None,
        stack_name: str = "eip-arbiter",
        async_retry_seconds: Sequence[float] = (60.0, 120.0),
        minute_seconds: float = 60.0,
        latencies: Latencies = PUBLISHED,
        validates_policies: bool = True,
    ) -> None:
        self._validates_policies = validates_policies
        self.template = template
        self.work_dir = work_dir
        self._parameters = dict(parameters or {})
        self._stack_name = stack_name
        self._address = (bind, port)
        work_dir.mkdir(parents=True, exist_ok=True)
        self.journal = Journal(work_dir / "journal.jsonl")
        self.faults = FaultSwitch()
        self.assumptions = Assumptions()
        self.is_account_large = True
        """Whether EC2 refuses to list the network interfaces without paging."""
        self.s3, self.ssm = FakeS3(self.account_id), FakeSystemsManager()
        self.shared_vpcs = SharedVpcs(self.account_id, self.region)
        self.latencies, self._associations = latencies, itertools.count()
        self._url_subscribers: list[Callable[[bytes], None]] = []
        self.scheduler = Scheduler()
        self.power = PowerControl(self)
        self.metrics = Metrics()
        self.alarms = Alarms(self.metrics, self._publish, self._store_alarm_state)
        self._auto_evaluate_alarms = minute_seconds > 0
        self.functions = Functions(self.scheduler, async_retry_seconds, self._put_metric)
        self.events = EventBridge(
            self.account_id,
            self.region,
            self.functions,
            self.scheduler,
            send_to_queue=self._send_to_queue,
            publish=lambda arn, message: self._publish(arn, "", message),
            put_metric=self._put_metric,
            minute_seconds=minute_seconds,
        )
        self.events.delivery_seconds = lambda: self.latencies.delivery_seconds
        self.stack: Stack
        self._clients: dict[tuple[str, str], Any] = {}
        self._replaced_keys: dict[str, str] = {}
        self._revoked_keys: set[str] = set()
        self.sessions: dict[str, str] = {}
        """Maps each principal that has assumed a role to `role/session`. Others are IAM users."""
        self._skip_transitional = False

        self._function_log = (work_dir / "functions.jsonl").open("a", buffering=1)
        self.functions.subscribe(self._write_invocation)

    def __enter__(self) -> Self:
        """Start the server and deploy the stack.

        Raises:
            TemplateError: The template cannot be deployed.
            RuntimeError: Another emulator is running in this process.
        """
        translation = translate(self.template, self._parameters, self.region)
        if AwsEmulator._running:
            raise RuntimeError("only one emulator can run per process: moto's state is global")
        moto_services.reset()
        ec2_corrections.install(self)
        ec2_limits.install()
        route_tables.install(self.on_route_changed, lambda: self.describe_lag_seconds)
        self.shared_vpcs.install()
        self._server = Server(*self._address, self._dispatch, self.journal, self.faults)
        self.endpoint_url = self._server.url
        self._server.start()
        AwsEmulator._running = True
        try:
            self.context = StackContext(
                name=self._stack_name,
                account_id=self.account_id,
                region=self.region,
                endpoint_url=self.endpoint_url,
                client=lambda service: self.client(service, "cloudformation"),
                functions=self.functions,
                alarms=self.alarms,
                variables=self.variables,
                log=_LOG.info,
                assumptions=self.assumptions,
            )
            self.stack = Stack(translation, self.context)
            self.stack.validates_policies = self._validates_policies
            self.stack.deploy()
        except BaseException:
            self.__exit__()
            raise
        if self._auto_evaluate_alarms:
            self.scheduler.run(MINUTE, self._evaluate_alarms)
        self.outputs: Mapping[str, str] = self.stack.outputs
        return self

    def __exit__(self, *_exc: object) -> None:
        """Stop the server and kill all function processes."""
        self.scheduler.close()
        self.faults.clear()
        self.functions.kill()
        self._server.close()
        for client in self._clients.values():
            client.close()
        ec2_corrections.install(None)
        route_tables.install(lambda *_: None, lambda: 0.0)
        self.journal.close()
        self._function_log.close()
        AwsEmulator._running = False

    def client(self, service: str, principal: str = "operator", **config: Any) -> Any:
        """Return a boto3 client that calls the emulator as `principal`.

        `config` holds arguments for botocore's `Config`. Clients without it are cached and shared.
        """
        cache_key = (service, principal)
        if not config and cache_key in self._clients:
            return self._clients[cache_key]
        key, secret = self.credentials(principal)
        client = boto3.client(
            service,  # type: ignore[call-overload] # The stubs require a literal name.
            region_name=self.region,
            endpoint_url=self.endpoint_url,
            aws_access_key_id=key,
            aws_secret_access_key=secret,
            config=Config(**{"retries": {"total_max_attempts": 1}, **config}),
        )
        if not config:
            self._clients[cache_key] = client
        return client

    def credentials(self, principal: str) -> tuple[str, str]:
        """Return a principal's access key ID and secret key. The secret is never verified."""
        key = self._replaced_keys.get(principal, access_key_id(principal))
        return key, f"no-secret-of-{principal}"

    def replace_key(self, principal: str) -> str:
        """Give a principal a new access key ID, and return the old ID, which stays valid."""
        old_key, _ = self.credentials(principal)
        self._replaced_keys[principal] = f"{old_key}.new"
        self._clients.clear()
        return old_key

    def revoke_key(self, key: str) -> None:
        """Reject all further requests that are signed with an access key ID."""
        self._revoked_keys.add(key)

    def _get_principal_arn(self, principal: str) -> str:
        """Return the ARN of a principal, which is either a role session or an IAM user."""
        if session := self.sessions.get(principal):
            return f"arn:aws:sts::{self.account_id}:assumed-role/{session}"
        return f"arn:aws:iam::{self.account_id}:user/{principal}"

    def invoke(self, name: str, payload: Any) -> Invocation:
        """Invoke a function synchronously by its logical ID, name or ARN, despite any policy."""
        return self.functions.invoke(name, json.dumps(payload).encode())

    def subscribe_to_invocations(self, callback: Callable[[Invocation], None]) -> None:
        """Call `callback` with each completed invocation, including its logs."""
        self.functions.subscribe(callback)

    def subscribe_to_url_requests(self, callback: Callable[[bytes], None]) -> None:
        """Call `callback` with the body of each function URL request as it arrives."""
        self._url_subscribers.append(callback)

    def get_instance_state(self, instance_id: str) -> str:
        """Return an instance's state, such as "running", without calling the API."""
        with moto_services.get_lock("ec2"):
            return str(ec2_backends[self.account_id][self.region].get_instance(instance_id).state)

    def set_instance_state(self, instance_id: str, state: str) -> None:
        """Set an instance's state and emit EC2's state-change events on the default bus.

        For "stopped", "terminated" and "running", the event for the preceding transitional state is
        emitted first, unless the instance is already in a transitional state.
        """
        backend: Any = ec2_backends[self.account_id][self.region]
        with moto_services.get_lock("ec2"):
            instance = backend.get_instance(instance_id)
            transitional = instance.state in _STATE_CODES and instance.state != "running"
            if state in _STATE_CODES and state != "running":
                instance._state.name, instance._state.code = state, _STATE_CODES[state]  # noqa: SLF001
                self.on_instance_changed(instance_id, (state,))
                return
            change = {
                "running": backend.start_instances,
                "stopped": backend.stop_instances,
                "terminated": backend.terminate_instances,
            }[state]
            self._skip_transitional = transitional
            change([instance_id])
            self._skip_transitional = False

    @property
    def describe_lag_seconds(self) -> float:
        """The current lag of EC2's Describe calls behind the actual state."""
        as_of = self.faults.describe_as_of
        return self.faults.describe_lag_seconds if as_of is None else self.journal.now() - as_of

    def on_address_moved(
        self,
        operation: str,
        allocation_id: str,
        public_ip: str,
        before: Association,
        after: Association,
    ) -> None:
        """Record a changed Elastic IP association in the journal. Called by `ec2_corrections`."""
        self.journal.append(
            Move(
                at=time.monotonic(),
                wall=time.time(),
                principal=moto_services.current_principal(),
                operation=operation,
                allocation_id=allocation_id,
                public_ip=public_ip,
                from_interface=before.interface_id,
                from_instance=before.instance_id,
                to_interface=after.interface_id,
                to_instance=after.instance_id,
                to_private_ip=after.private_ip,
                association_id=after.association_id,
            )
        )

    def on_route_changed(
        self, operation: str, table_id: str, destination: str, before: str, after: str
    ) -> None:
        """Record a changed route in the journal. Called by `route_tables`."""
        principal = moto_services.current_principal()

        def record() -> None:
            at, wall = time.monotonic(), time.time()
            self.journal.append(
                Reroute(at, wall, principal, operation, table_id, destination, before, after)
            )

        # The lab routes packets according to the journal, so a late entry delays the traffic.
        if self.assumptions.route_changes_are_delayed and operation == "ReplaceRoute":
            self.scheduler.run(alternative_responses.ROUTE_SECONDS, record)
        else:
            record()

    def on_instance_changed(self, instance_id: str, states: tuple[str, ...]) -> None:
        """Emit an EC2 state-change event for each state. Called by `ec2_corrections`."""
        arn = f"arn:aws:ec2:{self.region}:{self.account_id}:instance/{instance_id}"
        # `states` is a sequence such as ("stopping", "stopped"). If the instance was already in a
        # transitional state, `set_instance_state` sets the flag, because that event was sent then.
        for state in states[1:] if self._skip_transitional else states:
            self.events.emit(
                "aws.ec2",
                "EC2 Instance State-change Notification",
                {"instance-id": instance_id, "state": state},
                [arn],
            )

    def _authenticate(self, request: Request) -> None:
        """Raise `WireError` if a request is signed for another Region or with a revoked key."""
        if request.region != self.region and request.service != "iam":
            raise WireError("InvalidRegion", f"expected region {self.region}, got {request.region}")
        if request.access_key_id in self._revoked_keys:
            message = "The security token included in the request is invalid."
            raise WireError("UnrecognizedClientException", message, 403)

    def _authorize(self, request: Request) -> None:
        """Raise `WireError` if the node policy or a resource policy does not allow a request."""
        if session := self.sessions.get(request.principal):
            alternative_responses.authorize_node(self.assumptions, request, self.stack)
        if request.service == "lambda":
            authorize_invocation(request, self.context, session)
        if request.service == "dynamodb":
            authorize_table_access(request, self.context, session)
        if request.operation == "PutEvents":
            authorize_events(request, self.context, session)

    def _dispatch(self, request: Request) -> Reply:
        self._authenticate(request)
        self._authorize(request)
        if request.operation == function_url.OPERATION:
            for callback in self._url_subscribers:
                callback(request.body)
            signer = alternative_responses.get_signer_arn(
                self.assumptions, self._get_principal_arn(request.principal)
            )
            return function_url.handle_request(self.functions, request, self.account_id, signer)
        fakes = {
            "lambda": self.functions.handle_request,
            "s3": self.s3.handle_request,
            "ssm": self.ssm.handle_request,
            "sts": self._handle_sts,
        }
        if request.service in fakes:
            return fakes[request.service](request)
        if request.service == "cloudformation":
            return cloudformation.handle_request(self.stack, request)
        if request.service == "events" and (reply := self._handle_events(request)):
            return reply
        if request.service == "ec2":
            return self._handle_ec2(request)
        authorize_key_use(request, self.context)
        if request.service in moto_services.SERVICES:
            return moto_services.call(request, self.account_id)
        raise WireError(
            "NotImplemented",
            f"{request.service}:{request.operation} is not supported by the emulator",
            501,
        )

    def _handle_events(self, request: Request) -> Reply | None:
        if request.operation == "RemovePermission":
            return remove_bus_policy(request, self.context)
        return self.events.handle_request(request)

    def _handle_sts(self, request: Request) -> Reply:
        """Handle AssumeRole, and GetCallerIdentity, from which Terraform learns the account."""
        operation = request.operation
        if operation == "AssumeRole":
            caller = self.context.function_roles.get(
                request.headers.get("x-amz-security-token", "")
            )
            permitted = self.stack.outputs.get("RouteTablesRole", "")
            return self.shared_vpcs.assume_role(request, caller or "", permitted)
        if operation != "GetCallerIdentity":
            message = f"sts:{operation} is not supported by the emulator"
            raise WireError("NotImplemented", message, 501)
        fields = (
            f"<Account>{self.account_id}</Account><UserId>{request.access_key_id}</UserId>"
            f"<Arn>{self._get_principal_arn(request.principal)}</Arn>"
        )
        result = f"<{operation}Result>{fields}</{operation}Result>"
        body = f"<{operation}Response>{result}</{operation}Response>"
        return Reply(200, {"Content-Type": "text/xml"}, body.encode())

    def _handle_ec2(self, request: Request) -> Reply:
        authorize(request, self.context, self.sessions.get(request.principal))
        self.shared_vpcs.authorize(request)
        ec2_limits.check_request(request, is_account_large=self.is_account_large)
        time.sleep(self._next_latency_seconds(request))
        if reply := self.power.handle_request(request):
            return reply
        ec2 = ec2_backends[self.account_id][self.region]
        alternative = alternative_responses.override_ec2_response(self.assumptions, request, ec2)
        return alternative or moto_services.call(request, self.account_id)

    def _next_latency_seconds(self, request: Request) -> float:
        """Return how long EC2 waits before it applies a request. Lab setup calls never wait."""
        if request.is_delayed or request.principal == "lab":
            return 0.0
        if b"DryRun=true" in request.body:
            return self.latencies.dry_run_seconds if request.operation == "AssociateAddress" else 0
        other_moves = ("DisassociateAddress", "CreateRoute", "ReplaceRoute", "DeleteRoute")
        if request.operation in other_moves:
            return self.latencies.other_move_seconds
        if request.operation != "AssociateAddress":
            return 0.0
        samples = self.latencies.associate_seconds
        return samples[next(self._associations) % len(samples)]

    def variables(self, spec: FunctionSpec) -> dict[str, str]:
        """Return all environment variables for a function. Only PATH is inherited."""
        key, secret = self.credentials(spec.logical_id)
        variables = {
            "PATH": os.environ["PATH"],
            "HOME": "/tmp",  # noqa: S108 - as in Lambda
            "LANG": "en_US.UTF-8",
            "TZ": ":UTC",
            "PYTHONPATH": os.pathsep.join(str(p) for p in (spec.code, *spec.layers)),
            "_HANDLER": spec.handler,
            "LAMBDA_TASK_ROOT": str(spec.code),
            "AWS_REGION": self.region,
            "AWS_DEFAULT_REGION": self.region,
            "AWS_ENDPOINT_URL": self.endpoint_url,
            "AWS_ACCESS_KEY_ID": key,
            "AWS_SECRET_ACCESS_KEY": secret,
            "AWS_SESSION_TOKEN": spec.name,
            "AWS_EXECUTION_ENV": f"AWS_Lambda_python{sys.version_info[0]}.{sys.version_info[1]}",
            "AWS_LAMBDA_FUNCTION_NAME": spec.name,
            "AWS_LAMBDA_FUNCTION_VERSION": "$LATEST",
            "AWS_LAMBDA_FUNCTION_MEMORY_SIZE": str(spec.memory_mb),
            "AWS_LAMBDA_INITIALIZATION_TYPE": "on-demand",
            "AWS_LAMBDA_LOG_GROUP_NAME": spec.log_group,
            "AWS_LAMBDA_LOG_STREAM_NAME": "local",
        }
        if spec.log_format == "JSON":
            variables["AWS_LAMBDA_LOG_FORMAT"] = "JSON"
            variables["AWS_LAMBDA_LOG_LEVEL"] = spec.log_level
        return {**variables, **spec.environment}

    def _send_to_queue(self, arn: str, body: str) -> None:
        sqs = self.client("sqs", "aws-services")
        url = sqs.get_queue_url(QueueName=arn.rpartition(":")[2])["QueueUrl"]
        sqs.send_message(QueueUrl=url, MessageBody=body)
        self._put_metric("AWS/SQS", "NumberOfMessagesSent", QueueName=arn.rpartition(":")[2])

    def _publish(self, arn: str, subject: str, message: str) -> None:
        optional = {"Subject": subject} if subject else {}
        self.client("sns", "aws-services").publish(TopicArn=arn, Message=message, **optional)

    def _put_metric(self, namespace: str, name: str, value: float = 1, **dimensions: str) -> None:
        """Add a data point, at the current time, to a metric that AWS publishes."""
        self.metrics.put(Metric.of(namespace, name, **dimensions), value, time.time())

    def _evaluate_alarms(self) -> None:
        self.alarms.evaluate(time.time())
        self.scheduler.run(MINUTE, self._evaluate_alarms)

    def _store_alarm_state(self, change: Change) -> None:
        """Copy an alarm's new state to moto, so that DescribeAlarms returns it."""
        self.client("cloudwatch", "aws-services").set_alarm_state(
            AlarmName=change.alarm, StateValue=change.state.value, StateReason=change.reason
        )

    def _write_invocation(self, invocation: Invocation) -> None:
        for line in invocation.logs:
            if line.data is not None:
                self.metrics.put_embedded(line.data)
            record = {
                "function": line.function,
                "request_id": line.request_id,
                "wall": line.wall,
                "line": line.data if line.data is not None else line.text,
            }
            if not self._function_log.closed:
                self._function_log.write(json.dumps(record) + "\n")
