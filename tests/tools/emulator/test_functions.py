"""Tests of Lambda execution environments, their failure modes and the Invoke API."""

from __future__ import annotations

import base64
import dataclasses
import json
import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

import pytest
from botocore.exceptions import ClientError

from tests.tools.emulator.helpers import eventually
from tools.lab.emulator.functions import Functions
from tools.lab.emulator.pool import MAX_ENVIRONMENTS, Function

if TYPE_CHECKING:
    from pathlib import Path

    from tools.lab.emulator.cloud import AwsEmulator


@pytest.fixture(autouse=True)
def recycle_worker(aws: AwsEmulator) -> None:
    aws.functions.get("Worker").recycle()


def test_second_invocation_reuses_environment(
    aws: AwsEmulator,
) -> None:
    first, second = aws.invoke("Worker", {"a": 1}), aws.invoke("Worker", {"a": 2})
    assert (first.cold, second.cold) == (True, False)
    assert first.init_seconds > 0
    assert first.result["event"] == {"a": 1}
    assert first.result["name"] == aws.functions.get("Worker").spec.name
    assert first.result["pid"] == second.result["pid"]


def test_exception_fails_invocation_but_keeps_environment(
    aws: AwsEmulator,
) -> None:
    failed = aws.invoke("Worker", {"do": "raise"})
    assert failed.error
    assert (failed.error["errorType"], failed.error["errorMessage"]) == (
        "ValueError",
        "requested failure",
    )
    assert any(line.data and line.data["errorType"] == "ValueError" for line in failed.logs)
    assert not aws.invoke("Worker", {}).cold


def test_crash_returns_runtime_exit_error(aws: AwsEmulator) -> None:
    for action, cause in (("crash", "exit status 7"), ("segfault", "signal: SIGKILL")):
        invocation = aws.invoke("Worker", {"do": action})
        assert invocation.error
        assert invocation.error["errorType"] == "Runtime.ExitError"
        assert invocation.error["errorMessage"].endswith(cause)
        assert aws.invoke("Worker", {}).cold


def test_timeout_kills_environment(aws: AwsEmulator) -> None:
    listener = aws.functions.get("Listener")
    listener.recycle()
    invocation = aws.invoke("Listener", {"detail": {"do": "sleep", "seconds": 30}})
    assert invocation.error
    assert invocation.error["errorType"] == "Sandbox.Timedout"
    assert "Task timed out after 1.00 seconds" in invocation.error["errorMessage"]
    assert 1 <= invocation.seconds < 4  # Excludes the cold start, which is slow on a busy machine.
    assert not listener.environments()
    assert aws.invoke("Listener", {}).cold


def test_import_error_fails_every_invocation(aws: AwsEmulator, tmp_path: Path) -> None:
    (tmp_path / "handler.py").write_text("import no_such_module\n")
    function = _copy_worker(aws, code=tmp_path)
    for _ in range(2):
        invocation = function.invoke(b"{}")
        assert invocation.error
        assert invocation.error["errorType"] == "Runtime.ImportModuleError"
        assert "no_such_module" in invocation.error["errorMessage"]


def test_concurrent_invocations_use_separate_environments(aws: AwsEmulator, tmp_path: Path) -> None:
    # The invocations wait for a file, so that they overlap however slowly the environments start.
    function, release = _copy_worker(aws, timeout_seconds=60), tmp_path / "release"
    payload = json.dumps({"until_file": str(release)}).encode()
    with ThreadPoolExecutor(4) as pool:
        try:
            invocations = pool.map(function.invoke, [payload] * 4)
            eventually(lambda: len(function.environments()) == 4, seconds=30)
            release.touch()
            pids = {invocation.result["pid"] for invocation in invocations}
            assert len(pids) == 4
            assert function.invoke(b"{}").result["pid"] in pids
        finally:
            function.kill()


def test_invocations_beyond_environment_limit_wait(aws: AwsEmulator) -> None:
    results: list[Any] = []
    threads = [
        threading.Thread(target=lambda: results.append(aws.invoke("Worker", {"seconds": 2})))
        for _ in range(2 * MAX_ENVIRONMENTS)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(results) == len(threads), "no invocation is rejected"
    assert len({r.result["pid"] for r in results}) <= MAX_ENVIRONMENTS


def test_caller_does_not_wait_behind_queued_events(
    aws: AwsEmulator, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tools.lab.emulator.pool.MAX_ENVIRONMENTS", 1)
    function, release = _copy_worker(aws, timeout_seconds=120), tmp_path / "release"
    endless_event = json.dumps({"until_file": str(tmp_path / "never")}).encode()
    with ThreadPoolExecutor(22) as pool:
        try:
            pool.submit(function.invoke, json.dumps({"until_file": str(release)}).encode())
            eventually(function.environments, seconds=30)
            for _ in range(20):
                pool.submit(function.invoke, endless_event, is_async=True)
            caller = pool.submit(function.invoke, b"{}")
            eventually(lambda: function._waiting_callers, seconds=30)  # noqa: SLF001
            release.touch()
            assert caller.result(timeout=30).error is None
        finally:
            function.kill()


def test_new_event_does_not_wait_behind_the_backlog_of_a_stall(
    aws: AwsEmulator, tmp_path: Path
) -> None:
    function, release = _copy_worker(aws, timeout_seconds=120), tmp_path / "release"
    functions = Functions(aws.scheduler, (), put_metric=lambda *_, **__: None)
    functions.by_name["Worker"] = function
    functions.async_queue_stalled = True
    try:
        for _ in range(100):
            functions.invoke_async("Worker", json.dumps({"until_file": str(release)}).encode())
        # The scheduler starts its tasks in order, so all events have then met the stall.
        is_queued = threading.Event()
        aws.scheduler.run(1, is_queued.set)
        assert is_queued.wait(30)
        functions.async_queue_stalled = False
        eventually(function.environments, seconds=30)
        functions.invoke_async("Worker", b"{}")
        eventually(lambda: functions.invocations, seconds=30)
    finally:
        functions.kill()


def test_killed_idle_environment_is_replaced(aws: AwsEmulator) -> None:
    pid = aws.invoke("Worker", {}).result["pid"]
    os.kill(pid, signal.SIGKILL)
    eventually(lambda: not aws.functions.get("Worker").environments())
    assert aws.invoke("Worker", {}).cold


def test_invoke_api_returns_result_logs_and_errors(aws: AwsEmulator) -> None:
    client = aws.client("lambda")
    response = client.invoke(FunctionName="Listener", Payload=b"{}", LogType="Tail")
    assert json.loads(response["Payload"].read())["stage"] == "test"
    assert b"from the layer" in base64.b64decode(response["LogResult"])
    failed = client.invoke(FunctionName="Worker", Payload=b'{"do": "raise"}')
    assert failed["FunctionError"] == "Unhandled"
    assert json.loads(failed["Payload"].read())["errorType"] == "ValueError"
    name = aws.functions.get("Worker").spec.arn
    assert client.invoke(FunctionName=name, InvocationType="DryRun")["StatusCode"] == 204
    assert client.invoke(FunctionName=name, InvocationType="Event")["StatusCode"] == 202
    with pytest.raises(ClientError, match="ResourceNotFoundException"):
        client.invoke(FunctionName="missing")
    with pytest.raises(ClientError, match="not supported by the emulator"):
        client.list_functions()


def test_function_has_own_principal_and_inherits_no_variables(
    aws: AwsEmulator, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("STAGE", "the caller's")
    aws.functions.get("Listener").recycle()
    since = aws.journal.now()
    assert aws.invoke("Listener", {"id": "x"}).result["stage"] == "test"
    [call] = aws.journal.calls(since=since, principal="Listener")
    assert (call.service, call.operation, call.outcome) == ("dynamodb", "PutItem", "ok")


def _copy_worker(aws: AwsEmulator, **changes: Any) -> Function:
    """Return a copy of the Worker function with some settings changed."""
    spec = dataclasses.replace(
        aws.functions.get("Worker").spec, name="limited", arn="limited", **changes
    )
    return Function(spec, aws.variables(spec))
