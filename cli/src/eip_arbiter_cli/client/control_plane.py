"""The client for the control plane, which finds the stack and invokes its API function."""

from __future__ import annotations

import getpass
import json
import os
import re
import shlex
import socket
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Literal, cast, overload

from botocore.config import Config
from eip_contract import responses
from eip_contract.responses import RefusalCode

from eip_arbiter_cli.client.credentials import Session
from eip_arbiter_cli.client.debug_log import (
    log_aws_request,
    log_aws_response,
    logger,
)
from eip_arbiter_cli.client.errors import (
    AccessDeniedError,
    AwsFailureError,
    CommandError,
    ExitCode,
    StackNotFoundError,
    UnknownClusterError,
    translate_aws_errors,
)

MoveAction = Literal["failover", "switchover", "cancel"]
_Administration = Literal["silence", "remove-ip", "remove-node", "leave"]

DEFAULT_STACK = "eip-arbiter"
"""The stack name to try first if the user does not specify a stack."""
READ_ONLY_ACTIONS = frozenset({"list", "status", "history", "doctor"})
"""Actions that change nothing, so a lost response leaves no doubt about the cluster's state."""
MAX_SUGGESTED_CLUSTERS = 10
"""The maximum number of cluster names in an error message, which keeps the message short."""
_MANUAL_MOVE_ADVICE = (
    "If this error persists and the service is down, move the floating IP manually. "
    "See 'Arbiter unreachable' in EIP Arbiter's file docs/runbook.md"
)
"""The last line of an error that an outage of Lambda or DynamoDB can cause."""
_MAX_ATTEMPTS = 3
"""How many times to send a failover request while its outcome is unknown."""
_RETRY_DELAY_SECONDS = 1.0
"""The delay between those attempts."""
READ_TIMEOUT_SECONDS = 28
"""Slightly longer than the API function's timeout, so that the user sees Lambda's timeout error."""
_REGION_PATTERN = re.compile(r"[a-z]+(-[a-z]+)+-[0-9]+")
"""The form of a region's name. A list of names would refuse a region that is newer than boto3."""
_STACK_PATTERN = re.compile(r"[A-Za-z][A-Za-z0-9-]{0,127}|arn:[A-Za-z0-9:/-]+")
"""A stack's name or ARN."""
_CLIENT_LOCK = threading.Lock()
"""A boto3 client is thread-safe, but its creation is not."""
_REGION_HINT = "Check --region, AWS_REGION, and the configuration files of eip-arbiter and AWS."


def get_operator_name() -> str:
    """Return "user@host", which the cluster's history records as the author of a change."""
    try:
        user = getpass.getuser()
    except KeyError, OSError:  # In a container, the user ID might have no name.
        user = f"uid {os.getuid()}"
    return f"{user}@{socket.gethostname()}"


@dataclass
class ControlPlane:
    """A client for one EIP Arbiter stack.

    Attributes:
        stack: The stack name that the user specified, or "" to find the stack automatically.
        region: The region that the user specified, or "" to use the AWS configuration.
        profile: The AWS profile that the user specified, or "" to use the AWS configuration.
        stack_name: The name of the stack that was found. Reading `outputs` sets this field.
        parameters: The stack's parameter values by name. Reading `outputs` sets this field.
    """

    stack: str = ""
    region: str = ""
    profile: str = ""
    stack_name: str = ""
    parameters: Mapping[str, str] = field(default_factory=dict)
    _clients: dict[tuple[str, int], Any] = field(default_factory=dict, init=False)
    _is_api_denied: bool = field(default=False, init=False)

    @cached_property
    def _session(self) -> Session:
        """Return the boto3 session for the selected region and profile."""
        session = Session(self.profile or None, self.region)
        if typed := session.region_name:
            if not _REGION_PATTERN.fullmatch(region := typed.strip().lower()):
                problem = f"Invalid region {typed!r}: expected a name such as eu-central-1"
                raise CommandError(f"{problem}, without quotes. {_REGION_HINT}", ExitCode.USAGE)
            if region != typed:
                session = Session(self.profile or None, region)
        session.events.register("before-call", log_aws_request)
        session.events.register("after-call", log_aws_response)
        return session

    def create_client(
        self, service: str, read_timeout: int = READ_TIMEOUT_SECONDS, **config_options: Any
    ) -> Any:
        """Return a boto3 client with short timeouts. `config_options` go to botocore's Config."""
        config = Config(
            connect_timeout=5,
            read_timeout=read_timeout,
            retries={"mode": "standard", "total_max_attempts": 2},
            **config_options,
        )
        with _CLIENT_LOCK:
            return self._session.client(service, config=config)

    def get_client(self, service: str, read_timeout: int) -> Any:
        """Return a client that all clusters and threads of this command share."""
        if (key := (service, read_timeout)) not in self._clients:
            self._clients[key] = self.create_client(service, read_timeout)
        return self._clients[key]

    @cached_property
    def _lambda_client(self) -> Any:
        """Return the Lambda client, which all requests share."""
        return self.create_client("lambda")

    @cached_property
    def outputs(self) -> Mapping[str, str]:
        """Find the stack, set `stack_name` and `parameters`, and return the outputs by name.

        If the user did not specify a stack, use the stack with the default name, or else the only
        EIP Arbiter stack in the region.

        Raises:
            CommandError: No stack or several stacks match, or the call to AWS failed.
        """
        name = self.stack or DEFAULT_STACK
        if not _STACK_PATTERN.fullmatch(name):
            message = (
                f"Invalid stack name {name!r}: expected letters, digits and dashes, without "
                "quotes. Check --stack, EIP_ARBITER_STACK and the configuration file."
            )
            raise CommandError(message, ExitCode.USAGE)
        try:
            stack = self._find_stack(name)
        except AccessDeniedError as error:
            hint = (
                "Each policy allows only its own stack, and no search for it. Unless that stack "
                f"is {name} in {self.region_name}, pass --stack and --region."
            )
            raise AccessDeniedError(f"{error} {hint}", error.exit_code) from error
        except AwsFailureError as error:
            if self._is_region_known():
                raise
            message = f"{self.region_name} is not a known region. {_REGION_HINT} {error}"
            raise CommandError(message, ExitCode.USAGE) from error
        self.stack_name = stack["StackName"]
        parameters = stack.get("Parameters", [])
        self.parameters = {p["ParameterKey"]: p.get("ParameterValue", "") for p in parameters}
        outputs = _get_outputs(stack)
        if "ApiFunction" not in outputs:
            raise CommandError(self._describe_unusable_stack(stack["StackStatus"]), ExitCode.USAGE)
        return outputs

    def _find_stack(self, name: str) -> Any:
        """Return the stack with this name. If the default name does not exist, search for one."""
        try:
            with translate_aws_errors():
                client = self.create_client("cloudformation")
                return client.describe_stacks(StackName=name)["Stacks"][0]
        except StackNotFoundError as error:
            if self.stack:
                message = f"Stack {name} does not exist in {self.region_name}"
                raise CommandError(message, ExitCode.USAGE) from error
            return self._find_only_stack(client)

    def _is_region_known(self) -> bool:
        """Return True if boto3 lists the region. A misspelled region looks like an outage."""
        return any(
            self.region_name in self._session.get_available_regions("cloudformation", partition)
            for partition in self._session.get_available_partitions()
        )

    def _describe_unusable_stack(self, status: str) -> str:
        """Return why a stack with this CloudFormation status lacks the arbiter's outputs."""
        fact = f"Stack {self.stack_name} has the status {status}, and no ApiFunction output."
        if status == "REVIEW_IN_PROGRESS":  # This status also remains after a declined change set.
            return f"{fact} Its first change set has not been executed. Deploy the stack."
        if status.endswith("_IN_PROGRESS"):
            return f"{fact} Wait until its deployment has ended."
        if status == "ROLLBACK_COMPLETE" or status.endswith("_FAILED"):
            return f"{fact} Its events in the CloudFormation console show why it has failed."
        return f"{fact} It is not an EIP Arbiter stack."

    @property
    def description(self) -> str:
        """Return the stack's name, region and account, for display above a confirmation prompt."""
        arn_parts = self.outputs.get("OperatorPolicyArn", "").split(":")
        # The account ID is the fifth part of an ARN.
        account = f", account {arn_parts[4]}" if len(arn_parts) > 4 else ""  # noqa: PLR2004
        return f"{self.stack_name} in {self.region_name}{account}"

    @property
    def region_name(self) -> str:
        """Return the region in use, whether the user or the AWS configuration selected it."""
        return str(self._session.region_name)

    def _find_only_stack(self, client: Any) -> Any:
        """Return the region's only EIP Arbiter stack, which is recognized by its output names.

        Raises:
            CommandError: The region has no such stack, or has several.
        """
        with translate_aws_errors():
            stacks = client.get_paginator("describe_stacks").paginate().build_full_result()
        required = {"ApiFunction", "NodePolicyArn"}
        matches = [stack for stack in stacks["Stacks"] if required <= set(_get_outputs(stack))]
        if len(matches) == 1:
            return matches[0]
        problem = "no EIP Arbiter stack. Check --region and --profile."
        if matches:
            names = ", ".join(sorted(stack["StackName"] for stack in matches))
            problem = f"several EIP Arbiter stacks. Specify one with --stack: {names}"
        raise CommandError(f"{self.region_name} has {problem}", ExitCode.USAGE)

    @overload
    def send(self, action: Literal["list"], **fields: Any) -> responses.ListResponse: ...
    @overload
    def send(self, action: Literal["status"], **fields: Any) -> responses.StatusResponse: ...
    @overload
    def send(self, action: Literal["history"], **fields: Any) -> responses.HistoryResponse: ...
    @overload
    def send(self, action: Literal["doctor"], **fields: Any) -> responses.DoctorResponse: ...
    @overload
    def send(self, action: Literal["sync"], **fields: Any) -> responses.SyncResponse: ...
    @overload
    def send(self, action: MoveAction, **fields: Any) -> responses.MoveResponse: ...
    @overload
    def send(self, action: _Administration, **fields: Any) -> responses.AdministrationResponse: ...
    def send(self, action: str, **fields: Any) -> responses.Response:
        """Send a request to the API function and return the response.

        Fields whose value is None are omitted. If the request has a `request_id` and the response
        has the outcome "unknown", the request is sent again, up to `_MAX_ATTEMPTS` times in total.
        Retrying is safe because the arbiter applies each request ID at most once.

        Raises:
            CommandError: The request was refused, got no response, or has an unknown outcome.
        """
        fields = {name: value for name, value in fields.items() if value is not None}
        try:
            response = self._invoke_with_retries(action, fields)
        except AwsFailureError as error:
            raise AwsFailureError(f"{error}\n{_MANUAL_MOVE_ADVICE}", error.exit_code) from error
        message = str(response.get("message", response))
        if response.get("outcome") == "refused":
            code = response.get("reason_code")
            if code == RefusalCode.FORCE_REQUIRED:
                message = f"{response['reason']}. Use --force to try anyway."
            if code == RefusalCode.DRY_RUN_INCONCLUSIVE:
                message = f"{response['reason']}. Nothing was changed. Try again, or use --force."
            if code == RefusalCode.ACTIVE_NODE_UNHEALTHY:
                message = f"{response['reason']}. Run the same command with `failover` instead."
            if code == RefusalCode.UNKNOWN_CLUSTER:
                message = self._explain_unknown_cluster(fields["cluster"])
                raise UnknownClusterError(message, ExitCode.REFUSED)
            raise CommandError(message, ExitCode.REFUSED)
        return response

    def _invoke_with_retries(self, action: str, fields: Mapping[str, Any]) -> responses.Refusal:
        """Return the response, which might be a refusal, or raise `AwsFailureError`."""
        max_attempts = _MAX_ATTEMPTS if "request_id" in fields else 1
        for attempts_left in reversed(range(max_attempts)):
            response = self._invoke(action, {"action": action, **fields})
            if response.get("outcome") != "unknown":
                break
            if not attempts_left:
                raise AwsFailureError(response["message"], ExitCode.UNKNOWN)
            time.sleep(_RETRY_DELAY_SECONDS)
        if response.get("reason_code") == RefusalCode.UNAVAILABLE:
            # This response does not show whether an earlier attempt was applied.
            was_retried = attempts_left < max_attempts - 1
            exit_code = ExitCode.UNKNOWN if was_retried else ExitCode.UNREACHABLE
            raise AwsFailureError(response["reason"], exit_code)
        return response

    def resolve_zone(self, zone: str) -> str:
        """Return this account's name for a zone ID such as "euc1-az2". Return a name unchanged.

        AWS Health reports an outage by zone ID, because a zone's name can differ between accounts.

        Raises:
            CommandError: The region has no zone with this ID, or the call to EC2 failed.
        """
        if not re.search(r"-az[0-9]+$", zone):
            return zone
        try:
            with translate_aws_errors():
                zones = self.create_client("ec2").describe_availability_zones()["AvailabilityZones"]
        except CommandError as error:
            message = f"Cannot look up {zone}, so pass the zone's name instead. {error}"
            raise CommandError(message, error.exit_code) from error
        names: dict[str, str] = {item["ZoneId"]: item["ZoneName"] for item in zones}
        if zone not in names:
            message = f"{self.region_name} has no zone {zone}. Zone IDs: {', '.join(sorted(names))}"
            raise CommandError(message, ExitCode.USAGE)
        return names[zone]

    def find_status(self, cluster: str) -> responses.StatusResponse:
        """Return a cluster's `status` response. For an unknown cluster, return only its lists."""
        try:
            return self.send("status", cluster=cluster)
        except UnknownClusterError:
            empty: object = {"problems": [], "nodes": [], "instances": [], "addresses": []}
            return cast("responses.StatusResponse", empty)

    def _explain_unknown_cluster(self, cluster: str) -> str:
        """Return the error message for a mistyped name, or for a cluster that has just joined.

        The two cases look the same, because the first report of a node registers a cluster.
        """
        message = (
            f"No node of {cluster!r} has reported yet. After `join`, install the agent. "
            "If this error persists, run `sudo eip-agent doctor` on a node."
        )
        try:
            names = format_cluster_names(self.send("list", limit=MAX_SUGGESTED_CLUSTERS))
        except CommandError:
            return message
        return f"{message} Known clusters: {names}" if names else message

    def _invoke(self, action: str, payload: Mapping[str, Any]) -> responses.Refusal:
        """Invoke the API function with the payload and return the decoded JSON response.

        If IAM denies a read-only action, this and later reads go to the read-only function. An
        operator therefore needs only the API function.

        Raises:
            CommandError: The invocation failed, or the function itself raised an error.
        """
        can_fall_back = action in READ_ONLY_ACTIONS
        if not (can_fall_back and self._is_api_denied):
            try:
                return self._invoke_function(self.outputs["ApiFunction"], action, payload)
            except AccessDeniedError:
                if not can_fall_back:
                    raise
        response = self._invoke_function(self.outputs["ReadOnlyApiFunction"], action, payload)
        self._is_api_denied = True
        return response

    def _invoke_function(
        self, function: str, action: str, payload: Mapping[str, Any]
    ) -> responses.Refusal:
        """Invoke the named function once. See `_invoke` for the result and the errors."""
        client = self._lambda_client
        # Choose the exit code for a failed invocation. An action that changes a cluster might have
        # been applied even though no response arrived, so its outcome is unknown.
        exit_code = ExitCode.UNREACHABLE if action in READ_ONLY_ACTIONS else ExitCode.UNKNOWN
        logger.debug("API request function=%s payload=%s", function, json.dumps(payload))
        with translate_aws_errors(no_response_code=exit_code):
            response = client.invoke(FunctionName=function, Payload=json.dumps(payload).encode())
            body = json.loads(response["Payload"].read() or b"null")
        logger.debug("API response body=%s", json.dumps(body))
        if response.get("FunctionError") or not isinstance(body, dict):
            details = body.get("errorMessage", body) if isinstance(body, dict) else body
            command = f"aws logs tail /aws/lambda/{self.stack_name} --since 15m"
            command += f" --region {self.region_name}"
            command += f" --profile {shlex.quote(self.profile)}" if self.profile else ""
            raise AwsFailureError(
                f"Function {function} failed: {details}. Run: {command}", exit_code
            )
        return cast("responses.Refusal", body)


def format_cluster_names(response: responses.ListResponse) -> str:
    """Return the cluster names in a `list` response, such as "shop, web and 3 more".

    Return "" if the response has no clusters.
    """
    names = ", ".join(cluster["cluster"] for cluster in response["clusters"])
    return f"{names} and {response['omitted']} more" if names and response["omitted"] else names


def _get_outputs(stack: Mapping[str, Any]) -> dict[str, str]:
    """Return the outputs, by name, of a stack from a DescribeStacks response."""
    return {item["OutputKey"]: item.get("OutputValue", "") for item in stack.get("Outputs", [])}
