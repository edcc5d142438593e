"""Invariants of the service: it comes back in time, by one move for a fault, where it was granted.

As in `safety`, a predicate returns None, or what is wrong.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

from tests.simulation.invariants.queries import (
    get_address,
    list_holders,
    list_locations,
    list_problems,
)
from tests.simulation.invariants.safety import NEVER, is_external_change
from tests.simulation.product import Address, Phase
from tools.lab.limits import Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.faults.schedules import Fault
    from tests.simulation.invariants.observer import Observer
    from tests.simulation.model.node import Node

ONE_MOVE_PER_FAULT = "one move for a fault"
"""The name under which the summary counts the runs in which `check_one_move_per_fault` applied."""
STABLE_SECONDS = 20.0
"""A run ends once everything has been healthy for this long."""

SEVERAL_IN_ONE = (
    "partition_flapping",
    "long_stop",
    "delayed_claim",
    "request_target_dies",
    "two_requests",
    "partition_without_crm_mon",
    "added_address",
    "wrong_resource_tag",
)


def check_replay_changes_nothing(
    observer: Observer, before: list[tuple[str, str, str | None, int]]
) -> str | None:
    """Old reports, delivered again, change nothing; what tags add meanwhile is no change."""
    pairs = zip(before, list_holders(observer), strict=True)
    changed = [(old, new) for old, new in pairs if old[-1] and old != new]
    return f"replayed reports changed {changed}" if changed else None


def check_cluster_recovers(observer: Observer) -> str | None:
    """Once faults end, the address is on the node that Pacemaker runs it on, and only one does."""
    return f"not well {Limit.HEALTHY.seconds:.0f} s after all faults: " + "; ".join(
        problem for problem in list_problems(observer)
    )


def check_dead_holder_is_replaced(observer: Observer, node: Node, resource: str) -> str | None:
    """No start is refused for want of a grant while the holder was dead all that time, or stopped.

    Nor does it give up between its grant and the settlement. Judged where the control plane was
    well and in reach, the start waited in full, and no operator had a hand in it.
    """
    address = get_address(observer, node.cluster_id, resource)
    began, ledger = observer.starts[node.instance_id, resource], observer.allowances
    full_wait = observer.world.setup.start_seconds - Limit.START_RESERVE.seconds
    if observer.now - began < full_wait or address.holder is None:
        return None
    holder = observer.node(address.holder or "")
    others = [n for n in observer.get_cluster(node).nodes if n not in (node, holder)]
    is_contested = any(n.peer.resources[resource].busy for n in others)
    if is_contested or _is_start_disturbed(observer, node, address, began):
        return None
    if holder is node:
        # Just before the end, unless the holder before fell silent when this start was nearly over.
        granted_for = observer.now - observer.grants[address.allocation_id, address.term].at
        _, before = observer.last_granted[address.allocation_id]
        move_seconds = ledger.extra_seconds(Allowance.MOVE_IN_PROGRESS)
        if before and before != node.instance_id:
            dead_since = observer.node(before).get_halt_time()
            granted_for += move_seconds if dead_since <= began else 0.0
        gave_up = (
            f"{node.key} gave {resource} up before its grant of term {address.term} was settled"
        )
        return gave_up if granted_for >= move_seconds else None
    if holder.get_halt_time() <= began:
        return f"{node.key} was refused {resource}, whose holder {holder.key} stands still"
    there = holder.peer.resources[resource]
    # What goes on by itself is shown as stopped until Pacemaker has looked at it.
    stopped = there.role == "Stopped" and there.since <= began and not there.survived_crash
    if stopped and holder.peer.stack in ("up", "down"):
        return f"{node.key} was refused {resource}, which its holder {holder.key} had stopped"
    return None


def _is_start_disturbed(observer: Observer, node: Node, address: Address, began: float) -> bool:
    """Return True if an allowance excuses the failure of a start that began at this time."""
    ledger, error_rates, region = (
        observer.allowances,
        observer.world.error_rates,
        observer.world.region,
    )
    troubled_at = max(
        error_rates.last_error_at,
        error_rates.last_fault_at,
        observer.disturbed_at.get(node.instance_id, 0),
    )
    is_unreachable = (
        node.is_disconnected
        or node.reconnects_at > began  # it may have claimed for a moment only
        or region.is_delaying_claim(node.instance_id)
    )
    has_aws_fault = (
        error_rates.has_active_fault
        or region.ec2.refused[node.interface_id]
        or region.routes.refused_until(address.allocation_id) > began
        or address.throttled  # EC2's rate limit may make it wait for longer than a start can
    )
    return (
        ledger.covers(Allowance.RECENT_FAULT, began - troubled_at)
        or ledger.allows(Allowance.AWS_FAULT, has_aws_fault)
        or ledger.allows(Allowance.NODE_UNREACHABLE, is_unreachable)
        or ledger.allows(
            Allowance.PAUSED, address.request or node.cluster_id in observer.paused_from
        )
    )


def are_moves_checked(observer: Observer) -> bool:
    """Return True if `check_one_move_per_fault` has at least one fault to check in this run."""
    setup = observer.world.setup
    return (
        setup.serial
        and not setup.base_error_rates
        and not all(_is_compound(observer, fault) for fault in observer.faults)
    )


def _is_compound(observer: Observer, fault: Fault) -> bool:
    """Return True if an allowance treats this fault as several faults."""
    allows = observer.allowances.allows
    return allows(Allowance.COMPOUND_FAULT, fault.kind in SEVERAL_IN_ONE) or allows(
        Allowance.MOVE_AFTER_PATH_CUT, fault in observer.faults_during_reconnect
    )


def check_one_move_per_fault(observer: Observer) -> str | None:
    """One fault causes at most one move of the arbiter's own accord, its end included.

    A move that only follows Pacemaker's stop of a copy that was well is Pacemaker's own, and an
    order's is its operator's. Nor does one count that takes the address off nobody. What is several
    faults in one is not judged; nor is a run whose climate adds faults of its own.
    """
    if not observer.world.setup.serial or observer.world.setup.base_error_rates:
        return None
    for fault, next_fault in itertools.pairwise([*observer.faults, None]):
        if fault is None or _is_compound(observer, fault):
            continue
        until = next_fault.at if next_fault else float("inf")
        own: dict[str, list[str]] = {}
        for at, rule, ip_change in observer.moves:
            moved = ip_change.before and ip_change.after and not observer.is_move_excused(ip_change)
            if fault.at <= at < until and rule != "R020" and moved:
                own.setdefault(ip_change.allocation_id, []).append(f"{rule} at {at:.1f}")
        for moves in own.values():
            if len(moves) > 1:
                return f"{len(moves)} moves ({', '.join(moves)} s) of {fault}"
    return None


def check_start_succeeds_with_ip(observer: Observer, node: Node, resource: str) -> str | None:
    """No start fails long after EC2 put its address here: the metadata service tells so.

    Nobody else may have it by now, and it must have been elsewhere while the start waited. An agent
    that has not read the state since it began does not know which address is meant. Of an overlay
    address only the state tells, which a node without a way to AWS cannot read.
    """
    address = get_address(observer, node.cluster_id, resource)
    ec2, error_rates = observer.world.region.ec2, observer.world.error_rates
    where, began = ec2.locate(address.allocation_id), observer.starts[node.instance_id, resource]
    here = where is not None and where.interface_id == node.interface_id
    ours = here and address.holder == node.instance_id and address.phase is Phase.SETTLED
    journal = [x for x in ec2.journal if x.allocation_id == address.allocation_id]
    put = [x.at for x in journal if x.is_move]
    if not ours or not put or put[-1] <= began + Limit.FIRST_METADATA_READ.seconds:
        return None
    ledger = observer.allowances
    is_overlay = address.private_ip_index is None
    cut_at = max(node.reconnects_at, observer.disturbed_at.get(node.instance_id, NEVER))
    has_read_state = node.agent is not None and node.agent.status is not None
    if (
        observer.now - put[-1] <= ledger.extra_seconds(Allowance.METADATA_LAG)
        or (is_overlay and ledger.covers(Allowance.RECENT_OUTAGE, observer.now - cut_at))
        or ledger.allows(Allowance.NODE_UNREACHABLE, is_overlay and node.is_disconnected)
        or ledger.allows(
            Allowance.AWS_FAULT, error_rates.has_active_fault or error_rates.last_error_at > began
        )
        or ledger.allows(Allowance.AGENT_STARTING, not has_read_state)
        or ledger.allows(Allowance.REPLACED_TABLE_CALL, observer.world.region.uses_replaced_table)
    ):
        return None
    return f"{node.key} gave {resource} up {observer.now - put[-1]:.1f} s after EC2 put it there"


def check_monitor_succeeds_with_ip(observer: Observer, node: Node, resource: str) -> str | None:
    """A monitor says that the address is gone only where it is, or where another was granted it.

    The metadata service's lag is forgiven: it may still show what was put right a moment ago.
    """
    address = get_address(observer, node.cluster_id, resource)
    where = observer.world.region.ec2.locate(address.allocation_id)
    here = where is not None and where.interface_id == node.interface_id
    if not here or address.holder != node.instance_id:
        return None
    put = [
        x.at for x in observer.world.region.ec2.journal if x.allocation_id == address.allocation_id
    ]
    if observer.allowances.covers(Allowance.METADATA_LAG, observer.now - put[-1]):
        return None
    return f"{node.key} was told that {resource} is lost, which it holds"


def check_start_has_grant(observer: Observer, node: Node, resource: str) -> str | None:
    """A start succeeds only where the address was granted, or was until a moment ago.

    Where the state cannot be read, or nobody takes in what the node says, the metadata service's
    word counts, which lags, and does not know who put the address there. An invocation may still
    answer with a table that was replaced.
    """
    address = get_address(observer, node.cluster_id, resource)
    if address.holder == node.instance_id:
        return None
    ledger, now = observer.allowances, observer.now
    granted_at, previous = observer.last_granted.get(address.allocation_id, (0.0, None))
    if (
        (
            not address.term
            and ledger.covers(Allowance.REPLACED_TABLE_RESPONSE, now - observer.replaced_at)
        )
        or _may_trust_metadata(observer, node, address)
        or (
            previous == node.instance_id
            and ledger.covers(Allowance.GRANT_JUST_LOST, now - granted_at)
        )
        or (
            ledger.covers(Allowance.FROZEN_START, now - node.thawed_at)
            and _was_frozen_with_ip(observer, node, address)
        )
    ):
        return None
    return f"{node.key} started {resource}, which {address.holder} holds by term {address.term}"


def _may_trust_metadata(observer: Observer, node: Node, address: Address) -> bool:
    """Return True if an allowance lets this start rely on the metadata service alone."""
    ledger, ec2 = observer.allowances, observer.world.region.ec2
    heard = observer.last_reports.get(node.instance_id)
    unheard = (
        node.is_disconnected
        or heard is None
        or observer.now - heard.at > Limit.UNANSWERED_CLAIM.seconds
    )
    had_ip_until = _find_last_association(observer, node, address)
    if unheard and ledger.covers(Allowance.METADATA_LAG, observer.now - had_ip_until):
        return True
    arrivals = [
        ip_change.at
        for ip_change in ec2.journal
        if is_external_change(observer, address, ip_change)
        and ip_change.after
        and ip_change.after.interface_id == node.interface_id
    ]
    is_shown = ec2.addresses[address.allocation_id][1].ip in node.metadata_ips()
    since = max(arrivals, default=NEVER)
    return is_shown and ledger.covers(Allowance.IP_MOVED_EXTERNALLY, observer.now - since)


def _was_frozen_with_ip(observer: Observer, node: Node, address: Address) -> bool:
    """Return True if the node froze during this start, at a time when the start could succeed.

    Such a node resumes with a response or a metadata reading that was correct before the freeze
    ended. No other fault can delay a start between the agent's verdict and Pacemaker's result.
    """
    if node.frozen_at < observer.starts[node.instance_id, address.resource]:
        return False
    grants = (*observer.grants.values(), *observer.old_grants.values())
    lost_grant_at = max(
        (
            grant.at
            for grant in grants
            if grant.after.allocation_id == address.allocation_id
            and grant.before.holder == node.instance_id
        ),
        default=NEVER,
    )
    # Both sources may already have been out of date when the node froze.
    ledger, had_ip_until = observer.allowances, _find_last_association(observer, node, address)
    had_grant = node.frozen_at < lost_grant_at + ledger.extra_seconds(Allowance.GRANT_JUST_LOST)
    return had_grant or node.frozen_at < had_ip_until + ledger.extra_seconds(Allowance.METADATA_LAG)


def _find_last_association(observer: Observer, node: Node, address: Address) -> float:
    """Return the last time at which EC2 had the IP on this node, or `NEVER`."""
    places = [*list_locations(observer, address.allocation_id), (observer.now, "")]
    return max(
        (
            until
            for (_, where), (until, _) in itertools.pairwise(places)
            if where == node.interface_id
        ),
        default=NEVER,
    )
