"""The embedded AWS as one object: deploys a template, serves the API, and can be watched and hurt.

This module wires the parts together; what each part does lives in its own module.
"""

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
    function_url,
    moto_services,
    route_tables,
)
from tools.lab.emulator.alarms import MINUTE, Alarms, Change
from tools.lab.emulator.assumptions import PUBLISHED, Assumptions, Latencies, corrects
from tools.lab.emulator.deployment import Site
from tools.lab.emulator.eventbridge import EventBridge
from tools.lab.emulator.faults import FaultSwitch
from tools.lab.emulator.functions import Functions
from tools.lab.emulator.journal import Journal, Move, Reroute
from tools.lab.emulator.metrics import Metric, Metrics
from tools.lab.emulator.s3 import FakeS3
from tools.lab.emulator.scheduler import Scheduler
from tools.lab.emulator.server import Server
from tools.lab.emulator.stack import Stack
from tools.lab.emulator.systems_manager import FakeSystemsManager
from tools.lab.emulator.tag_conditions import authorize
from tools.lab.emulator.translate import translate
from tools.lab.emulator.wire import Reply, Request, WireError, access_key_id

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from pathlib import Path

    from tools.lab.emulator.ec2_corrections import Place
    from tools.lab.emulator.runtime import FunctionSpec, Invocation

REGION = "eu-central-1"
ACCOUNT_ID = "123456789012"
_LOG = logging.getLogger(__name__)
_STATE_CODES = {"pending": 0, "running": 16, "shutting-down": 32, "stopping": 64}


class AwsEmulator:
    """AWS for one stack, from `__enter__` to `__exit__`. One at a time in a process.

    Args:
        template: The SAM template to deploy.
        work_dir: Where `journal.jsonl` and `functions.jsonl` are written.
        bind: The address to listen on.
        port: The port; 0 takes a free one.
        parameters: The template's parameters.
        stack_name: The stack's name.
        async_retry_seconds: The waits before the retries of a failed asynchronous event. Lambda
            waits one minute and then two; shorter waits keep a demonstration short.
        minute_seconds: How long a minute of a schedule takes; at 0 nothing comes by schedule, and
            no alarm is evaluated but by `alarms.evaluate`.
        latencies: How long AWS takes. Tests of what does not depend on it take `INSTANT`.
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
    ) -> None:
        self.template = template
        self.work_dir = work_dir
        self._parameters = dict(parameters or {})
        self._stack_name = stack_name
        self._address = (bind, port)
        work_dir.mkdir(parents=True, exist_ok=True)
        self.journal = Journal(work_dir / "journal.jsonl")
        self.faults = FaultSwitch()
        self.assumptions = Assumptions()
        self.s3, self.ssm = FakeS3(self.account_id), FakeSystemsManager()
        self.latencies, self._associations = latencies, itertools.count()
        self._url_subscribers: list[Callable[[bytes], None]] = []
        self.scheduler = Scheduler()
        self.metrics = Metrics()
        self.alarms = Alarms(self.metrics, self._publish, self._note_alarm)
        self._alarms_by_themselves = minute_seconds > 0
        self.functions = Functions(
            self.scheduler, self._send_to_queue, async_retry_seconds, self._measure
        )
        self.events = EventBridge(
            self.account_id,
            self.region,
            self.functions,
            self.scheduler,
            send_to_queue=self._send_to_queue,
            publish=lambda arn, message: self._publish(arn, "", message),
            measure=self._measure,
            minute_seconds=minute_seconds,
        )
        self.events.delivery_seconds = lambda: self.latencies.delivery_seconds
        self.stack: Stack
        self.deploy_seconds = 0.0
        self._clients: dict[tuple[str, str], Any] = {}
        self.sessions: dict[str, str] = {}
        """By principal, the role and the session of those who are no user: `role/session`."""

        self._function_log = (work_dir / "functions.jsonl").open("a", buffering=1)
        self.functions.subscribe(self._write_invocation)

    def __enter__(self) -> Self:
        """Deploy and serve.

        Raises:
            TemplateError: The template cannot be deployed; the message says why.
            RuntimeError: Another embedded AWS runs in this process.
        """
        began = time.monotonic()
        translation = translate(self.template, self._parameters, self.region)
        if AwsEmulator._running:
            raise RuntimeError("one embedded AWS at a time in a process: moto's state is global")
        moto_services.reset()
        ec2_corrections.install(self)
        route_tables.install(self.route_changed, lambda: self.describe_lag_seconds)
        self._server = Server(*self._address, self._dispatch, self.journal, self.faults)
        self.endpoint_url = self._server.url
        self._server.start()
        AwsEmulator._running = True
        try:
            self.context = Site(
                name=self._stack_name,
                account_id=self.account_id,
                region=self.region,
                endpoint_url=self.endpoint_url,
                client=lambda service: self.client(service, "cloudformation"),
                functions=self.functions,
                alarms=self.alarms,
                variables=self.variables,
                say=_LOG.info,
                assumptions=self.assumptions,
            )
            self.stack = Stack(translation, self.context)
            self.stack.deploy()
        except BaseException:
            self.__exit__()
            raise
        if self._alarms_by_themselves:
            self.scheduler.run(MINUTE, self._evaluate_alarms)
        self.outputs: Mapping[str, str] = self.stack.outputs
        self.deploy_seconds = time.monotonic() - began
        return self

    def __exit__(self, *_exc: object) -> None:
        """Stop serving and end every process that was started."""
        self.scheduler.close()
        self.faults.clear()
        self.functions.kill()
        self._server.close()
        ec2_corrections.install(None)
        route_tables.install(lambda *_: None, lambda: 0.0)
        self.journal.close()
        self._function_log.close()
        AwsEmulator._running = False

    def client(self, service: str, principal: str = "operator", **config: Any) -> Any:
        """Return a boto3 client that calls this AWS as `principal`.

        Without `config` (botocore's Config arguments) the client is shared between callers.
        """
        shared = (service, principal)
        if not config and shared in self._clients:
            return self._clients[shared]
        key, secret = self.credentials(principal)
        made = boto3.client(
            service,  # type: ignore[call-overload] # the stubs know each service by a literal
            region_name=self.region,
            endpoint_url=self.endpoint_url,
            aws_access_key_id=key,
            aws_secret_access_key=secret,
            config=Config(**{"retries": {"total_max_attempts": 1}, **config}),
        )
        if not config:
            self._clients[shared] = made
        return made

    def credentials(self, principal: str) -> tuple[str, str]:
        """Return the access key id and the secret of a principal; signatures are not checked."""
        return access_key_id(principal), f"no-secret-of-{principal}"

    @corrects("signer-of-a-request")
    def arn_of(self, principal: str) -> str:
        """Return how IAM calls a principal: a session of a role, or a user."""
        if session := self.sessions.get(principal):
            return f"arn:aws:sts::{self.account_id}:assumed-role/{session}"
        return f"arn:aws:iam::{self.account_id}:user/{principal}"

    def invoke(self, name: str, payload: Any) -> Invocation:
        """Invoke a function by its logical id, name or ARN, and wait for its end."""
        return self.functions.invoke(name, json.dumps(payload).encode())

    def subscribe_to_invocations(self, callback: Callable[[Invocation], None]) -> None:
        """Call `callback` with every invocation that ends, logs included."""
        self.functions.subscribe(callback)

    def subscribe_to_url_requests(self, callback: Callable[[bytes], None]) -> None:
        """Call `callback` with the body of every request to a function's URL, when it arrives."""
        self._url_subscribers.append(callback)

    def set_instance_state(self, instance_id: str, state: str) -> None:
        """Bring an instance into one state, and let EC2 say so on the default bus.

        "stopped", "terminated" and "running" come with the transitional state before them, unless
        the instance is in a transitional state already.
        """
        backend: Any = ec2_backends[self.account_id][self.region]
        with moto_services.lock_of("ec2"):
            instance = backend.get_instance(instance_id)
            transitional = instance.state in _STATE_CODES and instance.state != "running"
            if state in _STATE_CODES and state != "running":
                instance._state.name, instance._state.code = state, _STATE_CODES[state]  # noqa: SLF001
                self.instance_changed(instance_id, (state,))
                return
            change = {
                "running": backend.start_instances,
                "stopped": backend.stop_instances,
                "terminated": backend.terminate_instances,
            }[state]
            self._skip_transitional = transitional
            change([instance_id])
            self._skip_transitional = False

    _skip_transitional = False

    @property
    def describe_lag_seconds(self) -> float:
        """How far EC2's descriptions are behind (asked by EC2's stand-in)."""
        as_of = self.faults.describe_as_of
        return self.faults.describe_lag_seconds if as_of is None else self.journal.now() - as_of

    def address_moved(
        self, operation: str, allocation_id: str, public_ip: str, was: Place, now: Place
    ) -> None:
        """Note in the journal what EC2 changed (called by EC2's stand-in)."""
        self.journal.append(
            Move(
                at=time.monotonic(),
                wall=time.time(),
                principal=moto_services.current_principal(),
                operation=operation,
                allocation_id=allocation_id,
                public_ip=public_ip,
                from_interface=was.interface_id,
                from_instance=was.instance_id,
                to_interface=now.interface_id,
                to_instance=now.instance_id,
                to_private_ip=now.private_ip,
                association_id=now.association_id,
            )
        )

    def route_changed(
        self, operation: str, table_id: str, destination: str, was: str, now: str
    ) -> None:
        """Note in the journal what EC2 changed (called by EC2's stand-in)."""
        principal = moto_services.current_principal()

        def works() -> None:
            at, wall = time.monotonic(), time.time()
            self.journal.append(
                Reroute(at, wall, principal, operation, table_id, destination, was, now)
            )

        # The lab's packets follow the journal.
        if self.assumptions.route_changes_are_delayed and operation == "ReplaceRoute":
            self.scheduler.run(alternative_responses.ROUTE_SECONDS, works)
        else:
            works()

    def instance_changed(self, instance_id: str, states: tuple[str, ...]) -> None:
        """Emit EC2's state-change events (called by EC2's stand-in)."""
        arn = f"arn:aws:ec2:{self.region}:{self.account_id}:instance/{instance_id}"
        for state in states[1:] if self._skip_transitional else states:
            self.events.emit(
                "aws.ec2",
                "EC2 Instance State-change Notification",
                {"instance-id": instance_id, "state": state},
                [arn],
            )

    def _dispatch(self, request: Request) -> Reply:
        if request.region != self.region and request.service != "iam":
            raise WireError("InvalidRegion", f"only {self.region} is here, not {request.region}")
        if request.principal in self.sessions:
            alternative_responses.refuse_a_node(self.assumptions, request)
        if request.operation == function_url.OPERATION:
            for callback in self._url_subscribers:
                callback(request.body)
            signer = alternative_responses.signer(self.assumptions, self.arn_of(request.principal))
            return function_url.answer(self.functions, request, self.account_id, signer)
        fakes = {"lambda": self.functions.api, "s3": self.s3.api, "ssm": self.ssm.api}
        if request.service in fakes:
            return fakes[request.service](request)
        if request.service == "cloudformation":
            return cloudformation.answer(self.stack, request)
        if request.service == "events" and (reply := self.events.api(request)):
            return reply
        if request.service == "ec2":
            return self._ec2(request)
        if request.service in moto_services.SERVICES:
            return moto_services.call(request, self.account_id)
        raise WireError(
            "NotImplemented",
            f"{request.service}:{request.operation} is not supported by the embedded AWS",
            501,
        )

    def _ec2(self, request: Request) -> Reply:
        authorize(request, self.context)
        time.sleep(self._seconds_of(request))
        ec2 = ec2_backends[self.account_id][self.region]
        other = alternative_responses.of_ec2(self.assumptions, request, ec2)
        return other or moto_services.call(request, self.account_id)

    @corrects("published-latencies")
    def _seconds_of(self, request: Request) -> float:
        """How long EC2 takes before it acts. What the lab sets up happened long ago."""
        is_dry = b"DryRun=true" in request.body and not self.assumptions.dry_runs_are_slow
        is_at_once = is_dry or request.is_delayed or request.principal == "lab"
        if request.operation != "AssociateAddress" or is_at_once:
            return 0.0
        figures = self.latencies.associate_seconds
        return figures[next(self._associations) % len(figures)]

    @corrects("variables-of-a-function")
    def variables(self, spec: FunctionSpec) -> dict[str, str]:
        """Return the whole environment of a function's process: nothing is inherited."""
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

    def _send_to_queue(self, arn: str, body: str, attributes: Mapping[str, str]) -> None:
        sqs = self.client("sqs", "aws-services")
        url = sqs.get_queue_url(QueueName=arn.rpartition(":")[2])["QueueUrl"]
        typed = {k: {"DataType": "String", "StringValue": v} for k, v in attributes.items()}
        sqs.send_message(QueueUrl=url, MessageBody=body, MessageAttributes=typed)
        self._measure("AWS/SQS", "NumberOfMessagesSent", QueueName=arn.rpartition(":")[2])

    def _publish(self, arn: str, subject: str, message: str) -> None:
        more = {"Subject": subject} if subject else {}
        self.client("sns", "aws-services").publish(TopicArn=arn, Message=message, **more)

    @corrects("metrics-of-aws-itself")
    def _measure(self, namespace: str, name: str, value: float = 1, **dimensions: str) -> None:
        """Count what AWS counts by itself, as of now."""
        self.metrics.put(Metric.of(namespace, name, **dimensions), value, time.time())

    def _evaluate_alarms(self) -> None:
        self.alarms.evaluate(time.time())
        self.scheduler.run(MINUTE, self._evaluate_alarms)

    def _note_alarm(self, change: Change) -> None:
        """Let the API tell an alarm's state."""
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
