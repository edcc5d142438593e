"""Bugs that only an unkind world shows: tools that fail, orders to the dead, answers, tags, floods.

Each is the way in which one kind of fault came about, or would come about again.
"""

# ruff: noqa: ARG005 - planted bugs ignore what they should look at

from __future__ import annotations

import dataclasses
from typing import Any

from eip_agent import ownership, resources
from eip_agent.pacemaker import actions
from eip_arbiter.api import commands, requests
from eip_arbiter.api import failover as verbs
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.arbitration import ratelimit
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.arbitration.discovery import Discovery
from eip_arbiter.decision import context as case_module
from eip_arbiter.decision import liveness, rules
from eip_arbiter.decision import rules as orders
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import ClusterState, Grant, Keep, Update
from eip_arbiter.decision.replies import update_replies

from tests.simulation import acts_cluster
from tests.simulation.mutant import Patch, cached, mutant
from tests.simulation.planted_rules import replaced, with_policy


@mutant
def no_reading_is_a_release() -> list[Patch]:
    """A holder whose Pacemaker could not be asked has given up."""
    original = case_module.RuleContext.__dict__["holder_release_reason"].func

    def gave_up(self: RuleContext) -> str | None:
        report = self.holder.report if self.holder else None
        if report and report.pacemaker_state in ("unknown", "offline"):
            return liveness.NOT_ONLINE_REASONS["offline"]
        found: str | None = original(self)
        return found

    return [cached(RuleContext, "holder_release_reason", gave_up)]


@mutant
def no_claim_without_a_reading() -> list[Patch]:
    """A start is no claim while `crm_mon` does not answer."""
    return [(liveness, "UNCONFIRMED_START_MS", -1)]


@mutant
def order_followed_unread() -> list[Patch]:
    """A node without a way to AWS has Pacemaker follow an order that may have ended long ago."""
    return [(actions, "_MAX_DATA_AGE_SECONDS", 1e9)]


@mutant
def order_stands_until_it_expires() -> list[Patch]:
    """An order whose target never takes over stands for ten minutes."""
    return [(orders, "_find_failure_reason", lambda *_: None)]


@mutant
def refused_after_it_was_written() -> list[Patch]:
    """A write whose reply was lost is told as a refusal, though it stands."""
    original = verbs._save_request  # noqa: SLF001

    def write(*arguments: Any) -> Any:
        original(*arguments)
        raise RefusedError("the state changed concurrently and nothing was done")

    return [(verbs, "_save_request", write)]


@mutant
def author_is_forgotten() -> list[Patch]:
    """The history's line of an order does not say who gave it."""
    original = verbs._save_request  # noqa: SLF001

    def accept(arbiter: Arbiter, action: str, wish: Any, order: Any) -> Any:
        return original(
            arbiter, action, dataclasses.replace(wish, audit_suffix="", operator=""), order
        )

    return [(verbs, "_save_request", accept)]


@mutant
def back_off_outlives_its_reason() -> list[Patch]:
    """A refused start is tried again blindly each minute, whatever becomes of the reason."""
    return [
        (actions, "_MIN_CLEANUP_BACKOFF_SECONDS", 60.0),
        (actions, "can_retry_start", lambda *_: True),
    ]


@mutant
def order_overtakes_a_call() -> list[Patch]:
    """An order does not wait for a move whose call is under way."""
    original = rules.r020_failover_request

    def order(case: RuleContext) -> Any:
        standing = case.request_address.request
        if standing and case.is_moving and orders.find_claiming_target(case, standing):
            return Grant("R020", "it is ordered", case.read_set, standing.target)
        return original(case)

    return replaced("r020", order)


@mutant
def any_report_is_an_answer() -> list[Patch]:
    """A holder that reports, and says nothing of the resource, is waited for without end."""

    def owes(self: RuleContext) -> int:
        report = self.holder.report if self.holder else None
        answered_at_ms = report.received_at_ms if report else self.address.changed_at_ms
        return max(answered_at_ms, self.challenge_opened_at_ms or 0)

    return [cached(RuleContext, "silence_since_ms", owes)]


@mutant
def tags_are_read_once() -> list[Patch]:
    """Neither an agent's new start nor the watch looks the tags up again."""
    return [
        (Arbiter, "_refresh_node", lambda self, report, node: None),
        (Discovery, "sync_nodes", lambda self, snapshot, instances: snapshot),
        (Discovery, "sync_addresses", lambda self, snapshot, tagged, elsewhere=(): (snapshot, ())),
    ]


@mutant
def lost_copy_is_never_told() -> list[Patch]:
    """A copy whose grant was of another table, or is over, is neither failed nor looked at."""

    def verdict(s: Any, resource: str, *rest: Any) -> Any:
        found = original(s, resource, *rest)
        return ownership.Decision("unknown", "") if found.outcome == "lost" else found

    original = ownership.decide_monitor
    return [
        (actions, "has_lost_grant", lambda s, resource: False),
        (resources, "decide_monitor", verdict),
    ]


@mutant
def the_latest_of_a_name_wins() -> list[Patch]:
    """Of two nodes that say the same name, an order goes to the one that spoke last."""
    original = ClusterState.find_nodes

    def nodes_named(self: ClusterState, name: str) -> Any:
        named = original(self, name)
        latest = max(named, key=lambda n: n.report.received_at_ms if n.report else 0, default=None)
        return (latest,) if latest else ()

    return [(ClusterState, "find_nodes", nodes_named)]


@mutant
def later_pause_replaces_a_longer_one() -> list[Patch]:
    """A pause does not look at the one that stands."""
    original = requests.load_cluster

    def known(store: Any, fields: Any) -> ClusterState:
        return dataclasses.replace(original(store, fields), paused_until_ms=0)

    return [(commands, "load_cluster", known)]


@mutant
def answer_time_that_no_start_outlasts() -> list[Patch]:
    """The holder may be silent for longer than a start waits."""
    return with_policy(challenge_timeout_ms=17_500)


@mutant
def agent_is_gone_before_pacemaker() -> list[Patch]:
    """At a shutdown the agent's unit stops first, so nobody says that the resource stopped."""
    return [(acts_cluster, "agent_outlives_pacemaker", lambda: False)]


@mutant
def refusals_are_not_remembered() -> list[Patch]:
    """Each report of an instance without tag has EC2 asked again."""
    return [(ratelimit, "MIN_BACKOFF_MS", 0), (ratelimit, "MAX_BACKOFF_MS", 0)]


@mutant
def split_brain_is_told_each_time() -> list[Patch]:
    """Each claim against a holder that answers is a line of the history."""

    def forgetful(self: Arbiter, snapshot: ClusterState, address: Any, change: Any) -> ClusterState:
        return original(self, snapshot, dataclasses.replace(address, replies={}), change)

    def split_brain(case: RuleContext) -> Any:
        keep = rules.r072_split_brain(case)
        if not isinstance(keep, Keep):
            return None
        told = update_replies(case, keep)
        answers = told.replies if isinstance(told, Update) else case.address.replies
        return Update("R072", keep.message, case.read_set, answers, case.address.request)

    original = Arbiter.commit
    return [*replaced("r072", split_brain), (Arbiter, "commit", forgetful)]
