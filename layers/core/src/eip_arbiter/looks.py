"""What was seen at the last looks: the watch's each minute, and those from outside.

For those who only look: no rule decides by any of it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Protocol

from eip_arbiter.decision.snapshot import Node
from eip_arbiter.ports import Surveyed


@dataclass(frozen=True, slots=True)
class Unready:
    """Since when a failover would not work, why, and how bad it was when that was told.

    `told`: 0 as long as it was not, else the greater the worse.
    """

    since_ms: int
    told: int
    problems: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Ec2Word:
    """What EC2 said against a failover at the last look, and when that was.

    Kept apart from what the state itself can tell: a reader computes that anew, and knows that it
    is over before the next look does. `refusals` are by instance id, as of `asked_ms`: where there
    are many clusters, each has its dry runs in turn.
    """

    at_ms: int
    drift: tuple[str, ...]
    refusals: Mapping[str, str]
    asked_ms: int = 0


PACKETS_FOLLOW_MS = 30_000
"""Packets follow a new association after 5 to 20 s; until then the node before gets them."""


@dataclass(frozen=True, slots=True)
class Outside:
    """What the last look from outside found of an Elastic IP.

    EC2 says where an address is; whether packets get there, only somebody outside can tell.
    `since_ms`: since when it has been so. `why` it did not answer, "" where it did. `failed_ms`:
    when it did not answer last, 0 for never.
    """

    at_ms: int
    since_ms: int
    why: str = ""
    failed_ms: int = 0

    def is_about(self, settled_at_ms: int) -> bool:
        """Whether it was seen where the address was settled then, and not still where it was."""
        return self.at_ms >= settled_at_ms + PACKETS_FOLLOW_MS


@dataclass(frozen=True, slots=True)
class Seen:
    """What the last look at a cluster found, by resource; silence as when it began.

    `answered`: the last term under which the address was told to answer from outside.
    """

    silent_since_ms: Mapping[str, int] = field(default_factory=dict)
    unready: Mapping[str, Unready] = field(default_factory=dict)
    ec2: Mapping[str, Ec2Word] = field(default_factory=dict)
    answered: Mapping[str, int] = field(default_factory=dict)


class Preflight(Protocol):
    """What EC2 says without changing anything; all raise `MoveFailedError` without an answer."""

    def surveyed(self) -> Surveyed:
        """All tagged addresses and where they are."""
        ...

    def instances(self) -> Mapping[str, tuple[str, Node]]:
        """The cluster and the facts of all tagged instances, by instance id."""
        ...

    def dry_run(self, allocation_id: str, interface_id: str, private_ip: str) -> str | None:
        """Why EC2 would refuse to associate the address there, or None."""
        ...

    def reached(self, cluster_id: str) -> Mapping[str, bool]:
        """Who reaches the addresses by routes, in sentences, each with whether that is fine."""
        ...
