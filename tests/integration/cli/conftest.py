"""The operator's command against the real control plane at the embedded AWS."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

import pytest
from eip_arbiter_cli.__main__ import main
from integration.conftest import (  # noqa: F401 - fixtures
    aws,
    cluster,
    invocations,
    local,
    local_parts,
    new_cluster,
    running,
)

from lab.embedded.cloud import EmbeddedAws

VARIABLES = ("AWS_PROFILE", "AWS_DEFAULT_REGION", "EIP_ARBITER_STACK", "EIP_ARBITER_CONFIG")


@dataclass(frozen=True)
class Ran:
    """What one run of the command left."""

    status: int
    out: str
    err: str

    @property
    def answer(self) -> Any:
        """What `--json` printed."""
        return json.loads(self.out)


Run = Callable[..., Ran]


@pytest.fixture
def shell(aws: EmbeddedAws, monkeypatch: pytest.MonkeyPatch, tmp_path: Any) -> pytest.MonkeyPatch:  # noqa: F811
    """An operator's shell, with credentials and a region."""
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
    """Runs `eip-arbiter` with these arguments."""

    def command(*arguments: str) -> Ran:
        shell.setattr("sys.argv", ["eip-arbiter", *arguments])
        capsys.readouterr()
        with pytest.raises(SystemExit) as ended:
            main()
        said = capsys.readouterr()
        return Ran(int(ended.value.code or 0), said.out, said.err)

    return command


def words(text: str) -> Sequence[str]:
    """A table's words, wherever it breaks its lines."""
    return text.split()
