"""Keeps what the fallback needs on disk, so that it works after a reboot during an outage."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from dataclasses import asdict
from typing import Any, Protocol

from eip_contract.state import AddressStatus, ClusterStatus, NodeStatus, read_floating_ip
from eip_contract.validation import PARSE_ERRORS

from eip_agent.config import Settings
from eip_agent.snapshot import SavedState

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
            return _decode(document) if document["owner"] == self._owner else SavedState()
        except (OSError, *PARSE_ERRORS):
            return SavedState()

    def save(self, state: SavedState) -> None:
        """Replace the saved state atomically, or raise `OSError`."""
        os.makedirs(self._directory, mode=0o700, exist_ok=True)
        with open(f"{self._path}.new", "w", encoding="ascii") as file:
            json.dump({"owner": self._owner, **_encode(state)}, file)
            file.flush()
            os.fsync(file.fileno())
        os.replace(f"{self._path}.new", self._path)
        # The node must still have the new file after a power loss.
        directory = os.open(self._directory, os.O_RDONLY)
        try:
            os.fsync(directory)
        finally:
            os.close(directory)


def _encode(state: SavedState) -> dict[str, Any]:
    return {
        "addresses": {name: asdict(address) for name, address in state.status.addresses.items()},
        "nodes": {instance_id: node._asdict() for instance_id, node in state.status.nodes.items()},
        "members": state.status.members,
        "moves": state.moves,
    }


def _decode(document: Mapping[str, Any]) -> SavedState:
    addresses = {name: _decode_address(fields) for name, fields in document["addresses"].items()}
    nodes = {instance_id: _decode_node(fields) for instance_id, fields in document["nodes"].items()}
    status = ClusterStatus(0, addresses, nodes, members=tuple(document["members"]))
    return SavedState(status, {name: int(at_ms) for name, at_ms in document["moves"].items()})


def _decode_address(fields: Mapping[str, Any]) -> AddressStatus:
    values: dict[str, Any] = {**fields, "floating_ip": read_floating_ip(fields["floating_ip"])}
    return AddressStatus(**values)


def _decode_node(fields: Mapping[str, Any]) -> NodeStatus:
    values: dict[str, Any] = {
        name: tuple(value) if isinstance(value, list) else value for name, value in fields.items()
    }
    return NodeStatus(**values)
