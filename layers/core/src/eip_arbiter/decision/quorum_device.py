"""Decide which node of a partitioned two-node cluster gets the quorum device's vote.

The arbiter acts as a Corosync quorum device, whose vote gives one of the two nodes quorum. A node
that is alone in its Corosync membership requests the vote with the *ballot* in its report. A *ring*
is the sequence number of a Corosync membership.

The *holder*, which is the node that has the floating IPs, has priority. The other node gets the
vote only if the rules would grant it the IPs. Unlike an IP, a vote cannot be taken away from a
node, so it stays assigned until that node has certainly stopped casting it.

The *voter* is the node that has the vote and casts it in Corosync.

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
    requesters, isolated = _find_requesters(state, now_ms)
    if not state.addresses or not (requesters or state.votes):
        return None
    context = _build_context(state, policy, now_ms)
    voter, vote = state.nodes.get(state.vote_holder), state.votes.get(state.vote_holder)
    read_set = get_report_versions(state, {state.vote_holder, context.address.holder or ""})
    is_current = voter in isolated and vote and vote.is_for_ballot(voter.ballot)
    if voter and vote and is_current and _may_still_cast_vote(context, voter):
        should_recall = _should_recall_vote(context, voter, vote, requesters)
        new_state = RECALLED if should_recall else _choose_vote_state(context, voter)
        message = f"{voter.name} {_VOTE_MESSAGES[new_state]}" if new_state != vote.state else None
        vote = vote._replace(state=new_state)
    else:
        # Prefer a node that has not returned the vote yet, and then the node that has the IP.
        active = context.holder.interface_id if context.holder else context.address.interface_id
        requesters.sort(key=lambda node: (node.ballot.votes_returned, node.interface_id != active))
        voter = next((node for node in requesters if _reason_to_give_vote(context, node)), None)
        if voter is None:
            return VoteDecision({}, None, read_set) if state.votes else None
        new_state = _choose_vote_state(context, voter)
        vote = Vote(new_state, voter.ballot.ring, voter.ballot.votes_returned, now_ms)
        reason = _reason_to_give_vote(context, voter)
        message = f"{voter.name} gets the quorum device's vote: {reason}"
    votes = {
        n.instance_id: Vote(REFUSED, n.ballot.ring, n.ballot.votes_returned) for n in requesters
    }
    votes[voter.instance_id] = vote
    return VoteDecision(votes, message, read_set) if votes != state.votes else None


def _find_requesters(state: ClusterState, now_ms: int) -> tuple[list[Node], list[Node]]:
    """Return the nodes that are requesting the vote now, and the nodes that are isolated.

    The isolated nodes are the requesters plus any node that stopped reporting while it needed the
    vote, because such a node may still be casting the vote.
    """
    nodes = state.verified_nodes.values()
    reporting = [node for node in nodes if liveness.is_fresh(node, now_ms)]
    last_full_ring = max((node.ballot.last_full_ring for node in reporting), default=0)
    # A request from before the nodes were last together is out of date. Ring numbers restart on a
    # new disk, so this test does not apply to a node that has never seen its peer.
    current = [n for n in nodes if n.ballot.needs_vote and n.ballot.ring > last_full_ring]
    never_joined = [n for n in nodes if n.ballot.needs_vote and not n.ballot.last_full_ring]
    requesters = [node for node in reporting if node in current or node in never_joined]
    return requesters, requesters + current


def _build_context(state: ClusterState, policy: Policy, now_ms: int) -> RuleContext:
    """Return the rule context of the floating IP that decides the vote for the whole cluster.

    An IP that has a holder is preferred, especially if the holder has not released it. The context
    omits the current votes, so that the rules do not exclude a node for lacking the vote.
    """
    timeout_ms = policy.challenge_timeout_ms - TIMEOUT_REDUCTION_MS
    policy = replace(policy, challenge_timeout_ms=timeout_ms)
    state = replace(state, votes={})
    addresses = (state.addresses[resource] for resource in sorted(state.addresses))
    contexts = (RuleContext(state, address, policy, now_ms) for address in addresses)
    return min(contexts, key=lambda ctx: (not ctx.holder, bool(ctx.holder_release_reason)))


def _is_down(node: Node) -> bool:
    """Return True if the node's Pacemaker is offline or its instance is shutting down or off."""
    is_offline = node.report is not None and node.report.pacemaker_state == "offline"
    return is_offline or liveness.shutdown_state(node) is not None


def _may_still_cast_vote(context: RuleContext, voter: Node) -> bool:
    """Return True if the node that has the vote may still be casting it.

    A lent vote expires some time after the node's last report. A vote that the node has declared it
    will keep does not expire, unless an operator forces a failover to another node.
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
    has_successor = context.holder_release_reason and context.best_claimant
    if _is_down(node) or (node is holder and has_successor and not context.is_paused):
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
    as_claimant = _VoteContext(context.state, context.address, context.policy, context.now_ms, node)
    grant = rules.evaluate_rules(rules.AUTOMATIC_RULES, as_claimant)
    if isinstance(grant, Grant) and grant.holder == node.instance_id:
        return f"{grant.facts.reason} (rule {grant.rule})"
    return "an operator requested it" if context.request_for(node) else None


def _choose_vote_state(context: RuleContext, voter: Node) -> str:
    """Return LENT if another node might need the vote, or KEPT if none can.

    A node cannot need the vote while it is down or has been silent for a long time.
    """
    nodes = context.state.verified_nodes.values()
    others = (node for node in nodes if node is not voter and not _is_down(node))
    return LENT if any(_has_reported_recently(context, node) for node in others) else KEPT


def _should_recall_vote(
    context: RuleContext, voter: Node, vote: Vote, requesters: list[Node]
) -> bool:
    """Return True if the node with the vote cannot serve and another requester should try.

    The node with the vote first gets time to start the service. The other requester must be able to
    take over, and must not have returned the vote before.
    """
    is_in_grace_period = context.now_ms - vote.at_ms < RECALL_GRACE_MS
    if voter not in requesters or context.is_claiming(voter) or is_in_grace_period:
        return False
    state = voter.report.resources.get(context.address.resource) if voter.report else None
    # If the holder may not run the resource although the resource has not failed, the restriction
    # may be intentional and may apply to the other node too.
    cannot_run = (
        state is not None
        and state.could_run is False
        and (voter is not context.holder or state.reason_code is ReasonCode.RESOURCE_FAILED)
    )
    return bool(cannot_run or context.cannot_take_over_reason(voter)) and any(
        node is not voter
        and not node.ballot.votes_returned
        and not context.cannot_take_over_reason(node)
        and _reason_to_give_vote(context, node)
        for node in requesters
    )
