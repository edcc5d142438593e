"""The rule table that decides which node gets a floating IP.

Pacemaker decides where a service runs. The arbiter decides only whether the IP follows, because two
partitions of a cluster may each start the service, and an IP can be on only one node.

Terms:

- A *claim* is a node's report that Pacemaker is starting or running the followed resource there. A
  claim counts only while it is *fresh*, which means that the node's next report is not long
  overdue. No rule moves an IP without a claim or a witness, and no rule leaves an IP without a
  node.
- A *witness* is a confirmed member whose Pacemaker shows that another member starts or runs the
  service. Its report stands in for the claim of a node whose agent is dead or slow (R062).
- A *grant* makes one node the *holder* of an IP and increments the IP's *term*. The grant is stored
  before EC2 is called, and only if the reports that it is based on are still the newest. The IP is
  then *moving* until EC2 confirms the move. An invocation that stalls or crashes cannot confirm a
  move of an old term, and a later report resumes the move.
- A *claimant* is a node other than the holder that claims the IP. The *active node* is the holder.
- A *resource group* is the set of IPs whose followed resources belong to one service.
- A *challenge* begins when another node claims the IP or loses contact with the holder.
- A *failover request* is an operator's preference for one node, the *target*. The target's agent
  asks Pacemaker to start the service, and the resulting claim wins.
- An *unverified instance* has the cluster's tag but was never seen in the Corosync membership. Its
  reports do not affect decisions. See the `membership` module.

A challenge has one of three results:

- The holder has released the IP according to its own report (R061), or EC2 reports that its
  instance is shutting down (R060). The claim wins.
- The holder also claims the IP. This is a split-brain, and the holder wins (R072), unless the other
  node has fenced the holder (R063), alone runs the whole service (R064), alone has quorum (R071),
  has the rest of the resource group (R073), already has the IP (R081), or is the target of a
  failover request (R020).
- The holder is silent for 3 s. The claim wins (R070). A holder that cannot read its Pacemaker state
  counts as silent and has not released the IP. Silence counts only while the arbiter receives the
  challenger's reports, so an outage of the arbiter causes no failover.

Nodes report at three rates, because reports are the main cost. Without a challenge, silence has no
effect, so one report every 10 s is enough. Both sides notice a partition, so a node that loses a
peer reports every second without being asked, which makes 3 s of silence meaningful. A holder that
cannot know about the challenge has until its own report deadline instead. The arbiter has no timer
and runs only when a report arrives, so a node that needs the IP reports four times a second.

Rule R082 precedes this table. It needs a lookup in EC2, and is in the `fallback` module.

The rules are evaluated in order, and the first rule that applies decides. A rule takes a
`RuleContext` and returns a decision, or None if the rule does not apply. The context computes the
facts; the rule tests them and writes the message for the operator. Rule IDs are stable and are
never reused. The first line of each rule's docstring is published in docs/internals/rules.md.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from eip_arbiter.decision import fallback, liveness
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.liveness import ASSOCIATION_DELAY_MS
from eip_arbiter.decision.models import (
    Decision,
    FailoverRequest,
    Grant,
    HistoryFacts,
    Keep,
    Node,
    Phase,
    RequestOutcome,
    Resume,
    Update,
    get_report_versions,
)
from eip_arbiter.text import quote_untrusted

Rule = Callable[[RuleContext], Decision | None]

REQUEST_READ_TIMEOUT_MS = 20_000
"""How long a target has to acknowledge a failover request. This allows for several attempts,
because an agent reads the state every 5 s and reports a request as soon as it has read it."""


def r020_failover_request(context: RuleContext) -> Decision | None:
    """End a failover request that is over, or grant the IP to its target once the service is there.

    One request covers a whole resource group, but it is stored on only one IP of the group. The
    rules run once per IP, and only the run for the IP that stores the request ends the request.
    """
    request = context.request_address.request
    if request is None:
        return None
    read_set = get_report_versions(context.state, [request.target])
    if ended := find_request_end(context, request):
        failback, reason = _build_failback_request(context, request), ended.reason
        if failback:
            name = context.node_name(failback.target)
            reason += f"; failover request {failback.id} moves the service back to {name}"
        facts = HistoryFacts(
            node=context.node_name(request.target),
            request_id=failback.id if failback else "",
            ended_request_id=request.id,
            request_outcome=ended.outcome,
            reason=reason,
        )
        message = f"failover request {request.id} ended: {reason}"
        claimant_id = context.address.split_brain_claimant
        update = Update("R020", message, read_set, claimant_id, failback, facts=facts)
        return update if context.address.request is request else None
    target, testimony = find_claiming_target(context, request), context.witnessed_claim
    if target is None and testimony and testimony.node.instance_id == request.target:
        target, read_set = testimony.node, context.full_read_set
    # Do not grant the IP until the target runs the service. Also wait for a move in progress to
    # end, because two concurrent EC2 calls could complete in either order.
    if target is None or context.is_moving_before_deadline:
        return None
    if context.has_fenced(context.holder, target):  # R063 would immediately move the IP back.
        return None
    reason = f"an operator requested it (request {request.id})"
    grant = _build_grant(context, "R020", target, reason)
    return replace(grant, read_set=read_set, facts=replace(grant.facts, request_id=request.id))


def r030_moving(context: RuleContext) -> Decision | None:
    """Wait while a move is in progress and its deadline has not passed."""
    if not context.is_moving_before_deadline:
        return None
    remaining_s = (context.address.deadline_ms - context.now_ms) / 1000
    message = (
        f"{_describe_address(context)} is being moved; this attempt has {remaining_s:.1f} s left"
    )
    return Keep("R030", message)


def r031_resume(context: RuleContext) -> Decision | None:
    """Resume an overdue move, unless its target is silent or another node may be serving.

    The rule does not apply if another node should get the IP by now. If another resource agent has
    taken over the IP, the move ends without an EC2 call.

    A move also waits while its target no longer reports and has no witness. The target might have
    died during an outage of the arbiter, and another node might be serving by now.

    When a move begins to wait because its target has stopped, the rule returns an `Update` that
    records the wait. While a wait continues, the rule returns `Keep`.
    """
    if not _should_finish_move(context):
        return None
    address, target_name = context.address, _holder_name(context)
    move = f"the move of {_describe_address(context)} to {target_name}"
    # A newer report from one of these nodes could change whether the move has to wait. So the
    # decision is committed only if their reports are still the newest.
    nodes = [context.holder, *(context.possible_locations if context.is_target_stopped else ())]
    read_set = get_report_versions(context.state, [node.instance_id for node in nodes if node])
    if context.holder_testimony and context.holder and not context.is_claiming(context.holder):
        read_set = context.full_read_set
    blocking_node = context.move_blocked_by
    if blocking_node is None and context.is_target_silent:
        message = f"{move} is waiting: {target_name} has stopped reporting"
        return Keep("R031", message, is_routine=not context.claimants)
    if blocking_node is None:
        if context.holder and not context.may_move_to(context.holder):
            message, holder = f"{move} is left to another resource agent", context.holder
            return Resume("R031", message, read_set, assumed_interface_id=holder.interface_id)
        message = f"{move} did not finish and is being resumed"
        return Resume("R031", message, read_set, context.is_target_stopped)
    reason = f"{target_name} does not run the service, and {blocking_node.name} may be running it"
    message = f"{move} is waiting: {reason}"
    # `target_stopped` is already set if an earlier decision recorded that the target has stopped.
    if address.target_stopped:
        return Keep("R031", message, is_routine=not context.claimants)
    claimant_id = address.split_brain_claimant
    return Update("R031", message, read_set, claimant_id, address.request, starts_waiting=True)


def _should_finish_move(context: RuleContext) -> bool:
    """Return True if an overdue move should still be completed.

    The move is abandoned if the automatic rules would now grant the IP to a different node.
    Otherwise a move that keeps failing would tie the IP to its target forever.
    """
    address = context.address
    if not context.is_moving:
        return False
    automatic_decision = evaluate_rules(AUTOMATIC_RULES, context)
    return not isinstance(automatic_decision, Grant) or automatic_decision.holder == address.holder


def r050_no_holder(context: RuleContext) -> Decision | None:
    """Grant an IP that has no active node to a node that claims it."""
    if context.address.holder is not None or context.best_claimant is None:
        return None
    return _build_grant(context, "R050", context.best_claimant, "it had no active node")


def r060_instance_stopping(context: RuleContext) -> Decision | None:
    """Fail over to a claiming node if EC2 reports that the active node is shutting down or off."""
    instance_state = liveness.shutdown_state(context.holder)
    if instance_state is None or context.best_claimant is None:
        return None
    reason = f"EC2 reports that {_holder_name(context)} is {instance_state}"
    return _build_grant(context, "R060", context.best_claimant, reason)


def r061_holder_released(context: RuleContext) -> Decision | None:
    """Fail over to a claiming node if the active node reports that it is not serving.

    That is the case if the resource is stopped or failed there, or if Corosync is not running.
    """
    reason = context.holder_release_reason
    if reason is None or context.best_claimant is None:
        return None
    return _build_grant(context, "R061", context.best_claimant, f"{_holder_name(context)} {reason}")


def r062_witness(context: RuleContext) -> Decision | None:
    """Fail over to a node that a witness sees run the service, if the active node has given it up.

    The active node must have released the IP, be shutting down, or be silent. The new node need not
    report, so its dead agent does not block a planned move. The witness gains no power, because
    under the same conditions it could take the IP for itself.
    """
    testimony = context.witnessed_claim
    if testimony is None:
        return None
    reason = f"{testimony.witness.name} reports that the service has moved to {testimony.node.name}"
    grant = _build_grant(context, "R062", testimony.node, reason)
    return replace(grant, read_set=context.full_read_set)


def r063_fenced(context: RuleContext) -> Decision | None:
    """Fail over to a claiming node whose Pacemaker has fenced the active node.

    A node that is fenced from the network or from its storage stays powered on, and it can keep
    claiming the IP.
    """
    claimant = context.best_claimant
    if claimant is None or not context.has_fenced(claimant, context.holder):
        return None
    return _build_grant(context, "R063", claimant, f"Pacemaker has fenced {_holder_name(context)}")


def r064_service_down(context: RuleContext) -> Decision | None:
    """Fail over to a claiming node that runs the whole service if the active node does not.

    The followed resource can stay started while the rest of its service is down. The claimant must
    be better off than the holder, or the IP would move back and forth between two broken nodes.
    """
    if not context.has_holder_responded or not context.is_holder_service_down:
        return None
    # A node that the holder has fenced, or is fencing, would lose the IP again by R063.
    fenced = context.holder.report.fencing if context.holder and context.holder.report else {}
    claimants = (node for node in context.trusted_claimants if node.name not in fenced)
    claimant = next(filter(context.is_running_whole_service, claimants), None)
    if claimant is None:
        return None
    return _build_grant(
        context, "R064", claimant, f"the service is down on {_holder_name(context)}"
    )


def r070_silent(context: RuleContext) -> Decision | None:
    """Fail over to a claiming node if the active node did not report in time."""
    if context.address.holder is None or context.best_claimant is None:
        return None
    if not context.is_holder_silent(context.best_claimant):
        return None
    silent_s = context.holder_silence_ms(context.best_claimant) / 1000
    reason = f"{_holder_name(context)} stopped reporting ({silent_s:.1f} s)"
    report = context.holder.report if context.holder else None
    if report and report.pacemaker_state == "unknown":  # For example, Corosync has crashed.
        reason = f"Corosync or Pacemaker stopped responding on {report.node_name}"
    return _build_grant(context, "R070", context.best_claimant, reason)


def r071_quorate_side(context: RuleContext) -> Decision | None:
    """Fail over to a claiming node that has quorum if the active node reports that it has none."""
    if context.best_claimant is None or not context.has_holder_responded:
        return None
    if not context.has_sole_quorum(context.best_claimant):
        return None
    # With `no-quorum-policy=ignore`, the holder keeps serving while the claimant is still starting.
    is_holder_serving = context.holder and context.is_running_whole_service(context.holder)
    if is_holder_serving and not context.is_running_whole_service(context.best_claimant):
        return None
    reason = f"only its partition has quorum, and {_holder_name(context)} is in another partition"
    return _build_grant(context, "R071", context.best_claimant, reason)


def r073_group(context: RuleContext) -> Decision | None:
    """Grant the IP to a claiming node that received the latest grant of the same service.

    Otherwise the group's IPs would be split between two nodes, and neither node could serve.
    """
    if context.group_claimant is None:
        return None
    reason = f"the other floating IPs of the service have moved away from {_holder_name(context)}"
    return _build_grant(context, "R073", context.group_claimant, reason)


def r081_adopt(context: RuleContext) -> Decision | None:
    """Grant the IP to a claiming node if instance metadata shows it there, not on the active node.

    The IP has moved without the arbiter, for example by an operator's command during an outage.
    Clients already reach a running service, so moving the IP back would only interrupt them.
    """
    if context.is_moving:  # The old node's metadata shows the IP until the move has finished.
        return None
    holder, claimant = context.holder, context.claimant_with_ip
    if holder is None or claimant is None or context.is_in_metadata(holder) is not False:
        return None
    return _build_grant(context, "R081", claimant, f"it had been moved away from {holder.name}")


def find_adoption(context: RuleContext, location_id: str) -> Grant | None:
    """Return the grant of rule R081 if EC2 shows the IP on a claiming node, or else None.

    Instance metadata does not show an overlay IP, so the reconciler supplies its location.
    """
    for node in context.trusted_claimants:
        if node.interface_id == location_id:
            reason = f"it had been moved away from {_holder_name(context)}"
            return replace(_build_grant(context, "R081", node, reason), is_in_place=True)
    return None


def r080_drift(context: RuleContext) -> Decision | None:
    """Move the IP back to the active node if that node's instance metadata no longer shows it.

    This repairs drift, which is a change made outside the arbiter, such as a manual reassociation.
    The holder must still claim the IP. If another node claims the IP too, the repair waits until
    the holder has responded to that challenge with a new claim.

    When the arbiter takes over from another resource agent, the rule also verifies that agent's
    last move. It also verifies an overlay IP after an outage of the arbiter. EC2 is changed only if
    it does not have the IP on the holder.
    """
    holder = context.holder
    if holder is None or holder.report is None or not context.is_claiming(holder):
        return None
    # Do not undo a move by another resource agent, such as awseip.
    is_own_ip = context.may_move_to(holder)
    if not is_own_ip or (context.claimants and not context.has_holder_responded):
        return None
    if context.address.is_location_assumed or fallback.is_location_outdated(context):
        message = f"checking that the IP is still on {holder.name}"
        return Resume("R080", message, context.read_set)
    if context.is_moving or context.is_in_metadata(holder) is not False:
        return None
    return _build_grant(context, "R080", holder, f"it had been moved away from {holder.name}")


def r072_split_brain(context: RuleContext) -> Decision | None:
    """Keep the IP on the active node if that node and another node both claim it."""
    claimant, holder_name = context.best_claimant, _holder_name(context)
    if not (claimant and context.has_holder_responded and context.is_in_split_brain(claimant)):
        return None
    message = (
        f"{holder_name} keeps {_describe_address(context)}: it is still reporting, although "
        f"{claimant.name} runs the service too (split-brain)"
    )
    return Keep("R072", message)


def r999_keep(context: RuleContext) -> Decision:
    """Keep the IP on its node, because no other rule applies.

    Either no eligible node claims the IP, or the holder still has time to respond to a claim.
    """
    claimant, holder_name = context.best_claimant, _holder_name(context)
    summary = f"{holder_name} keeps {_describe_address(context)}"
    if claimant is None:
        reason = "no other node claims it"
        if context.claimants:
            reason = f"the node that claims it {context.ineligible_reason(context.claimants[0])}"
        return Keep("R999", f"{summary}: {reason}", is_routine=not context.claimants)
    remaining_s = (
        context.allowed_silence_ms(claimant) - context.holder_silence_ms(claimant)
    ) / 1000
    reason = f"{claimant.name} claims it, and {holder_name} has {remaining_s:.1f} s left to report"
    return Keep("R999", f"{summary} for now: {reason}")


# The rules that choose a node from the reports alone, in order of evaluation.
AUTOMATIC_RULES: tuple[Rule, ...] = (
    r050_no_holder,
    r060_instance_stopping,
    r061_holder_released,
    r062_witness,
    r063_fenced,
    r064_service_down,
    r070_silent,
    r071_quorate_side,
    r073_group,
    r081_adopt,
    r080_drift,
    r072_split_brain,
    r999_keep,
)
# All rules, in order of evaluation. Operators and unfinished moves take precedence.
RULES: tuple[Rule, ...] = (
    r020_failover_request,
    r030_moving,
    r031_resume,
    *AUTOMATIC_RULES,
)


def evaluate_rules(rules: tuple[Rule, ...], context: RuleContext) -> Decision:
    """Return the decision of the first rule that applies. The last rule must always apply."""
    for rule in rules:
        decision = rule(context)
        if decision is not None:
            return decision
    raise AssertionError("the last rule always applies")


def _build_grant(context: RuleContext, rule: str, node: Node, reason: str) -> Grant:
    """Build the decision that grants the IP to `node` under the next term.

    `rule` is the ID of the deciding rule, and `reason` is the explanation for the operator.
    """
    public_ips = node.report.public_ips if node.report else None
    # The node may already have the IP, for example if an operator moved the IP by hand while the
    # arbiter was unavailable.
    if context.address.holder != node.instance_id and context.address.ip in (public_ips or ()):
        reason += "; its instance metadata already shows the IP"
    assumed_id = "" if context.may_move_to(node) else node.interface_id
    reason += "; another resource agent moves the IP" if assumed_id else ""
    facts = HistoryFacts(
        node=node.name,
        previous_node=_holder_name(context) if context.address.holder else "",
        reason=reason,
    )
    message = f"{node.name} gets {_describe_address(context)}: {reason}"
    grant = Grant(rule, message, context.read_set, node.instance_id, facts=facts)
    return replace(
        grant, assumed_interface_id=assumed_id, is_in_place=bool(context.is_in_metadata(node))
    )


def _describe_address(context: RuleContext) -> str:
    """Return the IP and its resource for a message, such as "203.0.113.10 (eip)"."""
    return f"{context.address.ip} ({context.address.resource})"


def _holder_name(context: RuleContext) -> str:
    """Return the name of the node that holds the IP, for a message."""
    return context.node_name(context.address.holder)


# Failover requests.
#
# A request moves nothing by itself. If it fails, the other rules let the IP follow the service.


@dataclass(frozen=True, slots=True)
class RequestEnd:
    """The end of a failover request.

    Attributes:
        outcome: How the request ended.
        reason: The explanation for the operator.
    """

    outcome: RequestOutcome
    reason: str


def target_refusal_reason(context: RuleContext, target: Node, *, force: bool) -> str | None:
    """Return why a node cannot be the target of a failover request, or None if it can.

    The reason is a phrase that follows the node's name.

    With `force`, fewer checks apply, and the target may be unhealthy or in standby mode. The target
    must still be reporting, and it must not lack quorum while another node has quorum.
    """
    if context.is_in_minority(target):
        for peer in context.state.verified_nodes.values():
            if (
                peer is not target
                and context.is_fresh(peer)
                and peer.report
                and peer.report.quorate
            ):
                return f"does not have quorum, but {peer.name} does"
    if force:
        return context.unavailable_reason(target, ("online", "standby"), allow_unhealthy=True)
    return context.unavailable_reason(target) or context.unsuitable_reason(target)


def find_claiming_target(context: RuleContext, request: FailoverRequest) -> Node | None:
    """Return the target of a failover request if the target is ready to be granted the IP.

    The target must have claimed the IP after both the request and the IP's last change. Its network
    interface must be able to take the IP.

    Return None if the target is not ready or is already the holder.
    """
    node = context.state.nodes.get(request.target)
    if node is None or node.report is None or node is context.holder:
        return None
    if node.interface_problem(context.address.floating_ip):
        return None
    is_new_claim = node.report.sent_at_ms > max(request.issued_at_ms, context.address.changed_at_ms)
    return node if is_new_claim and context.is_claiming(node) else None


def is_group_served_by(context: RuleContext, target: Node) -> bool:
    """Return True if the whole resource group runs on `target` and EC2 has moved its IPs there."""
    return all(
        ip_context.holder is target
        and ip_context.address.phase is Phase.SETTLED
        and ip_context.is_claiming(target)
        and ip_context.resource_state(target) == "started"
        for ip_context in map(context.for_address, context.group)
    )


def find_request_end(context: RuleContext, request: FailoverRequest) -> RequestEnd | None:
    """Return how and why a failover request has ended, or None while it is pending."""
    target = context.state.nodes.get(request.target)
    if target is None:
        return RequestEnd(RequestOutcome.FAILED, f"{request.target} is no longer registered")
    elapsed_s = (context.now_ms - request.issued_at_ms) / 1000
    # The arbiter sees only the resources that have a floating IP. Only the target's agent knows
    # whether the rest of the service runs there, and whether an earlier move is taking it away.
    progress = target.report.request if target.report else None
    is_done = progress is not None and (progress.id, progress.state) == (request.id, "done")
    # Require a report from after the IP's last change. An older report might describe a service
    # that has been stopped since.
    is_new_report = target.report and target.report.sent_at_ms > context.address.changed_at_ms
    if is_done and is_new_report and is_group_served_by(context, target):
        summary = f"served by {target.name} after {elapsed_s:.1f} s"
        return RequestEnd(RequestOutcome.COMPLETED, summary)
    if context.now_ms >= request.until_ms:
        summary = f"{target.name} is still not serving after {elapsed_s:.0f} s"
        return RequestEnd(RequestOutcome.TIMED_OUT, summary)
    reason = _find_failure_reason(context, request, target)
    return RequestEnd(RequestOutcome.FAILED, f"{target.name} {reason}") if reason else None


def _build_failback_request(
    context: RuleContext, request: FailoverRequest
) -> FailoverRequest | None:
    """Return a request that brings the service back to its IP after EC2 has denied a move.

    Pacemaker does not know that the IP stayed behind, so it would leave the service on the target.
    Return None if EC2 denied nothing, or if the node that has the IP cannot take over. A failback
    gets no failback of its own, because the service could then move back and forth forever.
    """
    denied = [ip for ip in context.group if ip.is_denied and ip.holder == request.target]
    if request.is_failback or not denied:
        return None
    for node in context.state.verified_nodes.values():
        has_ip = node.interface_id == denied[0].interface_id and node.instance_id != request.target
        if has_ip and not target_refusal_reason(context, node, force=False):
            return FailoverRequest(
                id=f"{request.id[:58]}-back",  # An ID has at most 64 characters.
                target=node.instance_id,
                force=False,
                issued_at_ms=context.now_ms,
                until_ms=context.now_ms + request.until_ms - request.issued_at_ms,
                is_failback=True,
            )
    return None


def _find_failure_reason(
    context: RuleContext, request: FailoverRequest, target: Node
) -> str | None:
    """Return why a pending failover request cannot succeed, or None if it still can.

    The reason is a phrase that follows the target's name.
    """
    report = target.report
    progress = report.request if report else None
    granted = [
        address
        for address in context.group
        if address.holder == request.target and address.changed_at_ms >= request.issued_at_ms
    ]
    if any(address.is_denied for address in granted):
        return "was refused by EC2; `eip-arbiter doctor` shows the cause"
    if progress and progress.id == request.id and progress.state == "failed":
        return f"did not take over: its agent reports {quote_untrusted(progress.detail)}"
    # An IP has just moved to the target, which can interrupt the target's own connection to AWS.
    # Missing reports are expected for a while, so skip the remaining checks.
    if any(context.now_ms - address.changed_at_ms < ASSOCIATION_DELAY_MS for address in granted):
        return None
    # An agent reports progress as soon as it has read the request. So a report without progress
    # shows that the request was still unread when the report was sent. An agent that has just
    # restarted must read the request again; its incarnation is its start time in seconds.
    unread_for_ms = 0
    if report and not progress:
        unread_for_ms = report.sent_at_ms - max(request.issued_at_ms, report.incarnation * 1_000)
    if unread_for_ms >= REQUEST_READ_TIMEOUT_MS:
        return "has not read the request; `eip-agent doctor` on that node shows the cause"
    return target_refusal_reason(context, target, force=request.force)
