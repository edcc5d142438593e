"""Tests the CLI and `make acceptance` with botocore's real credential providers."""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from eip_arbiter_cli.client.control_plane import ControlPlane
from eip_arbiter_cli.client.errors import CommandError, ExitCode

from tests.support.aws_profiles import serve_profiles
from tests.support.cli_fixtures import Run
from tools.acceptance.__main__ import main as run_acceptance
from tools.lab.emulator.cloud import AwsEmulator


@pytest.fixture(autouse=True)
def _profiles(aws: AwsEmulator, shell: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[None]:
    with serve_profiles(tmp_path, aws.endpoint_url) as environment:
        for name, value in environment.items():
            shell.setenv(name, value)
        shell.setenv("AWS_CONFIG_FILE", str(tmp_path / ".aws/config"))
        # botocore expands these paths when it is imported.
        for provider in ("credentials.SSOProvider", "tokens.SSOTokenProvider"):
            shell.setattr(
                f"botocore.{provider}._SSO_TOKEN_CACHE_DIR", str(tmp_path / ".aws/sso/cache")
            )
        yield


@pytest.mark.slow_after_first
@pytest.mark.parametrize("prefix", ["", "chain-"])
@pytest.mark.parametrize(
    "source", ["login-valid", "login-renewable", "sso-valid", "legacy-sso-valid", "process-valid"]
)
def test_valid_credentials_work(
    run: Run, capsys: pytest.CaptureFixture[str], prefix: str, source: str
) -> None:
    result = run("list", "--json", "--profile", prefix + source)
    assert (result.err, result.response["outcome"]) == ("", "ok")
    assert run_acceptance(["--yes", "--account", "9" * 12, "--profile", prefix + source]) == 2
    assert "Your credentials belong to account 123456789012" in capsys.readouterr().err


@pytest.mark.parametrize("prefix", [pytest.param("", marks=pytest.mark.slow), "chain-"])
@pytest.mark.parametrize(
    ("source", "command"),
    [
        *((name, f"aws login --profile {name}") for name in ("login-expired", "login-missing")),
        *(
            (name, f"aws sso login --profile {name}")
            for name in ("sso-expired", "sso-revoked", "sso-missing", "legacy-sso-expired")
        ),
        ("process-expired", "cat "),
        ("process-missing", "cat "),
        ("process-garbage", "echo hello"),
        ("process-uninstalled", "no-such-tool"),
        ("denied", "aws sts get-caller-identity"),
        ("loop", "aws sts get-caller-identity"),
    ],
)
def test_error_names_the_command_for_the_source_profile(
    run: Run, capsys: pytest.CaptureFixture[str], prefix: str, source: str, command: str
) -> None:
    profile = prefix + source
    result = run("silence", "web", "--profile", profile)
    assert result.status == ExitCode.UNREACHABLE
    assert run_acceptance(["--clean-up", "--profile", profile]) == 2
    for message in (result.err, capsys.readouterr().err):
        assert f"Cannot get AWS credentials from profile {profile}: " in message
        assert f"Run: {command}" in message
        assert "move the floating IP manually" not in message


def test_rejected_credentials_are_traced_to_their_source(
    run: Run, aws: AwsEmulator, shell: pytest.MonkeyPatch
) -> None:
    aws.faults.set("error", service="lambda", code="ExpiredTokenException", status=403)
    shell.setenv("AWS_PROFILE", "login-valid")
    assert "Run: unset AWS_ACCESS_KEY_ID" in run("list").err
    shell.delenv("AWS_ACCESS_KEY_ID")
    assert run("list").err.endswith("Run: aws login --profile login-valid\n")
    shell.setenv("AWS_PROFILE", "role-keys-expired")
    assert run("list").err.endswith("Run: aws configure --profile keys-expired\n")


@pytest.mark.slow
def test_expiry_during_a_command_is_not_reported_as_an_unknown_outcome(tmp_path: Path) -> None:
    file = tmp_path / ".aws/valid.json"
    soon = (datetime.now(UTC) + timedelta(minutes=9)).isoformat()
    file.write_text(json.dumps(json.loads(file.read_text()) | {"Expiration": soon}))
    control_plane = ControlPlane(profile="process-valid")
    control_plane.send("list")
    file.unlink()
    with pytest.raises(CommandError, match="Cannot get AWS credentials") as error:
        control_plane.send("silence", cluster="web", minutes=1)
    assert error.value.exit_code == ExitCode.UNREACHABLE


def test_unreachable_sts_is_not_blamed_on_credentials(run: Run, shell: pytest.MonkeyPatch) -> None:
    shell.setenv("AWS_ENDPOINT_URL_STS", "http://127.0.0.1:9")
    shell.setenv("AWS_MAX_ATTEMPTS", "1")
    assert "Cannot connect to AWS" in run("list", "--profile", "role-sso-valid").err


def test_unknown_profile_and_invalid_file_are_usage_errors(run: Run, tmp_path: Path) -> None:
    assert "Run: aws configure list-profiles" in run("list", "--profile", "typo").err
    (tmp_path / ".aws/config").write_text("[broken")
    assert run("list").status == ExitCode.USAGE
