"""Invariants of the service: it comes back in time, by one move for a fault, where it was granted.

As in `invariants`, a predicate returns None, or what is wrong.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

from tests.simulation.invariants import NEVER, is_unforeseen
from tests.simulation.product import Address, Phase
from tests.simulation.truth import (
    address_of,
    holders,
    places_of,
    problems_of,
)
from tools.lab.limits import Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.faults import Fault
    from tests.simulation.node import Node
    from tests.simulation.watch import Watch

ONE_MOVE_PER_FAULT = "one move for a fault"
"""The name under which the summary counts the runs in which `i7_moves` applied."""
STAYS_WELL_SECONDS = 20.0
"""A run ends once everything has been healthy for this long."""

SEVERAL_IN_ONE = (
    "partition_flapping",
    "long_stop",
    "claim_kept_back",
    "order_then_death",
    "two_orders",
    "unread_in_a_cut",
    "later_address",
    "wrong_resource_tag",
)


def i5_replay(watch: Watch, before: list[tuple[str, str, str | None, int]]) -> str | None:
    """Old reports, delivered again, change nothing; what tags add meanwhile is no change."""
    pairs = zip(before, holders(watch), strict=True)
    changed = [(old, new) for old, new in pairs if old[-1] and old != new]
    return f"replayed reports changed {changed}" if changed else None


def i6_recovers(watch: Watch) -> str | None:
    """Once faults end, the address is on the node that Pacemaker runs it on, and only one does."""
    return f"not well {Limit.HEALTHY.seconds:.0f} s after all faults: " + "; ".join(
        problem for problem in problems_of(watch)
    )


def i6_dead_holder_is_replaced(watch: Watch, node: Node, resource: str) -> str | None:
    """No start is refused for want of a grant while the holder was dead all that time, or stopped.

    Nor does it give up between its grant and the settlement. Judged where the control plane was
    well and in reach, the start waited in full, and no operator had a hand in it.
    """
    address = address_of(watch, node.cluster_id, resource)
    began, ledger = watch.starts[node.instance_id, resource], watch.allowances
    full_wait = watch.world.setup.start_seconds - Limit.START_RESERVE.seconds
    if watch.now - began < full_wait or address.holder is None:
        return None
    holder = watch.node(address.holder or "")
    others = [n for n in watch.cluster_of(node).nodes if n not in (node, holder)]
    is_contested = any(n.peer.resources[resource].busy for n in others)
    if is_contested or _is_start_disturbed(watch, node, address, began):
        return None
    if holder is node:
        # Just before the end, unless the holder before fell silent when this start was nearly over.
        granted_for = watch.now - watch.grants[address.allocation_id, address.term].at
        _, before = watch.last_granted[address.allocation_id]
        move_seconds = ledger.extra_seconds(Allowance.MOVE_IN_PROGRESS)
        if before and before != node.instance_id:
            dead_since = watch.node(before).stood_still_since()
            granted_for += move_seconds if dead_since <= began else 0.0
        gave_up = (
            f"{node.key} gave {resource} up before its grant of term {address.term} was settled"
        )
        return gave_up if granted_for >= move_seconds else None
    if holder.stood_still_since() <= began:
        return f"{node.key} was refused {resource}, whose holder {holder.key} stands still"
    there = holder.peer.resources[resource]
    # What goes on by itself is shown as stopped until Pacemaker has looked at it.
    stopped = there.role == "Stopped" and there.since <= began and not there.left
    if stopped and holder.peer.stack in ("up", "down"):
        return f"{node.key} was refused {resource}, which its holder {holder.key} had stopped"
    return None


def _is_start_disturbed(watch: Watch, node: Node, address: Address, began: float) -> bool:
    """Return True if an allowance excuses the failure of a start that began at this time."""
    ledger, weather, region = watch.allowances, watch.world.weather, watch.world.region
    troubled_at = max(weather.struck_at, weather.front_at, watch.disturbed.get(node.instance_id, 0))
    is_unreachable = (
        node.aws_cut
        or node.way_back_at > began  # it may have claimed for a moment only
        or region.keeps_back(node.instance_id)
    )
    has_aws_fault = (
        weather.is_bad
        or region.ec2.refused[node.interface_id]
        or region.routes.refused_until(address.allocation_id) > began
        or address.throttled  # EC2's rate limit may make it wait for longer than a start can
    )
    return (
        ledger.covers(Allowance.RECENT_FAULT, began - troubled_at)
        or ledger.allows(Allowance.AWS_FAULT, has_aws_fault)
        or ledger.allows(Allowance.NODE_UNREACHABLE, is_unreachable)
        or ledger.allows(Allowance.PAUSED, address.request or node.cluster_id in watch.paused_from)
    )


def are_moves_checked(watch: Watch) -> bool:
    """Return True if `i7_moves` has at least one fault to check in this run."""
    setup = watch.world.setup
    return (
        setup.serial
        and not setup.climate
        and not all(_is_compound(watch, fault) for fault in watch.faults)
    )


def _is_compound(watch: Watch, fault: Fault) -> bool:
    """Return True if an allowance treats this fault as several faults."""
    allows = watch.allowances.allows
    return allows(Allowance.COMPOUND_FAULT, fault.kind in SEVERAL_IN_ONE) or allows(
        Allowance.MOVE_AFTER_PATH_CUT, fault in watch.faults_beside_a_mute_node
    )


def i7_moves(watch: Watch) -> str | None:
    """One fault causes at most one move of the arbiter's own accord, its end included.

    A move that only follows Pacemaker's stop of a copy that was well is Pacemaker's own, and an
    order's is its operator's. Nor does one count that takes the address off nobody. What is several
    faults in one is not judged; nor is a run whose climate adds faults of its own.
    """
    if not watch.world.setup.serial or watch.world.setup.climate:
        return None
    for fault, next_fault in itertools.pairwise([*watch.faults, None]):
        if fault is None or _is_compound(watch, fault):
            continue
        until = next_fault.at if next_fault else float("inf")
        own: dict[str, list[str]] = {}
        for at, rule, landing in watch.moves:
            moved = landing.before and landing.after and not watch.is_move_excused(landing)
            if fault.at <= at < until and rule != "R020" and moved:
                own.setdefault(landing.allocation_id, []).append(f"{rule} at {at:.1f}")
        for moves in own.values():
            if len(moves) > 1:
                return f"{len(moves)} moves ({', '.join(moves)} s) of {fault}"
    return None


def i6_what_was_put_here_starts(watch: Watch, node: Node, resource: str) -> str | None:
    """No start fails long after EC2 put its address here: the metadata service tells so.

    Nobody else may have it by now, and it must have been elsewhere while the start waited. An agent
    that has not read the state since it began does not know which address is meant. Of an overlay
    address only the state tells, which a node without a way to AWS cannot read.
    """
    address = address_of(watch, node.cluster_id, resource)
    ec2, weather = watch.world.region.ec2, watch.world.weather
    where, began = ec2.locate(address.allocation_id), watch.starts[node.instance_id, resource]
    here = where is not None and where.interface_id == node.interface_id
    ours = here and address.holder == node.instance_id and address.phase is Phase.SETTLED
    journal = [x for x in ec2.journal if x.allocation_id == address.allocation_id]
    put = [x.at for x in journal if x.is_move]
    if not ours or not put or put[-1] <= began + Limit.FIRST_METADATA_READ.seconds:
        return None
    ledger = watch.allowances
    is_overlay = address.private_ip_index is None
    cut_at = max(node.way_back_at, watch.disturbed.get(node.instance_id, NEVER))
    has_read_state = node.agent is not None and node.agent.status is not None
    if (
        watch.now - put[-1] <= ledger.extra_seconds(Allowance.METADATA_LAG)
        or (is_overlay and ledger.covers(Allowance.RECENT_OUTAGE, watch.now - cut_at))
        or ledger.allows(Allowance.NODE_UNREACHABLE, is_overlay and node.aws_cut)
        or ledger.allows(Allowance.AWS_FAULT, weather.is_bad or weather.struck_at > began)
        or ledger.allows(Allowance.AGENT_STARTING, not has_read_state)
        or ledger.allows(Allowance.REPLACED_TABLE_CALL, watch.world.region.is_of_old)
    ):
        return None
    return f"{node.key} gave {resource} up {watch.now - put[-1]:.1f} s after EC2 put it there"


def i10_monitor(watch: Watch, node: Node, resource: str) -> str | None:
    """A monitor says that the address is gone only where it is, or where another was granted it.

    The metadata service's lag is forgiven: it may still show what was put right a moment ago.
    """
    address = address_of(watch, node.cluster_id, resource)
    where = watch.world.region.ec2.locate(address.allocation_id)
    here = where is not None and where.interface_id == node.interface_id
    if not here or address.holder != node.instance_id:
        return None
    put = [x.at for x in watch.world.region.ec2.journal if x.allocation_id == address.allocation_id]
    if watch.allowances.covers(Allowance.METADATA_LAG, watch.now - put[-1]):
        return None
    return f"{node.key} was told that {resource} is lost, which it holds"


def i11_started_where_granted(watch: Watch, node: Node, resource: str) -> str | None:
    """A start succeeds only where the address was granted, or was until a moment ago.

    Where the state cannot be read, or nobody takes in what the node says, the metadata service's
    word counts, which lags, and does not know who put the address there. An invocation may still
    answer with a table that was replaced.
    """
    address = address_of(watch, node.cluster_id, resource)
    if address.holder == node.instance_id:
        return None
    ledger, now = watch.allowances, watch.now
    granted_at, previous = watch.last_granted.get(address.allocation_id, (0.0, None))
    if (
        (
            not address.term
            and ledger.covers(Allowance.REPLACED_TABLE_RESPONSE, now - watch.replaced_at)
        )
        or _may_trust_metadata(watch, node, address)
        or (
            previous == node.instance_id
            and ledger.covers(Allowance.GRANT_JUST_LOST, now - granted_at)
        )
        or (
            ledger.covers(Allowance.FROZEN_START, now - node.thawed_at)
            and _was_frozen_with_ip(watch, node, address)
        )
    ):
        return None
    return f"{node.key} started {resource}, which {address.holder} holds by term {address.term}"


def _may_trust_metadata(watch: Watch, node: Node, address: Address) -> bool:
    """Return True if an allowance lets this start rely on the metadata service alone."""
    ledger, ec2 = watch.allowances, watch.world.region.ec2
    heard = watch.heard.get(node.instance_id)
    unheard = node.aws_cut or heard is None or watch.now - heard.at > Limit.UNANSWERED_CLAIM.seconds
    had_ip_until = _find_last_association(watch, node, address)
    if unheard and ledger.covers(Allowance.METADATA_LAG, watch.now - had_ip_until):
        return True
    arrivals = [
        landing.at
        for landing in ec2.journal
        if is_unforeseen(watch, address, landing)
        and landing.after
        and landing.after.interface_id == node.interface_id
    ]
    is_shown = ec2.addresses[address.allocation_id][1].ip in node.metadata_ips()
    since = max(arrivals, default=NEVER)
    return is_shown and ledger.covers(Allowance.IP_MOVED_EXTERNALLY, watch.now - since)


def _was_frozen_with_ip(watch: Watch, node: Node, address: Address) -> bool:
    """Return True if the node froze during this start, at a time when the start could succeed.

    Such a node resumes with a response or a metadata reading that was correct before the freeze
    ended. No other fault can delay a start between the agent's verdict and Pacemaker's result.
    """
    if node.frozen_at < watch.starts[node.instance_id, address.resource]:
        return False
    grants = (*watch.grants.values(), *watch.old_grants.values())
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
    ledger, had_ip_until = watch.allowances, _find_last_association(watch, node, address)
    had_grant = node.frozen_at < lost_grant_at + ledger.extra_seconds(Allowance.GRANT_JUST_LOST)
    return had_grant or node.frozen_at < had_ip_until + ledger.extra_seconds(Allowance.METADATA_LAG)


def _find_last_association(watch: Watch, node: Node, address: Address) -> float:
    """Return the last time at which EC2 had the IP on this node, or `NEVER`."""
    places = [*places_of(watch, address.allocation_id), (watch.now, "")]
    return max(
        (
            until
            for (_, where), (until, _) in itertools.pairwise(places)
            if where == node.interface_id
        ),
        default=NEVER,
    )
