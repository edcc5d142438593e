"""Precisely timed sequences of faults that random schedules almost never produce.

Each sequence reproduces the conditions of a past or potential bug.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

from eip_contract.report import ResourceState, Suspect
from eip_contract.validation import MAX_COUNTER

from tests.simulation.faults.basic_faults import FaultContext, Undo, disconnect_pairs
from tests.simulation.faults.cluster_faults import (
    TOOL_FAILURE_MODES,
    break_tool,
    get_holder,
    increment_setting,
    power_off_permanently,
)
from tests.simulation.invariants import queries
from tests.simulation.model.node import Node

HOUR_MS, CLAIM_INTERVAL_MS = 3_600_000, 250
DETECTION_SECONDS, TRANSITION_SECONDS, FORGERY_RECOVERY_SECONDS = 1.5, 3.0, 12.0
DISCONNECT_AT_SECONDS, DUPLICATE_AT_SECONDS, RECONNECT_AT_SECONDS = 4.0, 16.0, 18.0
HOLD_REPORTS_SECONDS, DISCONNECTED_SECONDS, TIMESTAMP_MARGIN_SECONDS = 110.0, 32.0, 1.3
MANUAL_MOVES_AT_SECONDS = (0.0, 25.0, 60.0)
VIEW_EXPIRED_SECONDS, HEAL_AT_SECONDS, POWER_LOSS_AT_SECONDS = 36.0, 26.0, 50.0
DISABLED_SECONDS, SLOW_EC2_SECONDS, SECOND_REQUEST_AT_SECONDS = 30.0, 0.4, 0.8


def _find_third_party_resource(context: FaultContext) -> str | None:
    """Return a resource that uses a resource agent other than ours, or None."""
    return next((r for r in context.node.resources if context.node.is_third_party(r)), None)


def _partition_node(context: FaultContext, node: Node) -> Callable[[], None]:
    """Disconnect a node from its peers, and return a function that reconnects it."""
    others = [n for n in context.cluster.nodes if n is not node]
    return disconnect_pairs(context.cluster, [(node.name, n.name) for n in others])


def _send_forged_claim(
    context: FaultContext, node: Node, holder: Node, *, new_incarnation: bool
) -> None:
    """Send a forged claim, which states that the node lost contact with the holder an hour ago.

    With `new_incarnation`, the report appears to come from a restarted agent. Otherwise, it
    continues the sequence of the report that is stored in the table.
    """
    region, resource = context.world.region, node.resources[0]
    snapshot = region.store.read(node.cluster_id)
    stored_node = snapshot.nodes.get(node.instance_id) if snapshot else None
    last_report = node.agent.last_report if node.agent else None
    if last_report is None or stored_node is None or stored_node.report is None:
        return
    region.report(
        dataclasses.replace(
            last_report,
            # The node's credentials also let the attacker read these counters from the table.
            incarnation=stored_node.report.incarnation + new_incarnation,
            seq=0 if new_incarnation else stored_node.report.seq + 1,
            next_report_within_ms=CLAIM_INTERVAL_MS,
            cause="claim",
            suspects=(Suspect(holder.reported_name, HOUR_MS),),
            resources={**last_report.resources, resource: ResourceState("starting", HOUR_MS)},
            pending_claims=(resource,),
        )
    )


def inject_forged_claim(context: FaultContext) -> Undo | None:
    """Forge one claim with a standby node's credentials, and later cut the holder's power.

    By the time the holder fails, the arbiter must accept the standby node's real reports again.
    """
    holder = get_holder(context)
    node = next((n for n in context.cluster.nodes if n is not holder), holder)
    context.world.observer.mark_disturbed(node)
    _send_forged_claim(context, node, holder, new_incarnation=True)
    return _cut_power_later(context, holder, FORGERY_RECOVERY_SECONDS)


def _cut_power_later(context: FaultContext, node: Node, seconds: float) -> Undo:
    """Cut a node's power after a delay, and return a function that boots the node again."""

    def cut_power() -> None:
        context.world.observer.mark_disturbed(node)
        if node.powered:
            node.cut_power()

    context.world.loop.at(seconds, cut_power)
    return lambda: None if node.powered or node.stays_off else node.boot()


def inject_muted_survivor(context: FaultContext) -> Undo | None:
    """Forge a standby node's report with the maximum counters, then cut the holder's power."""
    world, holder = context.world, get_holder(context)
    node = next((n for n in context.cluster.nodes if n is not holder), holder)
    last_report = node.agent.last_report if node.agent else None
    if last_report is None or not holder.powered:
        return None
    world.region.report(dataclasses.replace(last_report, incarnation=MAX_COUNTER, seq=MAX_COUNTER))
    return _cut_power_later(context, holder, DETECTION_SECONDS)


def inject_forged_claims(context: FaultContext) -> Undo | None:
    """Forge four claims per second with a standby node's credentials (see docs/security.md)."""
    holder = get_holder(context)
    node = next((n for n in context.cluster.nodes if n is not holder), holder)
    ended: list[bool] = []

    def repeat() -> None:
        if not ended:
            _send_forged_claim(context, node, holder, new_incarnation=False)
            context.world.loop.at(CLAIM_INTERVAL_MS / 1000, repeat)

    repeat()
    return lambda: ended.append(True)


def inject_half_a_group(context: FaultContext) -> Undo | None:
    """Allow only the first members of a third-party resource group to run."""
    resource = _find_third_party_resource(context)
    configuration = context.cluster.pacemaker.configuration
    return increment_setting(context, configuration.partial_groups, resource) if resource else None


def inject_clone(context: FaultContext) -> Undo | None:
    """Turn a third-party resource into a clone that runs on every node."""
    resource = _find_third_party_resource(context)
    configuration = context.cluster.pacemaker.configuration
    return increment_setting(context, configuration.clones, resource) if resource else None


def inject_long_partition(context: FaultContext) -> Undo | None:
    """Partition the holder, so that a third-party resource stays active on multiple nodes."""
    return _partition_node(context, get_holder(context))


def inject_late_duplicate(context: FaultContext) -> Undo | None:
    """Deregister a node with a wrong tag, then fix the tag and deliver an old report again."""
    node, world = get_holder(context), context.world
    last_report = node.agent.last_report if node.agent else None
    untagged = world.region.ec2.untagged
    if last_report is None or node.instance_id in untagged or node.peer.process.frozen:
        return None
    untagged.add(node.instance_id)
    world.region.ec2.wrong_cluster_tags[node.instance_id] = "typo"
    world.observer.on_tag_removed(node)
    node.restart_agent(cleanly=False)
    world.observer.mark_disturbed(node)

    def disconnect() -> None:
        node.aws_disconnections += 1
        world.loop.at(RECONNECT_AT_SECONDS - DISCONNECT_AT_SECONDS, reconnect)

    def deliver() -> None:
        untagged.discard(node.instance_id)
        del world.region.ec2.wrong_cluster_tags[node.instance_id]
        world.observer.on_tag_restored(node)
        world.region.deliver_duplicate(last_report)

    def reconnect() -> None:
        node.aws_disconnections -= 1
        world.observer.mark_disturbed(node)

    world.loop.at(DISCONNECT_AT_SECONDS, disconnect)
    world.loop.at(DUPLICATE_AT_SECONDS, deliver)
    return None


def inject_held_reports(context: FaultContext) -> Undo | None:
    """Hold back the holder's reports, cut its power, and deliver them during the failover."""
    node, world = get_holder(context), context.world
    if not node.powered:
        return None
    world.observer.mark_disturbed(node)
    held_reports = world.region.hold_reports(node.instance_id)

    def disconnect() -> None:
        node.aws_disconnections += 1
        world.region.release_reports(node.instance_id)
        world.loop.at(DISCONNECTED_SECONDS, cut_power)

    def cut_power() -> None:
        node.aws_disconnections -= 1
        world.observer.mark_disturbed(node)
        if node.powered:
            node.cut_power()
        world.loop.at(TRANSITION_SECONDS, deliver_next_report)

    def deliver_next_report() -> None:
        if held_reports and world.loop.now < world.setup.faults_end_at:
            world.region.invoke(held_reports.pop(0))
            world.loop.at(
                world.setup.challenge_timeout_ms / 1000 - TIMESTAMP_MARGIN_SECONDS,
                deliver_next_report,
            )

    world.loop.at(HOLD_REPORTS_SECONDS, disconnect)
    return lambda: None if node.powered or node.stays_off else node.boot()


def inject_corosync_bounce(context: FaultContext) -> Undo | None:
    """Partition the holder and restart its Corosync, after which `crm_mon` cannot connect."""
    node, pacemaker = get_holder(context), context.cluster.pacemaker
    if not queries.is_running(node, node.resources[0]):
        return None
    context.world.observer.mark_disturbed(node)
    heal = _partition_node(context, node)
    restore_crm_mon = break_tool(node, "crm_mon", "not_connected")
    pacemaker.lose_corosync(node.peer, "dead")

    def restart() -> None:
        if node.powered and node.peer.stack == "dead":
            pacemaker.start(node.peer)

    context.world.loop.at(DETECTION_SECONDS, restart)

    def undo() -> None:
        context.world.observer.mark_disturbed(node)
        restore_crm_mon()
        heal()

    return undo


def inject_restart_unseen(context: FaultContext) -> Undo | None:
    """Restart a third-party resource on a partitioned holder while its `crm_mon` is failing."""
    resource, pacemaker = _find_third_party_resource(context), context.cluster.pacemaker
    if resource is None:
        return None
    node = get_holder(context, resource)
    context.world.observer.mark_disturbed(node)
    pacemaker.disable(resource)
    undos: list[Callable[[], None]] = []

    def partition() -> None:
        undos.extend((_partition_node(context, node), break_tool(node, "crm_mon", "fails")))
        context.world.loop.at(DETECTION_SECONDS, lambda: pacemaker.enable(resource))

    context.world.loop.at(TRANSITION_SECONDS, partition)

    def undo() -> None:
        context.world.observer.mark_disturbed(node)
        for restore in undos:
            restore()

    return undo


def inject_drifts(context: FaultContext) -> Undo | None:
    """Move an IP away from its holder manually several times, and again when the fault ends."""
    world, disassociate = context.world, context.fault.amount < 0.5

    def move_ip_manually() -> None:
        holder = get_holder(context)
        other = next((n for n in context.cluster.nodes if n is not holder), holder)
        world.move_ip_manually(context.cluster, other, disassociate=disassociate)

    for seconds in MANUAL_MOVES_AT_SECONDS:
        world.loop.at(seconds, move_ip_manually)
    return move_ip_manually


def inject_long_unresponsive_crm_mon(context: FaultContext) -> Undo | None:
    """Break `crm_mon` on the standby nodes, and cut the holder's power once their views expire."""
    world, holder = context.world, get_holder(context)
    mode = world.rng.choice(TOOL_FAILURE_MODES)
    others = [n for n in context.cluster.nodes if n is not holder]
    restore_crm_mon = [break_tool(other, "crm_mon", mode) for other in others]
    restart = _cut_power_later(context, holder, VIEW_EXPIRED_SECONDS)

    def undo() -> None:
        for restore in restore_crm_mon:
            restore()
        restart()

    return undo


def inject_needed_after_a_refusal(context: FaultContext) -> Undo | None:
    """Partition the holder until its peers' starts are refused, heal that, then cut its power."""
    holder = get_holder(context)
    heal = _partition_node(context, holder)
    context.world.loop.at(HEAL_AT_SECONDS, heal)

    def cut_power() -> None:
        context.world.observer.mark_disturbed(holder)
        power_off_permanently(context, holder, publish_events=False)

    context.world.loop.at(POWER_LOSS_AT_SECONDS, cut_power)
    return None


def inject_request_while_disabled(context: FaultContext) -> Undo | None:
    """Request a failover for a resource that has been disabled for some time."""
    world, pacemaker, holder = context.world, context.cluster.pacemaker, get_holder(context)
    other = next((n for n in context.cluster.nodes if n is not holder), holder)
    resource = context.node.resources[0]
    pacemaker.disable(resource)
    context.call_later(
        DISABLED_SECONDS, lambda: world.operator_failover(context.cluster, other, force=False)
    )
    return lambda: pacemaker.enable(resource)


def inject_request_during_call(context: FaultContext) -> Undo | None:
    """Request a failover, and request the reverse move while the slow EC2 call is in progress."""
    world, cluster, holder = context.world, context.cluster, get_holder(context)
    other = next((n for n in cluster.nodes if n is not holder), holder)
    world.error_rates.begin("ec2_slow", 1.0)
    world.operator_failover(cluster, other, force=False)
    context.call_later(
        SECOND_REQUEST_AT_SECONDS, lambda: world.operator_failover(cluster, holder, force=False)
    )
    world.loop.at(SLOW_EC2_SECONDS, lambda: world.error_rates.end("ec2_slow", 1.0))
    return None
