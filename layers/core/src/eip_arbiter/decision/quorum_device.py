"""Decide which node of a partitioned two-node cluster gets the quorum device's vote.

The arbiter acts as a Corosync quorum device, whose vote gives one of the two nodes quorum. A node
that is alone in its Corosync membership requests the vote with the *ballot* in its report. A *ring*
is the sequence number of a Corosync membership.

The *voter* is the node that has the vote and casts it in Corosync. A *requester* is a node that
is requesting the vote. The *holder* is the node that has the floating IPs.

1. The vote is a lease. It ends by the voter's own later report, or `VOTE_EXPIRY_MS` after the
   voter sent its last report. Nothing else stops the voter from casting it.
2. Only confirmed members take part, unless no member can be running.
3. A free vote goes to the holder. The other node gets it if the holder is shut down, if an operator
   requests that, or if the `rules` module would grant that node the IPs.
4. The arbiter can recall the vote. The voter then stops its services and returns the vote.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cached_property

from eip_contract.report import ReasonCode, ResourceState
from eip_contract.vote import GRANTED, RECALLED, REFUSED, SYNC_TIMEOUTS_MS, VOTE_EXPIRY_MS, Vote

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

RESPONSE_MARGIN_MS = 500
"""The arbiter stops waiting for a silent holder this much earlier than Corosync stops waiting for
the quorum device, so that the vote reaches the other node before that node loses quorum."""
RECALL_GRACE_MS = 15_000
"""How long the first voter in a partition has to start the service before it can be recalled. After
gaining quorum, Pacemaker waits 5 s. The period doubles with each handover, so that a service that
is slow to be promoted eventually gets enough time."""
MAX_RECALL_GRACE_MS = 960_000
"""The limit of the doubling, so that a repaired node never waits longer than this for the vote."""

_NO_RING = 0
"""The ring of a vote that matches no request, so that its node cannot renew the lease."""
_NODE_FAULT_CODES = (*liveness.STOP_REASONS, ReasonCode.NODE_UNHEALTHY)
"""The reasons why Pacemaker would not run a service that are specific to one node."""
_NO_RECALL_CODES = (
    ReasonCode.STOP_ALL_RESOURCES,
    ReasonCode.RESOURCE_DISABLED,
    ReasonCode.RESOURCE_UNMANAGED,
    ReasonCode.RESOURCE_BLOCKED,
)
"""The reasons that rule out a recall: the service is stopped on purpose or cannot be stopped."""
_VOTE_MESSAGES = {
    GRANTED: "keeps the quorum device's vote: the recall is canceled",
    RECALLED: "must stop its services and return the quorum device's vote",
}
"""The history message for each change of a vote's state. It follows the node's name."""


@dataclass(frozen=True, slots=True)
class VoteDecision:
    """A change to the quorum device's votes.

    Attributes:
        votes: The new response to each node's ballot, by instance ID.
        message: The text for the history, or None if the change needs no history entry.
        read_set: The reports that must still be the newest when the change is committed.
        known_since_ms: The new value of `ClusterState.votes_known_since_ms`.
    """

    votes: Mapping[str, Vote]
    message: str | None
    read_set: tuple[ReportVersion, ...]
    known_since_ms: int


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
        if self.requester.report and self.requester.report.pacemaker_state == "standby":
            return None
        return None if self.is_paused or self.ineligible_reason(self.requester) else self.requester


def decide_vote(state: ClusterState, policy: Policy, now_ms: int) -> VoteDecision | None:
    """Decide which node gets the vote. Return the change, or None if nothing changes.

    The voter keeps the vote until its lease ends. The vote then goes to the first requester that
    qualifies. While any node has the vote, all other requesters are refused.
    """
    has_device = state.votes or any(n.report and n.report.ballot for n in state.nodes.values())
    if not (has_device and state.addresses):
        return None
    # The state has no creation time, but it is at least as old as the last change of each IP.
    changes_ms = (address.changed_at_ms or now_ms for address in state.addresses.values())
    known_since_ms = state.votes_known_since_ms or min(now_ms, *changes_ms)
    context, requesters = _build_context(state, policy, now_ms), _find_requesters(state, now_ms)
    voter_id, message = state.vote_holder, None
    if vote := _continue_lease(state, context, requesters):
        if vote.state != state.votes[voter_id].state:
            message = f"{context.node_name(voter_id)} {_VOTE_MESSAGES[vote.state]}"
    else:
        # A lease from a lost table might still be running. Only its node reports that it is voting.
        is_new_table = now_ms - known_since_ms < VOTE_EXPIRY_MS
        candidates = [node for node in requesters if node.ballot.is_casting or not is_new_table]
        voter_id, vote, message = _give_free_vote(state, context, candidates)
    refusals = {
        requester.instance_id: Vote(REFUSED, requester.ballot.ring, requester.ballot.votes_returned)
        for requester in requesters
    }
    votes = {**refusals, voter_id: vote} if vote else {}
    if votes == state.votes and state.votes_known_since_ms:
        return None
    read_set = get_report_versions(state, {state.vote_holder, context.address.holder or ""})
    return VoteDecision(votes, message, read_set, known_since_ms)


def _continue_lease(
    state: ClusterState, context: RuleContext, requesters: list[Node]
) -> Vote | None:
    """Return the voter's updated vote, or None if the lease has ended or there is no voter."""
    vote, voter = state.votes.get(state.vote_holder), state.nodes.get(state.vote_holder)
    renewed_at_ms = _find_last_renewal(state)
    if not vote or (renewed_at_ms is not None and context.now_ms - renewed_at_ms >= VOTE_EXPIRY_MS):
        return None
    # A voter that no longer takes part cannot be trusted to return the vote. The arbiter stops
    # answering its ballots, and waits until the last lease has expired.
    if vote.ring == _NO_RING and voter not in requesters:
        return vote if context.now_ms - vote.at_ms < VOTE_EXPIRY_MS else None
    if not (voter and voter.report and voter.instance_id in _find_participants(state)):
        return vote._replace(ring=_NO_RING, at_ms=context.now_ms)
    # A voter that is not voting yet can still read the response to its request. A lower count of
    # returned votes shows only that the agent has restarted. A new ring ends the lease only if the
    # voter has seen its peer, because Corosync might still count the vote of a previous agent.
    ballot = voter.ballot
    is_same_partition = ballot.last_full_ring < vote.ring <= ballot.ring
    is_same_request = is_same_partition and ballot.votes_returned <= vote.votes_returned
    if not (ballot.is_casting or is_same_request or vote.ring == _NO_RING):
        return None
    if voter not in requesters:
        return vote
    vote_state = RECALLED if _should_recall_vote(context, voter, vote, requesters) else GRANTED
    return vote._replace(state=vote_state, ring=ballot.ring, votes_returned=ballot.votes_returned)


def _find_last_renewal(state: ClusterState) -> int | None:
    """Return the latest time at which the voter can have renewed its lease, or None if unknown.

    A node counts its lease from the time at which it sent a report. If the arbiter counted from the
    arrival, the delayed reports of a dead node would keep the vote from the surviving node.
    """
    voter, tombstone = state.nodes.get(state.vote_holder), state.tombstones.get(state.vote_holder)
    if voter and voter.report:
        return voter.report.sent_at_ms
    return tombstone.received_at_ms if tombstone else None


def _give_free_vote(
    state: ClusterState, context: RuleContext, candidates: list[Node]
) -> tuple[str, Vote | None, str | None]:
    """Return the new voter's ID, its vote and the history message, or ("", None, None)."""
    previous = state.votes.get(state.vote_holder, Vote(GRANTED, _NO_RING, 0))
    active_interface = (context.holder or context.address).interface_id

    def rank(node: Node) -> tuple[bool, bool, bool]:
        """Prefer a node that is voting, then one that did not return the vote, then the holder."""
        has_returned = node.instance_id == state.vote_holder and node.ballot.votes_returned > 0
        return not node.ballot.is_casting, has_returned, node.interface_id != active_interface

    for node in sorted(candidates, key=rank):
        ballot = node.ballot
        reason = "it is still voting" if ballot.is_casting else _reason_to_give_vote(context, node)
        if reason is not None:
            handovers = previous.handovers + (previous.state == RECALLED)
            vote = Vote(GRANTED, ballot.ring, ballot.votes_returned, context.now_ms, handovers)
            return node.instance_id, vote, f"{node.name} gets the quorum device's vote: {reason}"
    return "", None, None


def _find_participants(state: ClusterState) -> Mapping[str, Node]:
    """Return the nodes that can get or affect the vote, by instance ID.

    These are the confirmed members. If no member is known or EC2 shows all members as off, no
    member could confirm a replacement node, so unconfirmed nodes take part too.
    """
    members = {id_: node for id_, node in state.nodes.items() if id_ in state.membership.members}
    ec2_states = set(map(liveness.shutdown_state, members.values()))
    return state.verified_nodes if ec2_states <= {"stopped", "terminated"} else members


def _find_requesters(state: ClusterState, now_ms: int) -> list[Node]:
    """Return the participants that are still reporting and that need the vote now."""
    reporting = [n for n in _find_participants(state).values() if liveness.is_fresh(n, now_ms)]
    last_full_ring = max((node.ballot.last_full_ring for node in reporting), default=0)
    # `last_full_ring` is the last ring that included both nodes. A request from an earlier ring is
    # out of date, because the nodes have been together since. However, a node that has never seen
    # its peer might have a new disk, on which ring numbers start over.
    # A report that announces a long interval stays fresh for longer than it can support a lease.
    return [
        node
        for node in reporting
        if node.report and now_ms - node.report.sent_at_ms < VOTE_EXPIRY_MS
        if node.ballot.needs_vote
        and (node.ballot.ring > last_full_ring or not node.ballot.last_full_ring)
    ]


def _build_context(state: ClusterState, policy: Policy, now_ms: int) -> RuleContext:
    """Return the rule context of the floating IP that decides the vote for the whole cluster.

    There is only one vote, so one IP has to stand for all of them.

    The rules normally exclude a node while the other node has the vote. Here the rules are used to
    assign the vote itself, so the context omits the current votes. It also omits the unconfirmed
    nodes that do not take part.
    """
    timeout_ms = policy.challenge_timeout_ms - RESPONSE_MARGIN_MS
    policy = replace(policy, challenge_timeout_ms=timeout_ms)
    joining = tuple(id_ for id_ in _find_participants(state) if id_ in state.membership.joining)
    state = replace(state, votes={}, membership=replace(state.membership, joining=joining))
    addresses = (state.addresses[resource] for resource in sorted(state.addresses))
    contexts = (RuleContext(state, address, policy, now_ms) for address in addresses)
    return max(contexts, key=_rank_address)


def _rank_address(context: RuleContext) -> tuple[bool, bool, bool]:
    """Prefer an IP that has a holder, then one that is meant to run, then one that is served."""
    report = context.holder.report if context.holder else None
    service = report.resources.get(context.address.resource) if report else None
    is_enabled = service is not None and service.reason_code != ReasonCode.RESOURCE_DISABLED
    return context.holder is not None, is_enabled, not context.holder_release_reason


def _get_service(context: RuleContext, node: Node) -> ResourceState:
    """Return the state of the IP's resource in the node's last report."""
    resources = node.report.resources if node.report else {}
    return resources.get(context.address.resource, ResourceState("unknown", 0))


def _is_down(node: Node) -> bool:
    """Return True if the node's Pacemaker is offline or its instance is shutting down or off."""
    is_offline = node.report is not None and node.report.pacemaker_state == "offline"
    return is_offline or liveness.shutdown_state(node) is not None


def _is_forced_target(context: RuleContext, node: Node) -> bool:
    """Return True if a forced failover request for any of the cluster's IPs names the node."""
    requests = filter(None, (address.request for address in context.state.addresses.values()))
    return any(request.force and request.target == node.instance_id for request in requests)


def _might_holder_request(context: RuleContext, node: Node) -> bool:
    """Return True if `node` must wait, because the holder might still request the vote.

    A holder that has a working quorum device keeps its quorum for `sync_timeout` after the
    membership change, and can use that time to reach the arbiter. That matters even if the holder
    has stopped serving this IP, because it might run other resources.
    """
    holder = context.holder
    if not holder or not (holder.ballot.ring or holder.ballot.is_casting):
        return False
    if holder in _find_requesters(context.state, context.now_ms):
        return False
    # The silence counts from the loss of the link, which is some seconds before the membership
    # change. A long `sync_timeout` means that the holder stops its services when that time is over,
    # so the wait follows the holder's timer. With `freeze`, a longer wait would gain nothing.
    wait_ms = holder.ballot.sync_timeout_ms - RESPONSE_MARGIN_MS
    waited_ms = context.holder_silence_ms(node)
    if holder.ballot.sync_timeout_ms > SYNC_TIMEOUTS_MS["freeze"]:
        waited_ms = min(waited_ms, node.ballot.ring_age_ms)
    return waited_ms < wait_ms or not context.is_holder_silent(node)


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
    # If this node has only just reconnected, an AWS outage might explain the holder's silence.
    if node.ballot.reconnected or _might_holder_request(context, node):
        return None
    # Give the node the vote if the rules would grant it the IP, supposing that it claimed the IP.
    context_as_claimant = _VoteContext(
        context.state, context.address, context.policy, context.now_ms, node
    )
    decision = rules.evaluate_rules(rules.AUTOMATIC_RULES, context_as_claimant)
    if isinstance(decision, Grant) and decision.holder == node.instance_id:
        return decision.facts.reason
    is_requested = context.request_for(node) or _is_forced_target(context, node)
    return "an operator requested it" if is_requested else None


def _should_recall_vote(
    context: RuleContext, voter: Node, vote: Vote, requesters: list[Node]
) -> bool:
    """Return True if the voter should stop its services and return the vote.

    Only the voter has quorum, so if it cannot run the service, no node runs it. A recall requires
    that the other node can start resources, and that the voter's Pacemaker can stop the service.
    In addition, a forced request must name the other node, or the voter must be at fault.
    """
    other = next((node for node in requesters if node is not voter), None)
    if not other or other.ballot.reconnected or context.cannot_start_reason(other):
        return False
    # A forced request that names the voter would bring the vote back immediately.
    if not voter.report or _is_forced_target(context, voter):
        return False
    service = _get_service(context, voter)
    can_stop = voter.report.pacemaker_state in ("online", "standby")
    if not can_stop or service.reason_code in _NO_RECALL_CODES:
        return False
    if _is_forced_target(context, other):
        return True
    is_held_by_pause = context.is_paused and other is not context.holder
    if is_held_by_pause or context.cannot_take_over_reason(other):
        return False
    # Stopping the services can hide the fault. For example, the promotion of a stopped replica
    # cannot be predicted. A recall therefore continues until the voter is known to be repaired.
    is_unrepaired = vote.state == RECALLED and not service.could_run
    grace_ms = min(RECALL_GRACE_MS * 2**vote.handovers, MAX_RECALL_GRACE_MS)
    is_grace_over = context.now_ms - vote.at_ms >= grace_ms
    faults = (_is_at_fault(context.for_address(address), voter) for address in context.group)
    return is_unrepaired or (is_grace_over and any(faults))


def _is_at_fault(context: RuleContext, voter: Node) -> bool:
    """Return True if the voter cannot run the service of this IP for a reason of its own."""
    service = _get_service(context, voter)
    if service.reason_code in _NO_RECALL_CODES:
        return False
    # EC2 refuses to move the IP here. If the IP is here already, a recall would not help.
    address = context.address
    is_in_metadata = voter.report and address.ip in (voter.report.public_ips or ())
    might_have_ip = is_in_metadata or address.interface_id == voter.interface_id
    if voter is context.holder and address.is_denied and not might_have_ip:
        return True
    # The IP can keep running after the service behind it has failed.
    missing = service.missing_service
    if context.is_claiming(voter) and not (missing and missing.is_fault):
        return False
    if context.cannot_start_reason(voter) or "failed" in (service.state, missing and missing.state):
        return True
    # The holder has the newest data, so it keeps the vote while its promotion is pending. Any other
    # voter is at fault whenever it cannot run the service or cannot get the IP.
    if voter is context.holder:
        return service.could_run is False and service.reason_code in _NODE_FAULT_CODES
    return service.could_run is False or bool(context.ineligible_reason(voter))
