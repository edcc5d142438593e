"""Deployment of the arbiter with the SAM CLI."""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from tools.acceptance.errors import AcceptanceError, CheckFailedError
from tools.acceptance.stacks import RUN_TAG

ROOT = Path(__file__).parents[2]
_SAM = ROOT / ".venv-sam/bin/sam"
_TIMEOUT_SECONDS = 1200
_ERROR_LINES = 5


@dataclass(frozen=True)
class Sam:
    """Runs the SAM CLI.

    Attributes:
        region: The AWS region.
        profile: The AWS profile, or None for the default credentials.
        project: The folder that contains template.yaml.
    """

    region: str
    profile: str | None = None
    project: Path = ROOT

    def deploy(self, name: str, bucket: str, parameters: Mapping[str, str]) -> None:
        """Run `sam build` and `sam deploy`. `name` is the name of both the stack and the run.

        Raises:
            CheckFailedError: The deployment failed.
            AcceptanceError: The build failed.
        """
        if error := self._run("build"):
            raise AcceptanceError(f"sam build failed: {error}")
        options = [
            "--template-file=template.yaml",
            f"--stack-name={name}",
            f"--s3-bucket={bucket}",
            f"--region={self.region}",
            f"--tags={RUN_TAG}={name}",
            "--capabilities=CAPABILITY_IAM",
            *([f"--profile={self.profile}"] if self.profile else []),
        ]
        overrides = [f"{key}={value}" for key, value in parameters.items() if value]
        if error := self._run("deploy", *options, "--parameter-overrides", *overrides):
            raise CheckFailedError(f"sam deploy failed: {error}")

    def _run(self, *arguments: str) -> str:
        """Run a SAM command. Return the end of its output if it fails, and otherwise ""."""
        # Ignore the project's samconfig.toml. `sam deploy --guided` saves a profile there, which
        # could belong to another account than the one that the user has confirmed.
        with tempfile.NamedTemporaryFile("w", suffix=".toml") as config:
            config.write("version = 0.1\n")
            config.flush()
            process = subprocess.run(
                [_SAM, *arguments, f"--config-file={config.name}"],
                cwd=self.project,
                env={**os.environ, "SAM_CLI_TELEMETRY": "0"},
                capture_output=True,
                text=True,
                check=False,
                timeout=_TIMEOUT_SECONDS,
            )
        if process.returncode == 0:
            return ""
        lines = (process.stderr or process.stdout).strip().splitlines()
        return " ".join(lines[-_ERROR_LINES:]) or f"exit status {process.returncode}"
