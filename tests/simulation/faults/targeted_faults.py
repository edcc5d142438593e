"""Aimed faults: what has to come within the same seconds, which chance alone hardly ever brings.

Each is the way in which one kind of fault came about, or would come about again.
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

HOUR_MS, CLAIM_MS = 3_600_000, 250
SEEN_SECONDS, STOPPED_SECONDS, HEARD_AGAIN_SECONDS = 1.5, 3.0, 12.0
TWIN_QUIET_SECONDS, TWIN_SECONDS, HEARD_SECONDS = 4.0, 16.0, 18.0
HELD_SECONDS, UNHEARD_SECONDS, STAMP_SECONDS = 110.0, 32.0, 1.3
MEDDLING_SECONDS = (0.0, 25.0, 60.0)
LONG_UNREAD_SECONDS, REFUSED_SECONDS, NEEDED_SECONDS = 36.0, 26.0, 50.0
IDLE_SECONDS, CALL_SECONDS, OVERTAKING_SECONDS = 30.0, 0.4, 0.8


def _plain(context: FaultContext) -> str | None:
    """A resource that is watched as it is, without our resource agent."""
    return next((r for r in context.node.resources if context.node.is_third_party(r)), None)


def _cut_off(context: FaultContext, node: Node) -> Callable[[], None]:
    """Cuts a node from all others; returns what heals that."""
    others = [n for n in context.cluster.nodes if n is not node]
    return disconnect_pairs(context.cluster, [(node.name, n.name) for n in others])


def _forge(context: FaultContext, node: Node, holder: Node, *, starts_anew: bool) -> None:
    """Says for a node, by its keys, that it lost the holder an hour ago and starts the resource.

    In the name of a start of the agent that is yet to come, or of the one that the table knows.
    """
    region, resource = context.world.region, node.resources[0]
    snapshot = region.store.read(node.cluster_id)
    known = snapshot.nodes.get(node.instance_id) if snapshot else None
    last = node.agent.last_report if node.agent else None
    if last is None or known is None or known.report is None:
        return
    region.report(
        dataclasses.replace(
            last,
            # Those keys read the table as well.
            incarnation=known.report.incarnation + starts_anew,
            seq=0 if starts_anew else known.report.seq + 1,
            next_report_within_ms=CLAIM_MS,
            cause="claim",
            suspects=(Suspect(holder.reported_name, HOUR_MS),),
            resources={**last.resources, resource: ResourceState("starting", HOUR_MS)},
            awaiting=(resource,),
        )
    )


def inject_forged_claim(context: FaultContext) -> Undo | None:
    """Whoever has the keys of a standby says once that it lost the holder long ago, and claims.

    By the time that the holder dies indeed, the standby's own agent is to be heard again.
    """
    holder = get_holder(context)
    node = next((n for n in context.cluster.nodes if n is not holder), holder)
    context.world.observer.mark_disturbed(node)
    _forge(context, node, holder, starts_anew=True)
    return _dies_later(context, holder, HEARD_AGAIN_SECONDS)


def _dies_later(context: FaultContext, node: Node, seconds: float) -> Undo:
    """A node loses power after a while; returns what brings it back."""

    def dies() -> None:
        context.world.observer.mark_disturbed(node)
        if node.powered:
            node.cut_power()

    context.world.loop.at(seconds, dies)
    return lambda: None if node.powered or node.stays_off else node.boot()


def inject_muted_survivor(context: FaultContext) -> Undo | None:
    """Whoever has a standby's keys says the highest counters that there are; the holder dies."""
    world, holder = context.world, get_holder(context)
    node = next((n for n in context.cluster.nodes if n is not holder), holder)
    last = node.agent.last_report if node.agent else None
    if last is None or not holder.powered:
        return None
    world.region.report(dataclasses.replace(last, incarnation=MAX_COUNTER, seq=MAX_COUNTER))
    return _dies_later(context, holder, SEEN_SECONDS)


def inject_forged_claims(context: FaultContext) -> Undo | None:
    """Forge four claims per second with a standby node's credentials (see docs/security.md)."""
    holder = get_holder(context)
    node = next((n for n in context.cluster.nodes if n is not holder), holder)
    over: list[bool] = []

    def repeat() -> None:
        if not over:
            _forge(context, node, holder, starts_anew=False)
            context.world.loop.at(CLAIM_MS / 1000, repeat)

    repeat()
    return lambda: over.append(True)


def inject_half_a_group(context: FaultContext) -> Undo | None:
    """Of a watched group only the first members can run, for as long as this lasts."""
    resource = _plain(context)
    configuration = context.cluster.pacemaker.configuration
    return increment_setting(context, configuration.partial_groups, resource) if resource else None


def inject_clone(context: FaultContext) -> Undo | None:
    """A watched resource is a clone that runs on every node."""
    resource = _plain(context)
    configuration = context.cluster.pacemaker.configuration
    return increment_setting(context, configuration.clones, resource) if resource else None


def inject_long_partition(context: FaultContext) -> Undo | None:
    """The holder is cut off, and nobody stops the second copy of what is watched as it is."""
    return _cut_off(context, get_holder(context))


def inject_late_duplicate(context: FaultContext) -> Undo | None:
    """A node gets a wrong tag and is forgotten; once it is right, an old report comes twice."""
    node, world = get_holder(context), context.world
    last = node.agent.last_report if node.agent else None
    untagged = world.region.ec2.untagged
    if last is None or node.instance_id in untagged or node.peer.process.frozen:
        return None
    untagged.add(node.instance_id)
    world.region.ec2.wrong_cluster_tags[node.instance_id] = "typo"
    world.observer.on_tag_removed(node)
    node.restart_agent(cleanly=False)
    world.observer.mark_disturbed(node)

    def fall_silent() -> None:
        node.aws_disconnections += 1
        world.loop.at(HEARD_SECONDS - TWIN_QUIET_SECONDS, be_heard)

    def deliver() -> None:
        untagged.discard(node.instance_id)
        del world.region.ec2.wrong_cluster_tags[node.instance_id]
        world.observer.on_tag_restored(node)
        world.region.deliver_duplicate(last)

    def be_heard() -> None:
        node.aws_disconnections -= 1
        world.observer.mark_disturbed(node)

    world.loop.at(TWIN_QUIET_SECONDS, fall_silent)
    world.loop.at(TWIN_SECONDS, deliver)
    return None


def inject_held_reports(context: FaultContext) -> Undo | None:
    """The holder dies unheard, and what EventBridge kept back of it comes while another starts."""
    node, world = get_holder(context), context.world
    if not node.powered:
        return None
    world.observer.mark_disturbed(node)
    words = world.region.hold_reports(node.instance_id)

    def fall_silent() -> None:
        node.aws_disconnections += 1
        world.region.release_reports(node.instance_id)
        world.loop.at(UNHEARD_SECONDS, dies)

    def dies() -> None:
        node.aws_disconnections -= 1
        world.observer.mark_disturbed(node)
        if node.powered:
            node.cut_power()
        world.loop.at(STOPPED_SECONDS, next_word)

    def next_word() -> None:
        if words and world.loop.now < world.setup.faults_end_at:
            world.region.invoke(words.pop(0))
            world.loop.at(world.setup.challenge_timeout_ms / 1000 - STAMP_SECONDS, next_word)

    world.loop.at(HELD_SECONDS, fall_silent)
    return lambda: None if node.powered or node.stays_off else node.boot()


def inject_corosync_bounce(context: FaultContext) -> Undo | None:
    """In a cut, Corosync is restarted on the holder, and `crm_mon` connects to nothing after it."""
    node, pacemaker = get_holder(context), context.cluster.pacemaker
    if not queries.is_running(node, node.resources[0]):
        return None
    context.world.observer.mark_disturbed(node)
    heal = _cut_off(context, node)
    readable = break_tool(node, "crm_mon", "not_connected")
    pacemaker.lose_corosync(node.peer, "dead")

    def back() -> None:
        if node.powered and node.peer.stack == "dead":
            pacemaker.start(node.peer)

    context.world.loop.at(SEEN_SECONDS, back)

    def end() -> None:
        context.world.observer.mark_disturbed(node)
        readable()
        heal()

    return end


def inject_restart_unseen(context: FaultContext) -> Undo | None:
    """In a cut, Pacemaker starts again what it had stopped; the holder cannot read its view."""
    resource, pacemaker = _plain(context), context.cluster.pacemaker
    if resource is None:
        return None
    node = get_holder(context, resource)
    context.world.observer.mark_disturbed(node)
    pacemaker.disable(resource)
    ends: list[Callable[[], None]] = []

    def cut() -> None:
        ends.extend((_cut_off(context, node), break_tool(node, "crm_mon", "fails")))
        context.world.loop.at(SEEN_SECONDS, lambda: pacemaker.enable(resource))

    context.world.loop.at(STOPPED_SECONDS, cut)

    def end() -> None:
        context.world.observer.mark_disturbed(node)
        for each in ends:
            each()

    return end


def inject_drifts(context: FaultContext) -> Undo | None:
    """Somebody takes an address off its holder again and again, and once more at the end."""
    world, disassociate = context.world, context.fault.amount < 0.5

    def move_ip_manually() -> None:
        holder = get_holder(context)
        other = next((n for n in context.cluster.nodes if n is not holder), holder)
        world.move_ip_manually(context.cluster, other, disassociate=disassociate)

    for seconds in MEDDLING_SECONDS:
        world.loop.at(seconds, move_ip_manually)
    return move_ip_manually


def inject_long_unresponsive_crm_mon(context: FaultContext) -> Undo | None:
    """`crm_mon` has not answered on the others for so long that its view stands no more."""
    world, holder = context.world, get_holder(context)
    mode = world.rng.choice(TOOL_FAILURE_MODES)
    others = [n for n in context.cluster.nodes if n is not holder]
    readable = [break_tool(other, "crm_mon", mode) for other in others]
    back = _dies_later(context, holder, LONG_UNREAD_SECONDS)

    def end() -> None:
        for each in readable:
            each()
        back()

    return end


def inject_needed_after_a_refusal(context: FaultContext) -> Undo | None:
    """A cut has the starts on the other side refused; healed for a while, the holder dies."""
    holder = get_holder(context)
    heal = _cut_off(context, holder)
    context.world.loop.at(REFUSED_SECONDS, heal)

    def dies() -> None:
        context.world.observer.mark_disturbed(holder)
        power_off_permanently(context, holder, told=False)

    context.world.loop.at(NEEDED_SECONDS, dies)
    return None


def inject_request_while_disabled(context: FaultContext) -> Undo | None:
    """An operator sends a disabled resource's address to a node that has long been without it."""
    world, pacemaker, holder = context.world, context.cluster.pacemaker, get_holder(context)
    other = next((n for n in context.cluster.nodes if n is not holder), holder)
    resource = context.node.resources[0]
    pacemaker.disable(resource)
    context.call_later(
        IDLE_SECONDS, lambda: world.operator_failover(context.cluster, other, force=False)
    )
    return lambda: pacemaker.enable(resource)


def inject_request_during_call(context: FaultContext) -> Undo | None:
    """EC2 takes long with an order's call, and an order back comes meanwhile."""
    world, cluster, holder = context.world, context.cluster, get_holder(context)
    other = next((n for n in cluster.nodes if n is not holder), holder)
    world.error_rates.begin("ec2_slow", 1.0)
    world.operator_failover(cluster, other, force=False)
    context.call_later(
        OVERTAKING_SECONDS, lambda: world.operator_failover(cluster, holder, force=False)
    )
    world.loop.at(CALL_SECONDS, lambda: world.error_rates.end("ec2_slow", 1.0))
    return None
