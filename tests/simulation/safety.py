"""The checks that apply at all times, whatever the faults are.

The checks use what really happened: which node ran the service, where EC2 had each IP, and when
each report was sent and stored. They never ask which reason the arbiter gave.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from typing import TYPE_CHECKING, NamedTuple

from eip_agent.cluster import BeginMove, Change, ClearObstacles
from eip_arbiter.arbitration.notifications import PROBLEM_OPENED, PROBLEM_RESOLVED, Notification
from eip_contract.address import Address, AddressId, Phase
from eip_contract.report import NodeReport
from eip_contract.state import ClusterState

from tests.simulation.checks import Check
from tests.simulation.comparison import ComparisonObserver
from tests.simulation.fallback_safety import NEVER, FallbackObserver
from tests.simulation.faults import Scope
from tests.simulation.model.clock import EPOCH_SECONDS
from tests.simulation.model.ec2 import (
    FALLBACK_TERM,
    MANUAL_CHANGE_TERM,
    MAX_DESCRIBE_LAG_SECONDS,
    AssociationChange,
)
from tests.simulation.model.lambda_runtime import Invocation, get_invocation
from tests.simulation.model.node import Node
from tests.simulation.model.ports import ObservedStore
from tests.simulation.model.region import RECONCILER_INTERVAL_SECONDS
from tests.simulation.start_order import StartOrderObserver
from tools.lab.limits import CALLS_PER_MINUTE, NOTIFICATIONS_PER_MINUTE, Limit

if TYPE_CHECKING:
    from tests.simulation.world import World

TIMESTAMP_SECONDS = 1.0
"""The resolution of EventBridge's timestamps."""
STOP_EVENT_SECONDS = 180.0
"""How late EC2's event about a stop can arrive, if it is delayed and then retried twice."""
STATUS_INTERVAL_SECONDS = 5.0


class StoredReport(NamedTuple):
    """A node's newest report in the table, with the times of its sending, arrival and write."""

    report: NodeReport
    sent_at: float
    received_at: float
    stored_at: float

    def is_claim(self, resource: str) -> bool:
        entry = self.report.resources.get(resource)
        return entry is not None and entry.state in ("starting", "started")

    def shows_on(self, resource: str, node: str) -> bool:
        entry = self.report.resources.get(resource)
        return bool(entry and entry.service and node in entry.service.active_on)


class SafetyObserver:
    """Receives the events of a run, and checks each one.

    Attributes:
        fallback: The checks of the fallback.
        start_order: The checks of the starts that wait for their IPs.
        sent: Each report that a node has sent, with the time of its first transmission.
        grants: The number of grants by reason, for the summary.
        moves: How often each resource's IP went to another node, by a grant or by the fallback.
        stored_requests: The IDs of the failover requests that the table has contained.
        open_outages: The keys of the DOWN alerts that are open.
        down_opened_at: When a DOWN alert was last opened.
        down_seconds: For how long clients have been down, or 0.
    """

    def __init__(self, world: World) -> None:
        self._world, self._loop, self._require = world, world.loop, world.verdicts.require
        self.fallback = FallbackObserver(world)
        self.start_order = StartOrderObserver(world)
        self._comparison = ComparisonObserver(world)
        self.sent: dict[tuple[str, int, int], tuple[NodeReport, float]] = {}
        self.grants: Counter[str] = Counter()
        self.moves: Counter[str] = Counter()
        self.stored_requests: set[str] = set()
        self.open_outages: set[str] = set()
        self.down_opened_at = NEVER
        self.down_seconds = self._served_seconds = 0.0
        self._unstored: defaultdict[str, list[tuple[tuple[int, int], float]]] = defaultdict(list)
        self._unheard_at: defaultdict[Node, float] = defaultdict(lambda: NEVER)
        self._alive_at: defaultdict[Node, float] = defaultdict(lambda: NEVER)
        self._stored: defaultdict[str, list[StoredReport]] = defaultdict(list)
        self._owners: dict[str, str] = {}
        self._granted: set[tuple[AddressId, int, str]] = set()
        self._visited_at: dict[tuple[AddressId, str], float] = {}
        self._request_targets: dict[str, Node] = {}
        self._rates: Counter[tuple[str, object, float]] = Counter()
        self._healthy_seconds: defaultdict[Node, float] = defaultdict(float)
        self._active_at: defaultdict[Node, float] = defaultdict(lambda: NEVER)
        self._starting_at: defaultdict[Node, float] = defaultdict(lambda: NEVER)
        self._silent_at: defaultdict[Node, float] = defaultdict(lambda: NEVER)
        self._stopped_at: defaultdict[Node, float] = defaultdict(lambda: NEVER)
        self._retagged_at: defaultdict[Node, float] = defaultdict(lambda: NEVER)
        self._scope_at: defaultdict[Scope, float] = defaultdict(lambda: NEVER)
        self._untagged_since: dict[str, float] = {}
        self._is_in_outage = False

    # Conditions that last.

    def sample(self, seconds: float) -> None:
        """Record the present state, which has lasted for `seconds`, and check it."""
        world, now = self._world, self._loop.now
        is_in_outage = bool(world.scopes[Scope.OUTAGE])
        # The holder gets more time only once, so a second outage in a row counts as lost reports.
        is_repeated = is_in_outage and not self._is_in_outage and self.was_recent(Scope.OUTAGE)
        self._is_in_outage = is_in_outage
        self._scope_at.update(dict.fromkeys(+world.scopes, now))
        for node in world.nodes:
            self._record_node(node)
            if not node.is_healthy or is_repeated or self._unheard_at[node] == now:
                self._healthy_seconds[node] = 0.0
            elif not is_in_outage:
                self._healthy_seconds[node] += seconds
        serving = world.find_serving_node()
        self.down_seconds = 0.0 if serving else self.down_seconds + seconds
        self._served_seconds = self._served_seconds + seconds if serving else 0.0
        self._comparison.sample(serving)
        if world.plan.waits:
            self.start_order.sample(seconds)
        if world.plan.has_fallback:
            self.fallback.sample(seconds, serving)
        rivals = (node for node in world.nodes if node is not serving and node.host.is_running)
        if serving and self._is_healthy(serving):
            # These checks fail on a wrong decision, so they count whenever one was possible.
            addresses = world.state.addresses.values() if world.state else ()
            if any(rivals):
                world.verdicts.evaluated.add(self._choose_holder_check())
            if any(address.decision.holder != serving.instance_id for address in addresses):
                world.verdicts.evaluated.add(Check.CALL_SPARES_SERVING_NODE)
        if now % STATUS_INTERVAL_SECONDS < seconds:
            self._check_status()
            self._check_untagged_members()
        self._check_dead_nodes()

    def _record_node(self, node: Node) -> None:
        partition = node.host.partition
        if partition and "starting" in partition.states.get(node.name, {}).values():
            self._starting_at[node] = self._loop.now
        if not node.is_reporting:
            self._silent_at[node] = self._loop.now
        if node.instance_id in self._world.region.ec2.wrong_cluster_tags:
            self._retagged_at[node] = self._loop.now
        if node.host.is_active:
            self._active_at[node] = self._loop.now
        if node.is_powered and not node.host.is_fenced:
            self._alive_at[node] = self._loop.now
        if self._is_unheard(node) and not self._is_in_outage:
            self._unheard_at[node] = self._loop.now

    def _is_unheard(self, node: Node) -> bool:
        """Return True if a fault of AWS has kept a node's report from the table for too long."""
        unstored = self._unstored[node.instance_id]
        is_overdue = unstored and self._loop.now - unstored[0][1] > Limit.REPORT_DELIVERY.seconds
        return bool(is_overdue) and self.was_recent(Scope.SLOW_ARBITER)

    def _is_healthy(self, node: Node) -> bool:
        """Return True if a node has long been serving, and sending reports that could arrive."""
        is_event_pending = self._loop.now - self._stopped_at[node] < STOP_EVENT_SECONDS
        return self._healthy_seconds[node] >= Limit.HEALTHY_NODE.seconds and not is_event_pending

    def was_recent(self, scope: Scope, seconds: float = Limit.HEALTHY_NODE.seconds) -> bool:
        """Return True if a fault of a scope was active within the last `seconds`."""
        return self._loop.now - self._scope_at[scope] < seconds

    def _is_arbiter_informed(self) -> bool:
        """Return True unless a recent fault of AWS has hidden the truth from the arbiter."""
        seconds = Limit.STATUS_IN_OUTAGE.seconds
        return not (
            self.was_recent(Scope.OUTAGE, seconds)
            or self.was_recent(Scope.SLOW_ARBITER, seconds)
            or self.was_recent(Scope.HIDDEN, Limit.ROUTE_REPAIR.seconds)
        )

    def _choose_holder_check(self) -> Check:
        is_after_outage = self.was_recent(Scope.OUTAGE)
        return Check.OUTAGE_MOVES_NOTHING if is_after_outage else Check.HEALTHY_HOLDER_KEEPS_IP

    def _check_status(self) -> None:
        if self.down_seconds > Limit.STATUS_IN_OUTAGE.seconds and self._is_arbiter_informed():
            is_ok = self._world.read_status()["state"] == "ok"
            self._require(Check.STATUS_SHOWS_OUTAGE, not is_ok, f"ok after {self.down_seconds} s")

    def _check_dead_nodes(self) -> None:
        """Check the status of each dead node that a newer report in the table shows as lost."""
        world, now = self._world, self._loop.now
        if now % 1 or all(self._alive_at[node] == now for node in world.nodes):
            return
        newest = {node: self._find_read_report(node.instance_id) for node in world.nodes}
        for node, own in newest.items():
            if own is None or self._alive_at[node] == now or not own.report.quorate:
                continue
            is_known = any(
                now - peer.sent_at < Limit.CLAIM_MARGIN.seconds
                and _find_loss(peer, own) > own.sent_at + TIMESTAMP_SECONDS + self._clock_error
                for other, peer in newest.items()
                if peer and other is not node and self._alive_at[other] == now
            )
            if is_known and (shown := world.region.read_nodes(own.report.cluster_id)):
                is_online = not shown.get(node.instance_id, {}).get("silent", True)
                self._require(Check.STATUS_SHOWS_DEATH, not is_online, f"{node.name} is online")

    def _check_untagged_members(self) -> None:
        """Count the check as evaluated once the reconciler has seen a missing tag."""
        now, untagged = self._loop.now, self._world.region.ec2.untagged
        self._untagged_since = {id_: self._untagged_since.get(id_, now) for id_ in untagged}
        reconciled_at = self._world.region.store.last_run_ms / 1000 - EPOCH_SECONDS
        if any(since < reconciled_at for since in self._untagged_since.values()):
            self._world.verdicts.evaluated.add(Check.UNTAGGED_MEMBER_STAYS)

    # The nodes.

    def on_report_built(self, node: Node, report: NodeReport) -> None:
        self._unstored[node.instance_id].append(((report.incarnation, report.seq), self._loop.now))
        self.fallback.on_report_built(node, report)

    def on_report_sent(self, node: Node, report: NodeReport) -> None:
        key = (report.instance_id, report.incarnation, report.seq)
        self.sent.setdefault(key, (report, self._loop.now))
        # The duration is only sampled, so a fault may have begun since the last sample.
        if self._healthy_seconds[node] >= Limit.HEALTHY_NODE.seconds and node.is_healthy:
            states = {entry.state for entry in report.resources.values()}
            # A start that ends while a member is missing reaches the CIB only with the new
            # membership. Until the agent's next poll after that, it can only report "starting".
            is_cib_late = self._loop.now - self._starting_at[node] < Limit.HEARTBEAT.seconds
            is_true = states == {"started"} or (
                is_cib_late and states - {"started"} == {"starting"}
            )
            self._require(Check.REPORT_IS_TRUE, is_true, f"{node.name}: {states}")

    def on_report_forged(self) -> None:
        self._world.verdicts.evaluated.add(Check.REPORT_IS_FOR_OWN_CLUSTER)

    def on_cluster_change(self, node: Node, change: Change) -> None:
        if isinstance(change, (BeginMove, ClearObstacles)):
            # The arbiter's failback request has the ID of the request that it undoes.
            is_failback = change.request_id.removesuffix("-back") != change.request_id
            is_requested = is_failback or self._request_targets.get(change.request_id) is node
            self._require(Check.AGENT_MOVES_ONLY_ON_REQUEST, is_requested, f"{node.name}: {change}")

    def on_instance_stopped(self, node: Node) -> None:
        self._stopped_at[node] = self._loop.now

    # The table.

    def on_table_replaced(self) -> None:
        self._stored.clear()
        self.fallback.moves_to_record.clear()
        self.stored_requests.clear()
        self.open_outages.clear()

    def on_report_stored(self, table: ObservedStore, report: NodeReport, at_ms: int) -> None:
        owner = self._world.region.ec2.instances[report.instance_id].cluster_id
        if owner != report.cluster_id:
            details = f"{report.instance_id} of {owner} has reported for {report.cluster_id}"
            self._require(Check.REPORT_IS_FOR_OWN_CLUSTER, False, details)
        elif table is self._world.region.store:
            _, sent_at = self.sent[report.instance_id, report.incarnation, report.seq]
            stored = StoredReport(report, sent_at, at_ms / 1000 - EPOCH_SECONDS, self._loop.now)
            self._stored[report.instance_id].append(stored)
            unstored, number = self._unstored[report.instance_id], (report.incarnation, report.seq)
            unstored[:] = [each for each in unstored if each[0] > number]
            if report.instance_id in self._world.clone_ids and report.pending_claims:
                self._world.verdicts.evaluated.add(Check.GRANT_GOES_TO_MEMBER)

    def on_commit(self, table: ObservedStore, before: ClusterState, after: ClusterState) -> None:
        for address in after.addresses.values():
            if address.decision.holder:
                interface_id = self._world.region.ec2.instances[
                    address.decision.holder
                ].node.interface_id
                self._granted.add((address.id, address.decision.term, interface_id))
        if table is not self._world.region.store:
            return
        self.stored_requests.update(
            a.decision.request.id for a in after.addresses.values() if a.decision.request
        )
        for instance_id in before.membership.members:
            if instance_id in before.nodes and instance_id not in after.nodes:
                self._check_removal(instance_id)
        for resource in sorted(before.addresses.keys() & after.addresses.keys()):
            old, new = before.addresses[resource], after.addresses[resource]
            is_same_grant = new.decision.term == old.decision.term and new.decision.holder in (
                old.decision.holder,
                None,
            )
            details = f"{resource} went from term {old.decision.term} to {new.decision.term}"
            self._require(
                Check.TERMS_INCREASE,
                is_same_grant or new.decision.term > old.decision.term,
                details,
            )
            if new.decision.term > old.decision.term and new.decision.holder:
                self.grants[new.decision.rule] += 1
                self._check_evidence(new)
                self._count_move(resource, new.decision.holder)
                self.fallback.on_grant(new)
                if old.decision.holder not in (None, new.decision.holder):
                    self._check_takeover(before, old, new)

    def _count_move(self, resource: str, instance_id: str) -> None:
        self.moves[resource] += self._owners.get(resource, instance_id) != instance_id
        self._owners[resource] = instance_id

    def _check_removal(self, instance_id: str) -> None:
        """Allow the removal of a member only if it is tagged for another cluster and is silent."""
        if node := self._world.find_node(instance_id):
            is_retagged = self._loop.now - self._retagged_at[node] < RECONCILER_INTERVAL_SECONDS
            was_silent = self._loop.now - self._silent_at[node] < Limit.HEALTHY_NODE.seconds
            was_late = self._loop.now - self._unheard_at[node] < Limit.HEALTHY_NODE.seconds
            was_unheard = self.was_recent(Scope.OUTAGE) or was_late
            is_allowed = is_retagged and (was_silent or was_unheard)
            self._require(Check.UNTAGGED_MEMBER_STAYS, is_allowed, f"{node.name} was removed")

    @property
    def _read_at(self) -> float:
        """When the running invocation last received the state from the table."""
        invocation = get_invocation()
        return invocation.snapshot_at if invocation else self._loop.now

    def _find_read_report(self, instance_id: str | None) -> StoredReport | None:
        """Return a node's newest report, except those stored between the read and the commit."""
        newest_first = reversed(self._stored[instance_id or ""])
        return next((each for each in newest_first if each.stored_at <= self._read_at), None)

    def _is_fresh(self, stored: StoredReport) -> bool:
        # The interval is capped, so that an agent cannot loosen the check.
        interval = min(stored.report.next_report_within_ms / 1000, Limit.HEARTBEAT.seconds)
        lifetime = 2 * interval + Limit.CLAIM_MARGIN.seconds + self._clock_error
        delay = stored.received_at - stored.sent_at - TIMESTAMP_SECONDS - self._clock_error
        is_punctual = delay <= Limit.LATE_REPORT.seconds
        # The commit can be slow, so the age counts when the invocation read the state.
        return self._read_at - stored.stored_at <= lifetime and is_punctual

    @property
    def _clock_error(self) -> float:
        """The most by which the clocks of two invocations differ, plus a DynamoDB call."""
        return 2 * self._world.plan.max_clock_error_seconds + 0.05

    def _check_evidence(self, new: Address) -> None:
        world, resource = self._world, new.resource
        grant = f"{new.decision.rule} granted {resource} to {new.decision.holder}"
        own = self._find_read_report(new.decision.holder)
        if new.decision.holder in world.clone_ids:
            self._require(Check.GRANT_GOES_TO_MEMBER, False, grant)
        is_adoption = new.decision.phase is Phase.SETTLED and self.fallback.has_taken(new)
        if is_adoption or (own and own.is_claim(resource) and self._is_fresh(own)):
            world.verdicts.evaluated.add(Check.GRANT_HAS_CLAIM)
            return
        witnesses = [
            stored
            for instance_id in self._stored.keys() - {new.decision.holder, *world.clone_ids}
            if own and (stored := self._find_read_report(instance_id))
            if stored.shows_on(resource, own.report.node_name) and self._is_fresh(stored)
        ]
        self._require(Check.GRANT_HAS_CLAIM, witnesses, f"{grant} without a claim or a witness")
        if own and witnesses and own.report.resources[resource].state in ("stopped", "failed"):
            lead = max(each.sent_at for each in witnesses) - own.sent_at
            details = f"{grant}, which reported a stop {-lead:.1f} s after the witness's report"
            self._require(Check.WITNESS_IS_CURRENT, lead > 0, details)

    def _check_takeover(self, before: ClusterState, old: Address, new: Address) -> None:
        """Check a grant that takes an IP from one node and gives it to another."""
        holder, stored = (
            self._world.find_node(old.decision.holder),
            self._find_read_report(old.decision.holder),
        )
        if not holder or not stored or self._may_overrule(before, stored, old, new):
            return
        takeover = f"{new.decision.rule} took {new.resource} from {holder.name}"
        was_stopped = self._loop.now - self._stopped_at[holder] < STOP_EVENT_SECONDS
        if stored.is_claim(old.resource) and not was_stopped:
            silence = self._loop.now - stored.received_at + self._clock_error
            if stored.received_at - stored.sent_at <= Limit.LATE_REPORT.seconds:
                has_timed_out = silence >= Limit.RESPONSE.seconds
                details = f"{takeover}, which claimed it {silence:.1f} s ago"
                self._require(Check.REPORTING_HOLDER_KEEPS_IP, has_timed_out, details)
        if self._is_healthy(holder) and holder.host.is_running:
            self._require(self._choose_holder_check(), False, f"{takeover}, which is healthy")

    def _may_overrule(
        self, before: ClusterState, holder: StoredReport, old: Address, new: Address
    ) -> bool:
        """Return True if the new holder wins even against a holder that claims the IP."""
        target, stored = (
            self._world.find_node(new.decision.holder),
            self._find_read_report(new.decision.holder),
        )
        addresses = before.addresses.values()
        if any(
            each.decision.request and each.decision.request.target == new.decision.holder
            for each in addresses
        ):
            return True
        if target is None or stored is None:
            return False
        has_sole_quorum = stored.report.quorate and not holder.report.quorate
        has_fenced = stored.report.fencing.get(holder.report.node_name) == "clean"
        has_rest_of_group = any(each.decision.holder == new.decision.holder for each in addresses)
        location = self._world.region.ec2.locate(old.id)
        is_in_place = location is not None and location.location.interface_id == target.interface_id
        has_ip = is_in_place or old.ip in (stored.report.public_ips or ())
        is_holder_fenced = has_fenced and target.name in holder.report.fencing
        old_service = holder.report.resources[old.resource].service
        new_service = stored.report.resources[old.resource].service
        # Only a holder with quorum gets time to restart its service.
        restart_ms = Limit.SERVICE_RESTART.seconds * 1000 if holder.report.quorate else 0
        serves_alone = (
            old_service is not None
            and old_service.interrupted_for_ms >= restart_ms
            and old_service.get_instance(holder.report.node_name, old.resource).state
            not in ("running", "restarted")
            and new_service is not None
            and new_service.get_instance(target.name, old.resource).state
            in ("running", "restarted")
        )
        return has_sole_quorum or is_holder_fenced or has_rest_of_group or has_ip or serves_alone

    def has_had_ip(self, address: Address) -> bool:
        """Return True if an IP is on its holder, or was there recently enough to be seen there."""
        world = self._world
        interface_id = world.region.ec2.instances[address.decision.holder or ""].node.interface_id
        location = world.region.ec2.locate(address.id)
        left_at = self._visited_at.get((address.id, interface_id), NEVER)
        # EC2 can describe an old location, and an invocation can stall before it confirms.
        was_there = (
            self._loop.now - left_at < MAX_DESCRIBE_LAG_SECONDS + Limit.MOVE_DEADLINE.seconds
        )
        is_there = location is not None and location.location.interface_id == interface_id
        return is_there or was_there

    def on_move_confirmed(self, address: Address) -> None:
        details = f"{address.resource} has not reached {address.decision.holder}"
        self._require(Check.CONFIRMED_MOVE_HAPPENED, self.has_had_ip(address), details)

    # EC2.

    def on_ec2_call(self, kind: str, subject: object) -> None:
        self._check_rate(kind, subject, CALLS_PER_MINUTE[kind])

    def _check_rate(self, kind: str, subject: object, limit: int) -> None:
        key = (kind, subject, self._loop.now // 60)
        self._rates[key] += 1
        self._require(Check.CALL_RATE, self._rates[key] <= limit, f"too many of {kind} {subject}")

    def on_associate_call(self, invocation: Invocation, address_id: AddressId) -> None:
        self.on_ec2_call("associate", address_id)
        age = self._loop.now - invocation.snapshot_at
        limit = Limit.MOVE_DEADLINE.seconds - Limit.EC2_CALL.seconds + self._clock_error
        details = f"EC2 was called {age:.1f} s after the state was read"
        self._require(Check.CALL_MEETS_DEADLINE, age <= limit, details)
        if address := invocation.address(address_id):
            self._check_reversal(address)

    def _check_reversal(self, address: Address) -> None:
        """Check a call that returns an IP to the node from which another node has taken it."""
        world, resource, move = self._world, address.resource, self.fallback.moves.get(address.id)
        target = world.find_node(address.decision.holder)
        if move is None or target is None or move.source is not target or move.at > self._read_at:
            return
        newer = {
            node: stored
            for node in world.nodes
            if (stored := self._find_read_report(node.instance_id)) and stored.sent_at > move.at
        }
        has_released = move.node in newer and not newer[move.node].is_claim(resource)
        is_running = any(each.shows_on(resource, target.name) for each in newer.values())
        details = f"{resource} returns to {target.name}, which lost it at {move.at:.1f} s"
        has_outlived_move = is_running and self._alive_at[target] > move.at
        self._require(Check.REVERSAL_HAS_NEWER_REPORT, has_released or has_outlived_move, details)

    def on_association_changed(self, change: AssociationChange) -> None:
        world, now = self._world, self._loop.now
        for association in filter(None, (change.before, change.after)):
            self._visited_at[change.address_id, association.location.interface_id] = now
        source = world.find_node(change.before.location.interface_id) if change.before else None
        target = world.find_node(change.after.location.interface_id) if change.after else None
        self.fallback.on_association_changed(change, source, target)
        self.start_order.on_association_changed(change)
        if change.term == MANUAL_CHANGE_TERM:
            return
        if change.term == FALLBACK_TERM and target:
            _, address = world.region.ec2.addresses[change.address_id]
            self._count_move(address.resource, target.instance_id)
        elif change.term != FALLBACK_TERM and change.after:
            grant = (change.address_id, change.term, change.after.location.interface_id)
            self._require(Check.CALL_HAS_GRANT, grant in self._granted, f"no grant for {grant}")
        # A caller cannot withdraw a call that EC2 applies long after the client's timeout.
        is_punctual = now - change.requested_at <= Limit.EC2_CALL.seconds
        if source and target and source is not target and is_punctual:
            self._comparison.on_move(source, target, change.requested_at)
        if source and source is not target and is_punctual and self._is_healthy(source):
            idle_seconds = now - self._active_at[target] if target else math.inf
            details = f"the IP went from {source.name} to {target and target.name}, which is idle"
            is_active = idle_seconds < Limit.HEALTHY_NODE.seconds
            self._require(Check.CALL_SPARES_SERVING_NODE, is_active, details)

    # Operators.

    def on_request(self, request_id: str, target: Node) -> None:
        self._request_targets[request_id] = target

    def on_response(self, request_id: str, outcome: str) -> None:
        if outcome != "unknown":
            is_true = (request_id in self.stored_requests) == (outcome != "refused")
            self._require(Check.RESPONSE_IS_TRUE, is_true, f"{request_id} returned {outcome}")

    def on_notification(self, notification: Notification) -> None:
        detail, kind = notification.detail, notification.detail_type
        if "message" in detail:
            self._world.log(f"notification: {detail['message']} {detail.get('details')}")
        subject = detail.get("key") or detail.get("resource", "")
        self._check_rate(kind, subject, NOTIFICATIONS_PER_MINUTE)
        if detail.get("kind") != "down":
            return
        if kind == PROBLEM_RESOLVED:
            self.open_outages.discard(subject)
        elif kind == PROBLEM_OPENED:
            self.open_outages.add(subject)
            self.down_opened_at = self._loop.now
            # After a failed write, an alert is delivered again, possibly after the outage.
            age = self._loop.now + EPOCH_SECONDS - detail["at_ms"] / 1000
            is_new = age < Limit.HEARTBEAT.seconds
            if is_new and detail.get("is_unconfirmed"):
                self._require(
                    Check.NO_NEEDLESS_DOWN, not self._is_shown_serving(), detail["details"]
                )
            elif is_new:
                is_served = self._served_seconds > Limit.ALERT_DELAY.seconds
                self._require(Check.NO_FALSE_DOWN, not is_served, detail["details"])

    def _is_shown_serving(self) -> bool:
        """Return True if a node serves, and the state that the arbiter has read shows that."""
        node, invocation = self._world.find_serving_node(), get_invocation()
        stored = self._find_read_report(node.instance_id) if node else None
        if not (node and stored and invocation and invocation.snapshot):
            return False
        age, report = self._loop.now - stored.sent_at, stored.report
        is_current = age < min(self._served_seconds, report.next_report_within_ms / 1000 + 1)
        return is_current and all(
            (service := report.resources[name].service)
            and service.get_instance(node.name, name).state == "running"
            and (
                address.ip in (report.public_ips or ())
                # No report shows an overlay IP, and an unfinished move outdates its last lookup.
                or (
                    address.is_overlay_ip
                    and not address.decision.is_moving
                    and address.observed.targets == {node.interface_id}
                )
            )
            for name, address in invocation.snapshot.addresses.items()
        )


def _find_loss(peer: StoredReport, own: StoredReport) -> float:
    """Return when a peer had lost a node at the latest, according to the peer's report."""
    name = own.report.node_name
    if name in peer.report.suspects:
        return peer.sent_at - peer.report.suspects[name] / 1000
    is_fenced = peer.report.fencing.get(name) == "clean"
    was_together = peer.report.node_name in {*own.report.members} - {*own.report.suspects}
    return peer.sent_at - peer.report.age_ms / 1000 if is_fenced and was_together else NEVER
