"""Limits on call rates, alert rates, repeated claims and duplicate entries in the state."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from eip_contract.report import NodeReport

from tests.simulation.invariants import NOT_APPLICABLE, queries
from tests.simulation.product import Address
from tools.lab.limits import Limit, RateLimit

if TYPE_CHECKING:
    from tests.simulation.invariants.observer import Observer
    from tests.simulation.model.node import Node

CALL_LIMITS = {
    "associate": RateLimit.EC2_CHANGES,
    "disassociate": RateLimit.EC2_CHANGES,
    "locate": RateLimit.EC2_LOOKUPS,
    "describe": RateLimit.EC2_DESCRIPTIONS,
}


def check_no_grant_to_untagged_node(observer: Observer, old: Address, after: Address) -> str | None:
    """Check that no IP moves to an instance that has long been tagged for another cluster."""
    since = observer.untagged_since.get(after.holder or "")
    if since is None or after.holder == old.holder:
        return NOT_APPLICABLE
    if observer.now - since < Limit.UNTAGGED_NODE.seconds:
        return NOT_APPLICABLE
    return f"{after.rule} gave {after.resource} to a node untagged for {observer.now - since:.0f} s"


def check_ec2_call_rate(observer: Observer) -> str | None:
    """Check the number of EC2 calls per minute, for each kind of call and each subject."""
    for (kind, subject, minute), count in observer.ec2_calls.items():
        if count > CALL_LIMITS[kind].per_minute:
            return f"{count} calls of {kind} for {subject or 'any address'} in minute {minute}"
    return None if observer.ec2_calls else NOT_APPLICABLE


def check_alert_rate(observer: Observer) -> str | None:
    """Check the number of alerts per minute, for each kind of alert and each resource."""
    for (kind, cluster_id, resource, minute), count in observer.alert_counts.items():
        if count > RateLimit.ALERTS.per_minute:
            return f"{count} {kind!r} alerts for {resource} of {cluster_id} in minute {minute}"
    return None if observer.alert_counts else NOT_APPLICABLE


def check_addresses_are_unique(observer: Observer, cluster_id: str) -> str | None:
    """Check that no two addresses of a cluster share an allocation ID or a private IP index.

    The index selects the holder's private IP to which an Elastic IP maps, and EC2 allows only one
    Elastic IP per private IP. Overlay IPs have no index.
    """
    snapshot = observer.world.region.store.read(cluster_id)
    addresses = snapshot.addresses.values() if snapshot else ()
    allocation_ids = [address.allocation_id for address in addresses]
    if len(set(allocation_ids)) < len(allocation_ids):
        return f"one Elastic IP is in the state of {cluster_id} twice"
    indexes = [a.private_ip_index for a in addresses if a.private_ip_index is not None]
    if len(set(indexes)) < len(indexes):
        return f"two Elastic IPs of {cluster_id} are assigned to the same private IP"
    return None


class ReportChecker:
    """Checks that no agent keeps reporting a start or a claim indefinitely."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._unchanged_claims: dict[str, tuple[object, float, float]] = {}
        self._claiming_since: dict[tuple[str, str], float] = {}
        self._reported: set[tuple[str, str]] = set()
        self.failed_at: dict[tuple[str, str], float] = {}
        """When each start last failed. A restarted Pacemaker may immediately begin another."""

    def on_report_sent(self, node: Node, report: NodeReport) -> None:
        """Check a report that the node's agent sent. Forged reports are not passed here."""
        for resource, state in report.resources.items():
            failed_at = self.failed_at.get((node.instance_id, resource), -math.inf)
            duration_ms = min(state.for_ms, (self._observer.now - failed_at) * 1000)
            if state.state != "starting":
                continue
            self._observer.mark_applied("start_ends_in_time")
            if duration_ms > 1000 * Limit.STARTING.seconds:
                self._record_violation(
                    "start_ends_in_time", node, f"{resource} is starting for {duration_ms:.0f} ms"
                )
        self._check_claim_rate(node, report)
        for resource in node.resources:
            self._check_third_party_claim(node, report, resource)

    def _check_claim_rate(self, node: Node, report: NodeReport) -> None:
        """Check that an agent lowers its report rate if its claim and the grants do not change."""
        terms = tuple(
            queries.get_address(self._observer, node.cluster_id, name).term
            for name in report.pending_claims
        )
        suspects = tuple(suspect.node_name for suspect in report.suspects)
        status = node.agent.status if node.agent else None
        # An agent that reads a changed state may return to the urgent rate.
        known_addresses = (
            None if status is None else tuple(map(status.addresses.get, report.pending_claims))
        )
        claim = (report.pending_claims, suspects, report.incarnation, terms, known_addresses)
        now = self._observer.now
        previous_claim, since, last_sent_at = self._unchanged_claims.get(
            node.instance_id, (None, now, now)
        )
        # During a gap in the reports, the suspects may have changed and changed back.
        if previous_claim != claim or now - last_sent_at > Limit.CLAIM_GAP.seconds:
            since = now
        self._unchanged_claims[node.instance_id] = (claim, since, now)
        # Between two reports, the start may have failed and been retried.
        youngest_ms = min(
            (report.resources[name].for_ms for name in report.pending_claims), default=0
        )
        duration = min(now - since, youngest_ms / 1000)
        urgent = (
            report.pending_claims
            and report.next_report_within_ms < 1000 * Limit.FAST_REPORT.seconds
        )
        if urgent:
            self._observer.mark_applied("urgent_claim_slows_down")
        if urgent and duration > Limit.URGENT_CLAIM.seconds:
            self._record_violation(
                "urgent_claim_slows_down",
                node,
                f"claims {report.pending_claims} urgently for {duration:.0f} s",
            )

    def _check_third_party_claim(self, node: Node, report: NodeReport, resource: str) -> None:
        """Check that a node does not claim a third-party resource that it sees on the holder."""
        observer, key = self._observer, (node.instance_id, resource)
        holder = queries.get_address(observer, node.cluster_id, resource).holder
        is_beside_holder = (
            holder not in (None, node.instance_id)
            and node.is_third_party(resource)
            and self._sees_holder_running(node, report, holder, resource)
        )
        if is_beside_holder:
            observer.mark_applied("no_claim_against_visible_holder")
        if not is_beside_holder or resource not in report.pending_claims:
            self._claiming_since.pop(key, None)
            return
        since = self._claiming_since.setdefault(key, observer.now)
        if observer.now - since > Limit.CLAIM_BESIDE_ACTIVE_NODE.seconds:
            self._record_violation(
                "no_claim_against_visible_holder",
                node,
                f"claims {resource}, which member {holder} runs",
            )

    def _sees_holder_running(
        self, node: Node, report: NodeReport, holder: str | None, resource: str
    ) -> bool:
        if node.peer.pending:
            return False  # A node that is still joining cannot see its peers' resources.
        holder_node = self._observer.node(holder or "")
        if holder_node.peer.unprobed or node.peer.unprobed:
            return False  # Pacemaker has just started and has not probed the resources yet.
        lost = [suspect.node_name for suspect in report.suspects]
        is_member = holder_node.name in report.pacemaker.members and holder_node.name not in lost
        return is_member and queries.is_running(holder_node, resource)

    def _record_violation(self, check_name: str, node: Node, details: str) -> None:
        if (check_name, node.instance_id) not in self._reported:
            self._reported.add((check_name, node.instance_id))
            self._observer.record_violation(f"{check_name}: {node.key}: {details}")
