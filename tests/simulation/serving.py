"""Invariants of the service: it comes back in time, by one move for a fault, where it was granted.

As in `invariants`, a predicate returns None, or what is wrong.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

from eip_arbiter.decision.snapshot import Phase

from simulation.invariants import NEVER, UNDISTURBED_SECONDS, is_unforeseen
from simulation.ports import FUNCTION_SECONDS
from simulation.truth import (
    address_of,
    holders,
    places_of,
    problems_of,
)

if TYPE_CHECKING:
    from simulation.node import Node
    from simulation.watch import Watch

LONGEST_RECOVERY_SECONDS = 300.0
STAYS_WELL_SECONDS = 20.0
METADATA_LAG_SECONDS, START_SECONDS = 10.0, 60.0
TOKEN_READ_SECONDS, SHOWN_SECONDS = 1.5, 10.0

DEAF_SECONDS = 9.0
"""A node that claims and is not taken in for so long is alone with what it sees itself."""

MOVE_SECONDS = 2.0
RESERVE_SECONDS = 3.0
JUST_NOW_SECONDS = 3.0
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
    return f"not well {LONGEST_RECOVERY_SECONDS:.0f} s after all faults: " + "; ".join(
        problem for problem in problems_of(watch)
    )


def i6_dead_holder_is_replaced(watch: Watch, node: Node, resource: str) -> str | None:
    """No start is refused for want of a grant while the holder was dead all that time, or stopped.

    Nor does it give up between its grant and the settlement. Judged where the control plane was
    well and in reach, the start waited in full, and no operator had a hand in it.
    """
    cluster_id, weather = node.cluster_id, watch.world.weather
    address = address_of(watch, cluster_id, resource)
    began = watch.starts[node.instance_id, resource]
    full_wait = watch.world.setup.start_seconds - RESERVE_SECONDS
    if watch.now - began < full_wait or address.holder is None:
        return None
    troubled_at = max(weather.struck_at, weather.front_at, watch.disturbed.get(node.instance_id, 0))
    by_hand = (
        address.order
        or cluster_id in watch.paused_from
        or watch.now - troubled_at < (watch.now - began + UNDISTURBED_SECONDS)
    )
    holder = watch.node(address.holder or "")
    others = [n for n in watch.cluster_of(node).nodes if n not in (node, holder)]
    if (
        by_hand
        or node.aws_cut
        or node.way_back_at > began  # it may have claimed for a moment only
        or watch.world.region.ec2.refused[node.interface_id]
        or watch.world.region.routes.refused_until(address.allocation_id) > began
        or watch.world.region.keeps_back(node.instance_id)
        or weather.is_bad
        or address.throttled  # EC2's rate limit may make it wait for longer than a start can
        or any(n.peer.resources[resource].busy for n in others)
    ):
        return None
    if holder is node:
        # Just before the end, unless the holder before fell silent when this start was nearly over.
        granted_for = watch.now - watch.grants[address.allocation_id, address.term].at
        _, before = watch.last_granted[address.allocation_id]
        if before and before != node.instance_id:
            dead_since = watch.node(before).stood_still_since()
            granted_for += MOVE_SECONDS if dead_since <= began else 0.0
        gave_up = (
            f"{node.key} gave {resource} up before its grant of term {address.term} was settled"
        )
        return gave_up if granted_for >= MOVE_SECONDS else None
    if holder.stood_still_since() <= began:
        return f"{node.key} was refused {resource}, whose holder {holder.key} stands still"
    there = holder.peer.resources[resource]
    # What goes on by itself is shown as stopped until Pacemaker has looked at it.
    stopped = there.role == "Stopped" and there.since <= began and not there.left
    if stopped and holder.peer.stack in ("up", "down"):
        return f"{node.key} was refused {resource}, which its holder {holder.key} had stopped"
    return None


def i7_moves(watch: Watch) -> str | None:
    """One fault causes at most one move of the arbiter's own accord, its end included.

    A move that only follows Pacemaker's stop of a copy that was well is Pacemaker's own, and an
    order's is its operator's. Nor does one count that takes the address off nobody. What is several
    faults in one is not judged; nor is a run whose climate adds faults of its own.
    """
    if not watch.world.setup.serial or watch.world.setup.climate:
        return None
    for fault, next_fault in itertools.pairwise([*watch.faults, None]):
        if fault is None or fault.kind in SEVERAL_IN_ONE:
            continue
        if fault in watch.faults_beside_a_mute_node:
            continue  # that an earlier move made a node mute is a second fault
        until = next_fault.at if next_fault else float("inf")
        own: dict[str, list[str]] = {}
        for at, rule, landing in watch.moves:
            by_pacemaker = (landing.allocation_id, landing.term) in watch.moved_by_pacemaker
            moved = landing.before and landing.after and not by_pacemaker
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
    ours = ours and bool(put)
    late = ours and put[-1] > began + TOKEN_READ_SECONDS and watch.now - put[-1] > SHOWN_SECONDS
    troubled = weather.is_bad or watch.now - weather.struck_at < watch.now - began
    is_shown = address.private_ip_index is not None
    cut = max(node.way_back_at, watch.disturbed.get(node.instance_id, NEVER))
    troubled |= not is_shown and (node.aws_cut or watch.now - cut < SHOWN_SECONDS)
    knows = node.agent is not None and node.agent.status is not None
    if not late or troubled or not knows or watch.world.region.is_of_old:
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
    if watch.now - put[-1] < METADATA_LAG_SECONDS:
        return None
    return f"{node.key} was told that {resource} is lost, which it holds"


def i11_started_where_granted(watch: Watch, node: Node, resource: str) -> str | None:
    """A start succeeds only where the address was granted, or was until a moment ago.

    Where the state cannot be read, or nobody takes in what the node says, the metadata service's
    word counts, which lags, and does not know who put the address there. An invocation may still
    answer with a table that was replaced.
    """
    address = address_of(watch, node.cluster_id, resource)
    replaced = watch.now - watch.replaced_at < FUNCTION_SECONDS
    if address.holder == node.instance_id or (replaced and not address.term):
        return None
    was_at = places_of(watch, address.allocation_id)
    until = [
        at
        for (_, where), (at, _) in zip(was_at, [*was_at[1:], (watch.now, "")], strict=True)
        if where == node.interface_id
    ]
    heard = watch.heard.get(node.instance_id)
    unheard = node.aws_cut or heard is None or watch.now - heard.at > DEAF_SECONDS
    if unheard and until and watch.now - until[-1] < METADATA_LAG_SECONDS:
        return None
    by_hand = [
        landing.at
        for landing in watch.world.region.ec2.journal
        if is_unforeseen(watch, address, landing)
        and landing.after
        and landing.after.interface_id == node.interface_id
    ]
    public_ip = watch.world.region.ec2.addresses[address.allocation_id][1].public_ip
    shown = public_ip in node.metadata_ips()
    if by_hand and shown and watch.now - by_hand[-1] < START_SECONDS:
        return None
    at, before = watch.last_granted.get(address.allocation_id, (0.0, None))
    frozen = watch.now - max(watch.disturbed.get(node.instance_id, 0.0), 0.0) < UNDISTURBED_SECONDS
    if frozen or (before == node.instance_id and watch.now - at < JUST_NOW_SECONDS):
        return None
    return f"{node.key} started {resource}, which {address.holder} holds by term {address.term}"
