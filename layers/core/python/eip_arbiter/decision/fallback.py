"""Adopt the moves that nodes have made with their fallback, and never undo or repeat such a move.

The *fallback* lets a node move a floating IP to itself while the arbiter is down. The node then
includes the move in its reports until the arbiter has *recorded* it in `Address.fallback_moves`.

A report proves nothing by itself, so rule R082 also needs the IP's location in EC2. The caller
looks that up if `list_moves_to_check` returns a move, before it evaluates the other rules.

After an outage, the nodes' first reports arrive in any order. `defer_until_reported` holds back the
decisions that could conflict with a move whose report has not arrived yet.
"""

from __future__ import annotations

from dataclasses import replace

from eip_arbiter.decision import liveness
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.liveness import FIRST_REPORT_WAIT_MS, MAX_REPORT_GAP_MS
from eip_arbiter.decision.models import (
    DRIFT_RULE,
    FALLBACK_RULE,
    Decision,
    FallbackMove,
    Grant,
    HistoryFacts,
    Keep,
    Node,
    Resume,
    Update,
)
from eip_arbiter.text import format_time


def list_moves_to_check(context: RuleContext) -> list[FallbackMove]:
    """Return the unrecorded moves that a lookup in EC2 can decide now, oldest first.

    No lookup is reliable while the arbiter's own call might still take effect. Shortly after the
    IP has moved to the holder, EC2 might also still show it on its previous node, which could then
    get the IP back with a false report.
    """
    if context.is_moving_before_deadline:
        return []
    address = context.address
    is_lagging = not context.is_moving and _is_recent(context, address.changed_at_ms)
    moves = _list_unrecorded_moves(context)
    return [move for move in moves if move.instance_id == address.holder or not is_lagging]


def r082_fallback(
    context: RuleContext, move: FallbackMove, interface_id: str | None, association_id: str = ""
) -> Grant | Update | None:
    """Grant the IP to a member that has moved it to itself, if EC2 shows the IP on that member.

    The grant applies even if the node no longer claims the IP, because the other rules must start
    from the IP's true location. The write does not require the reports to be unchanged. The move
    has already happened, and a claiming node would send a new report before each lookup ends.

    Args:
        context: The IP and its cluster, as they were read before the lookup.
        move: An element of `list_moves_to_check`.
        interface_id: The IP's location in EC2. It is "" for none, and None if the lookup failed.
        association_id: The IP's association in EC2.

    Returns:
        A `Grant` that needs no EC2 call, an `Update` that only records the move, or None if a later
        lookup might still confirm the move.
    """
    address, node = context.address, context.state.nodes[move.instance_id]
    # The node supplies the time, so it might be in the future or too large for a date.
    moved_at_ms = min(move.at_ms, context.now_ms)
    facts = HistoryFacts(node=node.name, fallback_moved_at_ms=moved_at_ms)
    action = f"moved the IP itself at {format_time(moved_at_ms)}, using its fallback"
    if interface_id == node.interface_id:
        reason = f"{node.name} {action}"
        previous_node = context.node_name(address.holder) if address.holder else ""
        return Grant(
            FALLBACK_RULE,
            f"{node.name} gets {address.ip} ({address.resource}): {reason}",
            (),
            node.instance_id,
            facts=replace(facts, previous_node=previous_node, reason=reason),
            fallback_move=replace(move, interface_id=interface_id, association_id=association_id),
        )
    # After a long outage, every move is old, and one failed lookup must not prevent its adoption.
    has_just_returned = interface_id is None and _is_recent(context, context.state.resumed_at_ms)
    if _is_recent(context, move.at_ms) or has_just_returned:
        return None
    result = "could not be queried" if interface_id is None else "does not show it there"
    message = f"{address.ip} ({address.resource}): {node.name} reports that it {action}"
    return Update(
        FALLBACK_RULE,
        f"{message}, but EC2 {result}",
        (),
        address.split_brain_claimant,
        address.request,
        facts=facts,
        fallback_move=move,
    )


def defer_until_reported(context: RuleContext, decision: Decision) -> Decision:
    """Return `decision`, or `Keep` if it might undo or repeat a move that is not recorded yet.

    A drift repair waits for all other nodes. Any other move waits only for its target, so that a
    dead node never delays a failover.
    """
    if not isinstance(decision, Grant | Resume):
        return decision
    if decision.rule == DRIFT_RULE:
        node = find_possible_mover(context)
    else:
        target_id = decision.holder if isinstance(decision, Grant) else context.address.holder
        node = context.state.nodes.get(target_id or "")
        since_ms = liveness.receiving_since_ms(context.state, context.now_ms)
        node = node if node and _is_report_awaited(context, node, since_ms) else None
    if node is None:
        return decision
    address = f"{context.address.ip} ({context.address.resource})"
    return Keep(decision.rule, f"{address} stays for now: {node.name} may have moved it itself")


def find_possible_mover(context: RuleContext) -> Node | None:
    """Return a node whose fallback might be the reason why the holder has lost the IP, or None."""
    if moves := _list_unrecorded_moves(context):
        return context.state.nodes[moves[0].instance_id]
    # A partition can begin during an outage of the arbiter that is too short to detect. So assume
    # that an outage lasted until the holder's first report of the partition arrived.
    partitioned_at_ms = context.holder.challenge_since_ms if context.holder else None
    receiving_since_ms = liveness.receiving_since_ms(context.state, context.now_ms)
    since_ms = max(receiving_since_ms, partitioned_at_ms or 0)
    others = (node for node in context.state.nodes.values() if node is not context.holder)
    return next((node for node in others if _is_report_awaited(context, node, since_ms)), None)


def is_location_outdated(context: RuleContext) -> bool:
    """Return True if an overlay IP has not been checked since an outage in which it could move.

    A node can die before it has reported its move. Instance metadata then shows the holder that it
    lacks an Elastic IP, but it does not show routes.
    """
    address, nodes = context.address, context.state.nodes.values()
    return (
        address.is_overlay_ip
        and not context.is_moving
        and address.changed_at_ms < context.state.resumed_at_ms
        and any(node.report and node.report.has_fallback for node in nodes)
    )


def _is_report_awaited(context: RuleContext, node: Node, since_ms: int) -> bool:
    """Return True if a member with a fallback has not reported since an outage, but still might.

    `since_ms` is when the outage ended. A report from EventBridge's backlog does not count.
    """
    report = node.report
    return (
        report is not None
        and report.has_fallback
        and context.state.is_confirmed_member(node.instance_id)
        and report.sent_at_ms < since_ms - MAX_REPORT_GAP_MS
        and context.now_ms < since_ms + FIRST_REPORT_WAIT_MS
    )


def _list_unrecorded_moves(context: RuleContext) -> list[FallbackMove]:
    """Return the moves of the IP that confirmed members report and that are not recorded yet."""
    state, address, moves = context.state, context.address, []
    for instance_id, node in state.nodes.items():
        reported = node.report.resources.get(address.resource) if node.report else None
        at_ms = reported.fallback_moved_at_ms if reported else 0
        is_new = at_ms not in (0, address.fallback_moves.get(instance_id))
        if is_new and state.is_confirmed_member(instance_id):
            moves.append(FallbackMove(instance_id, at_ms))
    return sorted(moves, key=lambda move: move.at_ms)


def _is_recent(context: RuleContext, at_ms: int) -> bool:
    """Return True if EC2 might not show a change of this time yet. A future time is not recent."""
    return 0 <= context.now_ms - at_ms < context.policy.drift_grace_ms
