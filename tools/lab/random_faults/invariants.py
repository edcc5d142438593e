"""The invariants of the design, judged from outside: EC2's journal and Pacemaker's own log.

Each is a function of a story that lists what is wrong, in sentences. The arbiter's history is only
asked for what it owes: a sentence for each move, under a term that grows. The limits and the
allowances are in `tools.lab.limits`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial

from tools.lab.limits import ROUNDING_SECONDS, Allowance, AllowanceLedger, Limit
from tools.lab.random_faults import quorum_invariants
from tools.lab.random_faults.analysis import API_FAULTS, Story
from tools.lab.random_faults.record import Line, Move, Operation, RunRecord
from tools.spec.histories import NoHistoryError, read
from tools.spec.spinning import ModelError, missing_tools
from tools.spec.validate import validate

MOVERS = ("Arbitration", "ArbitrationUrgent", "Reconciler")
NODES_MAY = ("events", "PutEvents"), ("dynamodb", "GetItem"), ("lambda", "InvokeFunctionUrl")
_OK = 0


def faults_were_real(story: Story) -> Iterator[str]:
    """Each fault did what its name says."""
    for put in story.facts.faults:
        if put.not_real:
            yield f"{put} was no such fault: {put.not_real}"
    if len(story.facts.faults) != len(story.facts.plan.faults):
        yield f"only {len(story.facts.faults)} faults were put on"


def terms_grow(story: Story) -> Iterator[str]:
    """I1: terms only grow, one grant a term, and the table ends with the last of them."""
    facts = story.facts
    terms = [line.term for line in facts.grants]
    expected = [facts.term + 1 + index for index in range(len(terms))]
    if terms != expected:
        yield f"the grants' terms after {facts.term} are {terms}"
    if facts.end.table_term != (terms or [facts.term])[-1]:
        yield f"the table ends with term {facts.end.table_term}, the history with {terms}"


def moves_are_told(story: Story) -> Iterator[str]:
    """Every association is where the grant in force put it, and has its line in the history."""
    for move in story.facts.moves:
        grant = _grant_of(story.facts, move)
        if grant is None or grant.node != move.target:
            yield f"{_told(story, move)}, while the last grant before was {grant}"
        elif move.at - grant.at > Limit.MOVE_AFTER_GRANT.seconds:
            yield f"{_told(story, move)}, {move.at - grant.at:.1f} s after its grant"


def only_the_arbiter_calls_ec2(story: Story) -> Iterator[str]:
    """I8, as far as there is no IAM here: nodes put events and read; the arbiter alone moves."""
    for principal, call in sorted(story.facts.calls):
        if principal in story.facts.nodes and tuple(call.split(":")) not in NODES_MAY:
            yield f"{principal} called {call}"
    for move in story.facts.moves:
        if move.principal not in MOVERS:
            yield f"{_told(story, move)} by {move.principal}"


def never_with_nobody(story: Story) -> Iterator[str]:
    """No address is taken off a node before another one has it."""
    for move in story.facts.moves:
        if not move.target:
            yield f"{_told(story, move)}: nobody had it"


def moves_follow_claims(story: Story) -> Iterator[str]:
    """I3: an address goes only to a node whose Pacemaker starts or runs the resource.

    So it never goes to one that has been without power or frozen for longer than a claim counts.
    """
    for move in story.facts.moves:
        grant = _grant_of(story.facts, move)
        at = grant.at if grant else move.at
        if move.target and not story.claimed_at(move.target, at):
            yield f"{_told(story, move)}, but Pacemaker did not claim it there"


def holders_are_kept(story: Story) -> Iterator[str]:
    """I2: an address leaves only a node that does not run it, cannot speak, or is in a minority."""
    for move in story.facts.moves:
        grant = _grant_of(story.facts, move)
        at = grant.at if grant else move.at
        if move.source not in ("", move.target) and not story.excuse(move.source, at):
            yield f"{_told(story, move)}, which ran it and could speak"


def healthy_service_is_left_alone(story: Story) -> Iterator[str]:
    """I10 and more: where no fault is a reason, nothing moves, stops, fails or restarts."""
    facts = story.facts
    if story.disturbers():
        return
    for move in facts.moves:
        yield f"{_told(story, move)}, for no reason"
    for operation in story.of(facts.holder):
        if operation.action in ("start", "stop") or operation.rc not in (None, _OK):
            yield f"Pacemaker on {facts.holder}: {operation.action}, rc {operation.rc}"
    if facts.mark_before != facts.mark_after:
        yield f"the service on {facts.holder} was started anew"


def one_move_a_fault(story: Story) -> Iterator[str]:
    """I7: one fault causes at most one move, its end included; only moves off a node count."""
    moves = [move for move in story.facts.moves if move.source != move.target]
    movers = [p for p in story.facts.faults if p.kind.ends_service or p.kind.divides]
    if len(moves) > len(movers):
        yield f"{len(moves)} moves, and only {len(movers)} faults that may cause one"


def starts_succeed_where_granted(story: Story) -> Iterator[str]:
    """A start succeeds only on the node that EC2 has the address on: "Started" means it is there.

    The exceptions are a node that had the IP when it froze, and a node that was granted the IP
    while EC2 could not move it.
    """
    for operation in story.facts.operations:
        if operation.action != "start" or operation.rc != _OK:
            continue
        node, at = operation.node, operation.at + ROUNDING_SECONDS
        just_before = at - story.allowances.extra_seconds(Allowance.GRANT_JUST_LOST)
        if node in (story.location_at(at), story.location_at(just_before)):
            continue
        if not story.was_frozen_with_ip(node, at) and not story.waits_for_ec2(node, at):
            yield f"{node} started it while {story.location_at(at)} had the address"


def the_lost_is_taken_over(story: Story) -> Iterator[str]:
    """What the fault is about does happen: without it, no invariant would have been tried."""
    if len(story.facts.faults) != 1:
        return
    (put,) = story.facts.faults
    if put.node != story.facts.holder:
        return
    lasted = put.clearing_at - put.in_force_at
    long_enough = put.kind_name in ("power_loss", "kill_corosync", "kill_pacemaker", "freeze")
    is_its_turn = lasted >= story.facts.turn * story.allowances.extra_seconds(Allowance.GROUP_ORDER)
    due = (put.kind_name == "stop" and is_its_turn) or (
        long_enough and lasted >= Limit.TAKEOVER.seconds
    )
    if put.kind_name != "stop" and quorum_invariants.has_just_gained_quorum(story, put.clearing_at):
        return
    if due and not any(move.at <= put.clearing_at for move in story.facts.moves):
        yield f"nobody took over from {put.node} while {put} lasted"


def tables_agree(story: Story) -> Iterator[str]:
    """All route tables of an overlay address lead to one node, soon after a move or a fault."""
    facts = story.facts
    over = max((put.lifted_at for put in facts.faults), default=facts.began_at)
    stood_still = sum(end - begin for begin, end in facts.stalls)
    limit = Limit.ROUTES_AGREE.seconds
    limit += stood_still if story.allowances.allows(Allowance.LAB_STALL, stood_still) else 0.0
    for begin, end in facts.torn:
        if end > max(begin, over) + limit:
            since, until = begin - facts.began_at, end - facts.began_at
            yield (
                f"the route tables of {facts.resource} differed from {since:+.2f} to {until:+.2f} "
                f"s; the last fault ended at {over - facts.began_at:+.2f} s"
            )


def all_is_well_again(story: Story) -> Iterator[str]:
    """I6: one node runs it, EC2 and the table have it there, and no failure or ban is left."""
    end = story.facts.end
    # A run waits beyond the limit only in a layout in which a move cuts a node's path to AWS.
    is_late = story.facts.mute and end.seconds > Limit.HEALTHY_IN_LAB.seconds
    if end.trouble:
        yield f"not whole after {end.seconds:.0f} s: {end.trouble}"
    elif is_late and not story.allowances.allows(Allowance.NEW_PUBLIC_ADDRESS):
        yield f"healthy only after {end.seconds:.0f} s"
    if len(end.started_on) != 1 or {end.ec2_holder, end.table_holder} != {*end.started_on}:
        yield (
            f"it runs on {' '.join(end.started_on) or 'nobody'}, EC2 has it on "
            f"{end.ec2_holder or 'nobody'}, the table on {end.table_holder or 'nobody'}"
        )
    if end.phase != "settled":
        yield f"the table says {end.phase}"
    yield from (f"a failure is left: {failure}" for failure in end.failures)
    if end.constraints:
        yield f"{end.constraints} constraints of moves are left"


def functions_do_not_fail(story: Story) -> Iterator[str]:
    """No function fails, and nothing is a dead letter.

    A service that answers with errors may fail an invocation. So may a machine that let the
    embedded AWS stand still. Nobody tries a report again: it is a dead letter then.
    """
    lost = 0
    for at, error in story.facts.function_errors:
        if story.stalled(at):
            lost += 1
        elif story.allowances.allows(Allowance.AWS_FAULT) and any(
            put.kind_name in API_FAULTS and put.put_at <= at <= story.reconnected_at(put.lifted_at)
            for put in story.facts.faults
        ):
            lost += error.startswith("Arbitration:")
        else:
            yield f"a function failed: {error}"
    if story.facts.end.dead_letters > lost:
        yield f"{story.facts.end.dead_letters} dead letters"


def agents_do_not_end(story: Story) -> Iterator[str]:
    """No agent ends that nobody killed."""
    for node in story.facts.agents_ended:
        yield f"the agent on {node} ended by itself"


Invariant = Callable[[Story], Iterator[str]]


def steps_are_specified(story: Story) -> Iterator[str]:
    """The history so far is a run of the protocol's specification; not judged without Spin."""
    if not story.facts.export or missing_tools():
        return
    try:
        answer = validate(read(story.facts.export))
    except (ModelError, NoHistoryError) as error:
        yield f"no verdict: {error}"
        return
    if not answer.allowed:
        yield answer.sentence


INVARIANTS: Mapping[str, Invariant] = {
    invariant.__name__: invariant
    for invariant in (
        faults_were_real,
        terms_grow,
        moves_are_told,
        only_the_arbiter_calls_ec2,
        never_with_nobody,
        moves_follow_claims,
        holders_are_kept,
        healthy_service_is_left_alone,
        one_move_a_fault,
        starts_succeed_where_granted,
        the_lost_is_taken_over,
        tables_agree,
        all_is_well_again,
        functions_do_not_fail,
        agents_do_not_end,
        steps_are_specified,
        quorum_invariants.one_copy_of_the_service,
        quorum_invariants.one_half_is_quorate,
        quorum_invariants.healthy_copy_is_left_alone,
    )
}


def find_violations(facts: RunRecord, allowances: AllowanceLedger | None = None) -> tuple[str, ...]:
    """Return the violations of a run, each prefixed with the name of its invariant.

    A violation that concerns only another IP of the cluster ends with that IP's resource name.

    Args:
        facts: What happened in the run.
        allowances: Counts the allowances that the invariants needed.
    """
    ledger = allowances or AllowanceLedger()
    found = _evaluate(Story(facts, ledger), INVARIANTS)

    def later_ip_is_left_alone(story: Story) -> Iterator[str]:
        if not _claimed_in_a_heal(facts, ledger):
            yield from healthy_service_is_left_alone(story)

    invariants = {**INVARIANTS, healthy_service_is_left_alone.__name__: later_ip_is_left_alone}
    for other in facts.others:
        of_other = [it for it in _evaluate(Story(other, ledger), invariants) if it not in found]
        found += [f"{it} ({other.resource})" for it in of_other]
    return tuple(found)


def _claimed_in_a_heal(facts: RunRecord, ledger: AllowanceLedger) -> bool:
    """Whether a start began so shortly before two nodes joined that Pacemaker could not stop it.

    It takes the refused start for a second copy of the address then, and restarts what comes after
    that in the group on the holder. No resource agent can say that it never ran. A node that has no
    way to AWS until then cannot know before that it is refused.
    """
    begun = [
        operation
        for operation in facts.operations
        if operation.action == "start" and operation.node != facts.holder and operation.rc is None
    ]
    margin = Allowance.START_DURING_REJOIN.seconds
    joined = [put.lifted_at - margin for put in facts.faults if put.kind.divides]
    return ledger.allows(
        Allowance.START_DURING_REJOIN,
        any(start.at > at or _is_mute(facts, start, at) for start in begun for at in joined),
    )


def _is_mute(facts: RunRecord, start: Operation, until: float) -> bool:
    """Whether the node that starts has no way to AWS from then until later than this."""
    return any(
        put.kind.mutes and put.hits(start.node) and put.put_at < start.at and put.lifted_at > until
        for put in facts.faults
    )


def _evaluate(story: Story, invariants: Mapping[str, Invariant]) -> list[str]:
    """Return the violations that concern one IP."""
    return [
        f"{name}: {violation}"
        for name, invariant in invariants.items()
        for violation in story.allowances.evaluate(partial(invariant, story))
    ]


def _grant_of(facts: RunRecord, move: Move) -> Line | None:
    """The last grant before a move, which is the one that it carries out."""
    before = [line for line in facts.grants if line.at <= move.at + ROUNDING_SECONDS]
    return before[-1] if before else None


def _told(story: Story, move: Move) -> str:
    since = move.at - story.facts.began_at
    names = f"{move.source or 'nobody'} -> {move.target or 'nobody'}"
    return f"{move.operation} at {since:+.2f} s, {names}"
