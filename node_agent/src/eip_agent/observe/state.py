"""What the control plane says of the cluster: read from its table, or answered to a report."""

from __future__ import annotations

import dataclasses
from syslog import LOG_WARNING
from typing import Callable

from eip_contract.state import SETTLED, UNKNOWN_NODE, ClusterStatus

from eip_agent.conclude.verdicts import UNREGISTERED_SECONDS
from eip_agent.remember.board import Board
from eip_agent.remember.sight import NEVER, Sight
from eip_agent.settings import Settings


class State:
    """Puts it on the board, with what follows from it; every method from any thread."""

    def __init__(self, board: Board, settings: Settings, say: Callable[..., None]) -> None:
        self._board, self._settings, self._say = board, settings, say
        self._unregistered_told = False

    def take_answer(self, status: ClusterStatus, began: float) -> None:
        """Takes in the state with which the control plane answered a report; from any thread.

        An answer may come late, after the table was read. Its version tells whether it is older.
        """
        with self._board.changed:
            known, read_at = self._board.glance().status, self._board.glance().status_at
            same = known is not None and known.table_id == status.table_id
            if known is None or not same or status.version > known.version:
                self.take(status, max(began, read_at))
            elif status.version == known.version and began > read_at:
                self.take(status, began)

    def take(self, status: ClusterStatus | None, began: float) -> None:
        """Takes in a state that was asked for at that time; None for a cluster that has none."""
        with self._board.changed:
            self._take(self._board.sight(), status, began)

    def _take(self, s: Sight, status: ClusterStatus | None, began: float) -> None:
        same = s.status is not None and status is not None and s.status.table_id == status.table_id
        before = s.status.nodes if s.status is not None and same else {}
        advanced = {
            # A word that comes late, as after an outage, may be that of a node that is dead; and
            # this read, which need not be consistent, may be older than the last one.
            instance: s.advanced_at.get(instance, NEVER if node.is_late else began)
            if (before.get(instance, UNKNOWN_NODE).last_report or (0, 0)) >= node.last_report
            or node.is_late
            else began
            for instance, node in (status.nodes if status else {}).items()
            if node.last_report
        }
        for address in () if status is None else status.addresses.values():
            old = s.address(address.resource)
            if old is None or (old.holder, old.term) != (address.holder, address.term):
                self._board.metadata_wake.set()
                holder = address.holder or "nobody"
                self._say(
                    "The control plane says who holds the address",
                    resource=address.resource,
                    address=address.ip,
                    holder=(status.node(holder).name or holder) if status else holder,
                    term=address.term,
                )
        self._board.know(
            status=status,
            status_at=began,
            advanced_at=advanced,
            unregistered_since=self._unregistered_since(s, status, began),
        )
        is_news = self._board.glance().orders.keys() != s.orders.keys()
        if is_news:
            self._board.observer_wake.set()
        if is_news or s.owed:
            self._board.order_wake.set()
        self._renew_words()

    def _unregistered_since(
        self, s: Sight, status: ClusterStatus | None, began: float
    ) -> float | None:
        """Since when the state does not have this instance; told once that is no delay any more."""
        if status and status.node(s.instance_id).last_report:
            self._unregistered_told = False
            return None
        since = began if s.unregistered_since is None else s.unregistered_since
        if not self._unregistered_told and began - since >= UNREGISTERED_SECONDS:
            self._unregistered_told = True
            self._say(
                "The control plane does not have this instance: what it reports counts for nothing",
                priority=LOG_WARNING,
                instance=s.instance_id,
                look_at=f"the instance's tag eip-arbiter:cluster = {self._settings.cluster_id}",
            )
        return since

    def _renew_words(self) -> None:
        """A copy that runs by a grant remembers the grant in force, not the one of its start.

        Another table counts its terms anew; whoever holds the address there holds it by those.
        """
        s = self._board.sight()
        for resource, word in s.words.items():
            address = s.address(resource)
            if s.status is None or address is None or address.holder != s.instance_id:
                continue
            table_id, seen = s.status.table_id, s.own_node.last_report or (0, 0)
            # A read may be older than the last one: nothing from before the start renews its word.
            counts = word.state == "started" and s.status_at > word.at and seen >= word.claim
            came = address.phase == SETTLED and not word.public_ip and address.metadata_ip
            first = word.unread or came
            if counts and (first or (word.term, word.table_id) != (address.term, table_id)):
                new = dataclasses.replace(
                    word,
                    term=address.term,
                    table_id=table_id,
                    public_ip=address.metadata_ip if address.phase == SETTLED else word.public_ip,
                    granted_at=s.status_at,
                    unread=False,
                )
                self._board.set_word(resource, new)
