"""Risks that an operator should know about before requesting a switchover or a failover.

Unlike a problem, a warning causes no alert and does not change a cluster's status, because the
service is running and can fail over. A warning never makes the arbiter refuse a request.
"""

from __future__ import annotations

from typing import NamedTuple

from eip_arbiter.decision.context import RuleContext
from eip_arbiter.health.readiness import list_reachable_reports

STARTS_BEFORE_PROMOTION = "starts_before_promotion"


class MoveWarning(NamedTuple):
    """An item of the API's `warnings` field.

    Attributes:
        code: The kind of risk, for programs.
        resource: The floating IP resource that causes the risk.
        message: The risk and its remediation, for display.
    """

    code: str
    resource: str
    message: str


def list_move_warnings(context: RuleContext) -> list[MoveWarning]:
    """Return the warnings for all floating IPs of the context's cluster.

    The arbiter does not know Pacemaker's colocations, so any IP might move along with the requested
    one. One node's report is enough, because an older agent does not report the risk.
    """
    resources = {
        name
        for report in list_reachable_reports(context)
        for name, resource in report.resources.items()
        if resource.starts_before_promotion and name in context.state.addresses
    }
    return [
        MoveWarning(
            STARTS_BEFORE_PROMOTION,
            name,
            f"{name} can start before the clone that it follows is promoted, so a failed start "
            "during a move can lose data. On a cluster node, run: sudo eip-agent setup",
        )
        for name in sorted(resources)
    ]
