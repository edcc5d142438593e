"""Bugs that aimed faults show: counters, states for ever, terms left out, and words that are old.

Each is the way in which one kind of fault came about, or would come about again.
"""

# ruff: noqa: ARG005 - planted bugs ignore what they should look at

from __future__ import annotations

from typing import Any

from eip_agent import ownership
from eip_agent import report as contents
from eip_agent.heartbeat import Reporter
from eip_agent.pacemaker import monitor
from eip_agent.pacemaker.monitor import ClusterMonitor
from eip_agent.state import StateStore
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.decision import liveness, models
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import DRIFT_RULE, MAX_DRIFT_DOUBLINGS

from tests.simulation.mutant import Patch, cached, mutant


@mutant
def any_counter_is_taken() -> list[Patch]:
    """A node's incarnation has no bound: who says the highest one mutes the node for ever."""
    return [(Arbiter, "_reject_future_incarnation", lambda self, report: None)]


@mutant
def agent_stays_behind_its_own_reports() -> list[Patch]:
    """An agent whose node said a later number to the control plane goes on below it, unheard."""
    return [(Reporter, "_advance_incarnation_if_behind", lambda self, s: False)]


@mutant
def part_of_a_group_starts_for_ever() -> list[Patch]:
    """A group of which only a part can run is a start under way, for as long as it lasts."""
    return [(monitor, "SETTLING_SECONDS", 10.0**9)]


@mutant
def copies_of_a_clone_claim_for_ever() -> list[Patch]:
    """What runs on every node as Pacemaker means it is claimed by all but the holder."""
    return [(contents, "is_running_here_and_on_holder", lambda s, resource, address: False)]


@mutant
def claim_is_never_old_news() -> list[Patch]:
    """A claim that nothing answers is repeated four times a second for ever."""
    return [(contents, "NEW_CLAIM_SECONDS", 10.0**9)]


@mutant
def claimant_says_since_when_it_waits() -> list[Patch]:
    """A challenge is as old as the claimant says, not as old as the arbiter knows."""

    def opening(self: RuleContext, node: Any) -> int | None:
        opened: int | None = original(self, node)
        report, resource = node.report, self.address.resource
        if opened is None or report is None:
            return opened
        lost = report.suspects.get(self.holder.name, 0) if self.holder else 0
        claimed = report.resources[resource].for_ms if resource in report.awaiting else 0
        return min(opened, int(report.received_at_ms - max(lost, claimed)))

    original = RuleContext._challenge_start_ms  # noqa: SLF001
    return [(RuleContext, "_challenge_start_ms", opening)]


@mutant
def forgotten_node_leaves_no_trace() -> list[Patch]:
    """What a node said before it was forgotten counts as new once it is registered again."""
    return [(models, "build_tombstones", lambda snapshot, instance_ids: {})]


@mutant
def late_word_is_an_answer() -> list[Patch]:
    """What EventBridge kept back answers a challenge when it arrives, not when it was said."""
    return [
        (
            liveness,
            "resource_reported_at_ms",
            _spoke_when_it_arrived(liveness.resource_reported_at_ms),
        )
    ]


def _spoke_when_it_arrived(original: Any) -> Any:
    def spoke_at_ms(node: Any, resource: str) -> int:
        report = node.report
        said = report and (
            liveness.has_claimed(node, resource) or liveness.release_reason(node, resource)
        )
        return int(report.received_at_ms if said else original(node, resource))

    return spoke_at_ms


@mutant
def offline_goes_on_to_stand() -> list[Patch]:
    """That Pacemaker is offline stands for looks that bring nothing, though Corosync is back."""
    original = ClusterMonitor._is_within_grace  # noqa: SLF001

    def stands(self: ClusterMonitor, before: Any, now: float) -> bool:
        offline = before.pacemaker.state == "offline" and not before.corosync.is_stopped
        stands = offline and now - before.poll.read_at < self._grace_seconds
        return stands or bool(original(self, before, now))

    def know(self: StateStore, **facts: Any) -> None:
        # The update that shows Corosync running again would also end the offline view.
        if "corosync" in facts and "pacemaker" in facts:
            del facts["pacemaker"]
        take_in(self, **facts)

    take_in = StateStore.update
    return [(ClusterMonitor, "_is_within_grace", stands), (StateStore, "update", know)]


@mutant
def old_view_releases() -> list[Patch]:
    """A view that only stands for want of a reading, and says "stopped", gives an address up."""
    original = ownership.get_resource_state

    def state(s: Any, resource: str) -> str:
        unread = s.errors.cluster_poll and s.pacemaker.state not in ("offline", "unknown")
        if (
            unread
            and resource not in s.last_actions
            and s.history.last_roles.get(resource) == "stopped"
        ):
            return "stopped"
        return original(s, resource)

    return [(ownership, "get_resource_state", state)]


@mutant
def real_drift_waits_ever_longer() -> list[Patch]:
    """Each address that was elsewhere indeed doubles the wait before it is put right again."""

    def pause_ms(self: RuleContext) -> int:
        again = self.address.term - 1 if self.address.rule == DRIFT_RULE else 0
        return self.policy.drift_grace_ms << min(again, MAX_DRIFT_DOUBLINGS)

    return [cached(RuleContext, "drift_grace_ms", pause_ms)]
