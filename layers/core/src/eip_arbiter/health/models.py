"""The records that describe the health of a cluster.

`health.problems` builds a list of `Problem` records, which alerts, the API and the dashboard
present. The other records hold the results of the *reconciler*, a Lambda function that checks every
cluster once a minute. The results are only reported to operators. No failover rule depends on them.

The *holder* of a floating IP is the node that the arbiter has assigned the IP to. Times whose names
end in `at_ms`, `since_ms` or `until_ms` are in milliseconds since the epoch.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from typing import Any, Protocol

from eip_arbiter.decision.models import Node
from eip_arbiter.ports import FloatingIps, TagScan

CRITICAL, WARNING, INFO = SEVERITIES = ("critical", "warning", "info")
"""The problem severities, worst first.

`CRITICAL` means that the service is down, `WARNING` means that a failover might not work, and
`INFO` covers all other problems.
"""
SEVERITY_LABELS = {CRITICAL: "DOWN", WARNING: "at risk", INFO: "info", None: "ok"}
"""The label to display for a cluster's severity. The key None is for a cluster without problems."""
PROBLEM_KINDS = (
    "down",
    "split-brain",
    "node",
    "failover",
    "fallback",
    "maintenance",
    "failover-pending",
    "service-disabled",
    "setup",
    "unverified",
    "tags",
    "metadata",
    "unreadable",
)
"""The kinds of problems. Each kind is also the anchor of its section in docs/runbook.md.

The order matters, because problems of equal severity are listed in this order.
"""
PLANNED_KINDS = ("failover-pending", "service-disabled", "setup")
"""The kinds of problems that are never alerted, because an operator caused them on purpose."""
STATE_BY_SEVERITY = {CRITICAL: "down", WARNING: "at_risk", INFO: "at_risk", None: "ok"}
"""A cluster's `state` by the severity of its worst problem. None means that it has no problems."""
TIMELINE_STATES = ("ok", "no_data", "at_risk", "moved", "down")
"""The states in a `Timeline`, in increasing order of precedence. Their indexes are stored."""
TIMELINE_SLOTS, TIMELINE_SLOT_MS = 72, 1_200_000
"""A timeline has 72 slots of 20 minutes, which cover 24 hours and fit on one line of a terminal."""
OUTAGE_GRACE_MS = 15_000
"""How long an outage must last before it is alerted. A normal failover takes less time.

The next poll or report can take another 10 s, which keeps the alert within 30 s.
"""
MAX_RUN_GAP_MS = 150_000
"""The longest tolerated time between two reconciler runs. A longer gap means missed runs."""


@dataclass(frozen=True, slots=True)
class Problem:
    """A condition of a cluster that operators should know about.

    Attributes:
        cluster: The cluster ID.
        subject: The affected resource name or instance ID, or "" for the whole cluster.
        kind: The kind of problem, which is one of `PROBLEM_KINDS`.
        severity: One of `SEVERITIES`.
        message: A summary of the problem. Apart from names, it contains no untrusted text.
        details: Sentences that explain the problem. Untrusted text in them is sanitized or quoted.
        remediation: The recommended fix, as a request to the API function, which runs operator
            commands. The request omits the cluster ID.
        command: The same remediation as a CLI command, unless `is_repair` is set.
        since_ms: When the problem began. If that is unknown, when the problem was first detected.
        grace_ms: How long the problem must last before an alert is sent. The default is longer
            than a reboot takes.
        cause: The key of the problem that caused this problem, or "" if there is no such problem.
            A problem that has a cause gets no alert of its own.
        silenced_until_ms: The time until which an operator has suppressed alerts, or 0 if the
            problem is not silenced.
        is_unconfirmed: True for an outage during which clients might still be served, for example
            by nodes that have lost contact with AWS.
        zone: The node's Availability Zone if the problem is an unreachable node, or else "".
        is_repair: True if `command` removes the cause on a node or in EC2, as `details` explains.
            `remediation` is then an alternative, which the dashboard can offer as a button.
        wait_stage: The `Wait.stage` that `details` describes, or "" if Pacemaker is not waiting.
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
    zone: str = ""
    is_repair: bool = False
    wait_stage: str = ""

    @property
    def key(self) -> str:
        """Return the problem's identifier, which stays the same even if the details change."""
        return "/".join(filter(None, (self.cluster, self.subject, self.kind)))

    @property
    def full_message(self) -> str:
        """Return the message followed by the details."""
        return f"{self.message} {self.details}".rstrip()

    def to_json(self) -> dict[str, Any]:
        """Return the problem as it appears in API responses and events.

        `events/problem-opened.schema.json` describes the fields.
        """
        return {
            "key": self.key,
            "kind": self.kind,
            "subject": self.subject,
            "severity": self.severity,
            "message": self.message,
            "details": self.details,
            "command": self.command,
            "since_ms": self.since_ms,
            "action": "repair" if self.is_repair else self.remediation["action"],
            "runbook": self.kind,
            "cause": self.cause or None,
            "silenced_until_ms": self.silenced_until_ms or None,
        }


@dataclass(frozen=True, slots=True)
class AlertState:
    """The alerting state of a problem that exists now or cleared within the last hour.

    Attributes:
        problem: The problem as the reconciler last detected it.
        count: How many times the problem has occurred.
        notified_severity: The severity that the open alert reported, or "" if no alert is open.
        notified_at_ms: When the last alert was sent, or 0 if none was sent.
        cleared_at_ms: When the problem cleared, or 0 while the problem exists.
        notified_zone: `Problem.zone` when the last alert was sent. A booting node is reachable
            before it is healthy, and its resolution still belongs in the zone's email.
        awaits_repair: True if the last alert reported an outage without a command that ends it.
        reported_stages: The values of `Problem.wait_stage` that the open alert has reported.
    """

    problem: Problem
    count: int = 0
    notified_severity: str = ""
    notified_at_ms: int = 0
    cleared_at_ms: int = 0
    notified_zone: str = ""
    awaits_repair: bool = False
    reported_stages: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Ec2Findings:
    """The faults that the reconciler's last check found in EC2 for one floating IP.

    Attributes:
        at_ms: The time of the check.
        wrong_location: A phrase that describes where the IP is, or "" if the check did not find
            the IP in the wrong place. The right place is the IP's holder.
        is_untagged: True if the IP has lost its cluster tag or was released.
        describe_error: Why the IP's location could not be read from EC2, or "" if the read worked.
        dry_run_errors: The EC2 error code of each failed dry run, by the target's instance ID. A
            dry run asks EC2 whether a move to the target would be allowed. The codes might be older
            than `at_ms`, because with many clusters, each check makes dry runs for only some.
    """

    at_ms: int = 0
    wrong_location: str = ""
    is_untagged: bool = False
    describe_error: str = ""
    dry_run_errors: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Timeline:
    """A cluster's worst state in each 20-minute slot of the 24 hours up to its last state change.

    The size is fixed, however often the state changes, and even a brief outage fills a slot. A
    timeline changes only when the state does, so a healthy cluster causes no writes.

    Attributes:
        slots: One digit per slot, oldest first, which is an index into `TIMELINE_STATES`. The last
            slot contains `at_ms`. Slots are aligned to the epoch.
        state: The state since `at_ms`.
        at_ms: When `state` began, or 0 if nothing was recorded yet.
    """

    slots: str = ""
    state: str = "no_data"
    at_ms: int = 0

    def record(self, state: str, at_ms: int) -> Timeline:
        """Return the timeline with a change to `state` at `at_ms` (or `self.at_ms`, if later)."""
        if state == self.state:
            return self
        at_ms, digit = max(at_ms, self.at_ms), str(TIMELINE_STATES.index(state))
        slots = self._extend_slots(at_ms)
        # The time before the very first check does not count as missing data in that check's slot.
        return Timeline(slots[:-1] + (max(slots[-1], digit) if self.at_ms else digit), state, at_ms)

    def list_periods(self, now_ms: int) -> Iterator[tuple[str, int, int]]:
        """Yield (state, start in ms, slot count) for each run of equal slots, oldest first."""
        start_ms = (now_ms // TIMELINE_SLOT_MS + 1 - TIMELINE_SLOTS) * TIMELINE_SLOT_MS
        for digit, slots in groupby(self._extend_slots(now_ms)):
            count = len(list(slots))
            yield TIMELINE_STATES[int(digit)], start_ms, count
            start_ms += count * TIMELINE_SLOT_MS

    def _extend_slots(self, now_ms: int) -> str:
        """Return the slots up to `now_ms`, assuming that the state has not changed."""
        elapsed = min(now_ms // TIMELINE_SLOT_MS - self.at_ms // TIMELINE_SLOT_MS, TIMELINE_SLOTS)
        count = elapsed if self.slots else TIMELINE_SLOTS
        return (self.slots + str(TIMELINE_STATES.index(self.state)) * count)[-TIMELINE_SLOTS:]


@dataclass(frozen=True, slots=True)
class CheckResult:
    """The stored result of the reconciler's last check of a cluster, and the cluster's silences.

    Attributes:
        ec2: The findings for each floating IP, by resource name.
        timeline: The cluster's states during the last 24 hours.
        tag_errors: Messages about tags of floating IPs that could not be applied.
        alerts: The alerting state of each current or recent problem, by problem key.
        silences: The time until which an operator has suppressed alerts, by problem key. The
            silence of the whole cluster has the cluster ID as its key.
        unsent: The alerts that AWS has not accepted yet, by delivery channel, oldest first. Each
            is a pair of the notification's `detail_type` and `detail`.
        zone_emails: The emails about unreachable nodes that wait to be combined with those of other
            clusters, in the same format. They are separate so that they never delay other alerts.
        move_emails: The `detail` of each postponed email about a move, by an ID that sorts by time.
            Like the silences, these are stored separately from the rest of the result.
        sending_until_ms: The time until which one invocation has the sole right to send `unsent`.
            After a failed attempt, the time of that attempt. 0 if nothing is unsent, or if the
            rate limit has postponed an email.
        revision: How many results had been stored when this result was read.
    """

    ec2: Mapping[str, Ec2Findings] = field(default_factory=dict)
    tag_errors: tuple[str, ...] = ()
    alerts: Mapping[str, AlertState] = field(default_factory=dict)
    silences: Mapping[str, int] = field(default_factory=dict)
    timeline: Timeline = field(default_factory=Timeline)
    unsent: Mapping[str, Sequence[Sequence[Any]]] = field(default_factory=dict)
    zone_emails: Sequence[Sequence[Any]] = ()
    move_emails: Mapping[str, dict[str, Any]] = field(default_factory=dict)
    sending_until_ms: int = 0
    revision: int = field(default=0, compare=False)

    @property
    def outage_keys(self) -> set[str]:
        """Return the problem keys of the outages that have not cleared."""
        current = (alert.problem for alert in self.alerts.values() if not alert.cleared_at_ms)
        return {problem.key for problem in current if problem.kind == "down"}


class Ec2Reader(Protocol):
    """Read-only access to EC2. The methods raise `Ec2Error` if an EC2 call fails."""

    def scan_tags(self) -> TagScan:
        """Return all tagged floating IPs and their current locations."""

    def describe_tagged_nodes(self) -> Mapping[str, tuple[str, Node]]:
        """Return a (cluster ID, node) pair for each tagged instance, by instance ID."""

    @property
    def providers(self) -> Mapping[str, FloatingIps]:
        """Return the object that moves each kind of floating IP, by `Address.kind`.

        Health checks use these objects only for dry runs.
        """

    def check_reachability(self, cluster_id: str) -> Sequence[tuple[str, bool]]:
        """Check which networks have routes to the cluster's floating IPs.

        Each result is a pair. The first element is a message. The second element is True if the
        check passed.
        """
