"""Decide which node of a partitioned two-node cluster gets the quorum device's vote.

The arbiter acts as a Corosync quorum device, whose vote gives one of the two nodes quorum. A node
that is alone in its Corosync membership requests the vote with the *ballot* in its report. A *ring*
is the sequence number of a Corosync membership.

The *holder*, which is the node that has the floating IPs, has priority. The other node gets the
vote only if the rules would grant it the IPs. Unlike an IP, a vote cannot be taken away from a
node, so it stays assigned until that node has certainly stopped casting it.

The *voter* is the node that has the vote and casts it in Corosync. A *requester* is a node that
is requesting the vote. The *rules* are those in the `rules` module, which assign the IPs.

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
    """Decide which node gets the vote. Return the change, or None if nothing changes.

    The current voter keeps the vote as long as it is alone in its membership and might still be
    casting the vote. Otherwise the vote goes to the first requester that qualifies. All other
    requesters are refused.
    """
    requesters, isolated = _find_requesters(state, now_ms)
    if not state.addresses or not (requesters or state.votes):
        return None
    context = _build_context(state, policy, now_ms)
    voter, vote = state.nodes.get(state.vote_holder), state.votes.get(state.vote_holder)
    read_set = get_report_versions(state, {state.vote_holder, context.address.holder or ""})
    # The stored vote is current if the voter is still alone and the vote is for its latest ballot.
    is_vote_current = voter in isolated and vote and vote.is_for_ballot(voter.ballot)
    if voter and vote and is_vote_current and _may_still_cast_vote(context, voter):
        should_recall = _should_recall_vote(context, voter, vote, requesters)
        vote_state = RECALLED if should_recall else _choose_vote_state(context, voter)
        message = f"{voter.name} {_VOTE_MESSAGES[vote_state]}" if vote_state != vote.state else None
        vote = vote._replace(state=vote_state)
    else:
        # The vote is free. Try the requesters that have returned it the fewest times first. Among
        # those, try the node that has the IP first (False sorts before True).
        active_interface = (
            context.holder.interface_id if context.holder else context.address.interface_id
        )
        requesters.sort(
            key=lambda node: (node.ballot.votes_returned, node.interface_id != active_interface)
        )
        voter = next((node for node in requesters if _reason_to_give_vote(context, node)), None)
        if voter is None:
            # No requester qualifies, so clear any stored votes.
            return VoteDecision({}, None, read_set) if state.votes else None
        vote_state = _choose_vote_state(context, voter)
        vote = Vote(vote_state, voter.ballot.ring, voter.ballot.votes_returned, now_ms)
        reason = _reason_to_give_vote(context, voter)
        message = f"{voter.name} gets the quorum device's vote: {reason}"
    votes = {
        requester.instance_id: Vote(REFUSED, requester.ballot.ring, requester.ballot.votes_returned)
        for requester in requesters
    }
    votes[voter.instance_id] = vote
    return VoteDecision(votes, message, read_set) if votes != state.votes else None


def _find_requesters(state: ClusterState, now_ms: int) -> tuple[list[Node], list[Node]]:
    """Return the requesters and the isolated nodes, as two lists.

    The requesters are the nodes that are still reporting and that need the vote now.

    The isolated nodes are the requesters plus any node that stopped reporting while it needed the
    vote. Such a node might still be casting the vote. This list can contain duplicates.
    """
    nodes = state.verified_nodes.values()
    reporting = [node for node in nodes if liveness.is_fresh(node, now_ms)]
    last_full_ring = max((node.ballot.last_full_ring for node in reporting), default=0)
    # `last_full_ring` is the last ring that included both nodes. A request from an earlier ring is
    # out of date, because the nodes have been together since.
    with_current_request = [
        candidate
        for candidate in nodes
        if candidate.ballot.needs_vote and candidate.ballot.ring > last_full_ring
    ]
    # A node that has never seen its peer (its `last_full_ring` is 0) might have a new disk, on
    # which ring numbers start over. Its ring cannot be compared, so its request always counts.
    never_saw_peer = [
        candidate
        for candidate in nodes
        if candidate.ballot.needs_vote and not candidate.ballot.last_full_ring
    ]
    requesters = [
        node for node in reporting if node in with_current_request or node in never_saw_peer
    ]
    return requesters, requesters + with_current_request


def _build_context(state: ClusterState, policy: Policy, now_ms: int) -> RuleContext:
    """Return the rule context of the floating IP that decides the vote for the whole cluster.

    There is only one vote, so one IP has to stand for all of them. The first choice is an IP whose
    holder has not reported that it stopped serving. The second choice is any IP that has a holder.

    The rules normally exclude a node while the other node has the vote. Here the rules are used to
    assign the vote itself, so the context omits the current votes.
    """
    timeout_ms = policy.challenge_timeout_ms - TIMEOUT_REDUCTION_MS
    policy = replace(policy, challenge_timeout_ms=timeout_ms)
    state = replace(state, votes={})
    addresses = (state.addresses[resource] for resource in sorted(state.addresses))
    contexts = (RuleContext(state, address, policy, now_ms) for address in addresses)
    # False sorts before True.
    return min(
        contexts, key=lambda context: (not context.holder, bool(context.holder_release_reason))
    )


def _is_down(node: Node) -> bool:
    """Return True if the node's Pacemaker is offline or its instance is shutting down or off."""
    is_offline = node.report is not None and node.report.pacemaker_state == "offline"
    return is_offline or liveness.shutdown_state(node) is not None


def _may_still_cast_vote(context: RuleContext, voter: Node) -> bool:
    """Return True if the node that has the vote might still be casting it.

    A node that is down casts no vote. Otherwise the vote expires `VOTE_EXPIRY_MS` after the node's
    last report. The exception is a node whose ballot says that it keeps the vote even without
    contact with the arbiter. That vote does not expire, unless an operator forces a failover to
    another node.
    """
    requests = (address.request for address in context.state.addresses.values())
    forced_targets = {request.target for request in requests if request and request.force}
    is_forced = bool(forced_targets - {voter.instance_id})
    is_kept = voter.ballot.keeps_vote and not is_forced
    return not _is_down(voter) and (is_kept or _has_reported_recently(context, voter))


def _has_reported_recently(context: RuleContext, node: Node) -> bool:
    """Return True if the node reported so recently that a vote lent to it would still be valid."""
    return node.report is not None and context.now_ms - node.report.received_at_ms < VOTE_EXPIRY_MS


def _reason_to_give_vote(context: RuleContext, node: Node) -> str | None:
    """Return why the node should get the unassigned vote, or None if it should not."""
    holder = context.holder
    # The holder has a successor if it has stopped serving the IP and an eligible node claims the
    # IP. Such a holder does not get the vote, unless a pause keeps the IP from moving.
    has_successor = context.holder_release_reason and context.best_claimant
    if _is_down(node) or (node is holder and has_successor and not context.is_paused):
        return None
    if node is holder:
        return f"it has {context.address.ip}"
    if holder and _is_down(holder):
        return f"{holder.name} is shut down or has left the cluster"
    # In two cases, this node has to wait. First, the holder has a working quorum device (its ring
    # is not 0) and might be about to request the vote. That matters even if the holder has stopped
    # serving this IP, because it might run other resources. Second, this node has only just
    # reconnected to the arbiter. An AWS outage might then explain the holder's silence.
    holder_might_request = holder and holder.ballot.ring and not holder.ballot.needs_vote
    if node.ballot.reconnected or (holder_might_request and not context.is_holder_silent(node)):
        return None
    # Give the node the vote if the rules would grant it the IP, supposing that it claimed the IP.
    context_as_claimant = _VoteContext(
        context.state, context.address, context.policy, context.now_ms, node
    )
    decision = rules.evaluate_rules(rules.AUTOMATIC_RULES, context_as_claimant)
    if isinstance(decision, Grant) and decision.holder == node.instance_id:
        return f"{decision.facts.reason} (rule {decision.rule})"
    return "an operator requested it" if context.request_for(node) else None


def _choose_vote_state(context: RuleContext, voter: Node) -> str:
    """Return LENT if another node might need the vote, or KEPT if no other node can need it.

    Another node cannot need the vote while it is down or has not reported for `VOTE_EXPIRY_MS`.
    """
    nodes = context.state.verified_nodes.values()
    others = (node for node in nodes if node is not voter and not _is_down(node))
    return LENT if any(_has_reported_recently(context, node) for node in others) else KEPT


def _should_recall_vote(
    context: RuleContext, voter: Node, vote: Vote, requesters: list[Node]
) -> bool:
    """Return True if the voter should return the vote so that another requester can serve.

    Only the node with the vote has quorum. If that node cannot run the service, no node runs it.
    The vote is therefore recalled if all of the following are true:

    - The voter is still requesting the vote, but is not starting or running the service.
    - The voter has had the vote for `RECALL_GRACE_MS`, which is enough time to start the service.
    - The voter is unable to run the service.
    - Another requester is able to take over and qualifies for the vote.
    - That requester has not already returned the vote itself. Otherwise the vote could pass back
      and forth forever.
    """
    is_in_grace_period = context.now_ms - vote.at_ms < RECALL_GRACE_MS
    if voter not in requesters or context.is_claiming(voter) or is_in_grace_period:
        return False
    resource_state = voter.report.resources.get(context.address.resource) if voter.report else None
    # `could_run` is False if Pacemaker would not run the resource on the voter, and None if that is
    # unknown. For the holder, False counts only if the cause is a failure of the resource. Any
    # other cause might be an operator's deliberate restriction that applies to both nodes, and then
    # a recall would not help.
    is_blocked_by_pacemaker = (
        resource_state is not None
        and resource_state.could_run is False
        and (
            voter is not context.holder or resource_state.reason_code is ReasonCode.RESOURCE_FAILED
        )
    )
    return bool(is_blocked_by_pacemaker or context.cannot_take_over_reason(voter)) and any(
        node is not voter
        and not node.ballot.votes_returned
        and not context.cannot_take_over_reason(node)
        and _reason_to_give_vote(context, node)
        for node in requesters
    )
