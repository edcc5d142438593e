"""Keeps what the fallback needs on disk, so that it works after a reboot during an outage."""

from __future__ import annotations

import json
import os
from typing import Protocol

from eip_contract.records import from_map, to_map
from eip_contract.validation import PARSE_ERRORS

from eip_agent.config import Settings
from eip_agent.rules.snapshot import SavedState

_FILE_NAME = "fallback.json"


class Storage(Protocol):
    """This instance's saved state. Use it from one thread."""

    def load(self) -> SavedState:
        """Return the saved state. It is empty if it is unreadable or another instance saved it."""

    def save(self, state: SavedState) -> None:
        """Replace the saved state atomically, or raise `OSError`."""


class FileStorage:
    """The `Storage` in `state_dir`."""

    def __init__(self, settings: Settings, instance_id: str) -> None:
        self._directory = settings.state_dir
        self._path = os.path.join(settings.state_dir, _FILE_NAME)
        # An instance that was launched from this node's image has the same file.
        self._owner = [instance_id, settings.cluster_id, settings.table]

    def load(self) -> SavedState:
        """Return the saved state. It is empty if it is unreadable or another instance saved it."""
        try:
            with open(self._path, "rb") as file:
                document = json.load(file)
            return (
                from_map(SavedState, document) if document["owner"] == self._owner else SavedState()
            )
        except (OSError, *PARSE_ERRORS):
            return SavedState()

    def save(self, state: SavedState) -> None:
        """Replace the saved state atomically, or raise `OSError`."""
        os.makedirs(self._directory, mode=0o700, exist_ok=True)
        with open(f"{self._path}.new", "w", encoding="ascii") as file:
            json.dump({"owner": self._owner, **to_map(state)}, file)
            file.flush()
            os.fsync(file.fileno())
        os.replace(f"{self._path}.new", self._path)
        # The node must still have the new file after a power loss.
        directory = os.open(self._directory, os.O_RDONLY)
        try:
            os.fsync(directory)
        finally:
            os.close(directory)
