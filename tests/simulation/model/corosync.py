"""A simulated Corosync, which first detects a link change and later forms a new membership.

The delays were measured on a real cluster with a token timeout of 1,000 ms. A link failure is
detected after 0.24 to 0.65 s, or later if the link came up recently. The node is then dropped after
the token and consensus timeouts (2.2 times the token timeout). A restored link is detected after
0.84 to 1.2 s, and the membership is complete after 1.0 to 1.6 s.

A failure in one direction takes the link down at both ends, because knet's pings need responses.
"""

from __future__ import annotations

import itertools
import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from tests.simulation.model.clock import Loop, Process

NEW_LINK_SECONDS = 5.0
MIN_REJOIN_SECONDS = 0.9
EXCLUSION_DELAY_SECONDS = (4.0, 13.0)
"""How long a partially connected node takes to learn that the others have excluded it."""


class Member(Protocol):
    """The attributes of a node that Corosync uses."""

    name: str
    number: int
    stack: str
    process: Process
    view: tuple[str, ...]
    left_cleanly: bool


@dataclass
class Pair:
    """The link between two nodes.

    Attributes:
        works: True if the link can carry traffic.
        fault_count: The number of faults that currently block the link.
        clean: True if one of the nodes shut down cleanly.
        detected: The link state that each node has detected, by node name.
    """

    ends: tuple[Member, Member]
    works: bool = False
    changed_at: float = -100.0
    fault_count: int = 0
    clean: bool = False
    detected: dict[str, bool] = field(default_factory=dict)


class Corosync:
    """All links and memberships of one cluster.

    Args:
        on_membership: Called with (members, nodes) for each new membership.
    """

    def __init__(
        self,
        loop: Loop,
        rng: random.Random,
        members: Sequence[Member],
        *,
        token_seconds: float,
        on_membership: Callable[[tuple[str, ...], list[Member]], None],
    ) -> None:
        self._loop, self._rng, self._members = loop, rng, members
        self._loss_seconds = 2.2 * token_seconds
        self._link_factor = max(1.0, 0.6 * token_seconds)
        self._on_membership = on_membership
        self._unaware_until: dict[tuple[str, ...], float] = {}
        self.pairs = {
            frozenset((a.name, b.name)): Pair((a, b)) for a, b in itertools.combinations(members, 2)
        }

    def change_link_faults(self, a: str, b: str, by: int) -> None:
        """Add (`by=1`) or remove (`by=-1`) a fault on the link between two nodes."""
        self.pairs[frozenset((a, b))].fault_count += by

    def heal(self) -> None:
        """Remove all link faults."""
        for pair in self.pairs.values():
            pair.fault_count = 0
        self.refresh()

    def reset_links(self, node: Member) -> None:
        """Clear the link states that a node has detected, because its Corosync is starting."""
        for pair in self.pairs.values():
            pair.detected.pop(node.name, None)

    def can_reach(self, node: Member, peer: str) -> bool:
        """Return True if a node considers its link to the peer to be up."""
        return peer == node.name or self.pairs[frozenset((node.name, peer))].detected.get(
            node.name, False
        )

    def refresh(self) -> None:
        """Reevaluate all links after a change to a node or to the link faults."""
        for pair in self.pairs.values():
            a, b = pair.ends
            works = is_running(a) and is_running(b) and pair.fault_count <= 0
            if works != pair.works:
                self._on_link_changed(pair, works=works)

    def on_thaw(self) -> None:
        """Update the memberships after a node resumes, even if none of its links comes back."""
        self.refresh()
        self._loop.at(self._loss_seconds + 0.2, self.reform)

    def _on_link_changed(self, pair: Pair, *, works: bool) -> None:
        rng, loop = self._rng, self._loop
        is_new = loop.now - pair.changed_at < NEW_LINK_SECONDS
        pair.works, pair.changed_at = works, loop.now
        pair.clean = any(end.left_cleanly for end in pair.ends)
        if works:
            detected_after, formed_after = rng.uniform(0.84, 1.2), rng.uniform(1.0, 1.6)
        else:
            detected_after = rng.uniform(0.6, 1.6) if is_new else rng.uniform(0.24, 0.65)
            detected_after *= self._link_factor
            formed_after = 0.2 if pair.clean else self._loss_seconds + rng.uniform(0.0, 0.15)
        for end in pair.ends:
            loop.at(
                detected_after + rng.uniform(0.0, 0.04),
                lambda end=end, at=loop.now: self._detect_link_state(pair, end, at),  # type: ignore[misc]
                end.process,
            )
        loop.at(formed_after, self.reform)

    def _detect_link_state(self, pair: Pair, end: Member, changed_at: float) -> None:
        if pair.changed_at != changed_at or pair.detected.get(end.name) == pair.works:
            return
        pair.detected[end.name] = pair.works

    def reform(self) -> None:
        """Form memberships from the current links. Each one is a fully connected set of nodes."""
        remaining = [node for node in self._members if node.stack != "crashed"]
        formed = list[Member]()
        unaware_until, self._unaware_until = self._unaware_until, {}
        while remaining:
            clique: list[Member] = []
            for node in remaining:
                if all(self._can_share_membership(node, other) for other in clique):
                    clique.append(node)
            remaining = [node for node in remaining if node not in clique]
            members = tuple(node.name for node in clique)
            if self._is_excluded(clique, formed) and self._is_unaware(members, unaware_until):
                continue
            formed += clique
            changed = [n for n in clique if is_running(n) and n.view != members]
            if changed:
                for node in changed:
                    node.view = members
                self._on_membership(members, [n for n in clique if is_running(n)])

    def _is_excluded(self, clique: list[Member], formed: list[Member]) -> bool:
        """Return True if these nodes were dropped by nodes that some of them can still reach."""
        members = {node.name for node in clique}
        shrinks = any(members < set(node.view) for node in clique)
        pairs = ((a, b) for a in clique for b in formed) if shrinks else ()
        return any(self.pairs[frozenset((a.name, b.name))].works for a, b in pairs)

    def _is_unaware(
        self, members: tuple[str, ...], unaware_until: dict[tuple[str, ...], float]
    ) -> bool:
        """Return True while excluded nodes still wait for the token, unaware of the exclusion."""
        now = self._loop.now
        until = unaware_until.get(members)
        if until is None:
            until = now + self._rng.uniform(*EXCLUSION_DELAY_SECONDS)
            self._loop.at(until - now, self.reform)
        self._unaware_until[members] = until
        return now < until

    def _can_share_membership(self, a: Member, b: Member) -> bool:
        pair = self.pairs[frozenset((a.name, b.name))]
        age = self._loop.now - pair.changed_at
        were_members = a.name in b.view or b.name in a.view
        if pair.works:
            return were_members or age >= MIN_REJOIN_SECONDS
        return were_members and not pair.clean and age < self._loss_seconds - 0.01


def is_running(node: Member) -> bool:
    """Return True if Corosync is running on the node and is not frozen."""
    return node.stack in ("up", "crashed") and node.process.alive and not node.process.frozen
