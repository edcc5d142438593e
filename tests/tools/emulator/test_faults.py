"""Tests of fault injection, the journal and the server's request handling."""

from __future__ import annotations

import json
import socket
import threading
import time
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError, ConnectionClosedError, ReadTimeoutError

from tests.tools.emulator.helpers import eventually

if TYPE_CHECKING:
    from collections.abc import Callable

    from tools.lab.emulator.cloud import AwsEmulator
    from tools.lab.emulator.faults import Mode


@pytest.fixture
def put(aws: AwsEmulator) -> Callable[[str], Any]:
    client = aws.client("dynamodb", "n1", read_timeout=1, connect_timeout=1)

    def put_item(key: str) -> Any:
        item = {"pk": {"S": "faults"}, "sk": {"S": key}}
        return client.put_item(TableName=aws.outputs["TableName"], Item=item)

    return put_item


def item_exists(aws: AwsEmulator, key: str) -> bool:
    item_key = {"pk": {"S": "faults"}, "sk": {"S": key}}
    response = aws.client("dynamodb").get_item(TableName=aws.outputs["TableName"], Key=item_key)
    return "Item" in response


@pytest.mark.parametrize(
    ("mode", "error", "is_applied"),
    [
        ("refuse", ConnectionClosedError, False),
        ("blackhole", ReadTimeoutError, False),
        ("error", ClientError, False),
        ("throttle", ClientError, False),
        ("lost_reply", ConnectionClosedError, True),
    ],
)
def test_fault_fails_call_and_only_lost_reply_applies_it(
    aws: AwsEmulator,
    put: Callable[[str], Any],
    mode: Mode,
    error: type[Exception],
    is_applied: bool,
) -> None:
    fault = aws.faults.set(mode, principal="n1", service="dynamodb", operation="PutItem")
    with pytest.raises(error):
        put(mode)
    assert item_exists(aws, mode) is is_applied
    assert fault.hits == 1
    fault.clear()
    put(f"{mode} after")
    assert item_exists(aws, f"{mode} after")


def test_slow_fault_delays_call(aws: AwsEmulator, put: Callable[[str], Any]) -> None:
    aws.faults.set("slow", principal="n1", seconds=0.2)
    started_at = time.monotonic()
    put("slow")
    assert time.monotonic() - started_at >= 0.2
    assert item_exists(aws, "slow")


def test_fault_respects_filters_and_call_limit(aws: AwsEmulator, put: Callable[[str], Any]) -> None:
    aws.faults.set("error", principal="n2")
    aws.faults.set("error", service="ec2")
    aws.faults.set("error", principal="n1", code="Odd", status=418, times=2)
    for _ in range(2):
        with pytest.raises(ClientError, match="Odd"):
            put("some")
    put("some")
    assert item_exists(aws, "some")


@pytest.mark.parametrize(
    ("service", "call", "code"),
    [
        ("ec2", "describe_addresses", "RequestLimitExceeded"),
        ("dynamodb", "list_tables", "ThrottlingException"),
        ("events", "list_rules", "ThrottlingException"),
        ("sns", "list_topics", "ThrottlingException"),
        ("cloudwatch", "describe_alarms", "ThrottlingException"),
    ],
)
def test_throttle_fault_returns_error_code_in_each_protocol(
    aws: AwsEmulator, service: str, call: str, code: str
) -> None:
    aws.faults.set("throttle", principal="n1")
    with pytest.raises(ClientError) as raised:
        getattr(aws.client(service, "n1"), call)()
    assert raised.value.response["Error"]["Code"] == code


def test_blocked_call_is_released_when_fault_is_cleared(aws: AwsEmulator) -> None:
    fault, ended = aws.faults.set("blackhole", principal="n9"), threading.Event()
    client = aws.client("ec2", "n9")

    def call_ec2() -> None:
        with pytest.raises(ConnectionClosedError):
            client.describe_addresses()
        ended.set()

    threading.Thread(target=call_ec2, daemon=True).start()
    eventually(lambda: fault.hits)
    assert not ended.wait(0.3)
    fault.clear()
    assert ended.wait(30)


def test_journal_filters_calls_by_principal_operation_and_outcome(
    aws: AwsEmulator, put: Callable[[str], Any]
) -> None:
    since = aws.journal.now()
    put("one")
    put("two")
    aws.faults.set("throttle", principal="n1", times=1)
    with pytest.raises(ClientError):
        put("three")
    calls = aws.journal.calls(since=since, principal="n1", service="dynamodb", operation="PutItem")
    assert [c.outcome for c in calls] == ["ok", "ok", "fault:throttle:ThrottlingException"]
    assert len(aws.journal.calls(since=since, principal="n1", outcome="ok")) == 2
    assert not aws.journal.calls(since=aws.journal.now())


def test_journal_records_service_error_code(aws: AwsEmulator) -> None:
    since = aws.journal.now()
    with pytest.raises(ClientError):
        aws.client("ec2", "n1").describe_addresses(AllocationIds=["eipalloc-0"])
    [call] = aws.journal.calls(since=since, principal="n1")
    assert call.outcome == "InvalidAllocationID.NotFound"


def test_journal_is_written_to_file(aws: AwsEmulator, put: Callable[[str], Any]) -> None:
    put("in the file")
    path = aws.work_dir / "journal.jsonl"
    last = json.loads(path.read_text().splitlines()[-1])
    assert (last["kind"], last["principal"], last["operation"]) == ("call", "n1", "PutItem")


def test_unsupported_operation_returns_clear_error(aws: AwsEmulator) -> None:
    for service, call in (("sts", "get_session_token"), ("kms", "list_keys")):
        with pytest.raises(ClientError, match="not supported by the emulator"):
            getattr(aws.client(service), call)()
    with pytest.raises(ClientError, match="not supported by the emulator"):
        aws.client("ec2").describe_fpga_images()


def test_unknown_access_key_and_other_region_are_rejected(aws: AwsEmulator) -> None:
    def client(region: str, key: str) -> Any:
        return boto3.client(
            "ec2",
            region_name=region,
            endpoint_url=aws.endpoint_url,
            aws_access_key_id=key,
            aws_secret_access_key="x",
            config=Config(retries={"total_max_attempts": 1}),
        )

    with pytest.raises(ClientError, match="access key that it issued"):
        client(aws.region, "AKIDEXAMPLE").describe_addresses()
    with pytest.raises(ClientError, match="InvalidRegion"):
        client("us-east-1", aws.credentials("n1")[0]).describe_addresses()


def test_request_with_incomplete_body_is_ignored(aws: AwsEmulator) -> None:
    url = urlsplit(aws.endpoint_url)
    with socket.create_connection((url.hostname, url.port or 80), timeout=30) as client:
        client.sendall(b"POST / HTTP/1.1\r\nContent-Length: 131\r\n\r\n")
        client.shutdown(socket.SHUT_WR)
        assert client.recv(100) == b""


def test_second_emulator_in_same_process_is_rejected(aws: AwsEmulator) -> None:
    other = type(aws)(aws.template, work_dir=aws.work_dir)
    with pytest.raises(RuntimeError, match="only one emulator"):
        other.__enter__()
