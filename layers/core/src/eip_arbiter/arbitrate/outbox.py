"""Lines of history that were committed with their step and wait in the state until they are told.

A table that does not take one costs nothing but time: whoever handles the cluster later tells it.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, replace

from eip_arbiter.decision.snapshot import ClusterState, HistoryEntry
from eip_arbiter.ports import Store, StoreError, Telemetry


@dataclass(frozen=True)
class Outbox:
    """Tells waiting lines; no method raises for a table that does not answer."""

    store: Store
    telemetry: Telemetry

    def flush(self, snapshot: ClusterState, lines: Collection[HistoryEntry]) -> ClusterState:
        """Puts waiting lines into the history; returns the snapshot without them."""
        return self.remove(snapshot, self.write_history(lines))

    def write_history(self, lines: Collection[HistoryEntry]) -> tuple[int, ...]:
        """The versions of those lines that are in the history now; the others go on waiting."""
        told: list[int] = []
        try:
            for line in lines:
                self.store.append_history(line)
                told.append(line.version)
        except StoreError as error:
            self.telemetry.failed(f"a line of history waits: {error}")
        return tuple(told)

    def remove(self, snapshot: ClusterState, told: Collection[int]) -> ClusterState:
        """Ends the waiting of lines that were told."""
        if not told:
            return snapshot
        try:
            self.store.remove_from_outbox(snapshot.cluster_id, told)
        except StoreError as error:
            self.telemetry.failed(f"a line of history will be told again: {error}")
        left = tuple(line for line in snapshot.outbox if line.version not in told)
        return replace(snapshot, outbox=left)
