"""Determine what Pacemaker is waiting for after it has lost a node.

Pacemaker recovers nothing until Corosync has removed the node from the membership and, if fencing
is enabled, until the node is fenced. No failover request can shorten either wait.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from eip_contract.fencing import FAILED, PENDING, REQUIRED

from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import LastReport, Node
from eip_arbiter.health.readiness import unreachable_reason

COROSYNC = "corosync"
MAX_COROSYNC_WAIT_MS = 300_000
"""After this time, Corosync's timeout no longer explains why an unreachable node is a member."""
_MESSAGES = {
    FAILED: "Pacemaker failed to fence {}, and recovers nothing until fencing succeeds",
    PENDING: "Pacemaker is fencing {}, and continues when that is done",
    REQUIRED: "Pacemaker is waiting for the fencing of {}",
    COROSYNC: "Pacemaker is waiting for Corosync's timeout to declare {} lost",
}
"""The message for each stage, most important first."""


class Wait(NamedTuple):
    """A step that Pacemaker must complete before it recovers resources.

    Attributes:
        stage: `COROSYNC` or one of `UNCLEAN_STATES`.
        node_name: The name of the lost or unclean node.
        witness: The node that has reported the wait.
    """

    stage: str
    node_name: str
    witness: Node

    @property
    def message(self) -> str:
        """Return a sentence for operators, without a period."""
        return _MESSAGES[self.stage].format(self.node_name)


def find_wait(context: RuleContext, node: Node | None = None) -> Wait | None:
    """Return the most important wait that concerns `node` (by default, any node), or None."""
    waits = (
        Wait(stage, name, witness)
        for _, witness in sorted(context.state.verified_nodes.items())
        if witness.report and not unreachable_reason(context, witness)
        for name, stage in _list_stages(witness.report)
        if node is None or name == node.name
    )
    return min(waits, key=_get_rank, default=None)


def _get_rank(wait: Wait) -> tuple[bool, int]:
    """Prefer a peer's report, because operators must not be sent to a node that is being fenced."""
    return wait.witness.name == wait.node_name, list(_MESSAGES).index(wait.stage)


def describe_stuck_fencing(context: RuleContext) -> str | None:
    """Return a message if failed fencing would hold up a failover, or else None."""
    wait = find_wait(context)
    return wait.message if wait and wait.stage == FAILED else None


def _list_stages(report: LastReport) -> Iterator[tuple[str, str]]:
    """Yield a (node name, stage) pair for each wait that a report shows."""
    for name, state in report.fencing.items():
        # A partition without quorum does not begin to fence, so it is waiting for quorum instead.
        if state in _MESSAGES and (state != REQUIRED or report.quorate):
            yield name, state
    for name, lost_for_ms in report.suspects.items():
        if name in report.members and lost_for_ms < MAX_COROSYNC_WAIT_MS:
            yield name, COROSYNC
