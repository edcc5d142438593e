"""Saves the `Edits` of the followed resources.

The copy is for the next start of the daemon, and for commands that must work while the arbiter is
down.
"""

from __future__ import annotations

import contextlib
import json
import os

from eip_contract.validation import PARSE_ERRORS

from eip_agent.config import Settings
from eip_agent.rules.followed import Edits

_FILE_NAME = "removed.json"


def load(settings: Settings) -> Edits:
    """Return the saved edits. There are none if they were saved for another cluster or stack."""
    path = os.path.join(settings.state_dir, _FILE_NAME)
    with contextlib.suppress(OSError, *PARSE_ERRORS), open(path, "rb") as file:
        document = json.load(file)
        if document["owner"] == [settings.cluster_id, settings.table]:
            return Edits(tuple(document["resources"]), dict(document.get("renamed", {})))
    return Edits()


def save(settings: Settings, edits: Edits) -> None:
    """Save the edits if they have changed. After an error, the next call tries again."""
    if edits == load(settings):
        return
    path, owner = (
        os.path.join(settings.state_dir, _FILE_NAME),
        [settings.cluster_id, settings.table],
    )
    with contextlib.suppress(OSError):
        os.makedirs(settings.state_dir, mode=0o700, exist_ok=True)
        with open(f"{path}.new", "w", encoding="ascii") as file:
            json.dump({"owner": owner, "resources": edits.removed, "renamed": edits.renamed}, file)
            file.flush()
            os.fsync(file.fileno())
        os.replace(f"{path}.new", path)


def apply_saved(settings: Settings) -> Settings:
    """Return the settings with the resources that the daemon follows."""
    return load(settings).apply(settings)
