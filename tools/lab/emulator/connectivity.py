"""Each node's own public IPv4 address, and its way to AWS by it, as EC2 takes and gives them.

EC2 releases the address that it assigned to an interface when an Elastic IP comes to the primary
private address. The connections by the old address are dead at once, and packets flow by the
Elastic IP only some seconds later. When the Elastic IP leaves, EC2 assigns another address within a
few minutes, or none where the interface is one of several, or has an Elastic IP on another private
address.
"""

from __future__ import annotations

import dataclasses
import itertools
import math
import threading
import time
from typing import TYPE_CHECKING

from tools.lab.emulator.assumptions import corrects

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from tools.lab.emulator.scheduler import Scheduler

MAPPING_SECONDS = 6.0
"""Five to six seconds were measured by others, and 20 were feared."""

NEW_ADDRESS_SECONDS = 180.0
"""AWS says "within a few minutes"."""

METADATA_LAG_SECONDS, DESCRIBE_LAG_SECONDS = 4.0, 2.0
"""No figures are known; EC2's documentation calls both eventually consistent."""


@dataclasses.dataclass(frozen=True, slots=True)
class Layout:
    """How the nodes of a cluster reach AWS.

    `assigns`: EC2 assigned each a public IPv4 address. `independent`: each also has a way that no
    Elastic IP touches: IPv6, a NAT gateway or endpoints. `reassigns_public_ip`: whether a node gets
    another address once its Elastic IP has gone. `resources`: what there is an Elastic IP for; all
    but the first are for a secondary private address. `metadata_lag_seconds` and
    `describe_lag_seconds`: how late the metadata service and EC2's descriptions are.
    """

    name: str
    assigns_public_ip: bool = False
    independent: bool = False
    reassigns_public_ip: bool = True
    mapping_seconds: float = MAPPING_SECONDS
    new_address_seconds: float = NEW_ADDRESS_SECONDS
    resources: tuple[str, ...] = ("eip",)
    metadata_lag_seconds: float = METADATA_LAG_SECONDS
    describe_lag_seconds: float = DESCRIBE_LAG_SECONDS


LAYOUTS = {
    layout.name: layout
    for layout in (
        # What examples/cluster makes: assigned addresses, and IPv6 beside them.
        Layout("dual-stack", assigns_public_ip=True, independent=True),
        Layout("private", independent=True),
        # What people made by hand: the assigned address is the only way.
        Layout("public", assigns_public_ip=True),
        Layout(
            "public-slow",
            assigns_public_ip=True,
            mapping_seconds=20.0,
            metadata_lag_seconds=30.0,
            describe_lag_seconds=10.0,
        ),
        # EC2 assigns none to an instance with a second interface: only with a way beside it.
        Layout(
            "two-interfaces", assigns_public_ip=True, independent=True, reassigns_public_ip=False
        ),
        # Nor to one with an Elastic IP on another private address of its interface.
        Layout(
            "two-addresses",
            assigns_public_ip=True,
            independent=True,
            reassigns_public_ip=False,
            resources=("eip", "eip2"),
        ),
    )
}

NO_LAG = Layout("at-once", independent=True, metadata_lag_seconds=0.0, describe_lag_seconds=0.0)
"""No layout of EC2's: for tests of other things than its delays."""


@dataclasses.dataclass(frozen=True, slots=True)
class OfflinePeriod:
    """A time, by the monotonic clock, in which a node had no way to AWS; `until` may be to come."""

    node: str
    since: float
    until: float


class AutoAssignedIps:
    """The assigned addresses of one cluster's nodes; every method may be called from any thread.

    Args:
        layout: How the nodes reach AWS.
        later: What is due in some seconds runs there.
        told: Is told when an assigned address comes or goes.
    """

    def __init__(self, layout: Layout, later: Scheduler, told: Callable[[], None]) -> None:
        self._layout, self._later, self._told = layout, later, told
        self._lock = threading.Lock()
        self._numbers = itertools.count(1)
        self._own: dict[str, str] = {}
        self._changes: dict[str, int] = {}
        self._mute: dict[str, float] = {}
        self._were_mute: list[OfflinePeriod] = []
        self.on_connectivity_change: Callable[[str, bool], None] = lambda _node, _works: None
        """Is told of a node that its way to AWS is gone, or works again."""

    def begin(self, nodes: Iterable[str]) -> None:
        """Each node has been launched with an address."""
        for node in nodes:
            self._assign(node)

    def of(self, node: str) -> str | None:
        """The node's own address now."""
        with self._lock:
            return self._own.get(node)

    def offline_nodes(self) -> frozenset[str]:
        """The nodes that have no way to AWS now."""
        with self._lock:
            return frozenset(self._mute)

    def offline_periods(self, since: float) -> tuple[OfflinePeriod, ...]:
        """The times without a way of all nodes, those that ended before `since` left out."""
        with self._lock:
            going_on = [OfflinePeriod(node, began, math.inf) for node, began in self._mute.items()]
            return tuple(mute for mute in (*self._were_mute, *going_on) if mute.until >= since)

    @property
    def max_offline_seconds(self) -> float:
        """How long it may take until a node that lost its way has one again."""
        if self._layout.independent:
            return 0.0
        return max(self._layout.mapping_seconds, self._layout.new_address_seconds)

    @corrects("assigned-address-is-released", "packets-flow-later")
    def gained(self, node: str) -> None:
        """An Elastic IP came to the node's primary private address."""
        change = self._released(node)
        self._later.run(self._layout.mapping_seconds, lambda: self._works(node, change))

    @corrects("assigned-address-comes-back-late")
    def lost(self, node: str) -> None:
        """The Elastic IP left it."""
        change = self._released(node)
        if self._layout.reassigns_public_ip:

            def assign() -> None:
                if self._is_last(node, change):
                    self._assign(node)
                    self._told()
                    self._works(node, change)

            self._later.run(self._layout.new_address_seconds, assign)

    def _assign(self, node: str) -> None:
        if self._layout.assigns_public_ip:
            with self._lock:
                self._own[node] = f"192.0.2.{next(self._numbers) % 254 + 1}"

    def _released(self, node: str) -> int:
        with self._lock:
            self._own.pop(node, None)
            change = self._changes[node] = self._changes.get(node, 0) + 1
        if self._layout.assigns_public_ip and not self._layout.independent:
            with self._lock:
                self._mute.setdefault(node, time.monotonic())
            self.on_connectivity_change(node, False)
        return change

    def _works(self, node: str, change: int) -> None:
        if (
            self._is_last(node, change)
            and self._layout.assigns_public_ip
            and not self._layout.independent
        ):
            with self._lock:
                if node in self._mute:
                    self._were_mute.append(
                        OfflinePeriod(node, self._mute.pop(node), time.monotonic())
                    )
            self.on_connectivity_change(node, True)

    def _is_last(self, node: str, change: int) -> bool:
        with self._lock:
            return self._changes.get(node) == change
