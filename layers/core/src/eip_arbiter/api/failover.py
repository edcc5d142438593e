"""The actions that move a floating IP: `failover`, `switchover`, `cancel` and `move-ip`.

`failover` and `switchover` are two names for one action. A request that cannot succeed is refused
before any service stops. An accepted request is saved in the state before anything acts on it.
The function then waits for the outcome, so that the caller does not have to poll.
"""

from __future__ import annotations

import contextlib
from dataclasses import dataclass, replace
from typing import Any

from eip_arbiter.api.requests import (
    ConflictError,
    Dependencies,
    Payload,
    RefusalCode,
    RefusedError,
    find_address,
    find_node,
    load_cluster,
    require_committed,
)
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.arbitration.history import describe_address, describe_placement
from eip_arbiter.decision import liveness, rules
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import (
    MANUAL_RULE,
    ClusterState,
    FailoverRequest,
    Grant,
    HistoryFacts,
    Node,
    Phase,
    RequestOutcome,
    fingerprint_prefix,
)
from eip_arbiter.health import readiness
from eip_arbiter.health.problems import describe_progress
from eip_arbiter.ports import Ec2Error, StoreError

ORDER_MS = 600_000
"""The longest that Pacemaker may be at work for an order: a large database stops for minutes."""

WAIT_SECONDS = 15
FORCED_DRY_RUN_MS = 5_000
"""A forced request starts no dry run later than this, so that a slow EC2 cannot use up its time."""

LOOK_SECONDS = 0.25
LINES = 40
"""Enough for the five orders that are remembered, with their moves."""


def request_failover(deps: Dependencies, fields: Payload) -> dict[str, Any]:
    """Has the target's Pacemaker take the service over, and says what became of it.

    Idempotent by request id: asked again, it only waits for the first one.
    """
    holder = fields.name("active_node", "the node that holds the address", "")
    order_id = fields.name("request_id", "this order", fields.invocation_id)
    wait_ms = 1000 * fields.whole("wait_seconds", 0, WAIT_SECONDS, WAIT_SECONDS)
    wish = _MoveRequest.read(deps.arbiter, fields)
    case = wish.case
    times = case.now_ms, case.now_ms + ORDER_MS
    wanted = FailoverRequest(
        order_id, wish.target.instance_id, wish.force, *times, case.address.holder or ""
    )
    if not _is_known(case, wanted):
        _refuse_order(wish, holder)
        _ask_ec2(deps.arbiter, wish)
        if wish.dry_run:
            lifts = f"lift the bans, failures and standby of {wish.target.name}, start the service"
            first = f"{lifts} there, and " if wish.force else ""
            return wish.answer_dry_run(f"Pacemaker would {first}move {wish.route}")
        try:
            after = _accept(deps.arbiter, fields.verb, wish, wanted)
        except StoreError as error:
            sentence = (
                f"order {order_id} may or may not have been accepted ({error}); ask again with "
                f"request_id {order_id}, which does it once at the most, or ask `status`"
            )
            deps.arbiter.telemetry.error(
                "Failover request outcome is unknown",
                cluster=case.state.cluster_id,
                request=order_id,
                error=str(error),
            )
            return {**wish.answer("unknown", sentence), "request": order_id}
        case = RuleContext(after, case.address, case.policy, case.now_ms)
    elif wish.dry_run:
        return wish.answer("would-not-move", f"order {order_id} was given before")
    outcome = _wait_for_outcome(deps, case, wanted, case.now_ms + wait_ms)
    return {**outcome, "request": order_id, "to": wish.target.name}


def cancel(deps: Dependencies, fields: Payload) -> dict[str, Any]:
    """Takes back the order that stands for an address."""
    meant, author = fields.name("request", "the order, by its request_id", ""), fields.author()
    case = _case(deps.arbiter, fields)
    standing, it = case.request_address.request, describe_address(case.address)
    if standing is None:
        raise RefusedError(f"no order stands for {it}; `history` says what became of the last one")
    if meant and meant != standing.id:
        raise RefusedError(f"the order that stands for {it} is {standing.id}, not {meant}")
    reason = "it is cancelled"
    said = f"order {standing.id} ends: {reason}"
    facts = HistoryFacts(
        ended_request_id=standing.id,
        request_outcome=RequestOutcome.CANCELED,
        by=fields.by,
        reason=reason + author,
    )
    written = deps.arbiter.write_request(case, None, "cancel", said + author, facts)
    deps.arbiter.reconcile_after_command(require_committed(written))
    follows = "if Pacemaker is already moving the service, the address follows it"
    follows += " after `resume`" if case.is_paused else ""
    return {"outcome": "canceled", "request": standing.id, "message": f"{said}; {follows}"}


def move_ip(deps: Dependencies, fields: Payload) -> dict[str, Any]:
    """Moves the address alone, for a service outside Pacemaker. The rules go on as ever."""
    wish = _MoveRequest.read(deps.arbiter, fields)
    snapshot, target = wish.case.state, wish.target
    for address in wish.case.group:
        _refuse_move(wish.case.for_address(address), wish)
    _ask_ec2(deps.arbiter, wish)
    if wish.dry_run:
        return wish.answer_dry_run(f"EC2 would move {wish.route}")
    resources = [address.resource for address in wish.case.group]
    for resource in resources:
        address, before = find_address(snapshot, resource), snapshot
        # Another function may have begun to move it while the one before it was moved.
        case = RuleContext(snapshot, address, deps.arbiter.policy, deps.arbiter.clock())
        _refuse_move(case, wish)
        facts = replace(replace(wish, case=case).facts, reason=f"by hand{wish.author}")
        sentence = f"{target.name} gets {describe_address(address)} under term {address.term + 1}"
        grant = Grant(
            MANUAL_RULE, f"{sentence}: {facts.reason}", (), target.instance_id, facts=facts
        )
        snapshot = deps.arbiter.commit(snapshot, address, grant)
        deps.arbiter.notifier.flush()
        if snapshot is before:
            raise ConflictError(
                f"the state changed before {describe_address(address)} was moved; ask again"
            )
    moved = [find_address(snapshot, resource) for resource in resources]
    is_done = all((a.holder, a.phase) == (target.instance_id, Phase.SETTLED) for a in moved)
    where = "; ".join(describe_placement(snapshot, address) for address in moved)
    return wish.answer("moved" if is_done else "accepted", where)


@dataclass(frozen=True)
class _MoveRequest:
    """What an order and a move by hand both say."""

    case: RuleContext
    target: Node
    force: bool
    dry_run: bool
    author: str
    by: str

    @classmethod
    def read(cls, arbiter: Arbiter, fields: Payload) -> _MoveRequest:
        name = fields.name("target", "the node that is to get the address")
        rest = fields.flag("force"), fields.flag("dry_run"), fields.author(), fields.by
        case = _case(arbiter, fields)
        return cls(case, find_node(case.state, name), *rest)

    @property
    def route(self) -> str:
        addresses = " and ".join(map(describe_address, self.case.group))
        source = self.case.node_name(self.case.address.holder)
        return f"{addresses} from {source} to {self.target.name}"

    @property
    def facts(self) -> HistoryFacts:
        holder = self.case.address.holder
        previous_node = self.case.node_name(holder) if holder else ""
        return HistoryFacts(node=self.target.name, previous_node=previous_node, by=self.by)

    def answer(self, outcome: str, sentence: str) -> dict[str, Any]:
        return {"outcome": outcome, "to": self.target.name, "message": sentence}

    def answer_dry_run(self, plan: str) -> dict[str, Any]:
        return {**self.answer("would-move", f"{plan}; nothing was done"), "plan": plan}


def _case(arbiter: Arbiter, fields: Payload) -> RuleContext:
    """Reads the last fields of a request, and the state of the address that they name."""
    resource = fields.name("resource", "Pacemaker's resource", "")
    snapshot = load_cluster(arbiter.store, fields)
    return RuleContext(snapshot, find_address(snapshot, resource), arbiter.policy, arbiter.clock())


def _is_known(case: RuleContext, wanted: FailoverRequest) -> bool:
    """Whether this very order was given before; refuses another one under its id."""
    marks = [mark for address in case.group for mark in address.ended_requests]
    marks += [address.request.fingerprint for address in case.group if address.request]
    is_id_used = any(mark.startswith(fingerprint_prefix(wanted.id)) for mark in marks)
    if is_id_used and wanted.fingerprint not in marks:
        raise RefusedError(
            f"request_id {wanted.id} was given to another order of "
            f"{describe_address(case.address)}: it only repeats the same target and force, "
            "so give this order an id of its own"
        )
    return wanted.fingerprint in marks


def _refuse_order(wish: _MoveRequest, holder: str) -> None:
    case, target = wish.case, wish.target
    held_by = case.node_name(case.address.holder)
    if holder not in ("", held_by, case.address.holder):
        raise RefusedError(f"{held_by} holds {describe_address(case.address)}, not {holder}")
    if rules.is_group_served_by(case, target) and case.request_address.request is None:
        raise RefusedError(f"{target.name} holds {case.address.ip} already")
    refusal = rules.target_refusal_reason(case, target, force=True)
    if why := refusal or readiness.unreachable_reason(case, target):
        way = "if the service runs there without Pacemaker, `move-ip` brings the address"
        raise RefusedError(f"{target.name} {why}, so it cannot take over; {way}")
    # The ban for a refused start is ours, and the order ends it.
    is_refused = any(target.instance_id in address.replies for address in case.group)
    for each in () if wish.force else map(case.for_address, case.group):
        stopped = None if is_refused else readiness.cannot_run_reason(each, target)
        if why := rules.target_refusal_reason(each, target, force=False) or stopped:
            hint = "`force` tries to overcome that"
            raise RefusedError(f"{target.name} {why}", RefusalCode.FORCE_REQUIRED, hint=hint)


def _refuse_move(case: RuleContext, wish: _MoveRequest) -> None:
    target, it = wish.target, describe_address(case.address)
    for node in case.state.verified_nodes.values():
        if node is not target and case.is_claiming(node):
            raise RefusedError(f"{node.name} runs the service and would take {it} back: `failover`")
    if case.address.request:
        raise RefusedError(f"order {case.address.request.id} stands for {it}: `cancel` it first")
    if case.is_moving_before_deadline:
        raise RefusedError(f"{it} is being moved; ask again in some seconds")
    if lacks := target.interface_problem(case.address.private_ip_index):
        raise RefusedError(f"{it} cannot come to {target.name}, which {lacks}")
    gone = liveness.shutdown_state(target)
    why = f"is {gone}, says EC2" if gone else case.unsuitable_reason(target)
    if why and not wish.force:
        hint = "`force` moves it all the same"
        raise RefusedError(f"{target.name} {why}", RefusalCode.FORCE_REQUIRED, hint=hint)


def _ask_ec2(arbiter: Arbiter, wish: _MoveRequest) -> None:
    """Check with a dry run that EC2 would move each address of the group to the target.

    Operators force a failover when AWS has problems, so `force` proceeds if a dry run gets no
    definite response. It does not override a refusal, because the service would stop for nothing.

    Raises:
        RefusedError: EC2 would refuse a move, or gave no definite response and `force` is not set.
    """
    target = wish.target
    for address in wish.case.group:
        index = address.private_ip_index
        lacks = target.interface_problem(index)
        code = f"it {lacks}" if lacks and index is None else None
        # Pacemaker may bring a missing private address along, which only a person can know.
        private_ip = target.private_ip(0 if lacks else index)
        is_out_of_time = wish.force and arbiter.clock() - wish.case.now_ms > FORCED_DRY_RUN_MS
        try:
            if not code and not is_out_of_time:
                code = arbiter.providers[address.kind].dry_run(
                    address.allocation_id,
                    target.interface_id,
                    private_ip,
                    target.instance_id_if_unambiguous,
                )
        except Ec2Error as error:
            if error.is_permanent:
                code = error.code
            elif not wish.force:
                raise RefusedError(
                    "EC2 gave no definite response to a dry run of moving "
                    f"{describe_address(address)} to {target.name}: {error.code}",
                    RefusalCode.DRY_RUN_INCONCLUSIVE,
                    hint="nothing was done. Try again, or use `force`",
                ) from error
        if code:
            said = f"EC2 would not move {describe_address(address)} to {target.name}: {code}"
            raise RefusedError(f"{said}; nothing was done, `doctor` says more")


def _accept(
    arbiter: Arbiter, action: str, wish: _MoveRequest, wanted: FailoverRequest
) -> ClusterState:
    """Write a failover request, which replaces any pending request, and apply the rules."""
    facts = replace(wish.facts, request_id=wanted.id)
    text = f"order {wanted.id} is accepted: {wish.route}{', forced' if wanted.force else ''}"
    if pending := wish.case.request_address.request:
        reason = f"{wanted.id} replaces it"
        text += f"; order {pending.id} ends: {reason}"
        facts = replace(
            facts,
            ended_request_id=pending.id,
            request_outcome=RequestOutcome.REPLACED,
            reason=reason + wish.author,
        )
    written = arbiter.write_request(wish.case, wanted, action, text + wish.author, facts)
    return arbiter.reconcile_after_command(require_committed(written))


def _wait_for_outcome(
    deps: Dependencies, case: RuleContext, order: FailoverRequest, until_ms: int
) -> dict[str, Any]:
    """`moved` or `ended` with the reason; at `until_ms`, `accepted` and what is going on.

    Rule R020 decides when and why a request ends. This function only reports that decision.
    """
    snapshot, resource = case.state, case.address.resource
    while _stands(snapshot, order) and deps.arbiter.clock() < until_ms:
        deps.sleep(LOOK_SECONDS)
        with contextlib.suppress(StoreError):
            latest = deps.arbiter.store.read(snapshot.cluster_id) or snapshot
            snapshot = _reconcile_if_silent(deps.arbiter, latest)
    address = snapshot.addresses.get(resource)
    where = describe_placement(snapshot, address) if address else f"{resource} has no address"
    if _stands(snapshot, order):
        now = replace(case, state=snapshot, address=address or case.address)
        sentence = f"{describe_progress(now, order)}; {where}"
        return {"outcome": "accepted", "progress": _progress(now, order), "message": sentence}
    entries = list(reversed(snapshot.outbox))
    with contextlib.suppress(StoreError):
        entries += deps.fleet.read_history(snapshot.cluster_id, LINES)
    # The entries are sorted newest first.
    end = next((entry.facts for entry in entries if entry.facts.ended_request_id == order.id), None)
    if end is None or end.request_outcome is None:
        return {"outcome": "unknown", "message": f"the order is over, see `history`; {where}"}
    outcome = "moved" if end.request_outcome is RequestOutcome.COMPLETED else "ended"
    return {"outcome": outcome, "message": f"{end.reason}; {where}"}


def _stands(snapshot: ClusterState, order: FailoverRequest) -> bool:
    return any(a.request and a.request.id == order.id for a in snapshot.addresses.values())


def _reconcile_if_silent(arbiter: Arbiter, snapshot: ClusterState) -> ClusterState:
    """While all nodes are silent, no report has the rules end the order."""
    now_ms = arbiter.clock()
    is_heard = any(liveness.is_fresh(node, now_ms) for node in snapshot.verified_nodes.values())
    return snapshot if is_heard else arbiter.reconcile_after_command(snapshot)


def _progress(case: RuleContext, order: FailoverRequest) -> dict[str, Any]:
    """Return the state of a pending request as fields, so that a client can detect changes."""
    target = case.state.nodes.get(order.target)
    reported = target.report.request if target and target.report else None
    nodes = case.state.verified_nodes.values()
    return {
        "state": reported.state if reported else "pending",
        "resource_states": {node.name: case.resource_state(node) for node in nodes},
        "active_node": case.holder.name if case.holder else None,
        "phase": case.address.phase.value,
    }
