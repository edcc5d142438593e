"""What the region tells of a run: each is noted, and judged where it can be at once."""

from __future__ import annotations

import functools
import re
from typing import TYPE_CHECKING, Any

from eip_contract.report import NodeReport

from tests.simulation import (
    bounds,
    evidence,
    invariants,
    operators,
    routing,
    stopped_target,
    strangers,
    truth,
    ways,
)
from tests.simulation.clock import EPOCH_SECONDS
from tests.simulation.ec2 import Landing
from tests.simulation.product import Address, ClusterState, Committed
from tests.simulation.watch import NEVER, Grant, Heard, Watch
from tools.lab.limits import Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.invocation import Invocation
    from tests.simulation.routes import RouteChange

RULE_ID = re.compile(r"R\d{3}")
MINUTE_SECONDS = 60.0
FOLLOWS_PACEMAKER = ("R050", "R061")
"""Rules by which an address follows a resource that Pacemaker moved."""


class ToldByRegion(Watch):
    """Notes of what the store took in, and of what the arbiter did in EC2."""

    def recorded(self, report: NodeReport, received_at_ms: int, outcome: Any) -> None:
        """The store was given a report."""
        sender, is_stored = self.node(report.instance_id).key, isinstance(outcome, Committed)
        self.record("report-received", node=sender, seq=report.seq, stored=is_stored)
        if self.world.region.is_of_old:
            return
        self.lately.append(report)
        if isinstance(outcome, Committed):
            self.check(invariants.i8_own_cluster, report)
            # A write may be slow: what counts is when the arbiter got the report in its hands.
            at = received_at_ms / 1000 - EPOCH_SECONDS - self.world.region.clock_error()
            heard = outcome.state.nodes[report.instance_id].report
            if heard and heard.delay_ms > 1000 * Limit.LATE_REPORT.seconds:
                # What EventBridge kept back is no answer to what was asked meanwhile.
                at = self.sent[report.instance_id, report.incarnation, report.seq]
            self.heard[report.instance_id] = Heard(at, report)
            for resource in report.resources:
                if truth.claims(report, resource):
                    self.claimed[report.instance_id, resource] = Heard(at, report)
            order = (report.incarnation, report.seq)
            self.newest[report.instance_id] = max(self.newest.get(report.instance_id, order), order)
            if report.incarnation > self.told_going.get(report.instance_id, report.incarnation):
                del self.told_going[report.instance_id]

    def committed(self, before: ClusterState, after: Address, read: ClusterState) -> None:
        """The store took a commit, which was decided on what was `read` before."""
        self._record_address("commit", before.cluster_id, after)
        old = before.addresses[after.resource]
        key = (after.allocation_id, after.term)
        if self.world.region.is_of_old:
            self.old_grants[key] = Grant(self.now, after.holder, old, after)
            return
        self.check(invariants.i1_terms, before.cluster_id, old, after)
        stopped_target.record_decision(self, old, after)
        if after.request and after.request != old.request:
            self.orders_taken[after.request.id] = self.now
            if not after.request.id.endswith("-back"):
                self.check(operators.one_target, read, after.request.target)
                self.cancelled.update([old.request.id] if old.request else ())
            operators.follow(self, after.resource, after.request, self.now)
        if after.term == old.term and after.holder == old.holder:
            self.check(routing.moved_back_was_away, old, after)
            return
        if after.holder is None:
            self.violate(f"never_with_nobody: {after.rule} took {after.resource} off its holder")
            return
        self.check(strangers.only_members, old, after)
        self.check(invariants.i2_answering_holder, old, after)
        self.check(invariants.i2_silent_when_claimed, old, after)
        self.check(invariants.i2_undisturbed_holder, old, after)
        self.check(ways.i2_mute_by_a_move_to_it, before, old, after)
        self.check(evidence.gave_up_in_truth, old, after)
        self.check(evidence.cut_off_in_truth, old, after)
        self.check(evidence.i5_newest_word, old, after)
        self.check(evidence.i5_fresh_word, after)
        self.check(bounds.not_to_an_untagged_node, old, after)
        self.check(invariants.i4_paused, before, old, after)
        self.check(evidence.i3_evidence, after)
        self.check(evidence.i3_claim_is_not_from_before, old, after)
        self.check(invariants.drift_is_real, old, after)
        self._note_grant(old, after)
        stopped_at = self.planned_stops.get((old.holder or "", after.resource), NEVER)
        if stopped_at > self.last_granted.get(after.allocation_id, (NEVER, None))[0]:
            # The node that Pacemaker chose cannot claim before it has a way to AWS.
            stopped_at = max(stopped_at, self.node(after.holder).way_back_at)
        if (
            after.rule in FOLLOWS_PACEMAKER
            and self.now - stopped_at < Allowance.PACEMAKER_MOVE.seconds
        ):
            self.moved_by_pacemaker.add(key)
        if (
            after.rule in ("R061", "R070")
            and (old.holder or "", after.resource) in self.gave_up_mute
        ):
            self.moved_after_path_cut.add(key)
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
        if old.holder and not changed and not truth.is_sent(self, old, after):
            was_running = truth.runs(self.node(old.holder), old.resource)
            result.counts["moves off a node that ran it"] += was_running
        started = self.starts.get((after.holder or "", after.resource))
        waits = started is not None and self.now - started < self.world.setup.start_seconds
        if not changed and waits and started is not None and after.rule != "R020":
            result.claim_to_grant.append(self.now - started)

    def settled(self, snapshot: ClusterState, address: Address) -> None:
        """The store took a settlement."""
        self._record_address("move-finished", snapshot.cluster_id, address)
        if self.world.region.is_of_old:
            return
        self.check(invariants.i1_settled_where_it_was_put, snapshot.cluster_id, address.resource)

    def asked(self, invocation: Invocation, allocation_id: str) -> None:
        """An invocation is about to call AssociateAddress."""
        self.check(invariants.move_in_time, invocation, allocation_id)

    def landed(self, landing: Landing) -> None:
        """A call of the arbiter took effect in EC2."""
        target = landing.after.interface_id if landing.after else None
        self.record("association-changed", address=landing.allocation_id, interface=target)
        self._judge_call(landing)
        if landing.is_move:
            grant = self._grant(landing)
            at = grant.at if grant else self.now
            self.moves.append((at, grant.after.rule if grant else "none", landing))

    def route_changed(self, cluster_id: str, change: RouteChange) -> None:
        """A call that an invocation made for a cluster changed a route."""
        led = change.landing.after.interface_id if change.landing.after else "nowhere"
        self.world.tell(f"EC2: {change.destination} of {change.table_id} leads to {led}")
        target = change.landing.after.interface_id if change.landing.after else None
        self.record("route-changed", table=change.table_id, to=change.destination, interface=target)
        self.check(routing.only_declared_routes, cluster_id, change)
        if not change.landing.allocation_id:
            return
        self._judge_call(change.landing)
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

    def _judge_call(self, landing: Landing) -> None:
        self.check(invariants.i8_own_address, landing)
        self.check(invariants.i3_landed_by_grant, landing)
        self.check(invariants.removed_by_record_only, landing)
        self.check(invariants.not_overtaken, landing)
        self.check(stopped_target.no_move_from_serving_to_stopped, landing)

    def _grant(self, landing: Landing) -> Grant | None:
        return self.grants.get((landing.allocation_id, landing.term))

    def called_ec2(self, kind: str, who: str) -> None:
        """An invocation calls EC2, for an address, a cluster or an instance."""
        self.record("ec2-call", call=kind, subject=who)
        self.ec2_calls[kind, who, int(self.now // MINUTE_SECONDS)] += 1

    def noticed(self, kind: str, cluster_id: str, resource: str) -> None:
        """A notice goes out to people."""
        self.notices[kind, cluster_id, resource, int(self.now // MINUTE_SECONDS)] += 1

    def new_table(self) -> None:
        """The table was replaced by an empty one, without orders and pauses; terms begin anew."""
        self.old_grants.update(self.grants)
        for known in (self.grants, self.orders_taken, self.heard, self.newest, self.last_granted):
            known.clear()
        self.paused_from.clear()
        self.lately.clear()
        self.region_disturbed_at = self.replaced_at = self.now

    def registered(self, cluster_id: str) -> None:
        """The store took a node and its cluster's addresses in."""
        self.record("registration", cluster=cluster_id)
        if cluster_id not in self._doubled and not self.world.region.is_of_old:
            problem = bounds.one_entry_each(self, cluster_id)
            if problem:
                self._doubled.add(cluster_id)
                self.violate(f"one_entry_each: {problem}")

    def pause_written(self, before: ClusterState, until_ms: int) -> None:
        """The store took a pause, or its end."""
        self.record("pause", cluster=before.cluster_id, until_ms=until_ms)
        check = functools.partial(operators.pause_is_not_shortened, self, before, until_ms)
        for problem in self.allowances.evaluate(lambda: [check()]):
            self.violate(f"pause_is_not_shortened: {problem}")
            self.paused_from.pop(before.cluster_id, None)
