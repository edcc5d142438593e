"""Predict what would happen to a floating IP if its active node failed, for the `doctor` action.

The prediction runs the real decision rules on simulated reports. `queries` defines the terms.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

from eip_contract.report import ResourceState

from eip_arbiter.arbitration import history
from eip_arbiter.decision import decide
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import ClusterState, Decision, Grant, Node
from eip_arbiter.health.problems import AddressHealth
from eip_arbiter.health.readiness import cannot_run_reason, list_standby_nodes, unreachable_reason
from eip_arbiter.health.waits import describe_stuck_fencing


def predict_failover(health: AddressHealth, failed_node: Node) -> dict[str, Any]:
    """Predict what would happen to an IP if its active node, `failed_node`, failed now.

    Returns:
        A dictionary with `resource`, `address`, `message` and these fields:

        - `from`: The name of the active node.
        - `to`: The name of the node that would get the IP, or None if the IP would not move.
        - `rule`: The ID of the deciding rule.
        - `pacemaker`: Where each standby node expects Pacemaker to start the resource.
        - `reasons`: Everything that would prevent a failover, or rule out a particular node.
    """
    context, readiness, address = health.context, health.readiness, health.context.address
    label = history.describe_address(address)
    premise = f"If {failed_node.name} fails now"
    decision = _simulate_failure(failed_node, context, set(readiness.next_nodes.values()))
    target_id = decision.holder if isinstance(decision, Grant) else None
    # `node_reasons` says why each unready standby node cannot take over. Only some of those nodes
    # block the failover. The message shows only the first reason, so sort the blocking nodes first
    # (False sorts before True).
    node_reasons = readiness.node_reasons
    unready_ids = sorted(node_reasons, key=lambda node_id: node_id not in readiness.blocking_nodes)
    reasons = list(filter(None, [readiness.reason, health.outage.reason if health.outage else ""]))
    reasons += [f"{context.node_name(node_id)} {node_reasons[node_id]}" for node_id in unready_ids]
    if stuck := describe_stuck_fencing(context):
        target_id, reasons = None, [stuck, *reasons]
    # The message starts with the result, which matters most. If the IP would move, the result names
    # the target. Otherwise, it gives the first reason. If there are no reasons, it is the rule's
    # own message, which might say that an earlier move must finish first.
    result = f"no node would serve {label}: {reasons[0]}" if reasons else decision.message
    if target_id:
        result = f"{label} moves to {context.node_name(target_id)}"
        if target_id in node_reasons:
            result += f", but {context.node_name(target_id)} {node_reasons[target_id]}"
    return {
        "resource": address.resource,
        "address": address.ip,
        "from": failed_node.name,
        "to": context.node_name(target_id) if target_id else None,
        "rule": decision.rule,
        "pacemaker": dict(readiness.next_nodes),
        "reasons": reasons,
        "message": f"{premise}, {result}; {_describe_predictions(context, readiness.next_nodes)}.",
    }


def _describe_predictions(context: RuleContext, predictions: Mapping[str, str]) -> str:
    """Return a sentence that says where Pacemaker would start the resource after a failure.

    Args:
        context: The floating IP whose resource would be started.
        predictions: Each key is the name of a node that made a prediction. The value is the name of
            the node that would start the resource, or "" if no node would start it.
    """
    resource, targets = context.address.resource, set(predictions.values())
    if not targets:
        assumption = "assuming any eligible node"
        return f"no node has reported where Pacemaker starts {resource}; {assumption}"
    if len(targets) > 1:
        views = (
            f"{name} says {target or 'nowhere'}" for name, target in sorted(predictions.items())
        )
        return f"the nodes disagree on where Pacemaker starts {resource} ({', '.join(views)})"
    target = targets.pop()
    return f"Pacemaker starts {resource} {f'on {target}' if target else 'nowhere'}"


def _simulate_failure(
    failed_node: Node, context: RuleContext, next_nodes: Collection[str]
) -> Decision:
    """Return the decision that the rules would make if the active node stopped reporting now.

    The rules move the IP only after the active node has been silent for long enough, so they must
    be evaluated at a future time. The required silence depends on which node claims the IP. This
    function therefore simulates twice. The first pass looks ahead by the default challenge timeout
    to find the claiming node. The second pass looks ahead by the silence required for that node.

    Args:
        failed_node: The active node.
        context: The floating IP and the current state.
        next_nodes: The names of the nodes on which Pacemaker is expected to start the resource.
    """
    at_ms = context.now_ms + context.policy.challenge_timeout_ms
    state = _simulate_claims(failed_node, context, next_nodes, at_ms)
    first_pass = replace(context, state=state, now_ms=at_ms)
    if claimant := first_pass.best_claimant:
        # Shortly after a move, the silence begins only when the node's time to reconnect ends.
        silence_ms = first_pass.holder_silence_ms(claimant)
        at_ms += max(0, first_pass.allowed_silence_ms(claimant) - silence_ms)
    state = _simulate_claims(failed_node, context, next_nodes, at_ms)
    return decide(state, context.address.resource, context.policy, at_ms)


def _simulate_claims(
    failed_node: Node, context: RuleContext, next_nodes: Collection[str], at_ms: int
) -> ClusterState:
    """Return the state as it would be at the future time `at_ms` if `failed_node` failed now.

    `next_nodes` names the nodes on which Pacemaker is expected to start the resource. Each of them
    that is a reachable standby node gets a simulated report. In that report, the node has lost
    contact with `failed_node` and claims the IP. If `next_nodes` is empty, Pacemaker's choice is
    unknown, so every standby node that could take over gets such a report.
    """
    nodes, resource = dict(context.state.nodes), context.address.resource
    for node in list_standby_nodes(context):
        report = node.report
        obstacle = context.cannot_take_over_reason(node) or cannot_run_reason(context, node)
        would_start = (node.name in next_nodes) if next_nodes else (not obstacle)
        if report is None or not would_start or unreachable_reason(context, node):
            continue
        claim = replace(
            report,
            received_at_ms=at_ms,
            delay_ms=0,
            next_report_within_ms=context.policy.fast_report_ms,
            members=tuple(name for name in report.members if name != failed_node.name),
            # The value is how long `failed_node` will have been unreachable.
            suspects={failed_node.name: at_ms - context.now_ms},
            # A resource that is starting (for 0 ms so far) and awaiting its IP makes this a claim.
            resources={**report.resources, resource: ResourceState("starting", 0)},
            pending_claims=(resource,),
        )
        nodes[node.instance_id] = replace(node, report=claim, challenge_since_ms=context.now_ms)
    return replace(context.state, nodes=nodes)
