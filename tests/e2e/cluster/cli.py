"""The operator's command as a script types it, with `--json`, against the embedded AWS."""

from __future__ import annotations

import json
from typing import Any

from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.mailbox import run_cli_process


def run_cli_json(aws: AwsEmulator, *arguments: str) -> tuple[int, Any]:
    """Runs `eip-arbiter --json`, and gives its exit status and its answer."""
    done = run_cli_process(aws, "--json", *arguments)
    assert done.stdout, done.stderr
    return done.returncode, json.loads(done.stdout)
