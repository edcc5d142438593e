"""Tests MFA with the CLI and `make acceptance` in real processes."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests import ROOT
from tests.deploy.emulator import REGION, SAM, Emulator, start_ministack
from tests.support.aws_profiles import ACCOUNT, MFA_CODE, serve_profiles
from tools.lab import CLI_PATHS

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(400)]

PROMPT = "Enter MFA code"
Run = Callable[..., str]


@pytest.fixture(scope="module")
def aws(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Emulator]:
    with start_ministack(tmp_path_factory.mktemp("emulator")) as server:
        yield server


@pytest.fixture
def run(aws: Emulator, tmp_path: Path) -> Iterator[Run]:
    """Return a function that runs a module with a profile, and returns all of its output."""
    with serve_profiles(tmp_path, aws.url) as environment:

        def run_module(profile: str, module: str, *arguments: str, code: str = MFA_CODE) -> str:
            is_tool = module.startswith("tools.")
            python = SAM.with_name("python") if is_tool else sys.executable
            output = subprocess.run(
                [python, "-m", module, *arguments, "--profile", profile, "--region", REGION],
                cwd=ROOT,
                env=environment if is_tool else {**environment, "PYTHONPATH": ":".join(CLI_PATHS)},
                input=code,
                start_new_session=True,  # Without a terminal, the MFA prompt reads stdin.
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                check=False,
                timeout=300,
            ).stdout
            assert "Traceback" not in output, output
            return output

        yield run_module


def test_cli_asks_for_one_mfa_code_per_session(run: Run) -> None:
    command = ("role-mfa", "eip_arbiter_cli", "list", "--stack", "other")
    assert "enter a new MFA code" in run(*command, code="")
    for prompts in (1, 0):
        output = run(*command)
        assert (output.count(PROMPT), "Stack other does not exist" in output) == (prompts, True)
    assert "enter a new MFA code" in run("long-mfa", *command[1:]), "the code was already used"


@pytest.mark.parametrize(
    ("profile", "expected"),
    [
        ("role-mfa", "Run: aws configure set duration_seconds 7200 --profile mfa"),
        ("role-long-mfa", "already exist: stack existing"),  # The next check stops the run.
    ],
)
def test_acceptance_requires_an_mfa_session_that_outlasts_the_cleanup(
    run: Run, aws: Emulator, profile: str, expected: str
) -> None:
    name = f"existing-{profile}"
    template = (ROOT / "tools/acceptance/bucket.yaml").read_text()
    aws.client("cloudformation").create_stack(StackName=name, TemplateBody=template)
    options = ["--yes", "--account", ACCOUNT, "--name", name, "--client-address", "192.0.2.1"]
    output = run(profile, "tools.acceptance", *options)
    assert (output.count(PROMPT), expected in output) == (1, True), output
