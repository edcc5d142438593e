"""A node whose clock is wrong can still reach the arbiter, because it signs with AWS's time."""

from __future__ import annotations

import re
import threading
import time
from collections.abc import Callable
from types import SimpleNamespace

import pytest
from eip_agent.aws.arbiter_client import AwsArbiterClient
from eip_agent.aws.client import AwsClock, Credentials
from eip_agent.aws.http import AwsError, HttpConnection
from eip_agent.aws.imds import Identity
from eip_agent.config import Settings

from tests.support.builders import N1, node_report
from tests.support.cluster_driver import Cluster
from tools.lab.emulator import function_url
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.wire import Reply


def shift_clock_of_this_thread(monkeypatch: pytest.MonkeyPatch, seconds: float) -> None:
    """Shift `time.time` for the caller. The emulator's threads keep the correct time."""
    real_time, thread = time.time, threading.get_ident()
    monkeypatch.setattr(
        time, "time", lambda: real_time() + (seconds if threading.get_ident() == thread else 0)
    )


@pytest.mark.parametrize("offset_seconds", [-3600, 3600], ids=["behind", "ahead"])
@pytest.mark.parametrize("service", ["events", "lambda", "dynamodb"])
def test_second_call_succeeds_when_the_node_clock_is_an_hour_off(
    aws: AwsEmulator,
    cluster: Cluster,
    monkeypatch: pytest.MonkeyPatch,
    service: str,
    offset_seconds: int,
) -> None:
    cluster.settle_on_n1()
    settings = Settings(
        cluster_id=cluster.id,
        region=aws.region,
        bus="default",  # No rule of this bus matches the report.
        table=aws.outputs["TableName"],
        function_url=aws.outputs["FunctionUrl"],
        endpoint_url=aws.endpoint_url,
    )
    credentials = Credentials(*aws.credentials("n1"))
    provider = SimpleNamespace(current=lambda: credentials)
    # Only the signature matters here, so the arbiter's function does not need to run.
    monkeypatch.setattr(function_url, "handle_request", lambda *_: Reply(200, {}, b"{}"))
    # On a busy machine, the emulator can need longer than the agent's timeouts allow.
    monkeypatch.setattr(
        "eip_agent.aws.client.HttpConnection",
        lambda url, _connect, _read, *rest, **more: HttpConnection(url, 30, 30, *rest, **more),
    )
    shift_clock_of_this_thread(monkeypatch, offset_seconds)
    identity = Identity(N1, aws.region, aws.account_id, "aws", "amazonaws.com")
    client = AwsArbiterClient(settings, identity, provider, AwsClock())
    calls: dict[str, Callable[[], object]] = {
        "events": lambda: client.put_event(node_report(1)),
        "lambda": lambda: client.call_function(node_report(1)),
        "dynamodb": client.read_state,
    }

    # The agent learns AWS's time from the first response, even though that response is an error.
    with pytest.raises(AwsError) as rejected:
        calls[service]()
    assert re.search("Signature (expired|not yet current)", str(rejected.value))
    calls[service]()
