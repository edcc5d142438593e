"""Which resources the agent follows after `eip-arbiter remove-ip` or `join --resource`.

The arbiter's state lists those edits, so they need no change of the settings. The saved copy is for
the next start of the daemon, and for commands that must work while the arbiter is down.
"""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from eip_contract.state import ClusterState
from eip_contract.validation import PARSE_ERRORS

from eip_agent.config import Settings

_FILE_NAME = "removed.json"


@dataclass(frozen=True)
class Edits:
    """How the followed resources differ from the settings.

    Attributes:
        removed: The resources whose IPs an operator has removed.
        renamed: The resource that an IP follows now, by each resource that it has followed before.
    """

    removed: tuple[str, ...] = ()
    renamed: Mapping[str, str] = field(default_factory=dict)

    def update(self, state: ClusterState) -> Edits:
        """Return the edits after a read of the arbiter's state.

        A table that was emptied has forgotten the old names, so those stay until they are reused.
        """
        newer = state.renamed_resources
        kept = {
            old: newer.get(x, x) for old, x in self.renamed.items() if old not in state.addresses
        }
        return Edits(tuple(sorted(state.removed_resources)), {**kept, **newer})

    def apply(self, settings: Settings) -> Settings:
        """Return the settings with the new names, and without the removed ones if any remain."""
        current = tuple(dict.fromkeys(self.renamed.get(name, name) for name in settings.resources))
        remaining = tuple(name for name in current if name not in self.removed)
        return replace(settings, resources=remaining or current)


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
