"""The limits of the simulation's checks. Real clusters share the alert limits.

Every number here is a literal. No check takes a limit from the product, because a slower product
would then loosen its own test. Do not raise a limit in order to make a run pass.
"""

from __future__ import annotations

from enum import Enum, unique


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
    HEARTBEAT = 10, "the report interval in the steady state"
    RESPONSE = 3, "how long the active node has to respond to another node's claim"
    CLAIM_MARGIN = 2, "a claim is valid for twice the report interval plus this margin"
    LATE_REPORT = 30, "a report that is delayed for longer is no evidence"
    MOVE_DEADLINE = 10, "the deadline of a move, after which the arbiter may retry it"
    EC2_CALL = 7, "the timeout of one EC2 call"

    # Safety.
    SERVICE_RESTART = 15, "how long a holder may lack its service while a claimant runs it"
    HEALTHY_NODE = 25, "after this long without a fault, the arbiter must know that a node serves"
    REPORT_DELIVERY = 2, "a healthy node counts as heard if its reports are stored this soon"

    # The fallback.
    ARBITER_SILENCE = 5, "how long a report must stay unconfirmed before a node may take an IP"
    UNOPPOSED_CLAIM = 15, "a node may also take an IP that only it has claimed for this long"
    CLUSTER_VIEW = 15, "how old a node's view may be: one interval plus one command or read"
    RIVAL = 120, "how long a node that was serving in another partition keeps the IP"
    MERGE = 15, "how long that node may still keep the IP after it has become reachable"
    FALLBACK_TAKEOVER = 10, "how long clients may wait for the IP while the arbiter is down"
    CLONE_FALLBACK_TAKEOVER = 16, "the same for a clone, if the node had not noticed the outage yet"
    SAVED_MOVE = 5, "a node has saved its own move this soon, so that a reboot cannot lose it"

    # Deadlines for a single fault.
    TAKEOVER = 5, "how long clients may wait for the IP while a node runs the service"
    FAILOVER_REQUEST = 15, "the target serves this soon, plus the time for the service to start"
    DRIFT_REPAIR = 30, "an Elastic IP returns this soon after a move that bypassed the arbiter"
    ROUTE_REPAIR = 130, "the same for an overlay IP, whose routes only the reconciler reads"

    # How long clients may wait for the IP if the active node dies while AWS is impaired.
    SLOW_DYNAMODB_TAKEOVER = 10, "the wait if each DynamoDB call takes up to 1 s"
    SLOW_TAKEOVER = 15, "the wait if each call to Lambda or EC2 takes up to 4 s longer"
    LOST_RESPONSE_TAKEOVER = 25, "the wait if DynamoDB, Lambda or EC2 loses its responses"

    # Recovery after any faults.
    RECOVERY = 45, "clients are served this soon after the last fault has ended"
    STEADY_STATE = 130, "the status is ok and all agents report slowly this soon after that"

    # Alerts.
    DOWN_ALERT = 90, "DOWN is sent this soon after an outage becomes visible"
    ALERT_DELAY = 30, "an alert can arrive this long after its cause has ended"
    SWITCHOVER_WITHOUT_DOWN = 120, "how long a switchover may hang before it counts as DOWN"
    STATUS_IN_OUTAGE = 30, "how long the status may remain ok during an outage"
    DOWN_RESOLUTION = 90, "DOWN resolves this soon after the service is known to run"


CALLS_PER_MINUTE = {
    "associate": 30,
    "disassociate": 30,
    "locate": 60,
    "describe": 30,
    "fallback": 120,
}
"""The most EC2 calls of each kind that the arbiter may make for one IP, cluster or instance.
`fallback` counts all calls of one node, which has up to two IPs with three route tables each."""

NOTIFICATIONS_PER_MINUTE = 10
"""The most notifications of one type about one IP or problem."""
