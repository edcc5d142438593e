"""What the control plane says of the cluster: read from its table, or answered to a report."""

from __future__ import annotations

import dataclasses
from syslog import LOG_WARNING
from typing import Callable

from eip_contract.state import SETTLED, UNKNOWN_NODE, ClusterStatus

from eip_agent.conclude.verdicts import REGISTRATION_GRACE_SECONDS
from eip_agent.remember.board import StateStore
from eip_agent.remember.sight import NEVER, NodeState
from eip_agent.settings import Settings


class StatusTracker:
    """Puts it on the board, with what follows from it; every method from any thread."""

    def __init__(self, store: StateStore, settings: Settings, say: Callable[..., None]) -> None:
        self._store, self._settings, self._say = store, settings, say
        self._unregistered_told = False

    def apply_response(self, status: ClusterStatus, began: float) -> None:
        """Takes in the state with which the control plane answered a report; from any thread.

        An answer may come late, after the table was read. Its version tells whether it is older.
        """
        with self._store.changed:
            known, read_at = self._store.peek().status, self._store.peek().status_at
            same = known is not None and known.table_id == status.table_id
            if known is None or not same or status.version > known.version:
                self.take(status, max(began, read_at))
            elif status.version == known.version and began > read_at:
                self.take(status, began)

    def take(self, status: ClusterStatus | None, began: float) -> None:
        """Takes in a state that was asked for at that time; None for a cluster that has none."""
        with self._store.changed:
            self._take(self._store.snapshot(), status, began)

    def _take(self, snapshot: NodeState, status: ClusterStatus | None, began: float) -> None:
        same = (
            snapshot.status is not None
            and status is not None
            and snapshot.status.table_id == status.table_id
        )
        before = snapshot.status.nodes if snapshot.status is not None and same else {}
        advanced = {
            # A word that comes late, as after an outage, may be that of a node that is dead; and
            # this read, which need not be consistent, may be older than the last one.
            instance: snapshot.advanced_at.get(instance, NEVER if node.is_late else began)
            if (before.get(instance, UNKNOWN_NODE).last_report or (0, 0)) >= node.last_report
            or node.is_late
            else began
            for instance, node in (status.nodes if status else {}).items()
            if node.last_report
        }
        for address in () if status is None else status.addresses.values():
            old = snapshot.address(address.resource)
            if old is None or (old.holder, old.term) != (address.holder, address.term):
                self._store.metadata_wake.set()
                holder = address.holder or "nobody"
                self._say(
                    "The control plane says who holds the address",
                    resource=address.resource,
                    address=address.ip,
                    holder=(status.node(holder).name or holder) if status else holder,
                    term=address.term,
                )
        self._store.update(
            status=status,
            status_at=began,
            advanced_at=advanced,
            unregistered_since=self._unregistered_since(snapshot, status, began),
        )
        is_news = self._store.peek().orders.keys() != snapshot.orders.keys()
        if is_news:
            self._store.cluster_wake.set()
        if is_news or snapshot.pending_cleanups:
            self._store.action_wake.set()
        self._renew_words()

    def _unregistered_since(
        self, snapshot: NodeState, status: ClusterStatus | None, began: float
    ) -> float | None:
        """Since when the state does not have this instance; told once that is no delay any more."""
        if status and status.node(snapshot.instance_id).last_report:
            self._unregistered_told = False
            return None
        since = began if snapshot.unregistered_since is None else snapshot.unregistered_since
        if not self._unregistered_told and began - since >= REGISTRATION_GRACE_SECONDS:
            self._unregistered_told = True
            self._say(
                "The control plane does not have this instance: what it reports counts for nothing",
                priority=LOG_WARNING,
                instance=snapshot.instance_id,
                look_at=f"the instance's tag eip-arbiter:cluster = {self._settings.cluster_id}",
            )
        return since

    def _renew_words(self) -> None:
        """A copy that runs by a grant remembers the grant in force, not the one of its start.

        Another table counts its terms anew; whoever holds the address there holds it by those.
        """
        snapshot = self._store.snapshot()
        for resource, word in snapshot.last_actions.items():
            address = snapshot.address(resource)
            if snapshot.status is None or address is None or address.holder != snapshot.instance_id:
                continue
            table_id, seen = snapshot.status.table_id, snapshot.own_node.last_report or (0, 0)
            # A read may be older than the last one: nothing from before the start renews its word.
            counts = word.state == "started" and snapshot.status_at > word.at and seen >= word.claim
            came = address.phase == SETTLED and not word.public_ip and address.metadata_ip
            first = word.unread or came
            if counts and (first or (word.term, word.table_id) != (address.term, table_id)):
                new = dataclasses.replace(
                    word,
                    term=address.term,
                    table_id=table_id,
                    public_ip=address.metadata_ip if address.phase == SETTLED else word.public_ip,
                    granted_at=snapshot.status_at,
                    unread=False,
                )
                self._store.set_last_action(resource, new)
