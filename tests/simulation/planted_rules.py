"""Bugs planted in the rules and in the questions that they ask."""

# ruff: noqa: ARG001, ARG005 - planted bugs ignore what they should look at

from __future__ import annotations

import dataclasses
from typing import Any

import eip_arbiter.decision as decision_package
from eip_arbiter.api import failover as verbs
from eip_arbiter.arbitration import arbiter
from eip_arbiter.decision import liveness, rules
from eip_arbiter.decision import rules as orders
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import EXCLUSIVE_QUORUM_MODES, ClusterState, Keep, Node

from tests.simulation.mutant import Patch, cached, mutant

# The questions that rules ask.


@mutant
def any_old_claim_counts() -> list[Patch]:
    """A claim counts for ever."""
    return [(RuleContext, "is_fresh", lambda self, node: node.report is not None)]


@mutant
def claim_from_before_the_grant_counts() -> list[Patch]:
    """The last word of a node that just lost the address is a claim against the new holder."""

    def claimants(self: RuleContext) -> Any:
        others = [n for n in self.state.nodes.values() if n.instance_id != self.address.holder]
        return tuple(sorted((n for n in others if self.is_claiming(n)), key=self._rank))

    return [cached(RuleContext, "claimants", claimants)]


@mutant
def stale_answer_counts() -> list[Patch]:
    """Whatever the holder said last, however long ago, is an answer."""

    def holder_answers(self: RuleContext) -> bool:
        return self.holder is not None and liveness.has_claimed(self.holder, self.address.resource)

    def silent(self: RuleContext, claimant: Any) -> int:
        return 0 if self.has_holder_responded else 10**9

    return [
        cached(RuleContext, "has_holder_responded", holder_answers),
        (RuleContext, "holder_silence_ms", silent),
    ]


@mutant
def silence_lasts_until_now() -> list[Patch]:
    """A claim that EventBridge kept back counts as if it had just been said."""
    return [
        (
            RuleContext,
            "holder_silence_ms",
            lambda self, claimant: self.now_ms - self.silence_since_ms,
        ),
        (liveness, "MAX_REPORT_DELAY_MS", 10**9),
    ]


@mutant
def no_time_to_answer() -> list[Patch]:
    """The holder has half a second to answer."""
    return [(RuleContext, "allowed_silence_ms", lambda self, claimant: 500)]


@mutant
def joining_is_giving_up() -> list[Patch]:
    """A holder whose Pacemaker is just joining has given up."""
    fewer = tuple(s for s in liveness.PACEMAKER_RUNNING_STATES if s != "pending")
    return [(liveness, "PACEMAKER_RUNNING_STATES", fewer)]


@mutant
def release_is_not_believed() -> list[Patch]:
    """A holder that released the address is waited for as if it were silent."""
    return [
        cached(RuleContext, "holder_release_reason", lambda self: None),
        *_rules_without("r070"),
    ]


@mutant
def ec2_word_stands_for_ever() -> list[Patch]:
    """That an instance was stopped once is held against it after it came back."""

    def goes(node: Any) -> str | None:
        return node.ec2_event.state if node and node.ec2_event else None

    return [(liveness, "shutdown_state", goes)]


@mutant
def quorum_of_two() -> list[Patch]:
    """Each half of a two-node cluster has a quorum that counts."""

    def alone(self: RuleContext, claimant: Any) -> bool:
        return claimant.report is not None and claimant.report.quorate

    return [(RuleContext, "has_sole_quorum", alone)]


# The rules.


@mutant
def pause_forgotten() -> list[Patch]:
    """The pause is no rule."""
    return _rules_without("r010")


@mutant
def order_dropped() -> list[Patch]:
    """An order is answered as accepted, and never written."""
    return [
        (verbs, "_save_request", lambda _arbiter, _action, move, _request: move.context.state),
        (verbs, "_wait_for_outcome", lambda *_: {"outcome": "accepted", "message": "accepted"}),
    ]


@mutant
def order_needs_no_claim() -> list[Patch]:
    """An order sends the address ahead of the service."""

    def preferred(case: RuleContext, _order: Any) -> Node | None:
        others = (node for node in case.state.nodes.values() if node is not case.holder)
        return next(filter(case.request_for, others), None)

    return [(orders, "find_claiming_target", preferred)]


@mutant
def never_resumed() -> list[Patch]:
    """A move that nobody finished stays unfinished."""
    return replaced("r031", lambda case: Keep("R031", "whatever") if case.is_moving else None)


@mutant
def silent_holder_kept() -> list[Patch]:
    """A holder that does not answer keeps the address."""
    return _rules_without("r070")


@mutant
def drift_kept() -> list[Patch]:
    """An address that is not where it belongs stays there."""
    return _rules_without("r080")


@mutant
def drift_without_patience() -> list[Patch]:
    """The metadata service's lag is taken for drift."""
    return with_policy(drift_grace_ms=1)


@mutant
def new_holder_has_a_way() -> list[Patch]:
    """A holder that its move made mute is taken for dead."""
    return [(liveness, "ASSOCIATION_DELAY_MS", 0)]


def _rules_without(*names: str) -> list[Patch]:
    left = tuple(rule for rule in rules.RULES if rule.__name__.split("_")[0] not in names)
    return [(decision_package, "RULES", left)]


def replaced(prefix: str, rule: Any) -> list[Patch]:
    """The patch that puts a rule in another one's place."""
    changed = tuple(rule if known.__name__.startswith(prefix) else known for known in rules.RULES)
    return [(decision_package, "RULES", changed)]


def with_policy(**changes: int) -> list[Patch]:
    """The patch that decides with other times than are deployed."""
    original = decision_package.decide

    def decide(snapshot: ClusterState, resource: str, policy: Any, now_ms: int) -> Any:
        return original(snapshot, resource, dataclasses.replace(policy, **changes), now_ms)

    return [(arbiter, "decide", decide)]


@mutant
def joining_holder_is_a_minority() -> list[Patch]:
    """A Pacemaker that has just started says nothing of a quorum, which counts as having none."""

    def alone_quorate(self: RuleContext, claimant: Node) -> bool:
        mine, theirs = claimant.report, self.holder.report if self.holder else None
        if mine is None or theirs is None or mine.quorum_mode not in EXCLUSIVE_QUORUM_MODES:
            return False
        return theirs.node_name not in mine.members and mine.quorate and not theirs.quorate

    return [(RuleContext, "has_sole_quorum", alone_quorate)]
