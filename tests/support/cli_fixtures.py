"""Fixtures that run the CLI against the real control plane on the AWS emulator."""

from __future__ import annotations

import functools
import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest
from botocore.loaders import create_loader
from eip_arbiter_cli.__main__ import main

from tools.lab.emulator.cloud import AwsEmulator

VARIABLES = ("AWS_PROFILE", "AWS_DEFAULT_REGION", "EIP_ARBITER_STACK", "EIP_ARBITER_CONFIG")
LOADER = functools.cache(create_loader)
"""A cached loader, so that botocore does not reload its service models for each CLI run."""


@dataclass(frozen=True)
class CliResult:
    """The result of one CLI run.

    Attributes:
        status: The exit code.
        out: The standard output.
        err: The standard error.
    """

    status: int
    out: str
    err: str

    @property
    def response(self) -> Any:
        """The parsed output of a run with `--json`."""
        return json.loads(self.out)


Run = Callable[..., CliResult]


@pytest.fixture
def shell(aws: AwsEmulator, monkeypatch: pytest.MonkeyPatch, tmp_path: Any) -> pytest.MonkeyPatch:
    """Set up an operator's environment, with AWS credentials and a region."""
    for name in VARIABLES:
        monkeypatch.delenv(name, raising=False)
    key, secret = aws.credentials("operator")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_ENDPOINT_URL", aws.endpoint_url)
    monkeypatch.setenv("AWS_REGION", aws.region)
    monkeypatch.setenv("AWS_DEFAULT_REGION", aws.region)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", key)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", secret)
    return monkeypatch


@pytest.fixture
def run(shell: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Run:
    """Return a function that runs `eip-arbiter` with the given arguments."""
    shell.setattr("botocore.session.create_loader", LOADER)

    def command(*arguments: str) -> CliResult:
        shell.setattr("sys.argv", ["eip-arbiter", *arguments])
        capsys.readouterr()
        with pytest.raises(SystemExit) as exit_info:
            main()
        captured = capsys.readouterr()
        return CliResult(int(exit_info.value.code or 0), captured.out, captured.err)

    return command
