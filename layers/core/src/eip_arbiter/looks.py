"""What was seen at the last looks: the watch's each minute, and those from outside.

For those who only look: no rule decides by any of it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from eip_arbiter.decision.snapshot import Node
from eip_arbiter.ports import TagScan
from eip_arbiter.problem import Problem


@dataclass(frozen=True, slots=True)
class AlertState:
    """A problem that the watch saw within the last hour, as it saw it last.

    `told`: the severity with which people heard of it at `told_ms`, "" unless their alert is open.
    `times`: how often it has begun. `gone_ms`: since when it has been gone, 0 while it lasts.
    """

    problem: Problem
    count: int = 0
    notified_severity: str = ""
    notified_at_ms: int = 0
    cleared_at_ms: int = 0


@dataclass(frozen=True, slots=True)
class Ec2Findings:
    """What EC2 said against an address at the last look, and when that was.

    `elsewhere`: where it is instead of with its holder. `untold`: why EC2 did not tell of it.
    `refusals`: EC2's codes by instance id; they may be older, since many clusters take turns.
    """

    at_ms: int = 0
    wrong_location: str = ""
    is_untagged: bool = False
    describe_error: str = ""
    dry_run_errors: Mapping[str, str] = field(default_factory=dict)


TRAFFIC_DELAY_MS = 30_000
"""Packets follow a new association after 5 to 20 s; until then the node before gets them."""


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """What the last look from outside found of an Elastic IP.

    EC2 says where an address is; whether packets get there, only somebody outside can tell.
    `since_ms`: since when it has been so. `why` it did not answer, "" where it did.
    """

    at_ms: int
    since_ms: int
    error: str = ""

    def is_after_move(self, settled_at_ms: int) -> bool:
        """Whether it was seen where the address was settled then, and not still where it was."""
        return self.at_ms >= settled_at_ms + TRAFFIC_DELAY_MS


@dataclass(frozen=True, slots=True)
class CheckResult:
    """What the last look at a cluster found, and until when operators want to hear of a key again.

    `ec2` is by resource, `episodes` by key. `tags`: what of the addresses' tags is not in force.
    """

    ec2: Mapping[str, Ec2Findings] = field(default_factory=dict)
    tag_errors: tuple[str, ...] = ()
    alerts: Mapping[str, AlertState] = field(default_factory=dict)
    silences: Mapping[str, int] = field(default_factory=dict)


class Ec2Reader(Protocol):
    """What EC2 says without changing anything; all raise `MoveFailedError` without an answer."""

    def scan_tags(self) -> TagScan:
        """All tagged addresses and where they are."""

    def describe_tagged_nodes(self) -> Mapping[str, tuple[str, Node]]:
        """The cluster and the facts of all tagged instances, by instance id."""

    def dry_run(
        self, allocation_id: str, interface_id: str, private_ip: str, instance_id: str = "", /
    ) -> str | None:
        """Make a dry run; see `FloatingIps.dry_run`."""

    def check_reachability(self, cluster_id: str) -> Sequence[tuple[str, bool]]:
        """Who reaches the addresses by routes, in sentences, each with whether that is fine."""
