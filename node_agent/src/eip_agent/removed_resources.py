"""Remembers the resources whose IPs `eip-arbiter remove-ip` has removed.

The arbiter's state lists them, so the removal needs no change of the settings. This copy is for the
next start of the daemon, and for commands that must work while the arbiter is down.
"""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Sequence

from eip_contract.validation import PARSE_ERRORS

from eip_agent.config import Settings

_FILE_NAME = "removed.json"


def load(settings: Settings) -> list[str]:
    """Return the saved names. There are none if they were saved for another cluster or stack."""
    path = os.path.join(settings.state_dir, _FILE_NAME)
    with contextlib.suppress(OSError, *PARSE_ERRORS), open(path, "rb") as file:
        document = json.load(file)
        if document["owner"] == [settings.cluster_id, settings.table]:
            return list(document["resources"])
    return []


def save(settings: Settings, names: Sequence[str]) -> None:
    """Save the names if they have changed. After an error, the next call tries again."""
    if list(names) == load(settings):
        return
    path = os.path.join(settings.state_dir, _FILE_NAME)
    with contextlib.suppress(OSError):
        os.makedirs(settings.state_dir, mode=0o700, exist_ok=True)
        with open(f"{path}.new", "w", encoding="ascii") as file:
            json.dump({"owner": [settings.cluster_id, settings.table], "resources": names}, file)
        os.replace(f"{path}.new", path)


def exclude(settings: Settings) -> Settings:
    """Return the settings with only the resources that the daemon follows."""
    return settings.without_resources(load(settings))
