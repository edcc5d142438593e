"""Lambda: real processes, and every way in which one can end."""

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
from tools.lab.emulator.pool import MOST_ENVIRONMENTS, Function

if TYPE_CHECKING:
    from pathlib import Path

    from tools.lab.emulator.cloud import AwsEmulator


@pytest.fixture(autouse=True)
def fresh(aws: AwsEmulator) -> None:
    aws.functions.get("Worker").recycle()


def test_the_first_invocation_is_cold_and_the_second_uses_the_same_environment(
    aws: AwsEmulator,
) -> None:
    first, second = aws.invoke("Worker", {"a": 1}), aws.invoke("Worker", {"a": 2})
    assert (first.cold, second.cold) == (True, False)
    assert first.init_seconds > 0
    assert first.result["event"] == {"a": 1}
    assert first.result["name"] == aws.functions.get("Worker").spec.name
    assert first.result["pid"] == second.result["pid"]


def test_an_exception_is_the_functions_error_and_the_environment_lives_on(
    aws: AwsEmulator,
) -> None:
    failed = aws.invoke("Worker", {"do": "raise"})
    assert failed.error
    assert (failed.error["errorType"], failed.error["errorMessage"]) == ("ValueError", "as asked")
    assert any(line.data and line.data["errorType"] == "ValueError" for line in failed.logs)
    assert not aws.invoke("Worker", {}).cold


def test_a_crash_is_told_as_lambda_tells_it(aws: AwsEmulator) -> None:
    for wish, how in (("crash", "exit status 7"), ("segfault", "signal: SIGKILL")):
        ended = aws.invoke("Worker", {"do": wish})
        assert ended.error
        assert ended.error["errorType"] == "Runtime.ExitError"
        assert ended.error["errorMessage"].endswith(how)
        assert aws.invoke("Worker", {}).cold


def test_the_functions_timeout_ends_its_process(aws: AwsEmulator) -> None:
    listener = aws.functions.get("Listener")
    listener.recycle()
    ended = aws.invoke("Listener", {"detail": {"do": "sleep", "seconds": 30}})
    assert ended.error
    assert ended.error["errorType"] == "Sandbox.Timedout"
    assert "Task timed out after 1.00 seconds" in ended.error["errorMessage"]
    assert 1 <= ended.seconds < 4  # Excludes the cold start, which is slow on a busy machine.
    assert not listener.environments()
    assert aws.invoke("Listener", {}).cold


def test_a_module_that_cannot_be_imported_is_an_error_of_the_invocation(
    aws: AwsEmulator, tmp_path: Path
) -> None:
    (tmp_path / "handler.py").write_text("import no_such_module\n")
    function = _function(aws, code=tmp_path)
    for _ in range(2):
        ended = function.invoke(b"{}")
        assert ended.error
        assert ended.error["errorType"] == "Runtime.ImportModuleError"
        assert "no_such_module" in ended.error["errorMessage"]


def test_four_at_once_run_in_four_environments(aws: AwsEmulator, tmp_path: Path) -> None:
    # The invocations wait for a file, so that they overlap however slowly the environments start.
    function, release = _function(aws, timeout_seconds=60), tmp_path / "release"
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


def test_more_than_this_machine_bears_wait_for_a_free_environment(aws: AwsEmulator) -> None:
    results: list[Any] = []
    threads = [
        threading.Thread(target=lambda: results.append(aws.invoke("Worker", {"seconds": 2})))
        for _ in range(2 * MOST_ENVIRONMENTS)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(results) == len(threads), "none is refused"
    assert len({r.result["pid"] for r in results}) <= MOST_ENVIRONMENTS


def test_reserved_concurrency_throttles(aws: AwsEmulator, monkeypatch: pytest.MonkeyPatch) -> None:
    limited = _function(aws, reserved_concurrency=0)
    monkeypatch.setitem(aws.functions.by_name, "limited", limited)
    with pytest.raises(ClientError, match="TooManyRequestsException"):
        aws.client("lambda").invoke(FunctionName="limited")


def test_an_environment_that_is_killed_while_idle_is_replaced(aws: AwsEmulator) -> None:
    pid = aws.invoke("Worker", {}).result["pid"]
    os.kill(pid, signal.SIGKILL)
    eventually(lambda: not aws.functions.get("Worker").environments())
    assert aws.invoke("Worker", {}).cold


def test_the_api_invokes_and_shows_the_log(aws: AwsEmulator) -> None:
    client = aws.client("lambda")
    answer = client.invoke(FunctionName="Listener", Payload=b"{}", LogType="Tail")
    assert json.loads(answer["Payload"].read())["stage"] == "test"
    assert b"from the layer" in base64.b64decode(answer["LogResult"])
    failed = client.invoke(FunctionName="Worker", Payload=b'{"do": "raise"}')
    assert failed["FunctionError"] == "Unhandled"
    assert json.loads(failed["Payload"].read())["errorType"] == "ValueError"
    name = aws.functions.get("Worker").spec.arn
    assert client.invoke(FunctionName=name, InvocationType="DryRun")["StatusCode"] == 204
    assert client.invoke(FunctionName=name, InvocationType="Event")["StatusCode"] == 202
    with pytest.raises(ClientError, match="ResourceNotFoundException"):
        client.invoke(FunctionName="nobody")
    with pytest.raises(ClientError, match="not supported by the embedded AWS"):
        client.list_functions()


def test_a_function_calls_aws_under_its_own_name_and_inherits_no_environment(
    aws: AwsEmulator, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("STAGE", "the caller's")
    aws.functions.get("Listener").recycle()
    since = aws.journal.now()
    assert aws.invoke("Listener", {"id": "x"}).result["stage"] == "test"
    [call] = aws.journal.calls(since=since, principal="Listener")
    assert (call.service, call.operation, call.outcome) == ("dynamodb", "PutItem", "ok")


def _function(aws: AwsEmulator, **changes: Any) -> Function:
    """Return a function like Worker, but for some changes."""
    spec = dataclasses.replace(
        aws.functions.get("Worker").spec, name="limited", arn="limited", **changes
    )
    return Function(spec, aws.variables(spec))
