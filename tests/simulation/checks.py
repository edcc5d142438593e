"""The checks and their results. The invariants are in docs/internals/architecture.md."""

from __future__ import annotations

import enum
from collections.abc import Callable
from typing import NamedTuple


@enum.unique
class Check(enum.Enum):
    """A property that every run must have."""

    # Safety, which applies at all times.
    TERMS_INCREASE = "I1: terms only increase, and each term has one holder"
    REPORTING_HOLDER_KEEPS_IP = "I2: a holder has 3 s to respond after each claim that was read"
    HEALTHY_HOLDER_KEEPS_IP = "I2: a holder that really serves and reports keeps its IP"
    OUTAGE_MOVES_NOTHING = "I10: the arbiter leaves the IP to such a holder after an outage"
    GRANT_HAS_CLAIM = "I3: each grant rests on a fresh claim, a witness, or the target's own move"
    WITNESS_IS_CURRENT = "I3: a witness never overrules a newer report that the arbiter has read"
    GRANT_GOES_TO_MEMBER = "I8: a clone of a node never gets an IP"
    REPORT_IS_FOR_OWN_CLUSTER = "I8: a report is stored only for its sender's cluster"
    UNTAGGED_MEMBER_STAYS = "a member that loses its tag stays registered"
    CALL_HAS_GRANT = "the arbiter moves an IP only to the holder of the call's term"
    CALL_MEETS_DEADLINE = "an EC2 call begins only if it can end before the move's deadline"
    CALL_SPARES_SERVING_NODE = "no call takes an IP from a healthy node for one that runs nothing"
    CONFIRMED_MOVE_HAPPENED = "a move is confirmed only if the IP has reached its holder"
    REPORT_IS_TRUE = "a node that has been serving and reporting for a while claims its IPs"
    AGENT_MOVES_ONLY_ON_REQUEST = "an agent moves the service only for a request to its node"
    RESPONSE_IS_TRUE = "a request that is refused is not stored, and one that is accepted is"
    STATUS_SHOWS_OUTAGE = "the status is not ok while clients have been down for a while"
    STATUS_SHOWS_DEATH = "the status shows no dead node as online if a stored report shows it lost"
    NO_FALSE_DOWN = "no confirmed DOWN opens while clients have been served for a while"
    NO_NEEDLESS_DOWN = "no unconfirmed DOWN opens if current reports show the service with its IP"
    CALL_RATE = "the arbiter and the nodes stay within their limits for calls and notifications"
    NO_CRASH = "neither the agent nor the arbiter raises an unexpected exception"

    # The fallback, which is also checked at all times.
    FALLBACK_FOLLOWS_PACEMAKER = "I3: a node takes an IP only as a member that may run the resource"
    FALLBACK_HAS_CAUSE = "I11: a node takes an IP only if the arbiter is silent or does not move it"
    CLONE_NEVER_MOVES_IP = "I8: a clone of a node never takes an IP"
    FALLBACK_IN_TIME = "I12: the IP soon reaches the service during an outage of the arbiter"
    SHORT_OUTAGE_MOVES_NOTHING = "I10: a claimant that was refused waits for two minutes"
    PARTITION_MOVES_RARELY = "I10: a node takes an IP back from a serving node after two minutes"
    ARBITER_ADOPTS_MOVE = "I13: the arbiter leaves an IP on the serving node that has taken it"
    REVERSAL_HAS_NEWER_REPORT = "I13: only a report from after a node's own move can undo that move"

    # The order after an IP, which is checked at all times if a start waits for its IP.
    START_FOLLOWS_IP = "a resource that is ordered after an IP starts only after the IP has arrived"
    WAIT_ENDS_IN_TIME = "a start waits neither after the arrival, nor for another partition's IP"

    # Moves that `awseip` would not make, which are checked in episodes with one or two faults.
    IP_STAYS_OFF_DEAD_NODE = "I14: no call takes an IP from a serving node for a dead node"
    SERVING_CLONE_KEEPS_IP = "I14: an IP stays on a clone's instance that Pacemaker still counts on"

    # Recovery, which applies after the faults of each episode have ended.
    SERVICE_RECOVERS = "I5, I6: one node runs the service, and it has all IPs and their grants"
    STATUS_RECOVERS = "the status is ok, DOWN is resolved, and the agents are in the steady state"
    REQUEST_IS_RECORDED = "I9: the history has the author and the outcome of each stored request"
    FALLBACK_IS_RECORDED = "I13: the history names each node that has taken an IP"
    RECORD_IS_TRUE = "each step and each figure in the record of a move agrees with what happened"
    REPLAY_CHANGES_NOTHING = "I5: old reports that are delivered again move no IP"

    # Deadlines, which apply to episodes with a single fault.
    NO_NEEDLESS_DOWNTIME = "a fault that leaves the active node's service alone affects no client"
    TAKEOVER_IN_TIME = "the IP soon reaches the service, while the fault continues"
    REQUEST_IN_TIME = "the target of a failover request soon serves"
    ONE_MOVE_PER_FAULT = "I7: one fault moves each IP at most once"
    DOWN_ALERT_IN_TIME = "a lasting outage opens a DOWN alert in time"

    # The deadline for the death of the active node while AWS's responses are slow or lost.
    IMPAIRED_TAKEOVER_IN_TIME = "the IP reaches the service in one move, while both faults continue"


class Violation(NamedTuple):
    """A failed check. `at` is the time in seconds since the start of the run."""

    check: Check
    at: float
    details: str

    def __str__(self) -> str:
        return f"{self.at:.1f} s: {self.check.name.lower()}: {self.details}"


class Verdicts:
    """The results of the checks in one run.

    Attributes:
        evaluated: The checks that could have failed, because their preconditions were met.
        violations: The first violation of each check.
    """

    def __init__(self, read_time: Callable[[], float], log: Callable[[str], None]) -> None:
        self._read_time, self._log = read_time, log
        self.evaluated: set[Check] = set()
        self.violations: list[Violation] = []

    def require(self, check: Check, condition: object, details: str) -> None:
        """Evaluate a check. `details` describes the violation if the condition is false."""
        self.evaluated.add(check)
        if not condition and all(each.check is not check for each in self.violations):
            self.violations.append(Violation(check, self._read_time(), details))
            self._log(f"VIOLATION {self.violations[-1]}")
