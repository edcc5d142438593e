"""The hooks through which nodes and faults report events to the invariant checks."""

from __future__ import annotations

from typing import TYPE_CHECKING

from eip_contract.report import NodeReport

from tests.simulation.invariants import NOT_APPLICABLE, liveness, queries, safety, service
from tests.simulation.invariants.observer import NEVER, Observer
from tests.simulation.model import public_ips
from tools.lab.limits import Allowance

if TYPE_CHECKING:
    from tests.simulation.faults.schedules import Fault
    from tests.simulation.model.node import Node
    from tests.simulation.world import SimulatedCluster

NOT_RUNNING = 7


def check_release_is_reported(
    observer: Observer, node: Node, resource: str, incarnation: int
) -> str | None:
    """Check that a node that is shutting down has reported the stop of its resource."""
    stopped_at = observer.planned_stops.get((node.instance_id, resource), NEVER)
    reported_at = observer.released_at.get((node.instance_id, resource), NEVER)
    if stopped_at <= observer.now - 4.0:
        return NOT_APPLICABLE
    if reported_at >= stopped_at - 1.0:
        return None
    ledger, error_rates = observer.allowances, observer.world.error_rates
    is_unreachable = node.is_disconnected or node.incarnation != incarnation or node.is_frozen
    if (
        ledger.covers(Allowance.RECENT_OUTAGE, observer.now - error_rates.last_error_at)
        or ledger.allows(Allowance.AWS_FAULT, error_rates.has_active_fault)
        or ledger.allows(Allowance.NODE_UNREACHABLE, is_unreachable)
    ):
        return NOT_APPLICABLE
    return f"{node.key} stopped {resource} and did not report it"


class NodeObserver(Observer):
    """Records and checks the resource actions, the reports and the faults of each node."""

    def on_start(self, node: Node, resource: str) -> None:
        """Record that Pacemaker has invoked the resource agent's start action."""
        self.starts[node.instance_id, resource] = self.now

    def on_stop(self, node: Node, resource: str) -> None:
        """Check Pacemaker's decision to stop a resource."""
        self.check(service.check_healthy_service_keeps_running, node, resource)

    def on_action_finished(
        self, node: Node, resource: str, action: str, code: int, *, marked: bool
    ) -> None:
        """Record and check the result of a resource agent action."""
        self.world.log(f"{node.key}: {action} {resource} -> {code}")
        if action == "stop" and code == 0:
            self.on_resource_stopped(node, resource)
        if action in ("start", "monitor") and code == 0:
            self.not_running.pop((node.instance_id, resource), None)
        if action == "start" and code == 0:
            self.check(service.check_start_has_grant, node, resource)
            self.mark_applied("start_succeeds_with_ip")
        if action == "start" and code:
            self.report_checker.failed_at[node.instance_id, resource] = self.now
        if action == "start" and code == 1 and not self.is_unverified(node):
            self.check(service.check_dead_holder_is_replaced, node, resource)
            self.check(service.check_start_succeeds_with_ip, node, resource)
        if action == "start" and public_ips.is_reconnecting_after_move(node):
            change = (
                self.starts_failed_during_reconnect.add
                if code
                else self.starts_failed_during_reconnect.discard
            )
            change((node.instance_id, resource))
        if (action, code) == ("monitor", NOT_RUNNING) or (action == "start" and code):
            self.not_running.setdefault((node.instance_id, resource), self.now)
        if action == "monitor" and marked and code == 0:
            self.mark_applied("monitor_succeeds_with_ip")
        if action == "monitor" and marked and code not in (0, 124):
            self.check(service.check_monitor_succeeds_with_ip, node, resource)

    def on_stop_requested(self, node: Node, resource: str) -> None:
        """Record the beginning of a stop action. Dependent services have already stopped."""
        self.not_running.setdefault((node.instance_id, resource), self.now)

    def on_resource_stopped(self, node: Node, resource: str) -> None:
        """Record a stop as planned, unless the resource had failed."""
        if not node.peer.resources[resource].failed:
            self.planned_stops[node.instance_id, resource] = self.now

    def on_report_sent(self, node: Node, report: NodeReport) -> None:
        """Record a report, together with the resources that are actually running on its node."""
        key = (report.instance_id, report.incarnation, report.seq)
        if self._sent_reports.get(key) != report:
            # A forged report may already have used this incarnation and sequence number.
            if key in self._sent_reports:
                self.reused_report_keys.add(key)
            self._sent_reports[key] = report
            self.sent_at[key] = self.now
            for resource, state in report.resources.items():
                if state.state == "stopped":
                    self.released_at[report.instance_id, resource] = self.now
            running = [
                r
                for r in node.resources
                if r in report.resources
                and queries.is_running(node, r)
                # The agent learns about a stop shortly before Pacemaker records it.
                and (node.instance_id, r) not in self.not_running
            ]
            if running:
                self.ran_when_sent[key] = frozenset(running)
                self.changed_just_before |= {
                    (key, r) for r in running if self._has_just_changed(node, r)
                }
        if node.agent and report is node.agent.last_report:
            self.report_checker.on_report_sent(node, report)

    def _has_just_changed(self, node: Node, resource: str) -> bool:
        """Return True after a recent change that the agent sees only at its next poll."""
        since = self.now - Allowance.STALE_VIEW.seconds
        return node.is_third_party(resource) and node.peer.resources[resource].since > since

    def on_reboot(self, node: Node) -> None:
        """Schedule a check that a healthy node reports its stopped resources as it shuts down."""
        running = [
            r for r in node.resources if queries.is_running(node, r) and not node.is_third_party(r)
        ]
        # An agent reports only the resources that its settings list.
        watched = [r for r in running if r in node.watched]
        managed = [r for r in watched if node.cluster.configuration.manages(r)]
        if not managed or not liveness.can_reach_arbiter(node):
            return
        incarnation = node.incarnation

        def check_releases() -> None:
            for resource in managed:
                self.check(check_release_is_reported, node, resource, incarnation)

        self.world.loop.at(3.5, check_releases)

    def on_fault_start(self, cluster: SimulatedCluster, fault: Fault) -> None:
        """Record the start of a fault."""
        self.faults.append(fault)
        if any(public_ips.is_reconnecting_after_move(node) for node in cluster.nodes):
            self.faults_during_reconnect.add(fault)
        self._mark_affected_nodes(cluster, fault)

    def on_fault_end(self, cluster: SimulatedCluster, fault: Fault) -> None:
        """Record the end of a fault."""
        self._mark_affected_nodes(cluster, fault)

    def _mark_affected_nodes(self, cluster: SimulatedCluster, fault: Fault) -> None:
        """Mark the nodes whose reports the fault affects. A Corosync partition affects none."""
        if fault.kind in safety.FAULTS_NOT_AFFECTING_REPORTS:
            return
        affects_all = fault.kind == "aws_unreachable_for_all"
        for node in cluster.nodes if affects_all else [cluster.node(fault)]:
            self.mark_disturbed(node)

    def mark_disturbed(self, node: Node) -> None:
        """Record that a fault may be delaying or blocking this node's reports."""
        self.disturbed_at[node.instance_id] = self.now

    def on_instance_stopping(self, node: Node) -> None:
        """Record EC2's stop event with the agent's incarnation, which can grow while it runs."""
        newest = max((n for sender, n, _ in self.sent_at if sender == node.instance_id), default=0)
        self.stopping_instances[node.instance_id] = max(node.incarnation, newest)

    def on_tag_removed(self, node: Node) -> None:
        """Record that a node has lost its cluster tag."""
        self.untagged_since[node.instance_id] = self.now

    def on_tag_restored(self, node: Node) -> None:
        """Record that a node has its cluster tag again."""
        self.untagged_since.pop(node.instance_id, None)
