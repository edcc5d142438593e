"""Questions about a round that its facts answer: where it ran, who was cut off, who could speak.

The limits and the allowances are in `tools.lab.limits`.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import inf

from tools.lab.limits import ROUNDING_SECONDS, Allowance, AllowanceLedger, Limit
from tools.lab.random_faults.plan import HOLDER, role_name
from tools.lab.random_faults.record import Operation, Put, RunRecord

FRESH_SECONDS = 2 * Limit.CLAIM_REPORT.seconds + Limit.CLAIM_MARGIN.seconds
"""How long a claim counts after the arbiter received it."""

API_FAULTS = ("aws_errors", "aws_throttles", "ec2_errors", "tables_unreadable")
"""On their account a function may fail."""

EC2_FAULTS = (*API_FAULTS, "table_refused", "table_throttled", "routes_late")
"""On their account EC2 may not do as it is told."""

REAL_QUORUM = 3
"""From so many nodes on, only one side of a cut is quorate."""

_OK = 0


class Story:
    """One round's facts, asked by the judge."""

    def __init__(self, facts: RunRecord, allowances: AllowanceLedger | None = None) -> None:
        self.facts = facts
        self.allowances = allowances or AllowanceLedger()

    def reconnected_at(self, fault_ended_at: float) -> float:
        """Return the time by which a node must report again after a fault."""
        return fault_ended_at + self.allowances.extra_seconds(Allowance.RECONNECT)

    def role(self, node: str) -> str:
        """A node's role when the round began, in words."""
        others = [n for n in self.facts.nodes if n != self.facts.holder]
        return role_name(HOLDER if node == self.facts.holder else 1 + others.index(node))

    def stalled(self, at: float) -> bool:
        """Whether the lab itself had just stood still, so that calls to AWS were not answered."""
        stalled = any(begin <= at <= self.reconnected_at(end) for begin, end in self.facts.stalls)
        return self.allowances.allows(Allowance.LAB_STALL, stalled)

    def runs_at(self, node: str, at: float) -> bool:
        """Whether the resource runs on a node, by what Pacemaker did there and whether it lives."""
        runs = node == self.facts.holder
        for when, now in sorted(self._turns(node)):
            if when <= at:
                runs = now
        return runs

    def _turns(self, node: str) -> Iterator[tuple[float, bool]]:
        for operation in self.of(node):
            if operation.rc == _OK and operation.action in ("start", "monitor", "probe"):
                yield operation.at, True
            elif operation.action == "stop" and operation.rc is None:
                yield operation.at, False
            elif operation.rc not in (None, _OK) and operation.action in ("start", "monitor"):
                # The agent has said so to the control plane before Pacemaker wrote it down.
                lead = self.allowances.extra_seconds(Allowance.MONITOR_RESULT)
                yield operation.at - lead - ROUNDING_SECONDS, False
        for put in self.facts.faults:
            if put.kind.powers_off and put.node == node:
                yield put.in_force_at if put.kind_name == "reboot" else put.put_at, False

    def of(self, node: str) -> list[Operation]:
        """What Pacemaker did on a node, in order."""
        return [operation for operation in self.facts.operations if operation.node == node]

    def claimed_at(self, node: str, at: float) -> bool:
        """Whether Pacemaker on a node was starting or running the resource a fresh claim ago."""
        is_delayed = any(put.kind_name == "events_late" for put in self.facts.faults)
        late = FRESH_SECONDS + self.allowances.extra_seconds(Allowance.SLOW_DELIVERY)
        late += self.allowances.extra_seconds(Allowance.INJECTED_DELAY, is_delayed)
        return any(
            since - ROUNDING_SECONDS <= at <= until + late for since, until in self._claims(node)
        )

    def _claims(self, node: str) -> Iterator[tuple[float, float]]:
        """The times in which Pacemaker on a node starts or runs it, and the node is alive."""
        since = -inf if node == self.facts.holder else None
        for when, now in sorted([*self._attempts(node), *self._standstills(node)]):
            if now and since is None:
                since = when
            elif not now and since is not None:
                yield since, when
                since = None
        if since is not None:
            yield since, inf

    def _attempts(self, node: str) -> Iterator[tuple[float, bool]]:
        for operation in self.of(node):
            if operation.action == "start" and operation.rc is None:
                yield operation.at, True
        yield from self._turns(node)

    def _standstills(self, node: str) -> Iterator[tuple[float, bool]]:
        for put in self.puts_on(node, "freeze"):
            yield put.in_force_at, False
            # It goes on where it stood, if with a start or a copy that will have to end.
            yield put.clearing_at, True

    def puts_on(self, node: str, *kinds: str) -> list[Put]:
        """The faults of these kinds that hit a node."""
        return [p for p in self.facts.faults if p.kind_name in kinds and p.hits(node)]

    def location_at(self, at: float) -> str:
        """Where EC2 had the address."""
        where = self.facts.holder
        for move in self.facts.moves:
            if move.at <= at:
                where = move.target
        return where

    def waits_for_ec2(self, node: str, at: float) -> bool:
        """Whether a node had the grant then, and EC2 may not have carried it out for a fault.

        The service starts without its address then, unless its tags say otherwise.
        """
        grants = [line for line in self.facts.grants if line.at <= at]
        is_waiting = (
            bool(grants)
            and grants[-1].node == node
            and any(
                put.kind_name in EC2_FAULTS and put.overlaps(grants[-1].at, at)
                for put in self.facts.faults
            )
        )
        return self.allowances.allows(Allowance.AWS_FAULT, is_waiting)

    def was_frozen_with_ip(self, node: str, at: float) -> bool:
        """Return True if the node has just resumed from a freeze in which it had the IP or a grant.

        Its start may then end with a result that was correct before the freeze ended.
        """
        facts = self.facts
        arrivals = [(move.at, move.target) for move in facts.moves]
        arrivals += [(line.at, line.node) for line in facts.grants]
        for put in self.puts_on(node, "freeze", "freeze_agent"):
            if at < put.put_at or not self.allowances.covers(
                Allowance.FROZEN_START, at - put.lifted_at
            ):
                continue
            # The metadata service may already have been out of date when the node froze.
            since = put.put_at - self.allowances.extra_seconds(Allowance.METADATA_LAG)
            earlier = [line.node for line in facts.grants if line.at <= since]
            later = [target for when, target in arrivals if since < when <= at]
            if node in (self.location_at(since), *earlier[-1:], *later):
                return True
        return False

    def was_muted(self, node: str, at: float) -> str:
        """What kept a node's words from the control plane, long enough by then; else empty."""
        if not self.allowances.allows(Allowance.NODE_UNREACHABLE):
            return ""
        # The node's last report may already be one interval old when the fault begins.
        silent = Limit.RESPONSE.seconds - Limit.FAST_REPORT.seconds
        for mute in self.facts.mute:
            if mute.node == node and mute.since + silent <= at <= self.reconnected_at(mute.until):
                return "a move had taken its way to AWS"
        for put in self.facts.faults:
            muted = put.hits(node) and put.kind.mutes
            if muted and put.put_at + silent <= at <= self.reconnected_at(put.lifted_at):
                return str(put)
        return ""

    def _after_partition(self) -> float:
        return self.allowances.extra_seconds(Allowance.AFTER_PARTITION)

    def was_divided(self, at: float) -> Put | None:
        """A fault that may have kept nodes out of each other's sight until then."""
        for put in self.facts.faults:
            until = self.reconnected_at(put.lifted_at) + self._after_partition()
            if put.kind.divides and put.put_at <= at <= until:
                return put
        return None

    def lost_quorum(self, node: str, at: float) -> Put | None:
        """The cut that left a node on the side without a real quorum."""
        if len(self.facts.nodes) < REAL_QUORUM:
            return None
        for put in self.puts_on(node, "partition", "loss_in", "loss_out"):
            if put.put_at <= at <= put.lifted_at + self._after_partition():
                return put
        return None

    def excuse(self, node: str, at: float) -> str:
        """Why an address may leave a node then, by the faults and by Pacemaker; else empty."""
        if not self.runs_at(node, at):
            return "it does not run there"
        for put in self.puts_on(node, "kill_corosync", "kill_pacemaker"):
            if put.put_at <= at <= self.reconnected_at(put.lifted_at):
                return f"{put}: its Pacemaker is gone"
        divided, muted = self.was_divided(at), self.was_muted(node, at)
        if divided and muted:
            return f"{divided}, and it was not heard: {muted}"
        alone = self.lost_quorum(node, at)
        return f"{alone}: without a quorum" if alone else ""

    def disturbers(self) -> list[Put]:
        """The faults on account of which the holder's service may rightly be stopped."""
        holder, puts = self.facts.holder, self.facts.faults
        real_quorum = len(self.facts.nodes) >= REAL_QUORUM
        found = []
        for put in puts:
            on_holder = put.node == holder
            isolates = real_quorum and put.kind.divides
            if on_holder and (put.kind.ends_service or isolates):
                found.append(put)
            divided = any(
                other.kind.divides
                and other.overlaps(put.put_at - self._after_partition(), put.lifted_at)
                for other in puts
                if other is not put
            )
            if put.hits(holder) and put.kind.mutes and divided:
                found.append(put)
        return found
