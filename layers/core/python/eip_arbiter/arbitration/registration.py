"""Store each report, and decide when its sender must be looked up in EC2.

A node is looked up on its first report, after a restart of its agent, and if outdated data might be
blocking its claim. `Discovery` makes the lookup and stores the result.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from eip_contract.address import Decision, FailureKind
from eip_contract.report import NodeReport, ReportRejected
from eip_contract.state import MAX_INCARNATION_AHEAD_SECONDS, ClusterState, Node

from eip_arbiter.arbitration.discovery import Discovery
from eip_arbiter.arbitration.ratelimit import DescribeBackoff, NotTaggedError
from eip_arbiter.decision.policy import Policy
from eip_arbiter.ports import Committed, Ec2Error, StaleReport, Store, Telemetry, Unregistered

MAX_REORDER_DISTANCE = 60
"""A report that is fewer than this many reports behind the stored report counts as a duplicate.

Urgent reports are sent via both EventBridge and the function URL, so they arrive twice and out of
order. An agent that is claiming an address sends four reports per second, so 60 reports are 15 s.
"""


@dataclass(frozen=True)
class Registrar:
    """Stores reports, and keeps the registration of their senders up to date.

    Attributes:
        store: Reads and writes the cluster state.
        discovery: Registers a node from its EC2 tags.
        describe_backoff: Limits how often this execution environment looks up an instance in EC2.
        telemetry: Writes the log.
        policy: The timeouts after which a move is late.
        clock: Returns the time in milliseconds since the epoch.
    """

    store: Store
    discovery: Discovery
    describe_backoff: DescribeBackoff
    telemetry: Telemetry
    policy: Policy
    clock: Callable[[], int]

    def record_report(self, report: NodeReport, sent_at_ms: int) -> ClusterState:
        """Store a report, registering its sender if necessary, and return the cluster's state.

        Raises:
            ReportRejected: The report was not stored. `Arbiter.on_report` lists the reasons.
        """
        self._reject_future_incarnation(report)
        outcome = self._write_report(report, sent_at_ms)
        if isinstance(outcome, Unregistered):
            # This raises ReportRejected if the instance was looked up in EC2 too recently.
            self.describe_backoff.begin_lookup(report, self.clock())
            self._register_node(report)
            outcome = self._write_report(report, sent_at_ms)
        if isinstance(outcome, StaleReport):
            raise _build_stale_rejection(report, outcome)
        if isinstance(outcome, Unregistered):
            # Another invocation has read newer EC2 tags and removed the node again.
            message = f"{report.instance_id} was removed from {report.cluster_id} after registering"
            raise ReportRejected("not_tagged", message)
        return outcome.state

    def refresh_if_needed(self, state: ClusterState, node: Node, report: NodeReport) -> None:
        """Look up a report's sender again if its agent has restarted, or its claim is blocked.

        Args:
            state: The cluster after the report was reconciled.
            node: The sender as it was when the report was stored.
            report: The report.
        """
        has_restarted = node.registered_incarnation != report.incarnation
        if has_restarted or self._might_block_claim(state, report):
            self._refresh_node(report, node)

    def _reject_future_incarnation(self, report: NodeReport) -> None:
        """Reject a report whose incarnation, a start time in seconds, is too far in the future.

        If such a report were stored, the reports of the node's next agent would have a lower
        incarnation, and they would all be rejected as stale.

        Raises:
            ReportRejected: With reason `incarnation_ahead`.
        """
        ahead_s = report.incarnation - (self.clock() // 1000)
        if ahead_s > MAX_INCARNATION_AHEAD_SECONDS:
            raise ReportRejected(
                "incarnation_ahead",
                f"the incarnation of {report.node_name}, {report.incarnation}, is {ahead_s} s "
                f"ahead of the arbiter's clock; the limit is {MAX_INCARNATION_AHEAD_SECONDS} s",
            )

    def _write_report(
        self, report: NodeReport, sent_at_ms: int
    ) -> Committed | StaleReport | Unregistered:
        """Store a report together with its arrival time and its delivery delay."""
        now_ms = self.clock()
        return self.store.record_report(report, now_ms, max(now_ms - sent_at_ms, 0))

    def _might_block_claim(self, state: ClusterState, report: NodeReport) -> bool:
        """Return True if outdated EC2 data in the state might be blocking this node's claim.

        The stored data can become outdated while the agent runs. For example, an operator might add
        a secondary private IP or replace the network interface. The reconciler refreshes the data
        only once a minute, and a failover should not wait that long.
        """
        node = state.nodes.get(report.instance_id)
        claimed = [
            address for name in report.pending_claims if (address := state.addresses.get(name))
        ]
        return node is not None and any(
            address.observed.is_foreign
            or node.interface_problem(address.floating_ip)
            or self._is_move_overdue(address.decision, node)
            for address in claimed
        )

    def _is_move_overdue(self, decision: Decision, target: Node) -> bool:
        """Return True if a move to a node is late, and EC2's throttling does not explain that."""
        if not decision.is_moving or decision.holder != target.instance_id:
            return False
        allowed_ms = self.policy.retry_delay_ms if decision.is_denied else self.policy.ec2_call_ms
        is_late = self.clock() - decision.changed_at_ms >= allowed_ms
        return is_late and decision.failure is not FailureKind.THROTTLED

    def _refresh_node(self, report: NodeReport, node: Node) -> None:
        """Look up a registered node in EC2 again, and update its registration.

        This method runs after the node's agent has restarted, or when stored data might be blocking
        the node's claim. In both cases, the node's network interface, its tags or the cluster's
        addresses might have changed. If `describe_backoff` forbids a lookup or EC2 does not
        respond, a later report triggers the refresh again.
        """
        if not self.describe_backoff.may_refresh(report, self.clock()):
            return
        self.describe_backoff.record_lookup(report, self.clock())
        try:
            self._register_node(report)
        except (ReportRejected, Ec2Error) as error:
            if isinstance(error, NotTaggedError) and error.tagged_for is not None:
                # The instance exists but has lost the cluster's tag. Discovery has already either
                # removed the node or decided to keep it.
                return
            if isinstance(error, ReportRejected):
                # EC2 did respond, so mark this incarnation as checked to avoid repeated lookups.
                checked_node = replace(node, registered_incarnation=report.incarnation)
                self.store.register(report.cluster_id, checked_node, ())
            self.telemetry.error(
                "Node refresh failed; keeping its registration",
                cluster=report.cluster_id,
                node=report.node_name,
                instance=report.instance_id,
                error=str(error),
            )

    def _register_node(self, report: NodeReport) -> None:
        """Register the reporting node from its EC2 tags, and record the result for the backoff."""
        try:
            self.discovery.register(report)
        except ReportRejected as rejection:
            self.describe_backoff.record_rejection(report, rejection)
            raise
        self.describe_backoff.record_success(report)


def _build_stale_rejection(report: NodeReport, stored: StaleReport) -> ReportRejected:
    """Return the rejection for a report that is not newer than the node's stored report.

    The reason is `duplicate` if the report is only slightly behind, which is normal because urgent
    reports are sent via two transports. Otherwise the reason is `stale`, which is not normal.
    """
    distance = stored.seq - report.seq
    is_duplicate = report.incarnation == stored.incarnation and distance < MAX_REORDER_DISTANCE
    return ReportRejected(
        "duplicate" if is_duplicate else "stale",
        f"report {report.incarnation}.{report.seq} of {report.node_name} is not newer than "
        f"{stored.incarnation}.{stored.seq}, which was already received",
    )
