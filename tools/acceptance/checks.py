"""The checks, in the order in which they run.

The column "Check" in docs/internals/aws-assumptions.md links each assumption to these IDs.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from tools.acceptance import (
    addresses,
    deployment,
    failovers,
    monitoring,
    permissions,
    resource_policies,
)
from tools.acceptance.run import Run


@dataclass(frozen=True, slots=True)
class Check:
    """One step of a run.

    Attributes:
        id: The name in the report and in the documentation.
        expectation: What the check expects to observe.
        function: Returns what it has observed, or raises `CheckFailedError`.
        needs: The ID of the check that must have passed before this check can run, or "".
    """

    id: str
    expectation: str
    function: Callable[[Run], str]
    needs: str = ""


def _run_in_order(*steps: Callable[[Run], str]) -> Callable[[Run], str]:
    """Return a check's function that runs the steps until one fails."""
    return lambda run: "; ".join(step(run) for step in steps)


CHECKS = (
    Check("arbiter_stack", "SAM deploys the arbiter", deployment.deploy_arbiter),
    Check(
        "cluster_stack",
        "CloudFormation deploys the example cluster",
        deployment.deploy_cluster,
        needs="arbiter_stack",
    ),
    Check("boot", "Both nodes boot", deployment.wait_for_boot, needs="cluster_stack"),
    # A node whose reports are denied cannot finish its boot, and only this check shows the reason.
    Check(
        "own_report",
        "A node may send its own report",
        permissions.check_own_report,
        needs="cluster_stack",
    ),
    Check(
        "function_from_rule",
        "The stack's rule may invoke the arbitration function",
        resource_policies.check_function_from_rule,
        needs="cluster_stack",
    ),
    Check(
        "function_from_administrator",
        "An administrator may not invoke the arbitration function",
        resource_policies.check_function_from_administrator,
        needs="arbiter_stack",
    ),
    Check(
        "table_from_arbiter",
        "The arbiter may write to its table",
        resource_policies.check_table_from_arbiter,
        needs="arbiter_stack",
    ),
    Check(
        "table_from_administrator",
        "An administrator may delete an item of that table, but not write one",
        resource_policies.check_table_from_administrator,
        needs="arbiter_stack",
    ),
    Check(
        "dual_stack",
        "The dual-stack endpoint accepts a report",
        permissions.check_dual_stack,
        needs="boot",
    ),
    Check(
        "report_from_peer",
        "A node may not send another node's report",
        permissions.check_report_from_peer,
        needs="boot",
    ),
    Check(
        "report_from_administrator",
        "An administrator may not send a node's report",
        permissions.check_report_from_administrator,
        needs="arbiter_stack",
    ),
    # Before `join`, the nodes have no permission to move the IP, so only the arbiter can do that.
    Check(
        "switchover",
        "The arbiter moves the IP in a switchover, and the client recovers",
        failovers.measure_switchover,
        needs="boot",
    ),
    Check(
        "arbiter_events",
        "The arbiter may publish events",
        monitoring.check_arbiter_events,
        needs="boot",
    ),
    Check("join", "`eip-arbiter join` adds the fallback", deployment.join_cluster, needs="boot"),
    Check(
        "doctor",
        "The cluster is ok, and its fallback is ready",
        deployment.check_doctor,
        needs="join",
    ),
    Check(
        "agents",
        "Reports work via EventBridge and the function URL",
        deployment.check_agents,
        needs="boot",
    ),
    Check(
        "fallback_other_ip",
        "A node may not take another Elastic IP",
        permissions.check_fallback_other_ip,
        needs="join",
    ),
    Check(
        "fallback_other_node",
        "A node may not move its cluster's Elastic IP to another instance",
        permissions.check_fallback_other_node,
        needs="join",
    ),
    Check(
        "fallback_route",
        "A node may route its cluster's overlay IP to itself",
        permissions.check_fallback_route,
        needs="join",
    ),
    Check(
        "fallback_leaving",
        "The fallback's policy does not apply to the checks of `setup --leave`",
        permissions.check_fallback_leaving,
        needs="join",
    ),
    Check(
        "fallback_own_ip",
        "A node may move its cluster's Elastic IP to itself, and does so while the arbiter is down",
        _run_in_order(permissions.check_fallback_own_ip, failovers.measure_fallback),
        needs="join",
    ),
    Check(
        "power_loss",
        "The client recovers from a power loss",
        failovers.measure_power_loss,
        needs="boot",
    ),
    Check(
        "metrics",
        "The dashboard finds the arbiter's metrics",
        monitoring.check_metrics,
        needs="boot",
    ),
    Check(
        "associate_address",
        f"AssociateAddress takes at most {addresses.MAX_ASSOCIATE_SECONDS:.0f} s",
        addresses.measure_association,
        needs="cluster_stack",
    ),
    Check(
        "new_public_ip",
        "A node gets a new auto-assigned address after the Elastic IP has left it",
        addresses.measure_new_public_ip,
        needs="cluster_stack",
    ),
    Check(
        "arbiter_alarm",
        "ArbiterAlarm is OK, and fires while the arbiter is throttled",
        monitoring.check_arbiter_alarm,
        needs="arbiter_stack",
    ),
)
