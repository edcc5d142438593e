"""The operator's command as a script types it, with `--json`, against the embedded AWS."""

from __future__ import annotations

import json
from typing import Any

from lab.embedded.cloud import EmbeddedAws
from lab.mailbox import pasted


def typed(aws: EmbeddedAws, *arguments: str) -> tuple[int, Any]:
    """Runs `eip-arbiter --json`, and gives its exit status and its answer."""
    done = pasted(aws, "--json", *arguments)
    assert done.stdout, done.stderr
    return done.returncode, json.loads(done.stdout)
