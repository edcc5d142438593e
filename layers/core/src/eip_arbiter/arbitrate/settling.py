"""A committed grant is carried out at EC2, and what became of it is written and told.

Nothing is caught here but a failed move, which stays `moving` in the state until R031 resumes it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace

from eip_arbiter.arbitrate import announcing, narrating
from eip_arbiter.arbitrate.announcing import Notifier
from eip_arbiter.arbitrate.moving import Mover
from eip_arbiter.arbitrate.outbox import Outbox
from eip_arbiter.decision import transition
from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.history import HistoryFacts
from eip_arbiter.decision.policy import Policy
from eip_arbiter.decision.snapshot import Address, ClusterState, Phase
from eip_arbiter.floating_ips import FloatingIps
from eip_arbiter.ports import Association, Committed, Ec2Error, FailureKind, Store, Telemetry

COMMITS_TRIED = 2


@dataclass(frozen=True)
class Settler:
    """The parts that carrying out takes; `clock` gives milliseconds since the epoch."""

    store: Store
    floating_ips: FloatingIps
    telemetry: Telemetry
    notifier: Notifier
    outbox: Outbox
    policy: Policy
    clock: Callable[[], int]
    ends_at_ms: int | None = None

    def execute_move(
        self,
        snapshot: ClusterState,
        resource: str,
        reason: str,
        *,
        look: bool = False,
        again: bool = True,
    ) -> ClusterState:
        """Makes EC2 agree with the grant in force, then writes that it does.

        `reason`: why the address was granted, for the notification; empty for a resumed move.
        `look`: as in `Mover.place`. `again`: if it was overtaken, what it did at EC2 is put right.
        """
        address = snapshot.addresses[resource]
        if self._must_wait(snapshot, address):
            # A repair repeats an earlier grant without asking the rules. R031 takes over from here.
            return self._tried(snapshot, address, (), soon=True) or snapshot
        facts = narrating.build_log_fields(snapshot, address)
        started_ms = self.clock()
        try:
            mover = Mover(self.floating_ips, self.policy, self.clock, self.ends_at_ms)
            placed = mover.move(snapshot, address, look=look)
        except Ec2Error as error:
            return self._failed(snapshot, address, error)
        # Before the settlement, which ends their waiting: so they cost no call of their own.
        told = self.outbox.write_history(snapshot.outbox)
        settled = transition.confirm_move(
            address,
            placed.association.association_id,
            placed.association.interface_id,
            self.clock(),
        )
        outcome = self.store.confirm_move(snapshot, settled, told)
        if not isinstance(outcome, Committed):
            self.telemetry.kept(
                address.rule, f"term {address.term} was overtaken while it moved", **facts
            )
            snapshot = self.outbox.remove(snapshot, told)
            return self._put_right(snapshot, address, reason) if again else snapshot
        self.telemetry.decided(
            address.rule,
            f"settled: {narrating.describe_placement(snapshot, settled)} under term {settled.term}",
            step="settled",
            **narrating.build_log_fields(snapshot, settled),
        )
        if placed.called and settled.association_id != address.association_id:
            self.telemetry.count("Moves", snapshot.cluster_id)
            self.telemetry.count("MoveTime", snapshot.cluster_id, self.clock() - started_ms)
            self.notifier.enqueue(
                announcing.build_move_notification(
                    outcome.state, address, address.interface_id, reason
                )
            )
        return outcome.state

    def _failed(self, snapshot: ClusterState, address: Address, error: Ec2Error) -> ClusterState:
        """EC2 did not do it: told and left to R031, soon if nothing is under way there."""
        failure = (
            f"{address.ip} ({address.resource}) was not moved under term {address.term}: "
            f"{error}; it stays moving and is resumed by R031"
        )
        self.telemetry.count("MoveFailed", snapshot.cluster_id)
        self.telemetry.failed(failure, **narrating.build_log_fields(snapshot, address))
        # Now, while it is known that it was not done at once: a line's first writing stays.
        lines = [narrating.mark_delayed(e, address, error.code) for e in snapshot.outbox]
        told = self.outbox.write_history(lines)
        # What EC2 said to an earlier try must not stand for what it makes of this one.
        before = address.denied_term if error.is_definite else 0
        denied_term = address.term if error.is_denial else before
        was_sent = error.kind is not FailureKind.NOT_SENT
        throttled = error.kind is FailureKind.THROTTLED if was_sent else address.throttled
        again = replace(address, denied_term=denied_term, throttled=throttled)
        tried = self._tried(snapshot, again, told, soon=error.is_definite)
        return tried or self.outbox.remove(snapshot, told)

    def _tried(
        self, snapshot: ClusterState, address: Address, told: Collection[int], *, soon: bool
    ) -> ClusterState | None:
        """Writes what EC2 made of a try; None where the grant is not this one any more, or no news.

        `soon`: nothing is under way at EC2, so the next try need not wait for the deadline.
        Another address of the cluster may be decided at the same time, which is no reason to wait.
        """
        now: ClusterState | None = snapshot
        for _ in range(COMMITS_TRIED):
            found = now.addresses.get(address.resource) if now else None
            if now is None or found is None or _move(found) != _move(address):
                return None
            soon_ms = self.clock() + self.policy.retry_delay_ms
            waits = replace(
                found,
                deadline_ms=min(soon_ms, found.deadline_ms) if soon else found.deadline_ms,
                denied_term=address.denied_term,
                throttled=address.throttled,
            )
            if waits == found:
                return None
            outcome = self.store.commit(now, waits, (), told=told)
            if isinstance(outcome, Committed):
                return outcome.state
            now = self.store.read(snapshot.cluster_id)
        return None

    def _put_right(self, snapshot: ClusterState, overtaken: Address, reason: str) -> ClusterState:
        """A call to EC2 that ended after a newer grant was made may have displaced that one.

        Nobody else would look there before R080 does: whoever settles it has seen EC2 agree. While
        the newer move is still under way, its mover is made to call again at the end, and nothing
        is called here: of two calls under one term, one could land after a later term is settled.
        """
        try:
            found = self.floating_ips.locate(overtaken.allocation_id)
        except Ec2Error as error:
            self.telemetry.failed(f"{overtaken.ip} was not looked for: {error}")
            return snapshot
        # What EC2 said stays true enough; the state may change between its read and the commit.
        for _ in range(COMMITS_TRIED):
            now = self.store.read(snapshot.cluster_id)
            address = now.addresses.get(overtaken.resource) if now else None
            node = now.nodes.get(address.holder or "") if now and address else None
            if now is None or address is None or node is None:
                break
            if self._is_to_call_again(overtaken, address):
                return self.execute_move(now, address.resource, reason, again=False)
            if found and found.interface_id == node.interface_id:
                return now
            under_way = address.phase is Phase.MOVING and self.clock() < address.deadline_ms
            next_step = "whoever moves it calls again" if under_way else "it is put back"
            displaced = _displaced(address, found)
            if not under_way and self._must_wait(now, displaced):
                address, next_step = displaced, "it stays there until the service starts again"
            why = (
                f"{narrating.describe_placement(now, address)} under term {address.term}, but a call of term "
                f"{overtaken.term} ended late and took it away; {next_step}"
            )
            again = self._commit_again(now, address, why)
            if again and under_way:
                return again
            if again:
                return self.execute_move(again, address.resource, "", again=False)
        return now or snapshot

    def restore_address(self, snapshot: ClusterState, resource: str, reason: str) -> ClusterState:
        """Has EC2 carry out a settled grant once more, since somebody moved the address by hand."""
        address = snapshot.addresses[resource]
        holder = snapshot.nodes[address.holder or ""]
        why = f"{address.ip} goes back to {holder.name}: {reason}"
        again = self._commit_again(snapshot, address, why)
        return self.execute_move(again, resource, reason, again=False) if again else snapshot

    def _must_wait(self, snapshot: ClusterState, address: Address) -> bool:
        return RuleContext(snapshot, address, self.policy, self.clock()).move_blocked_by is not None

    def _is_to_call_again(self, mine: Address, now: Address) -> bool:
        """Whether this very move is still under way, and somebody's late call may be in its way.

        Who resumes a move does so after its deadline, and gives it one that is later by the whole
        time of a move; who had a late call does so before it.
        """
        return (now.term, now.phase) == (
            mine.term,
            Phase.MOVING,
        ) and 0 < now.deadline_ms - mine.deadline_ms < self.policy.move_timeout_ms

    def _commit_again(
        self, snapshot: ClusterState, address: Address, why: str
    ) -> ClusterState | None:
        """The grant in force is to be carried out once more, under its own term."""
        at_ms = self.clock()
        moving = replace(
            address, phase=Phase.MOVING, deadline_ms=at_ms + self.policy.move_timeout_ms
        )
        if address.phase is Phase.SETTLED:
            moving = replace(moving, target_stopped=False)  # It described the previous move.
        facts = HistoryFacts(node=snapshot.nodes[address.holder or ""].name)
        line = narrating.build_entry(snapshot, moving, at_ms, "R031", why, facts=facts)
        outcome = self.store.commit(snapshot, moving, (), line)
        if not isinstance(outcome, Committed):
            return None
        self.telemetry.decided("R031", why, **narrating.build_log_fields(snapshot, moving))
        return outcome.state


def _displaced(address: Address, found: Association | None) -> Address:
    """Return the address as an unfinished move from the place where EC2 has it now."""
    association_id, interface_id = (found.association_id, found.interface_id) if found else ("", "")
    return replace(
        address,
        phase=Phase.MOVING,
        association_id=association_id,
        interface_id=interface_id,
        target_stopped=address.target_stopped and address.phase is Phase.MOVING,
    )


def _move(address: Address) -> tuple[int, Phase, int]:
    """Which move is under way, if one is."""
    return address.term, address.phase, address.deadline_ms
