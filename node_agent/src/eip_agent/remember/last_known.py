"""The last state that the control plane told, kept on disk.

While nobody answers for the control plane, a person finds the ids there that EC2 wants, and an
agent that was started anew knows which address may come to this node.
"""

from __future__ import annotations

import os
from dataclasses import dataclass
from typing import Callable

from eip_contract.state import ClusterStatus, read_status
from eip_contract.validation import PARSE_ERRORS

from eip_agent.remember.board import StateStore
from eip_agent.remember.memory import REAL_FILES, Files
from eip_agent.remember.sight import NEVER
from eip_agent.settings import Settings

_CACHE_POLL_SECONDS, _KEEP_SECONDS = 5.0, 60.0


@dataclass(frozen=True)
class CachedStatus:
    """What was known, by which instance, and when it was read, in seconds since the epoch."""

    status: ClusterStatus
    instance_id: str
    region: str
    read_at: int


def get_cache_path(state_dir: str) -> str:
    """Where it is kept."""
    return os.path.join(state_dir, "last-known.json")


def read_cached_status(
    path: str, cluster_id: str, files: Files = REAL_FILES
) -> CachedStatus | None:
    """What was kept of this cluster; None where there is nothing that can be read."""
    raw = files.read_json(path)
    try:
        if raw["cluster_id"] != cluster_id:
            return None
        status = read_status(raw["item"])
        return CachedStatus(
            status, str(raw["instance_id"]), str(raw["region"]), int(raw["read_at"])
        )
    except PARSE_ERRORS:
        return None


class StatusCache:
    """Writes the state when it tells something new, and each minute how recent it is."""

    def __init__(
        self, store: StateStore, settings: Settings, now_ms: Callable[[], int], files: Files
    ) -> None:
        self._store, self._settings, self._now_ms = store, settings, now_ms
        self._files, self._path = files, get_cache_path(settings.state_dir)
        self._kept: object = None
        self._kept_at = NEVER

    def recall(self) -> None:
        """Puts on the board what an earlier agent of this instance knew, as an old reading."""
        known = read_cached_status(self._path, self._settings.cluster_id, self._files)
        if known is not None and known.instance_id == self._store.peek().instance_id:
            self._store.update(status=known.status)

    def step(self) -> float:
        """Keeps what is new; returns the seconds until the next look."""
        snapshot = self._store.snapshot()
        if snapshot.status is None or snapshot.status_at == NEVER:
            return _CACHE_POLL_SECONDS
        nodes = {
            i: (n.name, n.interface_id, n.private_ips) for i, n in snapshot.status.nodes.items()
        }
        told = snapshot.status.addresses, nodes
        if told == self._kept and snapshot.status_at - self._kept_at < _KEEP_SECONDS:
            return _CACHE_POLL_SECONDS
        raw = {
            "cluster_id": self._settings.cluster_id,
            "region": self._settings.region,
            "instance_id": snapshot.instance_id,
            "read_at": int(self._now_ms() / 1000 - (snapshot.now - snapshot.status_at)),
            "item": snapshot.status.item,
        }
        try:
            self._files.write_json(self._path, raw)
        except OSError as error:
            self._store.cache_writes.record_failure("disk", error.strerror or str(error))
        else:
            self._store.cache_writes.record_success()
            self._kept, self._kept_at = told, snapshot.status_at
        return _CACHE_POLL_SECONDS
