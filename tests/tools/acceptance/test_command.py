"""The command line and the plan."""

from __future__ import annotations

import os
import subprocess
import sys
from unittest.mock import Mock, call

import pytest

from tests import ROOT
from tools.acceptance.__main__ import connect, main, parse_arguments
from tools.acceptance.checks import CHECKS
from tools.acceptance.plan import COST_ITEMS
from tools.acceptance.sam import Sam

CONFIRMED = ["--yes", "--account", "123456789012"]


@pytest.mark.parametrize("arguments", [[], ["--account", "123456789012", "--region", "eu-west-1"]])
def test_command_without_yes_prints_the_plan_and_does_not_call_aws(
    arguments: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    session = Mock()
    assert main(arguments, session) == 0
    assert session.mock_calls == []
    output = capsys.readouterr().out
    assert all(check.expectation in output for check in CHECKS)
    assert all(item.description in output for item in COST_ITEMS)
    for suffix in ("", "-bucket", "-fixtures", "-cluster"):
        assert f"Stack eip-acceptance{suffix}:" in output


def test_command_runs_without_pythonpath() -> None:
    environment = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"}
    command = [sys.executable, "-m", "tools.acceptance"]
    output = subprocess.check_output(command, cwd=ROOT, env=environment, timeout=60)
    assert b"Nothing was created" in output


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--yes"], "requires --account"),
        (["--yes", "--account", "my-account"], "12 digits"),
        (["--clean-up", "--yes"], "requires --account"),
        (["--name", "Not_a_Stack"], "must start with a letter"),
        (["--client-address", "my-laptop"], "invalid IPv4Address"),
    ],
)
def test_invalid_arguments_are_rejected(
    arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(arguments, Mock())
    assert message in capsys.readouterr().err


@pytest.mark.parametrize("mode", [[], ["--clean-up"]])
def test_credentials_of_another_account_are_rejected_before_any_other_call(
    mode: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    session = Mock()
    session.client().get_caller_identity.return_value = {"Account": "999999999999", "Arn": "arn"}
    assert main([*CONFIRMED, *mode], session) == 2
    assert "belong to account 999999999999" in capsys.readouterr().err
    assert session.client().mock_calls == [call.get_caller_identity()]


def test_options_reach_the_run_and_sam() -> None:
    session = Mock(region_name="eu-west-1")
    session.client().get_caller_identity.return_value = {"Account": "123456789012"}
    arguments = ["--permissions-boundary", "b", "--kms-key", "k", "--profile", "p"]
    run = connect(session, parse_arguments(arguments))
    assert (run.permissions_boundary, run.kms_key, run.sam) == ("b", "k", Sam("eu-west-1", "p"))


def test_missing_region_is_rejected(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(CONFIRMED, Mock(spec=[], region_name=None)) == 2
    assert "--region" in capsys.readouterr().err
