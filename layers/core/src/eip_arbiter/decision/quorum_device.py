"""Which half of a two-node cluster gets Corosync's third vote: an address of no kind.

A node that is alone in its membership asks. The holder of the addresses comes first, and the other
node gets the vote only where the rules would give it the addresses. Unlike an address, a vote
cannot be taken from a node: it stands until that node has surely stopped casting it.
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
SOONER_MS = 500
"""A holder has this much less time than for an address: Corosync waits only 3 s for the answer."""
TRIAL_MS = 15_000
"""A Pacemaker that gains quorum waits 5 s, and may then take a while to start the service."""


@dataclass(frozen=True, slots=True)
class VoteDecision:
    """The answers by instance id; `sentence` is None unless they are news for the history."""

    votes: Mapping[str, Vote]
    message: str | None
    read_set: tuple[ReportVersion, ...]


@dataclass(frozen=True)
class _AsIfClaimed(RuleContext):
    """A node without quorum starts nothing, so its question stands for its claim."""

    asker: Node

    @cached_property
    def best_claimant(self) -> Node | None:
        is_idle = self.asker.report and self.asker.report.pacemaker_state == "standby"
        return (
            None if is_idle or self.is_paused or self.ineligible_reason(self.asker) else self.asker
        )


def decide_vote(snapshot: ClusterState, policy: Policy, now_ms: int) -> VoteDecision | None:
    """What changes of the answers, or None."""
    own, free = snapshot.verified_nodes.values(), replace(snapshot, votes={})
    healed = max((n.ballot.last_full_ring for n in own if liveness.is_fresh(n, now_ms)), default=0)
    # Rings begin anew on a new disk, so those of a node that has never met its peer do not compare.
    fresh = [n for n in own if n.ballot.needs_vote and liveness.is_fresh(n, now_ms)]
    asking = [n for n in fresh if n.ballot.ring > healed or not n.ballot.last_full_ring]
    alone = [n for n in own if n in asking or (n.ballot.needs_vote and n.ballot.ring > healed)]
    if not snapshot.addresses or not (asking or snapshot.votes):
        return None
    policy = replace(policy, challenge_timeout_ms=policy.challenge_timeout_ms - SOONER_MS)
    cases = (
        RuleContext(free, address, policy, now_ms) for _, address in sorted(free.addresses.items())
    )
    case = min(cases, key=lambda each: (not each.holder, bool(each.holder_release_reason)))
    voter, vote = snapshot.nodes.get(snapshot.vote_holder), snapshot.votes.get(snapshot.vote_holder)
    rested_on = get_report_versions(snapshot, {snapshot.vote_holder, case.address.holder or ""})
    if voter in alone and vote and vote.is_for_ballot(voter.ballot) and _stands(case, voter):
        word = RECALLED if _is_to_yield(case, voter, vote, asking) else _term(case, voter)
        news = f"{voter.name} {_SAID[word]}" if word != vote.state else None
        vote = vote._replace(state=word)
    else:
        has_it = case.holder.interface_id if case.holder else case.address.interface_id
        asking.sort(key=lambda node: (node.ballot.votes_returned, node.interface_id != has_it))
        voter, why = next(((n, why) for n in asking if (why := _earned(case, n))), (None, ""))
        if voter is None:
            return VoteDecision({}, None, rested_on) if snapshot.votes else None
        vote = Vote(_term(case, voter), voter.ballot.ring, voter.ballot.votes_returned, now_ms)
        news = f"{voter.name} gets the third vote: {why}"
    refused = {n.instance_id: Vote(REFUSED, n.ballot.ring, n.ballot.votes_returned) for n in asking}
    votes = {**refused, voter.instance_id: vote}
    return VoteDecision(votes, news, rested_on) if votes != snapshot.votes else None


_SAID = {
    LENT: "has the third vote only while it reports: the other node is back",
    KEPT: "keeps the third vote even without AWS: the other node is out",
    RECALLED: "is to give the third vote back: it cannot run the service",
}


def _is_out(node: Node) -> bool:
    is_offline = node.report is not None and node.report.pacemaker_state == "offline"
    return is_offline or liveness.shutdown_state(node) is not None


def _stands(case: RuleContext, voter: Node) -> bool:
    """Return True if the node may still cast the vote. Only `force` overrides `keeps_vote`."""
    orders = (address.request for address in case.state.addresses.values())
    is_forced = any(o and o.force and o.target != voter.instance_id for o in orders)
    is_kept = voter.ballot.keeps_vote and not is_forced
    return not _is_out(voter) and (is_kept or _was_heard(case, voter))


def _was_heard(case: RuleContext, node: Node) -> bool:
    return node.report is not None and case.now_ms - node.report.received_at_ms < VOTE_EXPIRY_MS


def _earned(case: RuleContext, node: Node) -> str | None:
    """Why a vote that is free goes to this node, or None."""
    holder = case.holder
    has_moved_on = case.holder_release_reason and case.best_claimant and not case.is_paused
    if _is_out(node) or (node is holder and has_moved_on):
        return None
    if node is holder:
        return f"it has {case.address.ip}"
    if holder and _is_out(holder):
        return f"{holder.name} is off, or has left"
    # Whatever a holder says of its address, it may run more, and is about to ask.
    will_ask = holder and holder.ballot.ring and not holder.ballot.needs_vote
    if node.ballot.reconnected or (will_ask and not case.is_holder_silent(node)):
        return None
    asked = _AsIfClaimed(case.state, case.address, case.policy, case.now_ms, node)
    grant = rules.evaluate_rules(rules.AUTOMATIC_RULES, asked)
    if isinstance(grant, Grant) and grant.holder == node.instance_id:
        return f"{grant.facts.reason}, as by {grant.rule}"
    return "an operator ordered it" if case.request_for(node) else None


def _term(case: RuleContext, voter: Node) -> str:
    """Nobody else can need the vote while the other node is off, or has long been silent."""
    others = (n for n in case.state.verified_nodes.values() if n is not voter and not _is_out(n))
    return LENT if any(_was_heard(case, node) for node in others) else KEPT


def _is_to_yield(case: RuleContext, voter: Node, vote: Vote, asking: list[Node]) -> bool:
    """Whether the node has had its chance and cannot serve, and the other has not had one."""
    state = voter.report.resources.get(case.address.resource) if voter.report else None
    # A holder that is only kept from the service may be so on purpose, and the other node with it.
    is_barred = (
        state is not None
        and state.could_run is False
        and (voter is not case.holder or state.reason_code is ReasonCode.RESOURCE_FAILED)
    )
    if voter not in asking or case.is_claiming(voter) or case.now_ms - vote.at_ms < TRIAL_MS:
        return False
    others = (
        n
        for n in asking
        if n is not voter and not (n.ballot.votes_returned or case.cannot_take_over_reason(n))
    )
    return bool(is_barred or case.cannot_take_over_reason(voter)) and any(
        _earned(case, node) for node in others
    )
