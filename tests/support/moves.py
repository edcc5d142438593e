"""What tests of moves ask and do: where an address went, and waiting for a deadline."""

from __future__ import annotations

from typing import Any

from eip_arbiter.ports import Committed, Store

from support.cluster_driver import Cluster
from support.local_arbiter import Local

ASSOCIATE = "AssociateAddress"


def changes_of_place(cluster: Cluster, since: float) -> list[tuple[str, str]]:
    """Where the address went, without calls that left it where it was."""
    moves = [m for m in cluster.moves(since) if m.from_interface != m.to_interface]
    return [(m.operation, m.to_instance) for m in moves]


def moved_once_to(cluster: Cluster, node: str, since: float) -> bool:
    return changes_of_place(cluster, since) == [(ASSOCIATE, cluster.instance(node))]


def after_the_deadline(local: Local) -> None:
    local.wait(local.arbiter.policy.move_timeout_ms / 1000)


class StallsAfterTheGrant:
    """A store whose caller is held up for some seconds right after a commit."""

    def __init__(self, local: Local, seconds: float) -> None:
        self._local, self._seconds = local, seconds

    def write(self, *arguments: Any, **named: Any) -> Any:
        outcome = self._store.write(*arguments, **named)
        assert isinstance(outcome, Committed)
        # Once: what is written afterwards is not held up.
        self._local.wait(self._seconds)
        self._seconds = 0.0
        return outcome

    @property
    def _store(self) -> Store:
        return self._local.arbiter.store

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)
