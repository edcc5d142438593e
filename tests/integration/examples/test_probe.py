"""The look from outside, deployed on the embedded AWS: it fails by name where nobody answers."""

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
TOPIC = "arn:aws:sns:eu-central-1:123456789012:notices"
TABLE = "eip-arbiter-state"

Probe = Callable[..., Invocation]


@pytest.fixture(scope="module")
def aws(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AwsEmulator]:
    folder = tmp_path_factory.mktemp("probe")
    parameters = {"Targets": "127.0.0.1:1", "AlertTopicArn": TOPIC, "TableName": TABLE}
    with AwsEmulator(
        TEMPLATE, work_dir=folder, parameters=parameters, stack_name="probe", minute_seconds=0
    ) as made:
        yield made


@pytest.fixture
def probe(aws: AwsEmulator) -> Probe:
    """Looks once at other targets."""

    def look(*targets: str, table: str = "") -> Invocation:
        function = aws.functions.get("Probe")
        environment = {"TARGETS": ",".join(targets), "TABLE": table}
        spec = dataclasses.replace(function.spec, environment=environment)
        function.update(spec, aws.variables(spec))
        return aws.invoke("Probe", {})

    return look


@pytest.fixture
def answering() -> Iterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as listening:
        yield f"127.0.0.1:{listening.getsockname()[1]}"


@pytest.fixture
def closed() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listening:
        return f"127.0.0.1:{listening.getsockname()[1]}"


def test_addresses_that_answer_are_no_error(probe: Probe, answering: str) -> None:
    looked = probe(answering, answering)
    assert looked.error is None
    assert looked.result == {"reachable": 2}


def test_the_one_that_does_not_answer_is_named_and_only_that(
    probe: Probe, answering: str, closed: str
) -> None:
    looked = probe(answering, closed)
    assert looked.error is not None
    assert looked.error["errorType"] == "UnreachableError"
    assert looked.error["errorMessage"] == f"{closed}: Connection refused"


def test_what_it_saw_is_left_for_the_arbiter(
    aws: AwsEmulator, probe: Probe, answering: str, closed: str
) -> None:
    dynamodb = aws.client("dynamodb")
    keys = {"pk": "HASH", "sk": "RANGE"}
    dynamodb.create_table(
        TableName=TABLE,
        BillingMode="PAY_PER_REQUEST",
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in keys],
        KeySchema=[{"AttributeName": name, "KeyType": kind} for name, kind in keys.items()],
    )
    memory = DynamoDbFleetStore(dynamodb, TABLE)
    assert memory.read_probe_results() == {}
    assert probe(answering, table=TABLE).error is None
    first = memory.read_probe_results()["127.0.0.1"]
    assert (first.since_ms, first.error) == (first.at_ms, "")
    probe(answering, table=TABLE)
    second = memory.read_probe_results()["127.0.0.1"]
    assert second.at_ms > first.at_ms
    assert second.since_ms == first.at_ms
    assert probe(closed, answering, table=TABLE).error is not None
    assert memory.read_probe_results()["127.0.0.1"].error == f"{closed}: Connection refused"


@pytest.fixture
def here(closed: str, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """The handler's module in this process, about an address where nobody listens yet."""
    monkeypatch.setenv("TARGETS", closed)
    namespace: dict[str, Any] = {}
    source = (ROOT / "examples/probe/function/handler.py").read_text()
    exec(compile(source, "handler.py", "exec"), namespace)  # noqa: S102 - Lambda imports it alone
    return namespace


def test_an_address_that_answers_at_the_second_attempt_is_no_error(here: dict[str, Any]) -> None:
    """As one that is being moved just then."""
    listening: list[socket.socket] = []

    class Time:
        time_ns = time.time_ns

        @staticmethod
        def sleep(seconds: float) -> None:
            assert seconds > 0
            listening.append(socket.create_server(here["TARGETS"][0]))

    here["time"] = Time
    assert here["lambda_handler"]({}, None) == {"reachable": 1}
    assert len(listening) == 1
    listening[0].close()


def test_a_silent_address_is_given_up(here: dict[str, Any]) -> None:
    """A full backlog drops further connections without a word, as a closed security group does."""
    here["CONNECT_SECONDS"], here["PAUSE_SECONDS"] = 0.2, 0.0
    with socket.create_server(("127.0.0.1", 0), backlog=0) as listening:
        address = listening.getsockname()
        fillers = [socket.socket() for _ in range(4)]
        for filler in fillers:
            filler.setblocking(False)
            filler.connect_ex(address)
        assert here["check_target"](address) == f"127.0.0.1:{address[1]}: TimeoutError"
        for filler in fillers:
            filler.close()


def test_all_attempts_fit_into_the_functions_time(aws: AwsEmulator, here: dict[str, Any]) -> None:
    longest = here["ATTEMPTS"] * here["CONNECT_SECONDS"]
    longest += (here["ATTEMPTS"] - 1) * here["PAUSE_SECONDS"]
    assert longest < aws.functions.get("Probe").spec.timeout_seconds / 2


def test_it_looks_each_minute_and_its_errors_are_the_alarm(aws: AwsEmulator) -> None:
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


def test_it_may_write_its_log_and_one_item_of_the_table_that_it_was_given(
    aws: AwsEmulator,
) -> None:
    logs, words = (
        policy["PolicyDocument"]["Statement"]
        for policy in aws.stack.resources["ProbeRole"].properties["Policies"]
    )
    assert [each["Action"] for each in logs] == [["logs:CreateLogStream", "logs:PutLogEvents"]]
    (update,) = words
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
def test_a_target_that_is_none_is_refused_at_deployment(targets: str) -> None:
    with pytest.raises(TemplateError, match="Targets"):
        translate(TEMPLATE, {"Targets": targets, "AlertTopicArn": TOPIC})


def test_a_port_beyond_all_ports_is_refused_by_name_at_the_start(probe: Probe) -> None:
    looked = probe("203.0.113.10:99999")
    assert looked.error is not None
    assert "203.0.113.10:99999" in "".join(line.text for line in looked.logs) + json.dumps(
        looked.error
    )
