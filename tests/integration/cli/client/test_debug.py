"""`--debug` logs to stderr, leaves stdout unchanged, and never prints secrets."""

from __future__ import annotations

import logging
import os
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest
from botocore.client import BaseClient
from botocore.exceptions import ClientError
from eip_arbiter_cli.client.debug_log import logger
from eip_arbiter_cli.client.errors import ExitCode

from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster

TOKEN = "example-session-token"


@pytest.fixture(autouse=True)
def reset_logger() -> Iterator[None]:
    """Disable the debug log after each test, because the CLI runs in the test process."""
    yield
    logger.handlers = []
    logger.setLevel(logging.NOTSET)


@pytest.mark.slow
@pytest.mark.parametrize(
    "template", ["--debug history {}", "history {} --debug", "--debug history {} --debug"]
)
def test_debug_logs_each_call_once_and_leaves_stdout_unchanged(
    run: Run, cluster: Cluster, template: str
) -> None:
    cluster.settle_on_n1()
    plain = run("history", cluster.id, "--json")
    result = run(*template.format(cluster.id).split(), "--json")
    assert (result.status, result.out, plain.err) == (ExitCode.OK, plain.out, "")
    for expected in (
        "AWS request operation=cloudformation.DescribeStacks\n",
        "AWS response operation=lambda.Invoke status=200 ",
        'payload={"action": "history", ',
        "API response body={",
    ):
        assert result.err.count(expected) == 1, result.err


@pytest.mark.slow
def test_error_has_traceback_only_with_debug(run: Run) -> None:
    plain = run("status", "missing", "--json")
    result = run("status", "missing", "--json", "--debug")
    assert (result.status, result.out) == (ExitCode.REFUSED, plain.out)
    assert "Traceback" not in plain.err
    assert "Traceback" in result.err
    assert result.err.endswith(plain.err)


def test_debug_log_of_join_has_no_credentials_or_presigned_url(
    run: Run, cluster: Cluster, shell: pytest.MonkeyPatch
) -> None:
    scripts: list[str] = []

    def record_script(script: str) -> subprocess.CompletedProcess[str]:
        scripts.append(script)
        return subprocess.CompletedProcess(script, 0, "", "")

    shell.setenv("AWS_SESSION_TOKEN", TOKEN)
    shell.setattr("eip_arbiter_cli.provision.installer.POLL_INTERVAL_SECONDS", 0.01)
    shell.setattr("eip_arbiter_cli.provision.waiting.wait", lambda *_: None)  # No agent reports.
    shell.setitem(cluster.aws.ssm.shells, cluster.instance("n1"), record_script)
    cluster.world.make_unmanaged(f"role-of-{cluster.id}")
    arguments = ["--address", cluster.public_ip, "--node", cluster.instance("n1")]
    result = run("join", cluster.id, *arguments, "--yes", "--debug")
    assert result.status == ExitCode.OK, result.err
    assert TOKEN in scripts[0]
    assert "operation=ssm.SendCommand" in result.err
    keys = os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]
    for secret in (*keys, TOKEN, "X-Amz-"):
        assert secret not in result.err


@pytest.mark.parametrize(
    "quoted",
    [
        f"x-amz-security-token:{TOKEN}",
        f"https://bucket.example/key?X-Amz-Signature=0f&X-Amz-Security-Token={TOKEN}",
    ],
)
def test_secret_quoted_in_aws_error_is_redacted(
    run: Run, shell: pytest.MonkeyPatch, quoted: str
) -> None:
    def fail(_client: BaseClient, operation: str, _params: Any) -> None:
        raise ClientError({"Error": {"Code": "Invalid", "Message": f"Bad {quoted}"}}, operation)

    shell.setattr(BaseClient, "_make_api_call", fail)
    result = run("list", "--debug", "--json")
    assert "operation: Bad [redacted]\n" in result.err
    assert TOKEN not in result.out + result.err


def test_completion_suggests_clusters_and_logs_nothing_with_debug(
    run: Run, cluster: Cluster, shell: pytest.MonkeyPatch
) -> None:
    cluster.settle_on_n1()
    cluster.aws.invoke("Reconciler", {})
    shell.setenv("_EIP_ARBITER_COMPLETE", "bash_complete")
    shell.setenv("COMP_WORDS", "eip-arbiter --debug status web")
    shell.setenv("COMP_CWORD", "3")
    result = run()
    assert f"plain,{cluster.id}" in result.out.split()
    assert result.err == ""
