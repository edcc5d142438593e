"""A problem as a value. `fleet.problems` makes the list, and everybody else prints it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from eip_arbiter.decision.models import Node
from eip_arbiter.ports import FloatingIps, TagScan

CRITICAL, WARNING, INFO = SEVERITIES = ("critical", "warning", "info")
"""Problem severities, worst first: the service is down; a failover may not work; informational."""
SEVERITY_LABELS = {CRITICAL: "DOWN", WARNING: "at risk", INFO: "info", None: "ok"}
"""The text that people see for a cluster's severity, which is None if it has no problems."""
RUNBOOK_SECTIONS = {
    "down": "down",
    "split-brain": "split-brain",
    "multiple-active": "the-service-is-active-on-multiple-nodes",
    "quorum-device": "the-quorum-device-is-unavailable",
    "node": "a-node-has-a-problem",
    "failover": "a-failover-would-not-work",
    "maintenance": "pacemaker-is-in-maintenance",
    "failover-pending": "a-failover-request-is-pending",
    "pause": "the-cluster-is-paused",
    "unverified": "an-unverified-instance-has-the-tag",
    "tags": "a-tag-is-wrong",
    "metadata": "a-node-cannot-read-its-metadata",
    "unreadable": "the-arbiter-is-unreachable",
}
"""The kinds, each with its section of docs/runbook.md. Among equals, the first is first."""


@dataclass(frozen=True, slots=True)
class Problem:
    """One thing that is wrong with a cluster.

    Attributes:
        cluster: its id.
        about: a resource, an instance id, or "" for the whole cluster.
        kind: one of `RUNBOOK`.
        severity: one of `SEVERITIES`.
        sentence: the fact that matters. It contains no text but ours, and names.
        why: the reasons, as sentences. What others wrote is quoted.
        request: what helps, as a request to the API function, without the cluster.
        command: the same for a shell.
        since_ms: when it began, or when it was first seen.
        patience_ms: people are told once it has lasted so long: a reboot takes less.
        cause: the key of the problem that this one follows from. People hear only of that one.
        silenced_until_ms: until then nobody is told; 0 unless it is silenced.
        is_unconfirmed: no node is reporting, so the outage may only be a loss of contact with AWS.
    """

    cluster: str
    subject: str
    kind: str
    severity: str
    message: str
    details: str = ""
    remediation: Mapping[str, Any] = field(default_factory=lambda: {"action": "doctor"})
    command: str = ""
    since_ms: int = 0
    grace_ms: int = 100_000
    cause: str = ""
    silenced_until_ms: int = 0
    is_unconfirmed: bool = False

    @property
    def key(self) -> str:
        """What stays the same from its beginning to its end, while the reasons change."""
        return "/".join(filter(None, (self.cluster, self.subject, self.kind)))

    @property
    def full_message(self) -> str:
        """The fact and its reasons."""
        return f"{self.message} {self.details}".rstrip()

    def to_json(self) -> dict[str, Any]:
        """As answers and events have it: see `events/problem-opened.schema.json`."""
        return {
            "key": self.key,
            "kind": self.kind,
            "subject": self.subject,
            "severity": self.severity,
            "message": self.message,
            "details": self.details,
            "command": self.command,
            "since_ms": self.since_ms,
            "action": self.remediation["action"],
            "runbook": RUNBOOK_SECTIONS[self.kind],
            "cause": self.cause or None,
            "silenced_until_ms": self.silenced_until_ms or None,
        }


# What was seen at the last looks: the watch's each minute, and those from outside.
#
# For those who only look: no rule decides by any of it.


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

    @property
    def providers(self) -> Mapping[str, FloatingIps]:
        """The provider of each `Address.kind`. Health checks use it only for dry runs."""

    def check_reachability(self, cluster_id: str) -> Sequence[tuple[str, bool]]:
        """Who reaches the addresses by routes, in sentences, each with whether that is fine."""
