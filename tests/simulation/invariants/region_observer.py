"""What the region tells of a run: each is noted, and judged where it can be at once."""

from __future__ import annotations

import functools
import re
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

RULE_ID = re.compile(r"R\d{3}")
MINUTE_SECONDS = 60.0
FOLLOWS_PACEMAKER = ("R050", "R061")
"""Rules by which an address follows a resource that Pacemaker moved."""


class RegionObserver(Observer):
    """Notes of what the store took in, and of what the arbiter did in EC2."""

    def on_report_received(self, report: NodeReport, received_at_ms: int, outcome: Any) -> None:
        """The store was given a report."""
        sender, is_stored = self.node(report.instance_id).key, isinstance(outcome, Committed)
        self.record("report-received", node=sender, seq=report.seq, stored=is_stored)
        if self.world.region.uses_replaced_table:
            return
        self.recent_reports.append(report)
        if isinstance(outcome, Committed):
            self.check(safety.check_report_is_for_own_cluster, report)
            # A write may be slow: what counts is when the arbiter got the report in its hands.
            at = received_at_ms / 1000 - EPOCH_SECONDS - self.world.region.clock_error()
            heard = outcome.state.nodes[report.instance_id].report
            if heard and heard.delay_ms > 1000 * Limit.LATE_REPORT.seconds:
                # What EventBridge kept back is no answer to what was asked meanwhile.
                at = self.sent_at[report.instance_id, report.incarnation, report.seq]
            self.last_reports[report.instance_id] = ReceivedReport(at, report)
            for resource in report.resources:
                if queries.is_claim(report, resource):
                    self.last_claims[report.instance_id, resource] = ReceivedReport(at, report)
            order = (report.incarnation, report.seq)
            self.newest_report_ids[report.instance_id] = max(
                self.newest_report_ids.get(report.instance_id, order), order
            )
            if report.incarnation > self.stopping_instances.get(
                report.instance_id, report.incarnation
            ):
                del self.stopping_instances[report.instance_id]

    def on_commit(self, before: ClusterState, after: Address, read: ClusterState) -> None:
        """The store took a commit, which was decided on what was `read` before."""
        self._record_address("commit", before.cluster_id, after)
        old = before.addresses[after.resource]
        key = (after.allocation_id, after.term)
        if self.world.region.uses_replaced_table:
            self.old_grants[key] = Grant(self.now, after.holder, old, after)
            return
        self.check(safety.check_terms_increase, before.cluster_id, old, after)
        stopped_target.record_decision(self, old, after)
        if after.request and after.request != old.request:
            self.accepted_requests[after.request.id] = self.now
            if not after.request.id.endswith("-back"):
                self.check(operators.check_target_is_unambiguous, read, after.request.target)
                self.canceled_requests.update([old.request.id] if old.request else ())
            operators.track_request(self, after.resource, after.request, self.now)
        if after.term == old.term and after.holder == old.holder:
            self.check(safety.check_repaired_route_had_drifted, old, after)
            return
        if after.holder is None:
            self.record_violation(
                f"ip_always_has_holder: {after.rule} took {after.resource} off its holder"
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
        self.check(safety.check_no_grant_while_paused, before, old, after)
        self.check(evidence.check_grant_has_fresh_claim, after)
        self.check(evidence.check_claim_follows_last_grant, old, after)
        self.check(safety.check_repaired_ip_had_drifted, old, after)
        self._note_grant(old, after)
        stopped_at = self.planned_stops.get((old.holder or "", after.resource), NEVER)
        if stopped_at > self.last_granted.get(after.allocation_id, (NEVER, None))[0]:
            # The node that Pacemaker chose cannot claim before it has a way to AWS.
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

    def record_rule(self, label: str) -> None:
        """Record the rule that the arbiter logged. Other log labels may be reworded."""
        if RULE_ID.fullmatch(label):
            self.record("decision", rule=label)

    def _record_address(self, kind: str, cluster_id: str, address: Address) -> None:
        self.record(
            kind,
            cluster=cluster_id,
            resource=address.resource,
            rule=address.rule,
            term=address.term,
            active=self.node(address.holder).key if address.holder else None,
            requested=self.node(address.request.target).key if address.request else None,
        )

    def _note_grant(self, old: Address, after: Address) -> None:
        result = self.world.result
        changed = "" if after.holder != old.holder else " (same holder)"
        result.moves[after.rule + changed] += 1
        if old.holder and not changed and not queries.is_requested_move(self, old, after):
            was_running = queries.is_running(self.node(old.holder), old.resource)
            result.counts["moves off a node that ran it"] += was_running
        started = self.starts.get((after.holder or "", after.resource))
        waits = started is not None and self.now - started < self.world.setup.start_seconds
        if not changed and waits and started is not None and after.rule != "R020":
            result.claim_to_grant.append(self.now - started)

    def on_move_finished(self, snapshot: ClusterState, address: Address) -> None:
        """The store took a settlement."""
        self._record_address("move-finished", snapshot.cluster_id, address)
        if self.world.region.uses_replaced_table:
            return
        self.check(safety.check_settled_ip_was_associated, snapshot.cluster_id, address.resource)

    def on_associate_call(self, invocation: Invocation, allocation_id: str) -> None:
        """An invocation is about to call AssociateAddress."""
        self.check(safety.check_call_meets_deadline, invocation, allocation_id)

    def on_association_changed(self, ip_change: AssociationChange) -> None:
        """A call of the arbiter took effect in EC2."""
        target = ip_change.after.interface_id if ip_change.after else None
        self.record("association-changed", address=ip_change.allocation_id, interface=target)
        self._judge_call(ip_change)
        if ip_change.is_move:
            grant = self._grant(ip_change)
            at = grant.at if grant else self.now
            self.moves.append((at, grant.after.rule if grant else "none", ip_change))

    def on_route_changed(self, cluster_id: str, change: RouteChange) -> None:
        """A call that an invocation made for a cluster changed a route."""
        led = change.ip_change.after.interface_id if change.ip_change.after else "nowhere"
        self.world.log(f"EC2: {change.destination} of {change.table_id} leads to {led}")
        target = change.ip_change.after.interface_id if change.ip_change.after else None
        self.record("route-changed", table=change.table_id, to=change.destination, interface=target)
        self.check(safety.check_route_is_declared, cluster_id, change)
        if not change.ip_change.allocation_id:
            return
        self._judge_call(change.ip_change)
        move = change.move
        if move is None or not move.is_move:
            return
        grant, key = self._grant(move), (move.allocation_id, move.term)
        if grant is None or key in self._arrived:
            # The watch moves it back by the same grant.
            self.moves.append((self.now, "R031" if grant else "none", move))
        else:
            self.moves.append((grant.at, grant.after.rule, move))
        self._arrived.add(key)

    def _judge_call(self, ip_change: AssociationChange) -> None:
        self.check(safety.check_ip_stays_in_cluster, ip_change)
        self.check(safety.check_association_has_grant, ip_change)
        self.check(safety.check_holder_is_not_disassociated, ip_change)
        self.check(safety.check_no_call_after_later_grant, ip_change)
        self.check(stopped_target.check_no_move_from_serving_to_stopped, ip_change)

    def _grant(self, ip_change: AssociationChange) -> Grant | None:
        return self.grants.get((ip_change.allocation_id, ip_change.term))

    def on_ec2_call(self, kind: str, who: str) -> None:
        """An invocation calls EC2, for an address, a cluster or an instance."""
        self.record("ec2-call", call=kind, subject=who)
        self.ec2_calls[kind, who, int(self.now // MINUTE_SECONDS)] += 1

    def on_alert(self, kind: str, cluster_id: str, resource: str) -> None:
        """A notice goes out to people."""
        self.alert_counts[kind, cluster_id, resource, int(self.now // MINUTE_SECONDS)] += 1

    def on_table_replaced(self) -> None:
        """The table was replaced by an empty one, without orders and pauses; terms begin anew."""
        self.old_grants.update(self.grants)
        for known in (
            self.grants,
            self.accepted_requests,
            self.last_reports,
            self.newest_report_ids,
            self.last_granted,
        ):
            known.clear()
        self.paused_from.clear()
        self.recent_reports.clear()
        self.region_disturbed_at = self.replaced_at = self.now

    def on_registration(self, cluster_id: str) -> None:
        """The store took a node and its cluster's addresses in."""
        self.record("registration", cluster=cluster_id)
        if (
            cluster_id not in self._clusters_with_duplicates
            and not self.world.region.uses_replaced_table
        ):
            problem = bounds.check_addresses_are_unique(self, cluster_id)
            if problem:
                self._clusters_with_duplicates.add(cluster_id)
                self.record_violation(f"addresses_are_unique: {problem}")

    def on_pause_written(self, before: ClusterState, until_ms: int) -> None:
        """The store took a pause, or its end."""
        self.record("pause", cluster=before.cluster_id, until_ms=until_ms)
        check = functools.partial(operators.check_pause_is_not_shortened, self, before, until_ms)
        for problem in self.allowances.evaluate(lambda: [check()]):
            self.record_violation(f"pause_is_not_shortened: {problem}")
            self.paused_from.pop(before.cluster_id, None)
