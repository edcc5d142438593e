"""The limits and allowances of the simulation's checks. Real clusters share the alert limits.

Every number here is a literal. No check takes a limit from the product, because a slower product
would then loosen its own test.

A limit is what a check requires. An allowance is extra time, or an exception, that a check grants
under a stated condition. Checks request allowances from an `AllowanceLedger`, which counts how
often each allowance was needed. Do not add or widen an allowance in order to make a run pass.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, unique
from typing import Any

ROUNDING_SECONDS = 0.05
"""The precision of the timestamps that checks compare."""


@unique
class Limit(Enum):
    """A duration that a check requires or assumes.

    Attributes:
        seconds: The duration.
        description: What the number means.
    """

    def __init__(self, seconds: float, description: str) -> None:
        self.seconds, self.description = seconds, description

    # The product's intervals and timeouts.
    HEARTBEAT = 10, "the report interval in steady state"
    FAST_REPORT = 1, "the report interval while a peer is unreachable"
    RESPONSE = 3, "how long the active node has to respond to another node's claim"
    LONGEST_RESPONSE = 5, "the longest response time that a run may configure"
    MOVE_DEADLINE = 10, "the deadline of a move, after which the arbiter may retry it"
    EC2_CALL = 7, "the timeout of one EC2 call"
    CLAIM_MARGIN = 2, "a claim is valid for twice the report interval plus this margin"
    LATE_REPORT = 30, "a report that is delayed for longer counts from when it was sent"
    UNCONFIRMED_START = 5, "how long a start counts as a claim if Pacemaker is unreadable"
    UNANSWERED_CLAIM = 9, "a node relies on metadata if no report is recorded for this long"
    START_RESERVE = 3, "the IP arrives at least this long before a start's timeout"
    PATH_RECONNECT = 3, "an agent reaches AWS this soon after its network path returns"
    REPORT_DURING_MOVE = 3, "reports this soon after a grant may predate the move"
    FIRST_METADATA_READ = 1.5, "the time until a start first reads instance metadata"
    CLAIM_GAP = 5, "a claim counts as new after a gap of this length"
    PATH_CUT = 20, "the wait for a report after a move interrupts a node's path to AWS"

    # Availability.
    START = 5, "the time for a stop, a start and the move"
    SERVICE_DURING_FAULTS = 30, "a node serves this soon after the most recent fault"
    FAILOVER_REQUEST = 15, "the target of a failover request serves within this time"
    LOST_IP_STOP = 60, "a node stops the service this soon after it loses the IP"
    HEALTHY = 300, "the cluster is healthy this soon after any sequence of faults"

    # Alerts.
    DOWN_ALERT = 30, "DOWN is sent this soon after an outage becomes visible"
    DOWN_ALERT_IN_RECOVERY = 120, "the limit for DOWN while Pacemaker runs an operation"
    UNCONFIRMED_DOWN_ALERT = 90, "the limit for DOWN if no node reports Pacemaker's state"
    SWITCHOVER_WITHOUT_DOWN = 120, "how long a switchover may hang before it counts as DOWN"
    STATUS_IN_OUTAGE = 30, "how long the status may remain ok during an outage"
    DOWN_RESOLUTION = 30, "DOWN resolves this soon after the service returns"

    # Bounds on what nodes and the arbiter keep doing.
    UNTAGGED_NODE = 120, "an instance gets no IP this long after its cluster tag was removed"
    STARTING = 90, "how long a node may report a resource as starting"
    URGENT_CLAIM = 60, "how long a node may report at the interval for claims"
    CLAIM_BESIDE_ACTIVE_NODE = 40, "how long a node may claim a healthy, reachable peer's IP"


@unique
class RateLimit(Enum):
    """The most calls or alerts that the arbiter may cause in one minute.

    Attributes:
        per_minute: The count.
        description: What the number means.
    """

    def __init__(self, per_minute: int, description: str) -> None:
        self.per_minute, self.description = per_minute, description

    EC2_CHANGES = 30, "calls of each kind that change an IP"
    EC2_LOOKUPS = 60, "calls that locate an IP"
    EC2_DESCRIPTIONS = 30, "calls that describe a cluster or an instance"
    ALERTS = 10, "notifications of one kind for an IP"


@dataclass(frozen=True)
class Terms:
    """One row of the table of allowances.

    Attributes:
        seconds: Its limit. None if it lasts as long as its condition.
        reason: Why a correct product needs it.
    """

    seconds: float | None
    reason: str


@unique
class Allowance(Enum):
    """Extra time, or an exception, that a check grants under a condition."""

    # fmt: off
    # Extra time until the service is back. These add up.
    FIRST_REPORT = Terms(
        12,
        "a new table found the IP on a dead node and waits for that node's first report",
    )
    PENDING_REQUEST = Terms(
        30,
        "a failover request is pending while the service is healthy on the old node",
    )
    REQUEST_BAN = Terms(
        10,
        "the ban that a failover request placed on the old node has not been removed",
    )
    REUSED_REPORT_NUMBER = Terms(
        10,
        "the agent must first read that another process used its report numbers",
    )
    NEW_ACTIVE_NODE = Terms(
        12,
        "a start waits this long for a new active node that has not reported since its move",
    )
    REFUSED_START = Terms(
        10,
        "a refused start bans its node until the active node has been silent this long",
    )
    DRIFT_REPAIR = Terms(
        15,
        "the metadata service lags, so a misplaced Elastic IP is noticed late",
    )
    ROUTE_REPAIR = Terms(
        60,
        "only the reconciler sees a wrong route; granted once, and again per overlay IP",
    )
    ROUTE_VISIBILITY = Terms(
        4,
        "the move of an overlay IP ends only when EC2 describes the new routes",
    )
    TAG_REFRESH = Terms(
        65,
        "the reconciler reads corrected tags once a minute",
    )
    MANUAL_REPAIR = Terms(
        65,
        "an operator freed the IP or terminated dead nodes, and the reconciler must see that",
    )
    MOVE_CUTS_PATH = Terms(
        20,
        "the failover's own move interrupted the new active node's only path to AWS",
    )
    REQUEST_DURING_FAULTS = Terms(
        30,
        "another fault delays a failover request",
    )
    REQUEST_AFTER_MOVE = Terms(
        None,
        "the requested move is done, but it may interrupt the target's only path to AWS",
    )

    # Checks that are suspended while a fault is in effect.
    AWS_FAULT = Terms(
        None,
        "an AWS service failed, or EC2 refused or throttled the move",
    )
    NODE_UNREACHABLE = Terms(
        None,
        "the node's reports cannot reach the arbiter, or its agent or Pacemaker is not working",
    )
    REQUEST_PENDING = Terms(
        None,
        "an operator has a failover request pending",
    )
    AGENT_STARTING = Terms(
        None,
        "the agent has not yet read Pacemaker's state or the table",
    )
    RECENT_FAULT = Terms(
        15,
        "a recent fault or start may still delay the reports of a node",
    )
    RECENT_OUTAGE = Terms(
        10,
        "a node that could not reach AWS may not have read the table or reported a stop yet",
    )

    # Moves away from a node that still runs the service.
    INSTANCE_STOPPING = Terms(
        None,
        "EC2 reported the active node as stopping",
    )
    CLOCK_ERROR = Terms(
        None,
        "the clocks of Lambda's environments differ or were set",
    )
    EVENT_TIMESTAMP = Terms(
        1,
        "EventBridge timestamps have whole seconds",
    )
    RECENT_LINK_CHANGE = Terms(
        30,
        "a report can describe a link that has since come back",
    )
    STALE_VIEW = Terms(
        6,
        "the agent sees another resource agent's start at its next poll",
    )

    # More than one move for a fault.
    UNREPORTED_START = Terms(
        2,
        "the service started, without a claim, just after its node reported it as stopped",
    )
    PACEMAKER_MOVE = Terms(
        60,
        "the IP followed a healthy service that Pacemaker itself stopped",
    )
    MOVE_AFTER_PATH_CUT = Terms(
        None,
        "an earlier move interrupted a node's only path to AWS",
    )
    DELAYED_CLAIM = Terms(
        None,
        "a delayed report gave the IP to a node that had died since",
    )
    COMPOUND_FAULT = Terms(
        None,
        "the injected fault consists of several faults",
    )
    LATE_GRANT = Terms(
        3,
        "a start that gets the IP just before its timeout fails, and the IP moves on",
    )
    MOVE_IN_PROGRESS = Terms(
        2,
        "a start gave up while the move to its node was still in progress",
    )

    # A start or a monitor that disagrees with the table.
    GRANT_JUST_LOST = Terms(
        3,
        "the IP moved on while the start was returning its result",
    )
    FROZEN_START = Terms(
        5,
        "the node had the IP and froze during the start, which then ends with outdated data",
    )
    METADATA_LAG = Terms(
        10,
        "the metadata service still shows where the IP was before",
    )
    IP_MOVED_EXTERNALLY = Terms(
        60,
        "an operator or a late call put the IP on the node, and the metadata service shows it",
    )
    REPLACED_TABLE_RESPONSE = Terms(
        9,
        "a running invocation still responds from a table that was replaced",
    )

    # EC2 calls that are late or redundant.
    LATE_ASSOCIATION = Terms(
        6,
        "EC2 took longer than this to apply an association, which undid a newer move",
    )
    LATE_DISASSOCIATION = Terms(
        8,
        "EC2 took longer than this to apply a disassociation, which undid a newer move",
    )
    REPLACED_TABLE_CALL = Terms(
        None,
        "the EC2 call was in progress when the table was replaced",
    )
    STALE_DESCRIPTION = Terms(
        10,
        "EC2 still describes the previous location; granted twice for a route repair",
    )
    REDUNDANT_REPAIR = Terms(
        75,
        "after an AWS fault, the arbiter may repair an IP that is in place",
    )
    REPAIR_AFTER_FREEZE = Terms(
        None,
        "a node that was frozen since its move reports an outdated metadata reading",
    )
    CALL_START = Terms(
        0.5,
        "the function needs a moment between its deadline check and the EC2 call",
    )
    # fmt: on

    @property
    def key(self) -> str:
        """Return the name that summaries and JSON documents use."""
        return self.name.lower()

    @property
    def seconds(self) -> float:
        """Return the limit, or 0 for an allowance that has none."""
        return self.value.seconds or 0.0


class AllowanceLedger:
    """Grants allowances to checks, and counts those that a check needed in order to pass.

    Attributes:
        used: For each `Allowance.key`, how many evaluations would have failed without it.
    """

    def __init__(self) -> None:
        self.used = Counter[str]()
        self._requested: dict[Allowance, None] = {}
        self._withheld: set[Allowance] = set()

    def allows(self, allowance: Allowance, condition: object = True) -> bool:
        """Return True if the condition holds and the allowance is granted."""
        if not condition or allowance in self._withheld:
            return False
        self._requested[allowance] = None
        return True

    def extra_seconds(self, allowance: Allowance, condition: object = True) -> float:
        """Return the allowance's seconds if it is granted, and 0 otherwise."""
        return allowance.seconds if self.allows(allowance, condition) else 0.0

    def covers(self, allowance: Allowance, elapsed_seconds: float) -> bool:
        """Return True if the allowance is granted and its time has not run out."""
        return self.allows(allowance, elapsed_seconds < allowance.seconds)

    def evaluate(self, check: Callable[[], Iterable[str | None]]) -> list[str]:
        """Return the violations that a check finds, and count the allowances that it needed.

        The check must have no side effects, because it runs again without each allowance that it
        requested. An allowance counts as used if the check then finds more violations. If either
        of two allowances would be enough, only the one requested later counts.
        """
        self._requested.clear()
        violations = list(filter(None, check()))
        tried: set[Allowance] = set()
        try:
            while allowance := next((a for a in self._requested if a not in tried), None):
                tried.add(allowance)
                self._withheld.add(allowance)
                if len(list(filter(None, check()))) > len(violations):
                    self._withheld.remove(allowance)
                    self.used[allowance.key] += 1
        finally:
            self._withheld.clear()
        return violations


def describe_usage(used: Mapping[str, int]) -> dict[str, dict[str, Any]]:
    """Return the allowances with their counts, for a JSON summary."""
    return {
        allowance.key: {
            "used": used.get(allowance.key, 0),
            "limit_seconds": allowance.value.seconds,
            "reason": allowance.value.reason,
        }
        for allowance in Allowance
    }


def format_usage(used: Mapping[str, int]) -> Iterator[str]:
    """Yield the lines of a table of the allowances, the most used first."""
    yield "allowances (used: how often a check would have failed without the allowance):"
    yield f"  {'name':<24}{'used':>6}{'limit':>8}  reason"
    for key, row in sorted(describe_usage(used).items(), key=lambda item: -item[1]["used"]):
        limit = "-" if row["limit_seconds"] is None else f"{row['limit_seconds']:g} s"
        yield f"  {key:<24}{row['used']:>6}{limit:>8}  {row['reason']}"
