"""The hooks through which the simulated AWS services report events to the invariant checks."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from eip_contract.report import NodeReport

from tests.simulation.invariants import bounds, evidence, operators, queries, safety, stopped_target
from tests.simulation.invariants.observer import NEVER, Grant, Observer, ReceivedReport
from tests.simulation.model.clock import EPOCH_SECONDS
from tests.simulation.model.ec2 import AssociationChange
from tests.simulation.product import Address, ClusterState, Committed
from tools.lab.limits import Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.model.lambda_runtime import Invocation
    from tests.simulation.model.routes import RouteChange

MINUTE_SECONDS = 60.0
FOLLOWS_PACEMAKER = ("R050", "R061")
"""Rules by which an address follows a resource that Pacemaker moved."""


class RegionObserver(Observer):
    """Records and checks the writes to the store and the arbiter's EC2 calls."""

    def on_report_received(self, report: NodeReport, received_at_ms: int, outcome: Any) -> None:
        """Record the arbiter's attempt to store a report."""
        if self.world.region.uses_replaced_table:
            return
        self.recent_reports.append(report)
        if isinstance(outcome, Committed):
            self.check(safety.check_report_is_for_own_cluster, report)
            # The write may be slow, so use the time at which the arbiter received the report.
            at = received_at_ms / 1000 - EPOCH_SECONDS - self.world.region.clock_error()
            stored_report = outcome.state.nodes[report.instance_id].report
            if stored_report and stored_report.delay_ms > 1000 * Limit.LATE_REPORT.seconds:
                # A report that EventBridge delayed is not a response to a later challenge.
                at = self.sent_at[report.instance_id, report.incarnation, report.seq]
            self.last_reports[report.instance_id] = ReceivedReport(at, report)
            for resource in report.resources:
                if queries.is_claim(report, resource):
                    self.last_claims[report.instance_id, resource] = ReceivedReport(at, report)
            report_id = (report.incarnation, report.seq)
            self.newest_report_ids[report.instance_id] = max(
                self.newest_report_ids.get(report.instance_id, report_id), report_id
            )
            if report.incarnation > self.stopping_instances.get(
                report.instance_id, report.incarnation
            ):
                del self.stopping_instances[report.instance_id]

    def on_commit(self, before: ClusterState, after: Address, decision_state: ClusterState) -> None:
        """Check and record a commit. `decision_state` is the state that the arbiter had read."""
        old = before.addresses[after.resource]
        key = (after.allocation_id, after.term)
        if self.world.region.uses_replaced_table:
            self.old_grants[key] = Grant(self.now, after.holder, old, after)
            return
        self.check(safety.check_terms_increase, before.cluster_id, old, after)
        stopped_target.record_decision(self, old, after)
        if after.request and after.request != old.request:
            self.accepted_requests[after.request.id] = self.now
            self.check(operators.check_target_is_unambiguous, decision_state, after.request.target)
            self.canceled_requests.update([old.request.id] if old.request else ())
            operators.track_request(self, after.resource, after.request, self.now)
        if after.term == old.term and after.holder == old.holder:
            self.check(safety.check_repaired_route_had_drifted, old, after)
            return
        self.mark_applied("ip_always_has_holder")
        if after.holder is None:
            self.record_violation(
                f"ip_always_has_holder: {after.rule} left {after.resource} without a holder"
            )
            return
        self.check(evidence.check_grant_goes_to_member, old, after)
        self.check(safety.check_reporting_holder_keeps_ip, old, after)
        self.check(safety.check_holder_timed_out_before_claim, old, after)
        self.check(safety.check_healthy_holder_keeps_ip, old, after)
        self.check(safety.check_reconnecting_holder_keeps_ip, before, old, after)
        self.check(evidence.check_holder_really_released, old, after)
        self.check(evidence.check_holder_really_partitioned, old, after)
        self.check(evidence.check_grant_uses_newest_report, old, after)
        self.check(evidence.check_claim_was_sent_recently, after)
        self.check(bounds.check_no_grant_to_untagged_node, old, after)
        self.check(evidence.check_grant_has_fresh_claim, after)
        self.check(evidence.check_claim_follows_last_grant, old, after)
        self.check(safety.check_repaired_ip_had_drifted, old, after)
        if old.holder and not self.node(old.holder).powered:
            self.mark_applied("dead_holder_is_replaced")  # Without this grant, a start would fail.
        self._update_grant_statistics(old, after)
        stopped_at = self.planned_stops.get((old.holder or "", after.resource), NEVER)
        if stopped_at > self.last_granted.get(after.allocation_id, (NEVER, None))[0]:
            # The node that Pacemaker chose cannot claim the IP until it has reconnected to AWS.
            stopped_at = max(stopped_at, self.node(after.holder).reconnects_at)
        if (
            after.rule in FOLLOWS_PACEMAKER
            and self.now - stopped_at < Allowance.PACEMAKER_MOVE.seconds
        ):
            self.moved_by_pacemaker.add(key)
        if (
            after.rule in ("R061", "R070")
            and (old.holder or "", after.resource) in self.starts_failed_during_reconnect
        ):
            self.moved_during_reconnect.add(key)
        if not self.node(after.holder).powered:
            self.granted_to_dead.add(key)
        self.grants[key] = Grant(self.now, after.holder, old, after)
        self.last_granted[after.allocation_id] = (self.now, old.holder)

    def _update_grant_statistics(self, old: Address, after: Address) -> None:
        result = self.world.result
        same_holder_suffix = "" if after.holder != old.holder else " (same holder)"
        result.moves[after.rule + same_holder_suffix] += 1
        if (
            old.holder
            and not same_holder_suffix
            and not queries.is_requested_move(self, old, after)
        ):
            was_running = queries.is_running(self.node(old.holder), old.resource)
            result.counts["moves from a running node"] += was_running
        started_at = self.starts.get((after.holder or "", after.resource))
        is_waiting = (
            started_at is not None and self.now - started_at < self.world.setup.start_seconds
        )
        if (
            not same_holder_suffix
            and is_waiting
            and started_at is not None
            and after.rule != "R020"
        ):
            result.claim_to_grant.append(self.now - started_at)

    def on_move_finished(self, snapshot: ClusterState, address: Address) -> None:
        """Check a move that the arbiter has just stored as finished."""
        if self.world.region.uses_replaced_table:
            return
        self.check(safety.check_settled_ip_was_associated, snapshot.cluster_id, address.resource)

    def on_associate_call(self, invocation: Invocation, allocation_id: str) -> None:
        """Check that an invocation may still call AssociateAddress."""
        self.check(safety.check_call_meets_deadline, invocation, allocation_id)

    def on_association_changed(self, ip_change: AssociationChange) -> None:
        """Check and record an association change that the arbiter caused."""
        self._check_ec2_change(ip_change)
        if ip_change.is_move:
            grant = self._find_grant(ip_change)
            at = grant.at if grant else self.now
            self.moves.append((at, grant.after.rule if grant else "none", ip_change))

    def on_route_changed(self, cluster_id: str, change: RouteChange) -> None:
        """Check and record a route change that the arbiter made for a cluster."""
        target = change.ip_change.after.interface_id if change.ip_change.after else None
        self.world.log(f"EC2: route {change.destination} in {change.table_id} -> {target}")
        self.check(safety.check_route_is_declared, cluster_id, change)
        if not change.ip_change.allocation_id:
            return
        self._check_ec2_change(change.ip_change)
        move = change.move
        if move is None or not move.is_move:
            return
        grant, key = self._find_grant(move), (move.allocation_id, move.term)
        if grant is None or key in self._completed_overlay_grants:
            # The reconciler repairs a drifted route under the existing grant.
            self.moves.append((self.now, "R031" if grant else "none", move))
        else:
            self.moves.append((grant.at, grant.after.rule, move))
        self._completed_overlay_grants.add(key)

    def _check_ec2_change(self, ip_change: AssociationChange) -> None:
        self.check(safety.check_ip_stays_in_cluster, ip_change)
        self.check(safety.check_association_has_grant, ip_change)
        self.check(safety.check_holder_is_not_disassociated, ip_change)
        self.check(safety.check_no_call_after_later_grant, ip_change)
        self.check(stopped_target.check_no_move_from_serving_to_stopped, ip_change)

    def _find_grant(self, ip_change: AssociationChange) -> Grant | None:
        return self.grants.get((ip_change.allocation_id, ip_change.term))

    def on_ec2_call(self, kind: str, subject: str) -> None:
        """Count an EC2 call. Its subject is a floating IP, a cluster or an instance."""
        self.ec2_calls[kind, subject, int(self.now // MINUTE_SECONDS)] += 1

    def on_alert(self, kind: str, cluster_id: str, resource: str) -> None:
        """Count an alert that the arbiter published."""
        self.alert_counts[kind, cluster_id, resource, int(self.now // MINUTE_SECONDS)] += 1

    def on_table_replaced(self) -> None:
        """Reset the records, because the new table has no reports, terms or requests."""
        self.old_grants.update(self.grants)
        for records in (
            self.grants,
            self.accepted_requests,
            self.last_reports,
            self.newest_report_ids,
            self.last_granted,
            self._completed_overlay_grants,
        ):
            records.clear()
        self.recent_reports.clear()
        self.region_disturbed_at = self.replaced_at = self.now

    def on_registration(self, cluster_id: str) -> None:
        """Check the state after the arbiter registered a node and its cluster's floating IPs."""
        if (
            cluster_id not in self._clusters_with_duplicates
            and not self.world.region.uses_replaced_table
        ):
            if self.world.setup.addresses > 1:
                self.mark_applied("addresses_are_unique")
            problem = bounds.check_addresses_are_unique(self, cluster_id)
            if problem:
                self._clusters_with_duplicates.add(cluster_id)
                self.record_violation(f"addresses_are_unique: {problem}")
