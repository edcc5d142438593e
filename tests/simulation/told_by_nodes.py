"""What nodes and faults tell of a run: each is noted, and judged where it can be at once."""

from __future__ import annotations

from typing import TYPE_CHECKING

from eip_contract.report import NodeReport

from tests.simulation import invariants, liveness, serving, standing_by, truth, ways
from tests.simulation.watch import NEVER, Watch
from tools.lab.limits import Allowance

if TYPE_CHECKING:
    from tests.simulation.faults import Fault
    from tests.simulation.node import Node
    from tests.simulation.world import SimulatedCluster

NOT_RUNNING = 7


def release_is_said(watch: Watch, node: Node, resource: str, incarnation: int) -> str | None:
    """Check that a node that is shutting down has reported the stop of its resource."""
    stopped_at = watch.planned_stops.get((node.instance_id, resource), NEVER)
    reported_at = watch.released_at.get((node.instance_id, resource), NEVER)
    if stopped_at <= watch.now - 4.0 or reported_at >= stopped_at - 1.0:
        return None
    ledger, weather = watch.allowances, watch.world.weather
    is_unreachable = node.aws_cut or node.incarnation != incarnation or node.is_frozen
    if (
        ledger.covers(Allowance.RECENT_OUTAGE, watch.now - weather.struck_at)
        or ledger.allows(Allowance.AWS_FAULT, weather.is_bad)
        or ledger.allows(Allowance.NODE_UNREACHABLE, is_unreachable)
    ):
        return None
    return f"{node.key} stopped {resource} and did not report it"


class ToldByNodes(Watch):
    """Notes of what runs where, of what a node says of it, and of what disturbs it."""

    def started(self, node: Node, resource: str) -> None:
        """Pacemaker runs the resource agent's start."""
        self.starts[node.instance_id, resource] = self.now

    def operation(self, node: Node, resource: str, action: str, code: int, *, marked: bool) -> None:
        """The resource agent ended an action."""
        self.world.tell(f"{node.key}: {action} {resource} -> {code}")
        self.record("ocf-action", node=node.key, resource=resource, action=action, exit=code)
        if action == "stop" and code == 0:
            self.stopped_by_pacemaker(node, resource)
        if action in ("start", "monitor") and code == 0:
            self.not_running.pop((node.instance_id, resource), None)
        if action == "start" and code == 0:
            self.check(serving.i11_started_where_granted, node, resource)
        if action == "start" and code:
            self.sayings.failed_at[node.instance_id, resource] = self.now
        if action == "start" and code == 1 and not self.is_stranger(node):
            self.check(standing_by.hopeless_start_is_told, node, resource)
            self.check(serving.i6_dead_holder_is_replaced, node, resource)
            self.check(serving.i6_what_was_put_here_starts, node, resource)
        if action == "start" and ways.is_cut_by_its_own_move(node):
            change = self.gave_up_mute.add if code else self.gave_up_mute.discard
            change((node.instance_id, resource))
        if (action, code) == ("monitor", NOT_RUNNING) or (action == "start" and code):
            self.not_running.setdefault((node.instance_id, resource), self.now)
        if action == "monitor" and marked and code not in (0, 124):
            self.check(serving.i10_monitor, node, resource)

    def asked_to_stop(self, node: Node, resource: str) -> None:
        """The resource agent told the agent that it stops: what needs the address has ended."""
        self.not_running.setdefault((node.instance_id, resource), self.now)

    def stopped_by_pacemaker(self, node: Node, resource: str) -> None:
        """Pacemaker stopped a copy; one that had failed was not its own will."""
        if not node.peer.resources[resource].failed:
            self.planned_stops[node.instance_id, resource] = self.now

    def reported(self, node: Node, report: NodeReport) -> None:
        """A node's report leaves; noted is what really runs there by then."""
        self._record_report(node, report)
        key = (report.instance_id, report.incarnation, report.seq)
        if self._said.get(key) != report:
            # Whoever has the node's keys may have used its numbers before.
            if key in self._said:
                self.said_twice.add(key)
            self._said[key] = report
            self.sent[key] = self.now
            for resource, state in report.resources.items():
                if state.state == "stopped":
                    self.released_at[report.instance_id, resource] = self.now
            running = [
                r
                for r in node.resources
                if r in report.resources
                and truth.runs(node, r)
                # The resource agent has told that it stops, a moment before Pacemaker has it so.
                and (node.instance_id, r) not in self.not_running
            ]
            if running and not node.cluster.configuration.red[node.name]:
                self.ran_when_sent[key] = frozenset(running)
                self.changed_just_before |= {
                    (key, r) for r in running if self._has_just_changed(node, report, r)
                }
        if node.agent and report is node.agent.last_report:
            self.sayings.said(node, report)

    def _record_report(self, node: Node, report: NodeReport) -> None:
        states = (f"{name}:{each.state}" for name, each in sorted(report.resources.items()))
        self.record(
            "report-sent",
            node=node.key,
            seq=report.seq,
            resources=",".join(states),
            claims=",".join(sorted(report.awaiting)),
            suspects=",".join(sorted(suspect.node_name for suspect in report.suspects)),
            next_ms=report.next_report_within_ms,
        )

    def _has_just_changed(self, node: Node, report: NodeReport, resource: str) -> bool:
        """Return True after a recent change that the agent sees only at its next poll."""
        since = self.now - Allowance.STALE_VIEW.seconds
        has_started = node.is_plain(resource) and node.peer.resources[resource].since > since
        has_recovered = self.recovered_at.get(node.instance_id, 0.0) > since
        return has_started or bool(report.failing and has_recovered)

    def rebooted(self, node: Node) -> None:
        """A node that is well is shut down; what it runs is stopped, and that has to be said."""
        running = [r for r in node.resources if truth.runs(node, r) and not node.is_plain(r)]
        # An agent whose settings do not name a resource says nothing of it.
        named = [r for r in running if r in node.watched]
        managed = [r for r in named if node.cluster.configuration.manages(r)]
        if not managed or not liveness.hears(node):
            return
        incarnation = node.incarnation

        def check_all() -> None:
            for resource in managed:
                self.check(release_is_said, node, resource, incarnation)

        self.world.loop.at(3.5, check_all)

    def fault(self, cluster: SimulatedCluster, fault: Fault) -> None:
        """A fault begins."""
        self.faults.append(fault)
        if any(ways.is_cut_by_its_own_move(node) for node in cluster.nodes):
            self.faults_beside_a_mute_node.add(fault)
        self._disturb(cluster, fault)

    def fault_over(self, cluster: SimulatedCluster, fault: Fault) -> None:
        """A fault is over."""
        self._disturb(cluster, fault)

    def _disturb(self, cluster: SimulatedCluster, fault: Fault) -> None:
        """Notes whose reports a fault touches; a cut of the ring touches nobody's."""
        if fault.kind in invariants.LEAVES_REPORTS_ALONE:
            return
        every = fault.kind == "cut_aws_all"
        for node in cluster.nodes if every else [cluster.node(fault)]:
            self.disturb(node)

    def disturb(self, node: Node) -> None:
        """Something touches a node's reports."""
        self.disturbed[node.instance_id] = self.now

    def instance_goes(self, node: Node) -> None:
        """EC2 says that an instance goes; an agent may count further than its start began."""
        newest = max((n for who, n, _ in self.sent if who == node.instance_id), default=0)
        self.told_going[node.instance_id] = max(node.incarnation, newest)

    def untagged(self, node: Node) -> None:
        """A node's cluster tag was taken away."""
        self.untagged_since[node.instance_id] = self.now

    def tagged_again(self, node: Node) -> None:
        """A node's cluster tag was given back."""
        self.untagged_since.pop(node.instance_id, None)
