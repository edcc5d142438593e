"""Bugs planted in the agent."""

# ruff: noqa: ARG005 - planted bugs ignore what they should look at

from __future__ import annotations

import dataclasses
from typing import Any

from eip_agent import ownership, report, resources
from eip_agent.pacemaker import monitor
from eip_agent.pacemaker.actions import FailoverRequests, FailureCleanup
from eip_arbiter.decision import replies
from eip_arbiter.decision.context import RuleContext

from tests.simulation.mutant import Patch, mutant


@mutant
def grant_believed_from_an_old_read() -> list[Patch]:
    """A start is granted by what was read before it began."""

    def verdict(s: Any, resource: str, lag_seconds: float) -> Any:
        address = s.get_address(resource)
        if address is not None and address.holder == s.instance_id:
            return ownership.Decision("granted", "", address.term, address.ip)
        return original(s, resource, lag_seconds)

    original = ownership.decide_start
    return [(resources, "decide_start", verdict)]


@mutant
def late_metadata_is_believed_at_once() -> list[Patch]:
    """An address that the metadata service still shows is taken for one that stayed."""
    original = ownership.has_ip_stayed

    def stayed(s: Any, resource: str, ip: str, known_at: float, _lag_seconds: float) -> bool:
        return original(s, resource, ip, known_at, 1.0)

    return [(ownership, "has_ip_stayed", stayed)]


@mutant
def terms_of_before_an_outage_count() -> list[Patch]:
    """A copy by the metadata service's word is lost to the last grant before that word."""
    original = ownership._is_grant_superseded  # noqa: SLF001

    def outlived(s: Any, resource: str, address: Any) -> bool:
        words = {
            **s.last_actions,
            resource: dataclasses.replace(s.last_actions[resource], unconfirmed=False),
        }
        return original(dataclasses.replace(s, last_actions=words), resource, address)

    return [(ownership, "_is_grant_superseded", outlived)]


@mutant
def any_grant_serves_without_its_address() -> list[Patch]:
    """A start goes by a grant that was read long ago, while another node may have a newer one."""
    return [(ownership, "FRESH_STATUS_SECONDS", 3600.0)]


@mutant
def no_answer_is_a_loss() -> list[Patch]:
    """A monitor fails when the table cannot be read."""
    original = ownership.decide_monitor

    def verdict(s: Any, *rest: Any) -> Any:
        return ownership.Decision("lost", "") if s.errors.status_read else original(s, *rest)

    return [(resources, "decide_monitor", verdict)]


@mutant
def refused_start_is_never_forgotten() -> list[Patch]:
    """Nobody cleans up after a refused start."""
    return [(FailureCleanup, "step", lambda self, s: None)]


@mutant
def order_is_not_followed() -> list[Patch]:
    """Pacemaker is never asked to follow an order."""
    return [(FailoverRequests, "step", lambda self, s, now_epoch_ms: False)]


@mutant
def no_alert_cadence() -> list[Patch]:
    """An agent that lost sight of a peer goes on at calm cadence."""
    return [(report, "choose_report_interval", lambda s, settings, *rest: settings.report_seconds)]


@mutant
def nothing_is_pending() -> list[Patch]:
    """A waiting start is not told as pending."""
    return [(report, "list_pending_claims", lambda s, states: ())]


@mutant
def old_failure_outlives_a_start() -> list[Patch]:
    """A failure that Pacemaker showed before a start counts against what the start began."""
    original = ownership.get_resource_state

    def state(s: Any, resource: str) -> str:
        shown = s.history.last_roles.get(resource)
        started = original(s, resource) == "started"
        return "failed" if started and shown == "failed" else original(s, resource)

    return [(ownership, "get_resource_state", state)]


@mutant
def unprobed_counts_as_stopped() -> list[Patch]:
    """After a crash of Pacemaker alone, what it has yet to look at is taken for stopped."""
    return [(monitor, "_may_still_be_running", lambda before, name, role: False)]


@mutant
def refusal_outlasts_the_holders_claim() -> list[Patch]:
    """A refused node stays banned though the holder has stopped the service."""
    return [(replies, "RESTART_GRACE_MS", 3_600_000)]


@mutant
def ec2s_no_is_not_told() -> list[Patch]:
    """A node that EC2 refuses keeps the service from one that it would not."""
    return [(replies, "_has_usable_standby", lambda _case: False)]


@mutant
def a_group_parts() -> list[Patch]:
    """Each address of a group is decided by itself."""
    return [(RuleContext, "has_latest_group_grant", lambda _case, _node: False)]
