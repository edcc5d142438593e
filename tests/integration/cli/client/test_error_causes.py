"""An error names its cause. Only an outage leads to the advice to move an IP manually."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest
from eip_arbiter_cli.client.errors import ExitCode

from tests.support.cli.onboarding import fake_installer, join_args, web
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tools.lab.emulator.cloud import AwsEmulator

pytestmark = pytest.mark.slow

__all__ = ["fake_installer", "web"]

VARIABLES = {"region": "AWS_REGION", "stack": "EIP_ARBITER_STACK", "profile": "AWS_PROFILE"}


@pytest.mark.parametrize("source", ["option", "variable", "file"])
@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("region", '"eu-central-1"'),
        ("region", "eu-central-1a"),
        ("region", "Frankfurt"),
        ("stack", '"eip-arbiter"'),
        ("profile", '"default"'),
    ],
)
def test_malformed_setting_is_a_usage_error(
    run: Run, shell: pytest.MonkeyPatch, tmp_path: Path, *, source: str, name: str, value: str
) -> None:
    if source == "variable":
        shell.setenv(VARIABLES[name], value)
    if source == "file":
        (tmp_path / "config").write_text(f"[eip-arbiter]\n{name} = {value}\n")
        shell.setenv("EIP_ARBITER_CONFIG", str(tmp_path / "config"))
        overrides = {
            "region": ["AWS_REGION", "AWS_DEFAULT_REGION"],
            "profile": ["AWS_ACCESS_KEY_ID"],
        }
        for variable in overrides.get(name, ()):
            shell.delenv(variable)
    result = run("list", *([f"--{name}={value}"] if source == "option" else []))
    cause = f"profile ({value}) could not" if name == "profile" else f"{value!r}: expected"
    if source == "file" and value.startswith('"'):
        cause = f"{name}: remove the quotes"
    assert (result.status, cause in result.err) == (ExitCode.USAGE, True), result.err
    assert "manually" not in result.err


def test_region_and_stack_may_have_whitespace(run: Run, shell: pytest.MonkeyPatch) -> None:
    assert run("dashboard", "--region= EU-Central-1", "--stack=eip-arbiter ").status == ExitCode.OK
    shell.setenv("AWS_REGION", "eu-central-1\r")
    shell.setenv("EIP_ARBITER_STACK", "eip-arbiter\r")
    assert run("dashboard").status == ExitCode.OK


@pytest.mark.parametrize(("region", "status"), [("eu-centrl-1", 2), ("eu-central-1", 5)])
def test_failed_connection_is_an_outage_only_in_a_known_region(
    run: Run, shell: pytest.MonkeyPatch, region: str, status: int
) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        shell.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{closed.getsockname()[1]}")
        result = run("list", "--region", region)
    assert (result.status, "manually" in result.err) == (status, status == 5), result.err


@pytest.mark.parametrize(
    ("code", "http_status", "expected"),
    [
        ("TagLimitExceeded", 400, ExitCode.PROBLEMS),
        ("RequestLimitExceeded", 400, ExitCode.UNREACHABLE),
        ("InternalError", 500, ExitCode.UNREACHABLE),
    ],
)
def test_definite_error_of_aws_is_not_an_outage(
    run: Run, web: Cluster, code: str, http_status: int, expected: ExitCode
) -> None:
    web.aws.faults.set("error", operation="CreateTags", code=code, status=http_status)
    result = run(*join_args(web))
    assert (result.status, code in result.response["message"]) == (expected, True)


def test_denied_default_stack_leads_to_the_option_that_works(
    run: Run, aws: AwsEmulator, shell: pytest.MonkeyPatch
) -> None:
    """The stack's policies deny DescribeStacks for any other name."""
    shell.setattr("eip_arbiter_cli.client.control_plane.DEFAULT_STACK", "another")
    fault = aws.faults.set("error", operation="DescribeStacks", code="AccessDenied", status=403)
    result = run("list")
    assert result.status == ExitCode.UNREACHABLE
    assert "is another in eu-central-1, pass --stack" in result.err
    fault.clear()
    since = aws.journal.now()
    assert run("dashboard", "--stack=eip-arbiter").status == ExitCode.OK
    assert len(aws.journal.calls(since=since, principal="operator")) == 1, "there is no search"
