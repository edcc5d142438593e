"""Decide which node of a partitioned two-node cluster gets the quorum device's vote.

The arbiter acts as a Corosync quorum device, whose vote gives one of the two nodes quorum. A node
that is alone in its Corosync membership requests the vote with the *ballot* in its report. A *ring*
is the sequence number of a Corosync membership.

The *holder*, which is the node that has the floating IPs, has priority. The other node gets the
vote only if the rules would grant it the IPs. Unlike an IP, a vote cannot be taken away from a
node, so it stays assigned until that node has certainly stopped casting it.

A vote is LENT (valid while the node's reports reach the arbiter), KEPT (valid even if they do not),
RECALLED (the node must return it) or REFUSED (another node has it).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cached_property

from eip_contract.report import ReasonCode
from eip_contract.vote import DEVICE_TIMEOUT_MS, KEPT, LEASE_MS, LENT, RECALLED, REFUSED, Vote

from eip_arbiter.decision import liveness, rules
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import (
    ClusterState,
    Grant,
    Node,
    Policy,
    ReportVersion,
    get_report_versions,
)

VOTE_EXPIRY_MS = LEASE_MS + DEVICE_TIMEOUT_MS
"""How long after a node's last report a lent vote has certainly expired. This is the node's lease
plus the time for which Corosync counts the last vote of an agent that died."""
TIMEOUT_REDUCTION_MS = 500
"""How much shorter the holder's time to respond is for the vote than for an IP. Corosync waits only
3 s for the quorum device."""
RECALL_GRACE_MS = 15_000
"""How long a node has the vote before it can be recalled. After gaining quorum, Pacemaker waits 5 s
and may then need some time to start the service."""

_VOTE_MESSAGES = {
    LENT: "has the quorum device's vote only while it reports: the other node is back",
    KEPT: "keeps the quorum device's vote even if AWS is unreachable: the other node is down",
    RECALLED: "must return the quorum device's vote: it cannot run the service",
}
"""The history message for each change of a vote's state. It follows the node's name."""


@dataclass(frozen=True, slots=True)
class VoteDecision:
    """A change to the quorum device's votes.

    Attributes:
        votes: The new response to each node's ballot, by instance ID.
        message: The text for the history, or None if the change needs no history entry.
        read_set: The reports that must still be the newest when the change is committed.
    """

    votes: Mapping[str, Vote]
    message: str | None
    read_set: tuple[ReportVersion, ...]


@dataclass(frozen=True)
class _VoteContext(RuleContext):
    """A rule context that treats a node's request for the vote as a claim of the IP.

    A node without quorum starts no resources, so it cannot make a real claim.

    Attributes:
        requester: The node that requests the vote.
    """

    requester: Node

    @cached_property
    def best_claimant(self) -> Node | None:
        """Return the requester, or None if an automatic failover to it is not allowed."""
        is_in_standby_mode = (
            self.requester.report and self.requester.report.pacemaker_state == "standby"
        )
        return (
            None
            if is_in_standby_mode or self.is_paused or self.ineligible_reason(self.requester)
            else self.requester
        )


def decide_vote(state: ClusterState, policy: Policy, now_ms: int) -> VoteDecision | None:
    """Decide which node gets the vote, and return the change or None if nothing changes.

    The node that has the vote keeps it while that node is isolated and may still cast it. Otherwise
    the vote goes to the first requester that qualifies. All other requesters are refused.
    """
    nodes = state.verified_nodes.values()
    state_without_votes = replace(state, votes={})
    last_full_ring = max(
        (node.ballot.last_full_ring for node in nodes if liveness.is_fresh(node, now_ms)), default=0
    )
    # A request from before the nodes were last together is out of date. Ring numbers restart on a
    # new disk, so this test does not apply to a node that has never seen its peer.
    fresh_requesters = [
        node for node in nodes if node.ballot.needs_vote and liveness.is_fresh(node, now_ms)
    ]
    requesters = [
        node
        for node in fresh_requesters
        if node.ballot.ring > last_full_ring or not node.ballot.last_full_ring
    ]
    # A node that has stopped reporting may still be isolated and casting the vote.
    isolated = [
        node
        for node in nodes
        if node in requesters or (node.ballot.needs_vote and node.ballot.ring > last_full_ring)
    ]
    if not state.addresses or not (requesters or state.votes):
        return None
    policy = replace(
        policy, challenge_timeout_ms=policy.challenge_timeout_ms - TIMEOUT_REDUCTION_MS
    )
    contexts = (
        RuleContext(state_without_votes, address, policy, now_ms)
        for _, address in sorted(state_without_votes.addresses.items())
    )
    # One IP decides for the cluster, preferably an IP that its holder has not released.
    context = min(
        contexts,
        key=lambda candidate: (not candidate.holder, bool(candidate.holder_release_reason)),
    )
    vote_holder = state.nodes.get(state.vote_holder)
    vote = state.votes.get(state.vote_holder)
    read_set = get_report_versions(state, {state.vote_holder, context.address.holder or ""})
    if (
        vote_holder in isolated
        and vote
        and vote.is_for_ballot(vote_holder.ballot)
        and _may_still_cast_vote(context, vote_holder)
    ):
        vote_state = (
            RECALLED
            if _should_recall_vote(context, vote_holder, vote, requesters)
            else _choose_vote_state(context, vote_holder)
        )
        message = (
            f"{vote_holder.name} {_VOTE_MESSAGES[vote_state]}" if vote_state != vote.state else None
        )
        vote = vote._replace(state=vote_state)
    else:
        active_interface_id = (
            context.holder.interface_id if context.holder else context.address.interface_id
        )
        # Prefer a node that has not returned the vote yet, and then the node that has the IP.
        requesters.sort(
            key=lambda node: (node.ballot.votes_returned, node.interface_id != active_interface_id)
        )
        vote_holder, reason = next(
            (
                (node, reason)
                for node in requesters
                if (reason := _reason_to_give_vote(context, node))
            ),
            (None, ""),
        )
        if vote_holder is None:
            return VoteDecision({}, None, read_set) if state.votes else None
        vote = Vote(
            _choose_vote_state(context, vote_holder),
            vote_holder.ballot.ring,
            vote_holder.ballot.votes_returned,
            now_ms,
        )
        message = f"{vote_holder.name} gets the quorum device's vote: {reason}"
    refused = {
        node.instance_id: Vote(REFUSED, node.ballot.ring, node.ballot.votes_returned)
        for node in requesters
    }
    votes = {**refused, vote_holder.instance_id: vote}
    return VoteDecision(votes, message, read_set) if votes != state.votes else None


def _is_down(node: Node) -> bool:
    """Return True if the node's Pacemaker is offline or its instance is shutting down or off."""
    is_offline = node.report is not None and node.report.pacemaker_state == "offline"
    return is_offline or liveness.shutdown_state(node) is not None


def _may_still_cast_vote(context: RuleContext, vote_holder: Node) -> bool:
    """Return True if the node that has the vote may still be casting it.

    A lent vote expires some time after the node's last report. A vote that the node has declared it
    will keep does not expire, unless an operator forces a failover to another node.
    """
    requests = (address.request for address in context.state.addresses.values())
    is_forced = any(
        request and request.force and request.target != vote_holder.instance_id
        for request in requests
    )
    is_kept = vote_holder.ballot.keeps_vote and not is_forced
    return not _is_down(vote_holder) and (is_kept or _has_reported_recently(context, vote_holder))


def _has_reported_recently(context: RuleContext, node: Node) -> bool:
    """Return True if the node reported so recently that a vote lent to it would still be valid."""
    return node.report is not None and context.now_ms - node.report.received_at_ms < VOTE_EXPIRY_MS


def _reason_to_give_vote(context: RuleContext, node: Node) -> str | None:
    """Return why the node should get the unassigned vote, or None if it should not."""
    holder = context.holder
    is_failover_due = (
        context.holder_release_reason and context.best_claimant and not context.is_paused
    )
    if _is_down(node) or (node is holder and is_failover_due):
        return None
    if node is holder:
        return f"it has {context.address.ip}"
    if holder and _is_down(holder):
        return f"{holder.name} is shut down or has left the cluster"
    # A holder with a working quorum device may be about to request the vote. Wait for it even if it
    # has released this IP, because it may run other resources. Also wait if this node has only just
    # reconnected, because an AWS outage may explain the holder's silence.
    may_request_soon = holder and holder.ballot.ring and not holder.ballot.needs_vote
    if node.ballot.reconnected or (may_request_soon and not context.is_holder_silent(node)):
        return None
    vote_context = _VoteContext(
        context.state, context.address, context.policy, context.now_ms, node
    )
    grant = rules.evaluate_rules(rules.AUTOMATIC_RULES, vote_context)
    if isinstance(grant, Grant) and grant.holder == node.instance_id:
        return f"{grant.facts.reason} (rule {grant.rule})"
    return "an operator requested it" if context.request_for(node) else None


def _choose_vote_state(context: RuleContext, vote_holder: Node) -> str:
    """Return LENT if another node might need the vote, or KEPT if none can.

    A node cannot need the vote while it is down or has been silent for a long time.
    """
    others = (
        node
        for node in context.state.verified_nodes.values()
        if node is not vote_holder and not _is_down(node)
    )
    return LENT if any(_has_reported_recently(context, node) for node in others) else KEPT


def _should_recall_vote(
    context: RuleContext, vote_holder: Node, vote: Vote, requesters: list[Node]
) -> bool:
    """Return True if the node with the vote cannot serve and another requester should try.

    The node with the vote first gets time to start the service. The other requester must be able to
    take over, and must not have returned the vote before.
    """
    state = (
        vote_holder.report.resources.get(context.address.resource) if vote_holder.report else None
    )
    # If the holder may not run the resource although the resource has not failed, the restriction
    # may be intentional and may apply to the other node too.
    cannot_run = (
        state is not None
        and state.could_run is False
        and (vote_holder is not context.holder or state.reason_code is ReasonCode.RESOURCE_FAILED)
    )
    if (
        vote_holder not in requesters
        or context.is_claiming(vote_holder)
        or context.now_ms - vote.at_ms < RECALL_GRACE_MS
    ):
        return False
    others = (
        node
        for node in requesters
        if node is not vote_holder
        and not (node.ballot.votes_returned or context.cannot_take_over_reason(node))
    )
    return bool(cannot_run or context.cannot_take_over_reason(vote_holder)) and any(
        _reason_to_give_vote(context, node) for node in others
    )
