"""What `test_deploy.py` shares with other tests."""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.deploy.emulator import (
    Emulator,
)

NAME = "eip-arbiter"


def check(result: subprocess.CompletedProcess[str]) -> str:
    """Assert that a script succeeded, and return its output."""
    assert result.returncode == 0, result.stdout
    return result.stdout


def replace_text(path: Path, old: str, new: str) -> None:
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new, 1))


@contextlib.contextmanager
def edit_temporarily(path: Path, old: str, new: str) -> Iterator[None]:
    before = path.read_text()
    replace_text(path, old, new)
    try:
        yield
    finally:
        path.write_text(before)


def call_api(aws: Emulator, stack: str, **request: Any) -> dict[str, Any]:
    """Invoke the stack's API function and return its response."""
    response = aws.client("lambda").invoke(
        FunctionName=aws.get_outputs(stack)["ApiFunction"], Payload=json.dumps(request).encode()
    )
    decoded = json.loads(response["Payload"].read())
    assert "FunctionError" not in response, decoded
    assert isinstance(decoded, dict)
    return decoded
