"""The limits and allowances of all invariant checks, in the simulation and on real clusters.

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
from enum import Enum, Flag, auto, unique
from typing import Any

ROUNDING_SECONDS = 0.05
"""The precision of the timestamps that checks compare, such as those in Pacemaker's log."""


class Suite(Flag):
    """The kinds of run that evaluate invariants."""

    SIMULATION = auto()
    FAULTS = auto()


_SIM, _LAB, _BOTH = Suite.SIMULATION, Suite.FAULTS, Suite.SIMULATION | Suite.FAULTS


@unique
class Limit(Enum):
    """A duration that a check requires or assumes.

    Attributes:
        seconds: The duration.
        phrase: The words that document it, with `{}` in place of the number.
    """

    def __init__(self, seconds: float, phrase: str) -> None:
        self.seconds, self.phrase = seconds, phrase

    # The product's default settings.
    HEARTBEAT = 10, "In steady state, a node reports every {} s"
    FAST_REPORT = 1, "every {} s while a peer is unreachable"
    CLAIM_REPORT = 0.25, "every {} s while waiting for the IP"
    RESPONSE = 3, "the active node does not report for {} s"
    LONGEST_RESPONSE = 5, "waiting up to {} s for the active node"
    MOVE_DEADLINE = 10, "a move's deadline ({} s)"
    EC2_CALL = 7, "one EC2 call ({} s)"
    CLAIM_MARGIN = 2, "twice the report interval plus {} s"
    LATE_REPORT = 30, "A report that EventBridge delays by more than {} s"
    UNCONFIRMED_START = 5, "counts as a request for {} s"
    UNANSWERED_CLAIM = 9, "whose reports have not been recorded for more than {} s"
    START_RESERVE = 3, "at least {} s before the timeout"
    PATH_RECONNECT = 3, "reaches AWS again within {} s after that path returns"
    REPORT_DURING_MOVE = 3, "not counting those from the first {} s"
    FIRST_METADATA_READ = 1.5, "A start needs up to {} s for its first read"
    CLAIM_GAP = 5, "counts as new after a gap of {} s"
    PATH_CUT = 20, "waits up to {} s for a report"

    # Availability.
    START = 5, "one report interval plus {} s for a stop, a start and the move"
    SERVICE_DURING_FAULTS = 30, "a node serves within {} s of the most recent fault"
    SERVICE_AFTER_MERGE = 30, "runs on the node that has the IP within {} s"
    TAKEOVER = 14, "the IP moves within {} s of the failure"
    FAILOVER_REQUEST = 15, "The target serves within {} s"
    LOST_IP_STOP = 60, "stops the service there within {} s"
    MOVE_AFTER_GRANT = 22, "EC2 moves the IP within {} s"
    ROUTES_AGREE = 10, "route tables agree within {} s"
    HEALTHY_IN_LAB = 120, "is fully healthy within {} s after one or two faults"
    HEALTHY = 300, "and within {} s after any sequence of faults"

    # Alerts.
    DOWN_ALERT = 30, "DOWN is sent within {} s"
    DOWN_ALERT_IN_RECOVERY = 120, "within {} s while Pacemaker runs an operation"
    UNCONFIRMED_DOWN_ALERT = 90, "An unconfirmed DOWN is sent within {} s"
    SWITCHOVER_WITHOUT_DOWN = 120, "is not DOWN in the first {} s"
    STATUS_IN_OUTAGE = 30, "The status is never ok more than {} s into the outage"
    DOWN_RESOLUTION = 30, "DOWN resolves within {} s"

    # Bounds on what nodes and the arbiter keep doing.
    UNTAGGED_NODE = 120, "whose cluster tag was removed more than {} s ago"
    STARTING = 90, "reports a resource as starting for at most {} s"
    URGENT_CLAIM = 60, "(for at most {} s)"
    CLAIM_BESIDE_ACTIVE_NODE = 40, "a healthy, reachable peer's IP for at most {} s"


@unique
class RateLimit(Enum):
    """The most calls or alerts that the arbiter may cause in one minute.

    Attributes:
        per_minute: The count.
        phrase: The words that document it, with `{}` in place of the number.
    """

    def __init__(self, per_minute: int, phrase: str) -> None:
        self.per_minute, self.phrase = per_minute, phrase

    EC2_CHANGES = 30, "at most {} calls of each kind to change an IP"
    EC2_LOOKUPS = 60, "{} calls to locate it"
    EC2_DESCRIPTIONS = 30, "{} calls to describe a cluster or an instance"
    ALERTS = 10, "at most {} notifications of one kind"


@dataclass(frozen=True)
class Terms:
    """One row of the table of allowances.

    Attributes:
        suites: The runs whose checks grant the allowance.
        seconds: Its limit. None if it lasts as long as its condition.
        reason: Why a correct product needs it.
        phrase: The words that document it, with `{}` in place of the limit.
    """

    suites: Suite
    seconds: float | None
    reason: str
    phrase: str


@unique
class Allowance(Enum):
    """Extra time, or an exception, that a check grants under a condition."""

    # fmt: off
    # Extra time until the service is back. These add up.
    FIRST_REPORT = Terms(
        _SIM, 12,
        "a new table found the IP on a dead node and waits for that node's first report",
        "the arbiter waits {} s for that node's first report",
    )
    PENDING_REQUEST = Terms(
        _SIM, 30,
        "a failover request is pending while the service is healthy on the old node",
        "The request can stay pending for {} s",
    )
    REQUEST_BAN = Terms(
        _SIM, 10,
        "the ban that a failover request placed on the old node has not been removed",
        "another agent removes its ban within {} s",
    )
    REUSED_REPORT_NUMBER = Terms(
        _SIM, 10,
        "the agent must first read that another process used its report numbers",
        "the agent needs {} s to notice",
    )
    NEW_ACTIVE_NODE = Terms(
        _SIM, 12,
        "a start waits this long for a new active node that has not reported since its move",
        "The next failover waits {} s",
    )
    REFUSED_START = Terms(
        _SIM, 10,
        "a refused start bans its node until the active node has been silent this long",
        "stays banned until the active node has been silent for {} s",
    )
    DRIFT_REPAIR = Terms(
        _SIM, 15,
        "the metadata service lags, so a misplaced Elastic IP is noticed late",
        "An Elastic IP returns after {} s",
    )
    ROUTE_REPAIR = Terms(
        _SIM, 60,
        "only the reconciler sees a wrong route; granted once, and again per overlay IP",
        "{} s, plus 60 s for each overlay IP",
    )
    ROUTE_VISIBILITY = Terms(
        _SIM, 4,
        "the move of an overlay IP ends only when EC2 describes the new routes",
        "EC2 needs {} s to show the new routes",
    )
    TAG_REFRESH = Terms(
        _SIM, 65,
        "the reconciler reads corrected tags once a minute",
        "A corrected tag takes effect within {} s",
    )
    MANUAL_REPAIR = Terms(
        _SIM, 65,
        "an operator freed the IP or terminated dead nodes, and the reconciler must see that",
        "The arbiter notices either repair within {} s",
    )
    MOVE_CUTS_PATH = Terms(
        _SIM, 20,
        "the failover's own move interrupted the new active node's only path to AWS",
        "the failover can take {} s longer",
    )
    NEW_PUBLIC_ADDRESS = Terms(
        _LAB, None,
        "a node whose only path to AWS was the Elastic IP waits for a new public address",
        "cannot take over again until EC2 assigns it a new public address",
    )
    GROUP_ORDER = Terms(
        _LAB, 5,
        "Pacemaker starts the IPs of a group in sequence; granted for each earlier IP",
        "Each further IP in a Pacemaker group follows within {} s",
    )
    REQUEST_DURING_FAULTS = Terms(
        _SIM, 30,
        "another fault delays a failover request",
        "if there was another fault in the {} s before the request",
    )
    REQUEST_AFTER_MOVE = Terms(
        _SIM, None,
        "the requested move is done, but it may interrupt the target's only path to AWS",
        "the service is still starting",
    )

    # Checks that are suspended while a fault is in effect.
    AWS_FAULT = Terms(
        _BOTH, None,
        "an AWS service failed, or EC2 refused or throttled the move",
        "while an AWS service fails, or EC2 refuses or throttles the move",
    )
    NODE_UNREACHABLE = Terms(
        _BOTH, None,
        "the node's reports cannot reach the arbiter, or its agent or Pacemaker is not working",
        "to a node that cannot reach AWS, or whose agent or Pacemaker is not working",
    )
    REQUEST_PENDING = Terms(
        _SIM, None,
        "an operator has a failover request pending",
        "while a failover request is pending",
    )
    AGENT_STARTING = Terms(
        _SIM, None,
        "the agent has not yet read Pacemaker's state or the table",
        "until a restarted agent has read Pacemaker's state and the table",
    )
    RECENT_FAULT = Terms(
        _SIM, 15,
        "a recent fault or start may still delay the reports of a node",
        "Reports can be missing for {} s after a fault",
    )
    RECONNECT = Terms(
        _LAB, 5,
        "calls that began during a fault must time out before the node reports again",
        "needs {} s to reconnect",
    )
    RECENT_OUTAGE = Terms(
        _SIM, 10,
        "a node that could not reach AWS may not have read the table or reported a stop yet",
        "and {} s to catch up",
    )
    AFTER_PARTITION = Terms(
        _LAB, 20,
        "a start that began during a partition continues after the partition ends",
        "A start that began during a partition can still move the IP for {} s",
    )

    # Moves away from a node that still runs the service.
    INSTANCE_STOPPING = Terms(
        _SIM, None,
        "EC2 reported the active node as stopping",
        "A node that EC2 reports as stopping can lose the IP immediately",
    )
    CLOCK_ERROR = Terms(
        _SIM, None,
        "the clocks of Lambda's environments differ or were set",
        "Clock skew in Lambda can shorten the wait",
    )
    EVENT_TIMESTAMP = Terms(
        _SIM, 1,
        "EventBridge timestamps have whole seconds",
        "EventBridge timestamps add an error of up to {} s",
    )
    RECENT_LINK_CHANGE = Terms(
        _SIM, 30,
        "a report can describe a link that has since come back",
        "A link that came back less than {} s ago",
    )
    STALE_VIEW = Terms(
        _SIM, 6,
        "the agent sees another resource agent's start at its next poll",
        "can be {} s old if a Pacemaker command hangs",
    )

    # More than one move for a fault.
    UNREPORTED_START = Terms(
        _SIM, 2,
        "the service started, without a claim, just after its node reported it as stopped",
        "for {} s after the node reported the service as stopped",
    )
    PACEMAKER_MOVE = Terms(
        _SIM, 60,
        "the IP followed a healthy service that Pacemaker itself stopped",
        "Pacemaker stopped a healthy service in the last {} s",
    )
    MOVE_AFTER_PATH_CUT = Terms(
        _SIM, None,
        "an earlier move interrupted a node's only path to AWS",
        "an earlier move interrupted a node's only path to AWS",
    )
    DELAYED_CLAIM = Terms(
        _SIM, None,
        "a delayed report gave the IP to a node that had died since",
        "a delayed report gave the IP to a node that has died since",
    )
    COMPOUND_FAULT = Terms(
        _SIM, None,
        "the injected fault consists of several faults",
        "the fault has several stages",
    )
    LATE_GRANT = Terms(
        _SIM, 3,
        "a start that gets the IP just before its timeout fails, and the IP moves on",
        "a start got the IP in the last {} s before its timeout",
    )
    MOVE_IN_PROGRESS = Terms(
        _SIM, 2,
        "a start gave up while the move to its node was still in progress",
        "A normal move takes up to {} s",
    )

    # A start or a monitor that disagrees with the table.
    GRANT_JUST_LOST = Terms(
        _BOTH, 3,
        "the IP moved on while the start was returning its result",
        "The node had the IP less than {} s ago",
    )
    FROZEN_START = Terms(
        _BOTH, 5,
        "the node had the IP and froze during the start, which then ends with outdated data",
        "the start ends within {} s after the node resumes",
    )
    METADATA_LAG = Terms(
        _BOTH, 10,
        "the metadata service still shows where the IP was before",
        "metadata lags by at most {} s",
    )
    IP_MOVED_EXTERNALLY = Terms(
        _SIM, 60,
        "an operator or a late call put the IP on the node, and the metadata service shows it",
        "put the IP on the node in the last {} s",
    )
    REPLACED_TABLE_RESPONSE = Terms(
        _SIM, 9,
        "a running invocation still responds from a table that was replaced",
        "The table was replaced less than {} s ago",
    )
    MONITOR_RESULT = Terms(
        _LAB, 1,
        "the agent reports a failed operation before Pacemaker logs it",
        "up to {} s before Pacemaker logs the failure",
    )

    # EC2 calls that are late or redundant.
    LATE_ASSOCIATION = Terms(
        _SIM, 6,
        "EC2 took longer than this to apply an association, which undid a newer move",
        "an association more than {} s late",
    )
    LATE_DISASSOCIATION = Terms(
        _SIM, 8,
        "EC2 took longer than this to apply a disassociation, which undid a newer move",
        "a disassociation more than {} s late",
    )
    REPLACED_TABLE_CALL = Terms(
        _SIM, None,
        "the EC2 call was in progress when the table was replaced",
        "a call from before the table was replaced",
    )
    STALE_DESCRIPTION = Terms(
        _SIM, 10,
        "EC2 still describes the previous location; granted twice for a route repair",
        "EC2 can describe the previous location of an IP for {} s",
    )
    REDUNDANT_REPAIR = Terms(
        _SIM, 75,
        "after an AWS fault, the arbiter may repair an IP that is in place",
        "for {} s after an AWS fault",
    )
    REPAIR_AFTER_FREEZE = Terms(
        _SIM, None,
        "a node that was frozen since its move reports an outdated metadata reading",
        "after the active node was frozen",
    )
    CALL_START = Terms(
        _SIM, 0.5,
        "the function needs a moment between its deadline check and the EC2 call",
        "A call can begin {} s after the arbiter checked the deadline",
    )

    # The test machine. These do not apply to the product.
    SLOW_DELIVERY = Terms(
        _LAB, 3,
        "the AWS emulator delivers events slowly on a busy machine",
        "The AWS emulator may take {} s to deliver a report",
    )
    INJECTED_DELAY = Terms(
        _LAB, 5,
        "the run delays events on purpose",
        "{} s more in a run that delays events",
    )
    LAB_STALL = Terms(
        _LAB, None,
        "the lab's own process stalled, so the AWS emulator did not respond",
        "Time during which the lab's own process stalled does not count",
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


def describe_usage(suite: Suite, used: Mapping[str, int]) -> dict[str, dict[str, Any]]:
    """Return a suite's allowances with their counts, for a JSON summary."""
    return {
        allowance.key: {
            "used": used.get(allowance.key, 0),
            "limit_seconds": allowance.value.seconds,
            "reason": allowance.value.reason,
        }
        for allowance in Allowance
        if suite in allowance.value.suites or allowance.key in used
    }


def format_usage(suite: Suite, used: Mapping[str, int]) -> Iterator[str]:
    """Yield the lines of a table of a suite's allowances, the most used first."""
    yield "allowances (used: how often a check would have failed without the allowance):"
    yield f"  {'name':<24}{'used':>6}{'limit':>8}  reason"
    for key, row in sorted(describe_usage(suite, used).items(), key=lambda item: -item[1]["used"]):
        limit = "-" if row["limit_seconds"] is None else f"{row['limit_seconds']:g} s"
        yield f"  {key:<24}{row['used']:>6}{limit:>8}  {row['reason']}"
