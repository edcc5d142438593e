"""Determines which results the agent is still waiting for. This module does no I/O.

A result is *pending* if it will probably arrive without the operator's help. Commands wait for such
a result, instead of reporting its absence as a failure.
"""

from __future__ import annotations

from collections.abc import Iterator

from eip_agent.rules import fallback
from eip_agent.rules.report import has_changed
from eip_agent.rules.snapshot import NEVER, Snapshot, Task

STARTUP_SECONDS = 60.0
"""How long an error from AWS counts as pending after a start, because an IAM policy can be new."""
_ARBITER_TASKS = (Task.DYNAMODB, Task.EVENTBRIDGE, Task.FUNCTION_URL)


def list_pending(snapshot: Snapshot) -> Iterator[str]:
    """Yield each pending result, as a phrase that follows "waiting for"."""
    is_new = snapshot.now - snapshot.launched_at < STARTUP_SECONDS
    if is_new:
        yield from _list_first_results(snapshot)
    has_failed = snapshot.settings.has_fallback and snapshot.fallback_check.error
    if has_failed and (fallback.is_check_outdated(snapshot) or (is_new and _may_pass(snapshot))):
        yield "the check of the fallback"


def _list_first_results(snapshot: Snapshot) -> Iterator[str]:
    cluster = snapshot.cluster
    if not _has_arbiter_current_results(snapshot):
        yield "the arbiter to confirm the agent's reports"
    elif any(snapshot.errors[task] for task in _ARBITER_TASKS):
        yield "AWS to accept all of the agent's calls"
    elif len(snapshot.addresses) < len(snapshot.settings.resources):
        yield "the arbiter to find the floating IPs"
    is_unchecked = NEVER in (snapshot.prediction.asked_at, snapshot.takeover.checked_at)
    if is_unchecked and cluster.is_joined and not cluster.is_in_transition:
        yield "the checks of the scheduler, quorum and fencing"


def _has_arbiter_current_results(snapshot: Snapshot) -> bool:
    """Return True if the arbiter has this agent's results. Its newest heartbeat may be missing."""
    is_stored = snapshot.confirmed is not None and snapshot.confirmed >= snapshot.last_change
    return is_stored and snapshot.is_arbiter_state_current and not has_changed(snapshot)


def _may_pass(snapshot: Snapshot) -> bool:
    """Return True if the fallback only lacks a permission, or the word of a peer with an agent."""
    state, own_id = snapshot.saved.arbiter_state, snapshot.identity.instance_id
    if not state.is_confirmed_member(own_id):
        return bool(snapshot.peers)
    names = snapshot.settings.resources
    return not any(fallback.find_setup_problem(state, own_id, name) for name in names)
