"""Tests for the external probe in examples/probe, deployed on the AWS emulator."""

from __future__ import annotations

import dataclasses
import json
import socket
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore

from tests import ROOT
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.intrinsics import TemplateError
from tools.lab.emulator.runtime import Invocation
from tools.lab.emulator.translate import translate

TEMPLATE = ROOT / "examples/probe/template.yaml"
TOPIC = "arn:aws:sns:eu-central-1:123456789012:alerts"
TABLE = "eip-arbiter-state"

Probe = Callable[..., Invocation]


@pytest.fixture(scope="module")
def aws(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AwsEmulator]:
    folder = tmp_path_factory.mktemp("probe")
    parameters = {"Targets": "127.0.0.1:1", "AlertTopicArn": TOPIC, "TableName": TABLE}
    with AwsEmulator(
        TEMPLATE, work_dir=folder, parameters=parameters, stack_name="probe", minute_seconds=0
    ) as emulator:
        yield emulator


@pytest.fixture
def probe(aws: AwsEmulator) -> Probe:
    """Return a function that sets the probe's targets and invokes the probe once."""

    def invoke(*targets: str, table: str = "") -> Invocation:
        function = aws.functions.get("Probe")
        environment = {"TARGETS": ",".join(targets), "TABLE": table}
        spec = dataclasses.replace(function.spec, environment=environment)
        function.update(spec, aws.variables(spec))
        return aws.invoke("Probe", {})

    return invoke


@pytest.fixture
def open_target() -> Iterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as listening:
        yield f"127.0.0.1:{listening.getsockname()[1]}"


@pytest.fixture
def closed_target() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listening:
        return f"127.0.0.1:{listening.getsockname()[1]}"


def test_probe_succeeds_when_all_targets_accept_connections(probe: Probe, open_target: str) -> None:
    invocation = probe(open_target, open_target)
    assert invocation.error is None
    assert invocation.result == {"reachable": 2}


def test_error_names_only_the_unreachable_target(
    probe: Probe, open_target: str, closed_target: str
) -> None:
    invocation = probe(open_target, closed_target)
    assert invocation.error is not None
    assert invocation.error["errorType"] == "UnreachableError"
    assert invocation.error["errorMessage"] == f"{closed_target}: Connection refused"


def test_results_are_stored_in_the_arbiters_table(
    aws: AwsEmulator, probe: Probe, open_target: str, closed_target: str
) -> None:
    dynamodb = aws.client("dynamodb")
    keys = {"pk": "HASH", "sk": "RANGE"}
    dynamodb.create_table(
        TableName=TABLE,
        BillingMode="PAY_PER_REQUEST",
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in keys],
        KeySchema=[{"AttributeName": name, "KeyType": kind} for name, kind in keys.items()],
    )
    store = DynamoDbFleetStore(dynamodb, TABLE)
    assert store.read_probe_results() == {}
    assert probe(open_target, table=TABLE).error is None
    first = store.read_probe_results()["127.0.0.1"]
    assert (first.since_ms, first.error) == (first.at_ms, "")
    probe(open_target, table=TABLE)
    second = store.read_probe_results()["127.0.0.1"]
    assert second.at_ms > first.at_ms
    assert second.since_ms == first.at_ms
    assert probe(closed_target, open_target, table=TABLE).error is not None
    assert store.read_probe_results()["127.0.0.1"].error == f"{closed_target}: Connection refused"


@pytest.fixture
def handler(closed_target: str, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """Load the handler in this process with a closed port as its target, and return its globals."""
    monkeypatch.setenv("TARGETS", closed_target)
    namespace: dict[str, Any] = {}
    source = (ROOT / "examples/probe/function/handler.py").read_text()
    exec(compile(source, "handler.py", "exec"), namespace)  # noqa: S102 - not part of a package
    return namespace


def test_probe_succeeds_when_the_second_attempt_connects(handler: dict[str, Any]) -> None:
    """The first attempt can fail because the floating IP is being moved."""
    listening: list[socket.socket] = []

    class FakeTime:
        time_ns = time.time_ns

        @staticmethod
        def sleep(seconds: float) -> None:
            assert seconds > 0
            listening.append(socket.create_server(handler["TARGETS"][0]))

    handler["time"] = FakeTime
    assert handler["lambda_handler"]({}, None) == {"reachable": 1}
    assert len(listening) == 1
    listening[0].close()


def test_connection_to_an_unresponsive_target_times_out(handler: dict[str, Any]) -> None:
    """A socket with a full backlog silently drops new connections, as a security group does."""
    handler["CONNECT_SECONDS"], handler["PAUSE_SECONDS"] = 0.2, 0.0
    with socket.create_server(("127.0.0.1", 0), backlog=0) as listening:
        address = listening.getsockname()
        fillers = [socket.socket() for _ in range(4)]
        for filler in fillers:
            filler.setblocking(False)
            filler.connect_ex(address)
        assert handler["check_target"](address) == f"127.0.0.1:{address[1]}: TimeoutError"
        for filler in fillers:
            filler.close()


def test_all_attempts_take_less_than_half_of_the_function_timeout(
    aws: AwsEmulator, handler: dict[str, Any]
) -> None:
    longest = handler["ATTEMPTS"] * handler["CONNECT_SECONDS"]
    longest += (handler["ATTEMPTS"] - 1) * handler["PAUSE_SECONDS"]
    assert longest < aws.functions.get("Probe").spec.timeout_seconds / 2


def test_probe_runs_every_minute_and_its_errors_trigger_the_alarm(aws: AwsEmulator) -> None:
    (rule,) = aws.client("events").list_rules()["Rules"]
    assert rule["ScheduleExpression"] == "rate(1 minute)"
    (alarm,) = aws.client("cloudwatch").describe_alarms()["MetricAlarms"]
    assert (alarm["Namespace"], alarm["MetricName"]) == ("AWS/Lambda", "Errors")
    assert alarm["Dimensions"] == [
        {"Name": "FunctionName", "Value": aws.functions.get("Probe").spec.name}
    ]
    assert (alarm["EvaluationPeriods"], alarm["DatapointsToAlarm"]) == (3, 2)
    assert alarm["TreatMissingData"] == "breaching"
    assert alarm["AlarmActions"] == [TOPIC]


def test_role_may_write_only_logs_and_the_item_with_the_probe_results(
    aws: AwsEmulator,
) -> None:
    logs, table_statements = (
        policy["PolicyDocument"]["Statement"]
        for policy in aws.stack.resources["ProbeRole"].properties["Policies"]
    )
    assert [each["Action"] for each in logs] == [["logs:CreateLogStream", "logs:PutLogEvents"]]
    (update,) = table_statements
    assert update["Action"] == "dynamodb:UpdateItem"
    assert update["Resource"].endswith(f":table/{TABLE}")
    assert update["Condition"] == {
        "ForAllValues:StringEquals": {"dynamodb:LeadingKeys": "outside"},
        "Null": {"dynamodb:LeadingKeys": "false"},
    }


@pytest.mark.parametrize(
    "targets",
    ["", "203.0.113.10", "203.0.113.10:", "localhost:80", "203.0.113.10:443;x", "::1:80",
     ",".join(["203.0.113.10:443"] * 11)],
)  # fmt: skip
def test_invalid_targets_parameter_is_rejected_at_deployment(targets: str) -> None:
    with pytest.raises(TemplateError, match="Targets"):
        translate(TEMPLATE, {"Targets": targets, "AlertTopicArn": TOPIC})


def test_port_out_of_range_fails_at_startup_and_names_the_target(probe: Probe) -> None:
    invocation = probe("203.0.113.10:99999")
    assert invocation.error is not None
    assert "203.0.113.10:99999" in "".join(line.text for line in invocation.logs) + json.dumps(
        invocation.error
    )
