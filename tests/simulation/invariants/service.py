"""Invariants of the service: it starts only with a grant, and recovers with few moves."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

from tests.simulation.invariants import NOT_APPLICABLE
from tests.simulation.invariants.queries import (
    get_address,
    is_elsewhere,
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

STABLE_SECONDS = 20.0
"""A run ends once everything has been healthy for this long."""

COMPOUND_FAULTS = (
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
    """Check that replaying old reports changed no IP. IPs without an earlier grant are ignored."""
    pairs = zip(before, list_holders(observer), strict=True)
    changed = [(old, new) for old, new in pairs if old[-1] and old != new]
    return f"replayed reports changed {changed}" if changed else None


def check_cluster_recovers(observer: Observer) -> str | None:
    """Return the violation for a run that did not become healthy after all faults had ended."""
    problems = "; ".join(list_problems(observer))
    return f"still unhealthy {Limit.HEALTHY.seconds:.0f} s after the last fault: {problems}"


def check_dead_holder_is_replaced(observer: Observer, node: Node, resource: str) -> str | None:
    """Check that a start did not time out while the holder was down or had stopped the resource.

    A start must also not fail between its grant and the end of the move. The check applies only if
    AWS was healthy and reachable, the start waited for its full timeout, and no operator
    intervened.
    """
    address = get_address(observer, node.cluster_id, resource)
    started_at, ledger = observer.starts[node.instance_id, resource], observer.allowances
    full_wait = observer.world.setup.start_seconds - Limit.START_RESERVE.seconds
    if observer.now - started_at < full_wait or address.holder is None:
        return NOT_APPLICABLE
    holder = observer.node(address.holder or "")
    others = [n for n in observer.get_cluster(node).nodes if n not in (node, holder)]
    is_contested = any(n.peer.resources[resource].busy for n in others)
    if is_contested or _is_start_disturbed(observer, node, address, started_at):
        return NOT_APPLICABLE
    if holder is node:
        # A grant may arrive too late for the move to finish, but only if the previous holder failed
        # after this start began.
        granted_for = observer.now - observer.grants[address.allocation_id, address.term].at
        _, previous_holder = observer.last_granted[address.allocation_id]
        move_seconds = ledger.extra_seconds(Allowance.MOVE_IN_PROGRESS)
        if previous_holder and previous_holder != node.instance_id:
            dead_since = observer.node(previous_holder).get_halt_time()
            granted_for += move_seconds if dead_since <= started_at else 0.0
        violation = f"{resource} failed to start on {node.key} despite grant {address.term}"
        return violation if granted_for >= move_seconds else None
    if holder.get_halt_time() <= started_at:
        return f"{node.key} was refused {resource}, although holder {holder.key} is down"
    holder_state = holder.peer.resources[resource]
    # A resource that survived a Pacemaker crash appears as stopped until it is probed.
    stopped = (
        holder_state.role == "Stopped"
        and holder_state.since <= started_at
        and not holder_state.survived_crash
    )
    if stopped and holder.peer.stack in ("up", "down"):
        return f"{node.key} was refused {resource}, which its holder {holder.key} had stopped"
    return None


def _is_start_disturbed(
    observer: Observer, node: Node, address: Address, started_at: float
) -> bool:
    """Return True if an allowance excuses the failure of a start that began at this time."""
    ledger, error_rates, region = (
        observer.allowances,
        observer.world.error_rates,
        observer.world.region,
    )
    last_fault_at = max(
        error_rates.last_error_at,
        error_rates.last_fault_at,
        observer.disturbed_at.get(node.instance_id, 0),
    )
    is_unreachable = (
        node.is_disconnected
        or node.reconnects_at > started_at  # The node may have had little time to claim.
        or region.is_delaying_claim(node.instance_id)
    )
    has_aws_fault = (
        error_rates.has_active_fault
        or region.ec2.refused[node.interface_id]
        or region.routes.refused_until(address.allocation_id) > started_at
        or address.throttled  # EC2's rate limit can delay a move beyond the start timeout.
    )
    return (
        ledger.covers(Allowance.RECENT_FAULT, started_at - last_fault_at)
        or ledger.allows(Allowance.AWS_FAULT, has_aws_fault)
        or ledger.allows(Allowance.NODE_UNREACHABLE, is_unreachable)
        or ledger.allows(Allowance.REQUEST_PENDING, address.request)
    )


def _are_moves_checked(observer: Observer) -> bool:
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
    return allows(Allowance.COMPOUND_FAULT, fault.kind in COMPOUND_FAULTS) or allows(
        Allowance.MOVE_AFTER_PATH_CUT, fault in observer.faults_during_reconnect
    )


def check_one_move_per_fault(observer: Observer) -> str | None:
    """Check that the start and end of a fault together cause at most one automatic move per IP.

    A move does not count if it follows Pacemaker's planned stop of a healthy resource, if an
    operator requested it, or if the IP was not associated before. Compound faults are skipped, and
    so are runs with base error rates, because those errors are additional faults.
    """
    if not _are_moves_checked(observer):
        return NOT_APPLICABLE
    for fault, next_fault in itertools.pairwise([*observer.faults, None]):
        if fault is None or _is_compound(observer, fault):
            continue
        until = next_fault.at if next_fault else float("inf")
        automatic_moves: dict[str, list[str]] = {}
        for at, rule, ip_change in observer.moves:
            moved = ip_change.before and ip_change.after and not observer.is_move_excused(ip_change)
            if fault.at <= at < until and rule != "R020" and moved:
                automatic_moves.setdefault(ip_change.allocation_id, []).append(
                    f"{rule} at {at:.1f}"
                )
        for moves in automatic_moves.values():
            if len(moves) > 1:
                return f"{len(moves)} moves ({', '.join(moves)} s) were caused by {fault}"
    return None


def check_start_succeeds_with_ip(observer: Observer, node: Node, resource: str) -> str | None:
    """Check that a start did not fail after the metadata service had time to show the IP.

    The check applies if the IP arrived during the start and is still on the node. An agent that has
    never read the state is exempt, because it does not know which IP to expect. An overlay IP does
    not appear in the metadata, so a node that cannot reach AWS cannot learn of its arrival.
    """
    address = get_address(observer, node.cluster_id, resource)
    ec2, error_rates = observer.world.region.ec2, observer.world.error_rates
    location, started_at = (
        ec2.locate(address.allocation_id),
        observer.starts[node.instance_id, resource],
    )
    has_ip = location is not None and location.interface_id == node.interface_id
    is_settled_here = (
        has_ip and address.holder == node.instance_id and address.phase is Phase.SETTLED
    )
    journal = [change for change in ec2.journal if change.allocation_id == address.allocation_id]
    change_times = [change.at for change in journal if change.is_move]
    if (
        not is_settled_here
        or not change_times
        or change_times[-1] <= started_at + Limit.FIRST_METADATA_READ.seconds
    ):
        return NOT_APPLICABLE
    ledger = observer.allowances
    is_overlay = address.private_ip_index is None
    disconnected_at = max(node.reconnects_at, observer.disturbed_at.get(node.instance_id, NEVER))
    has_read_state = node.agent is not None and node.agent.status is not None
    if (
        observer.now - change_times[-1] <= ledger.extra_seconds(Allowance.METADATA_LAG)
        or (is_overlay and ledger.covers(Allowance.RECENT_OUTAGE, observer.now - disconnected_at))
        or ledger.allows(Allowance.NODE_UNREACHABLE, is_overlay and node.is_disconnected)
        or ledger.allows(
            Allowance.AWS_FAULT,
            error_rates.has_active_fault or error_rates.last_error_at > started_at,
        )
        or ledger.allows(Allowance.AGENT_STARTING, not has_read_state)
        or ledger.allows(Allowance.REPLACED_TABLE_CALL, observer.world.region.uses_replaced_table)
    ):
        return NOT_APPLICABLE
    seconds = observer.now - change_times[-1]
    return f"{resource} failed to start on {node.key} {seconds:.1f} s after the IP arrived"


def check_monitor_succeeds_with_ip(observer: Observer, node: Node, resource: str) -> str | None:
    """Check that a monitor action did not fail on a node that has both the grant and the IP.

    A failure just after a repair is allowed, because the metadata service lags behind EC2.
    """
    address = get_address(observer, node.cluster_id, resource)
    location = observer.world.region.ec2.locate(address.allocation_id)
    has_ip = location is not None and location.interface_id == node.interface_id
    if not has_ip or address.holder != node.instance_id:
        return NOT_APPLICABLE
    change_times = [
        change.at
        for change in observer.world.region.ec2.journal
        if change.allocation_id == address.allocation_id
    ]
    if observer.allowances.covers(Allowance.METADATA_LAG, observer.now - change_times[-1]):
        return NOT_APPLICABLE
    return f"the monitor of {resource} failed on {node.key}, which has the grant and the IP"


def check_healthy_service_keeps_running(
    observer: Observer, node: Node, resource: str
) -> str | None:
    """Check that Pacemaker stops no resource on a healthy node that has the grant and the IP.

    No allowance applies. An AWS fault can excuse a missing failover, but never this stop. The check
    requires that the resource, or its group, has an IP resource with `multiple-active=block`.
    """
    configuration, cluster = node.cluster.configuration, observer.get_cluster(node)
    members = configuration.group or (resource,)
    ips = [name for name in members if not node.is_third_party(name)]
    has_ips = all(
        get_address(observer, node.cluster_id, name).holder == node.instance_id
        and not is_elsewhere(observer, cluster, name, [node])
        for name in ips
    )
    if not (configuration.blocks_multiple_active and ips and has_ips):
        return NOT_APPLICABLE
    if any(_must_leave_node(node, name) for name in members):
        return None
    return f"Pacemaker is stopping {resource} on {node.key}, which is healthy and has the IP"


def _must_leave_node(node: Node, resource: str) -> bool:
    """Return True if a local failure, an operator or a loss of quorum requires a stop."""
    pacemaker, peer, partition = node.cluster, node.peer, node.peer.partition
    move_ban = pacemaker.find_move_ban(partition, resource)
    preferred, banned = pacemaker.get_move_constraint(partition, resource)
    return (
        peer.resources[resource].failed
        or (resource, node.name) in partition.cib.failures
        or peer.leaving
        or pacemaker.configuration.forbids(resource, node.name)
        or (move_ban is not None and move_ban.target != node.name)
        or preferred not in (None, node.name)
        or banned == node.name
        or (pacemaker.configuration.requires_quorum and not pacemaker.quorate(partition))
    )


def check_start_has_grant(observer: Observer, node: Node, resource: str) -> str | None:
    """Check that a start succeeded only on a node that has the grant or has only just lost it.

    If the agent cannot read the state or its reports do not arrive, it relies on the metadata
    service, which lags and does not show who moved the IP. A Lambda invocation may also still
    respond with the state from a table that has been replaced.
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
    return f"{node.key} started {resource}, which {address.holder} holds in term {address.term}"


def _may_trust_metadata(observer: Observer, node: Node, address: Address) -> bool:
    """Return True if an allowance lets this start rely on the metadata service alone."""
    ledger, ec2 = observer.allowances, observer.world.region.ec2
    received = observer.last_reports.get(node.instance_id)
    is_unreachable = (
        node.is_disconnected
        or received is None
        or observer.now - received.at > Limit.UNANSWERED_CLAIM.seconds
    )
    had_ip_until = _find_last_association(observer, node, address)
    if is_unreachable and ledger.covers(Allowance.METADATA_LAG, observer.now - had_ip_until):
        return True
    arrivals = [
        ip_change.at
        for ip_change in ec2.journal
        if is_external_change(observer, address, ip_change)
        and ip_change.after
        and ip_change.after.interface_id == node.interface_id
    ]
    is_in_metadata = ec2.addresses[address.allocation_id][1].ip in node.metadata_ips()
    since = max(arrivals, default=NEVER)
    return is_in_metadata and ledger.covers(Allowance.IP_MOVED_EXTERNALLY, observer.now - since)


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
    locations = [*list_locations(observer, address.allocation_id), (observer.now, "")]
    return max(
        (
            until
            for (_, location), (until, _) in itertools.pairwise(locations)
            if location == node.interface_id
        ),
        default=NEVER,
    )
