"""What must stay small, or one: calls, notices, entries. Predicates as in `safety`."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from eip_contract.report import NodeReport

from tests.simulation.invariants import queries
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
    """No address goes to an instance that is tagged for another cluster."""
    since = observer.untagged_since.get(after.holder or "")
    if since is None or after.holder == old.holder:
        return None
    if observer.now - since < Limit.UNTAGGED_NODE.seconds:
        return None
    return (
        f"{after.rule} gave {after.resource} to a node without tag for {observer.now - since:.0f} s"
    )


def check_ec2_call_rate(observer: Observer) -> str | None:
    """Nobody makes EC2 work: so many calls of a kind for one thing of its in a minute."""
    for (kind, who, minute), count in observer.ec2_calls.items():
        if count > CALL_LIMITS[kind].per_minute:
            return f"{count} calls of {kind} for {who or 'any address'} in minute {minute}"
    return None


def check_alert_rate(observer: Observer) -> str | None:
    """Nobody is told the same again and again: so many notices of a kind in a minute."""
    for (kind, cluster_id, resource, minute), count in observer.alert_counts.items():
        if count > RateLimit.ALERTS.per_minute:
            return f"{count} of {kind!r} about {resource} of {cluster_id} in minute {minute}"
    return None


def check_addresses_are_unique(observer: Observer, cluster_id: str) -> str | None:
    """The state has each Elastic IP once, and no two on one private address."""
    snapshot = observer.world.region.store.read(cluster_id)
    addresses = snapshot.addresses.values() if snapshot else ()
    ids = [address.allocation_id for address in addresses]
    if len(set(ids)) < len(ids):
        return f"one Elastic IP is in the state of {cluster_id} twice"
    indexes = [a.private_ip_index for a in addresses if a.private_ip_index is not None]
    if len(set(indexes)) < len(indexes):
        return f"two Elastic IPs of {cluster_id} are to be on one private address"
    return None


class ReportChecker:
    """What nodes say again and again: nothing is "starting", urgent or claimed for ever."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._same: dict[str, tuple[object, float, float]] = {}
        self._claimed: dict[tuple[str, str], float] = {}
        self._told: set[tuple[str, str]] = set()
        self.failed_at: dict[tuple[str, str], float] = {}
        """By instance and resource: a Pacemaker that was started anew begins another start then."""

    def on_report_sent(self, node: Node, report: NodeReport) -> None:
        """A report of the node's own agent leaves."""
        for resource, state in report.resources.items():
            failed_at = self.failed_at.get((node.instance_id, resource), -math.inf)
            lasts_ms = min(state.for_ms, (self._observer.now - failed_at) * 1000)
            if state.state == "starting" and lasts_ms > 1000 * Limit.STARTING.seconds:
                self._record_violation(
                    "start_ends_in_time", node, f"{resource} starts since {lasts_ms:.0f} ms"
                )
        self._judge_urgency(node, report)
        for resource in node.resources:
            self._judge_claim(node, report, resource)

    def _judge_urgency(self, node: Node, report: NodeReport) -> None:
        """A claim that is the same for long, against the same grants, is repeated more rarely."""
        terms = tuple(
            queries.get_address(self._observer, node.cluster_id, name).term
            for name in report.awaiting
        )
        suspects = tuple(suspect.node_name for suspect in report.suspects)
        status = node.agent.status if node.agent else None
        # What it reads of the state for the first time is news to it.
        reads = None if status is None else tuple(map(status.addresses.get, report.awaiting))
        same = (report.awaiting, suspects, report.incarnation, terms, reads)
        now = self._observer.now
        before, since, said_at = self._same.get(node.instance_id, (None, now, now))
        # While none of its reports left, whom it could not reach may have come and gone.
        if before != same or now - said_at > Limit.CLAIM_GAP.seconds:
            since = now
        self._same[node.instance_id] = (same, since, now)
        # Between two reports that arrived it may have given up and begun again.
        youngest_ms = min((report.resources[name].for_ms for name in report.awaiting), default=0)
        lasts = min(now - since, youngest_ms / 1000)
        urgent = report.awaiting and report.next_report_within_ms < 1000 * Limit.FAST_REPORT.seconds
        if urgent and lasts > Limit.URGENT_CLAIM.seconds:
            self._record_violation(
                "urgent_claim_slows_down",
                node,
                f"claims {report.awaiting} urgently for {lasts:.0f} s",
            )

    def _judge_claim(self, node: Node, report: NodeReport, resource: str) -> None:
        """What is watched as it is, and runs on the holder in sight as well, is not claimed."""
        observer, key = self._observer, (node.instance_id, resource)
        holder = queries.get_address(observer, node.cluster_id, resource).holder
        beside = holder not in (None, node.instance_id) and resource in report.awaiting
        if (
            not beside
            or not node.is_third_party(resource)
            or not self._in_sight(node, report, holder, resource)
        ):
            self._claimed.pop(key, None)
            return
        since = self._claimed.setdefault(key, observer.now)
        if observer.now - since > Limit.CLAIM_BESIDE_ACTIVE_NODE.seconds:
            self._record_violation(
                "no_claim_against_visible_holder", node, f"{resource}, which {holder} runs in sight"
            )

    def _in_sight(self, node: Node, report: NodeReport, holder: str | None, resource: str) -> bool:
        if node.peer.pending:
            return False  # It joins: until then its Pacemaker does not show what others run.
        there = self._observer.node(holder or "")
        if there.peer.unprobed or node.peer.unprobed:
            return False  # Its Pacemaker has just started, and does not show yet what runs there.
        lost = [suspect.node_name for suspect in report.suspects]
        seen = there.name in report.pacemaker.members and there.name not in lost
        return seen and queries.is_running(there, resource)

    def _record_violation(self, judge: str, node: Node, what: str) -> None:
        if (judge, node.instance_id) not in self._told:
            self._told.add((judge, node.instance_id))
            self._observer.record_violation(f"{judge}: {node.key}: {what}")
