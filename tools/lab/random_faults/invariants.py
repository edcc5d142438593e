"""The invariant checks for a run of random faults.

Each check yields one message per violation. The checks rely on evidence from outside the product:
the EC2 call journal and Pacemaker's log. They read the arbiter's history only to match each move to
a grant. Labels such as I1 are defined in docs/internals/architecture.md. All limits and
allowances are defined in `tools.lab.limits`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial

from tools.lab.limits import ROUNDING_SECONDS, Allowance, AllowanceLedger, Limit
from tools.lab.random_faults.analysis import API_FAULTS, RunAnalysis
from tools.lab.random_faults.record import OCF_SUCCESS, Move, RunRecord

_FUNCTIONS_THAT_MOVE_IPS = ("Arbitration", "ArbitrationUrgent", "Reconciler")
_ALLOWED_NODE_CALLS = ("events:PutEvents", "dynamodb:GetItem", "lambda:InvokeFunctionUrl")

Check = Callable[[RunAnalysis], Iterator[str]]


def check_faults_took_effect(run: RunAnalysis) -> Iterator[str]:
    """Check that every planned fault was injected and verified."""
    injected, planned = run.record.faults, run.record.plan.faults
    for fault in injected:
        if fault.verification_error:
            yield f"{fault} did not take effect: {fault.verification_error}"
    if len(injected) != len(planned):
        yield f"only {len(injected)} of {len(planned)} faults were injected"


def check_terms_increase(run: RunAnalysis) -> Iterator[str]:
    """Check that each grant increments the term, and that the table has the last term (I1)."""
    record = run.record
    terms = [grant.term for grant in record.grants]
    if terms != [record.term + 1 + index for index in range(len(terms))]:
        yield f"term {record.term} was followed by grants with the terms {terms}"
    if record.final.table_term != (terms or [record.term])[-1]:
        yield f"the table has term {record.final.table_term}, but the grants have {terms}"


def check_moves_match_grants(run: RunAnalysis) -> Iterator[str]:
    """Check that each move goes to the node of the most recent grant, soon after that grant."""
    for move in run.record.moves:
        grant = run.find_last_grant(move.at + ROUNDING_SECONDS)
        if grant is None or grant.node != move.target:
            yield f"{_describe(run, move)} does not match the most recent grant: {grant}"
        elif move.at - grant.at > Limit.MOVE_AFTER_GRANT.seconds:
            yield f"{_describe(run, move)} came {move.at - grant.at:.1f} s after its grant"


def check_only_arbiter_calls_ec2(run: RunAnalysis) -> Iterator[str]:
    """Check that nodes only report and read, and that only the arbiter moves IPs (I8).

    The AWS emulator does not enforce IAM policies, so this check inspects the calls instead.
    """
    for principal, call in sorted(run.record.calls):
        if principal in run.record.nodes and call not in _ALLOWED_NODE_CALLS:
            yield f"{principal} called {call}"
    for move in run.record.moves:
        if move.principal not in _FUNCTIONS_THAT_MOVE_IPS:
            yield f"{_describe(run, move)} was called by {move.principal}"


def check_ip_stays_assigned(run: RunAnalysis) -> Iterator[str]:
    """Check that the IP always moves directly from one node to another."""
    for move in run.record.moves:
        if not move.target:
            yield f"{_describe(run, move)} left the IP unassigned"


def check_moves_follow_claims(run: RunAnalysis) -> Iterator[str]:
    """Check that the IP moves only to a node that is starting or running the resource (I3).

    This excludes a node that has been powered off or frozen for longer than a claim is valid.
    """
    for move in run.record.moves:
        if move.target and not run.had_valid_claim(move.target, run.find_decision_time(move)):
            yield f"{_describe(run, move)}: the target was not starting or running the resource"


def check_healthy_holder_keeps_ip(run: RunAnalysis) -> Iterator[str]:
    """Check that the IP stays on a node that runs the resource, reports and has quorum (I2)."""
    for move in run.record.moves:
        decided_at = run.find_decision_time(move)
        if move.source not in ("", move.target) and not run.may_lose_ip(move.source, decided_at):
            yield f"{_describe(run, move)}: the source was running the resource and could report"


def check_service_not_interrupted(run: RunAnalysis) -> Iterator[str]:
    """Check that nothing moves, stops, fails or restarts unless a fault justifies it (I10)."""
    record = run.record
    if run.may_interrupt_service():
        return
    for move in record.moves:
        yield f"{_describe(run, move)} was not justified by any fault"
    for operation in run.list_operations(record.holder):
        if operation.action in ("start", "stop") or operation.rc not in (None, OCF_SUCCESS):
            yield f"Pacemaker ran {operation.action} on {record.holder} (rc {operation.rc})"
    if record.service_start_before != record.service_start_after:
        yield f"the service on {record.holder} was stopped or restarted"


def check_one_move_per_fault(run: RunAnalysis) -> Iterator[str]:
    """Check that a fault, including the recovery from it, causes at most one move (I7)."""
    moves = run.record.count_moves()
    causes = sum(fault.kind.ends_service or fault.kind.partitions for fault in run.record.faults)
    if moves > causes:
        yield f"the IP moved {moves} times, but the faults justify at most {causes}"


def check_start_requires_ip(run: RunAnalysis) -> Iterator[str]:
    """Check that a start succeeds only on the node that has the IP according to EC2.

    The exceptions are a node that had the IP when it froze, and a node that was granted the IP
    while EC2 could not move it.
    """
    for operation in run.record.operations:
        if operation.action != "start" or operation.rc != OCF_SUCCESS:
            continue
        node, at = operation.node, operation.at + ROUNDING_SECONDS
        just_before = at - run.ledger.extra_seconds(Allowance.GRANT_JUST_LOST)
        if node in (run.locate_ip(at), run.locate_ip(just_before)):
            continue
        if not run.was_frozen_with_ip(node, at) and not run.was_waiting_for_ec2(node, at):
            yield f"the start on {node} succeeded while {run.locate_ip(at)} had the IP"


def check_failover_happens(run: RunAnalysis) -> Iterator[str]:
    """Check that the IP moves if a single fault disables the holder for long enough.

    Without this check, an arbiter that never moves an IP would pass most runs.
    """
    record = run.record
    if len(record.faults) != 1 or record.faults[0].node != record.holder:
        return
    (fault,) = record.faults
    duration = fault.clearing_at - fault.effective_at
    if fault.name == "stop":
        is_due = duration >= record.group_position * run.ledger.extra_seconds(Allowance.GROUP_ORDER)
    else:
        is_due = (
            fault.name in ("power_loss", "kill_corosync", "kill_pacemaker", "freeze")
            and duration >= Limit.TAKEOVER.seconds
        )
    if is_due and not any(move.at <= fault.clearing_at for move in record.moves):
        yield f"the IP did not move during {duration:.1f} s of {fault}"


def check_routes_agree(run: RunAnalysis) -> Iterator[str]:
    """Check that all routes of an overlay IP point to one node soon after a move or a fault."""
    record = run.record
    limit_seconds = Limit.ROUTES_AGREE.seconds
    stalled_seconds = sum(end - start for start, end in record.stalls)
    if run.ledger.allows(Allowance.LAB_STALL, stalled_seconds):
        limit_seconds += stalled_seconds
    for start, end in record.route_mismatches:
        if end > max(start, record.faults_cleared_at) + limit_seconds:
            yield (
                f"the routes of {record.resource} differed from {record.format_time(start)} to "
                f"{record.format_time(end)}, but the last fault ended at "
                f"{record.format_time(record.faults_cleared_at)}"
            )


def check_cluster_recovers(run: RunAnalysis) -> Iterator[str]:
    """Check that Pacemaker, EC2 and the table end on one node, without failures or bans (I6)."""
    final = run.record.final
    # A run waits beyond the limit only in a layout in which a move removes a node's path to AWS.
    is_late = run.record.offline_periods and final.recovery_seconds > Limit.HEALTHY_IN_LAB.seconds
    if final.problem:
        yield f"the cluster is unhealthy after {final.recovery_seconds:.0f} s: {final.problem}"
    elif is_late and not run.ledger.allows(Allowance.NEW_PUBLIC_ADDRESS):
        yield f"the cluster took {final.recovery_seconds:.0f} s to recover"
    if len(final.started_on) != 1 or {final.ec2_holder, final.table_holder} != {*final.started_on}:
        yield (
            f"the resource runs on {' '.join(final.started_on) or 'no node'}, EC2 has the IP on "
            f"{final.ec2_holder or 'no node'}, and the table on {final.table_holder or 'no node'}"
        )
    if final.phase != "settled":
        yield f"the IP is still in the phase {final.phase}"
    yield from (f"Pacemaker still lists a failure: {failure}" for failure in final.failures)
    if final.constraints:
        yield f"{final.constraints} move or ban constraints were not removed"


def check_functions_succeed(run: RunAnalysis) -> Iterator[str]:
    """Check that no Lambda invocation fails and that the dead-letter queue stays empty.

    An invocation may fail while an AWS service returns errors or the lab is stalled. Reports are
    not retried, so each report that fails for such a reason may become a dead letter.
    """
    allowed_dead_letters = 0
    for at, error in run.record.function_errors:
        if run.was_lab_stalled(at):
            allowed_dead_letters += 1
        elif run.ledger.allows(Allowance.AWS_FAULT) and any(
            fault.started_at <= at <= run.get_reconnect_deadline(fault.cleared_at)
            for fault in run.record.faults
            if fault.name in API_FAULTS
        ):
            allowed_dead_letters += error.startswith("Arbitration:")
        else:
            yield f"a function failed: {error}"
    if run.record.final.dead_letters > allowed_dead_letters:
        yield f"the dead-letter queue received {run.record.final.dead_letters} messages"


def check_agents_keep_running(run: RunAnalysis) -> Iterator[str]:
    """Check that no agent exits unless a fault kills it."""
    for node in run.record.crashed_agents:
        yield f"the agent on {node} exited unexpectedly"


INVARIANTS: Mapping[str, Check] = {
    check.__name__.removeprefix("check_"): check
    for check in (
        check_faults_took_effect,
        check_terms_increase,
        check_moves_match_grants,
        check_only_arbiter_calls_ec2,
        check_ip_stays_assigned,
        check_moves_follow_claims,
        check_healthy_holder_keeps_ip,
        check_service_not_interrupted,
        check_one_move_per_fault,
        check_start_requires_ip,
        check_failover_happens,
        check_routes_agree,
        check_cluster_recovers,
        check_functions_succeed,
        check_agents_keep_running,
    )
}


def find_violations(record: RunRecord, ledger: AllowanceLedger | None = None) -> tuple[str, ...]:
    """Return the violations of a run, each prefixed with the name of its invariant.

    A violation that concerns only another IP of the cluster ends with that IP's resource name.

    Args:
        record: What happened in the run.
        ledger: Counts the allowances that the checks needed.
    """
    ledger = ledger or AllowanceLedger()
    violations = _evaluate(RunAnalysis(record, ledger))
    for other in record.other_ips:
        messages = _evaluate(RunAnalysis(other, ledger))
        violations += [f"{text} ({other.resource})" for text in messages if text not in violations]
    return tuple(violations)


def _evaluate(run: RunAnalysis) -> list[str]:
    return [
        f"{name}: {violation}"
        for name, check in INVARIANTS.items()
        for violation in run.ledger.evaluate(partial(check, run))
    ]


def _describe(run: RunAnalysis, move: Move) -> str:
    return f"{move} at {run.record.format_time(move.at)}"
