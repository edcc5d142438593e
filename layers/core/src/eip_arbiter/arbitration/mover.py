"""The EC2 calls of a move: the only code that changes where an address is."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from eip_arbiter.decision.models import Address, ClusterState, Node, Policy
from eip_arbiter.ports import (
    ALREADY_ASSOCIATED,
    DEADLINE_TOO_NEAR,
    UNAUTHORIZED,
    Association,
    Ec2Error,
    FailureKind,
    FloatingIps,
)

TELLING_MS = 500
"""What is kept of the function's time for its line in the log."""

RESUMED_CALL_MS = 3_000
"""The least function time that a resumed move needs for a call, which usually takes 1 s."""

LOOK_AGAIN_MS, LEAST_PAUSE_MS = 1_000, 250
"""DescribeAddresses is eventually consistent: it may still tell of what was before an association.
What it says against one is asked again after such a pause, or after what is left for one."""
WAY_OUT_MS = 60_000
"""After EC2 has failed to move an address for so long, it is taken off its old place first."""

LOOK_MS = 300
"""What a look takes as a rule."""

TOLD_MS = 15_000
"""So long after a grant EC2's descriptions tell of what was done under it."""


@dataclass(frozen=True, slots=True)
class MoveResult:
    """Where an address is by now, and whether that took a call of ours."""

    association: Association
    called: bool


@dataclass(frozen=True)
class Mover:
    """Makes EC2 agree with a grant; `clock` gives milliseconds since the epoch."""

    providers: Mapping[str, FloatingIps]
    policy: Policy
    clock: Callable[[], int]
    ends_at_ms: int | None = None
    """When Lambda ends this invocation: then nobody would say that the address was not moved."""

    def move(self, snapshot: ClusterState, address: Address, *, look: bool) -> MoveResult:
        """The EC2 calls of a move.

        Args:
            snapshot: The cluster, with the grant in it.
            address: The grant to carry out.
            look: Whether an address that is recorded in its place already is looked for first,
                since EC2 may charge a remap. Not after a move that nobody settled: its call may
                land at any moment, and a late description may show an association of any age.

        Raises:
            MoveFailedError: EC2 did not do it, or the time left does not cover the call.
        """
        node = snapshot.nodes[address.holder or ""]
        lacks = node.interface_problem(address.private_ip_index)
        if lacks:
            raise Ec2Error("NoPrivateAddress", f"{node.name} {lacks}", FailureKind.NOT_SENT)
        private_ip = node.private_ip(address.private_ip_index)
        recorded_there = address.interface_id == node.interface_id
        found = self._find(address, private_ip) if look and recorded_there else None
        if found:
            return MoveResult(found, called=False)
        self._check_time_left(address)
        association_id = self._associate(address, node, private_ip)
        return MoveResult(Association(association_id, node.interface_id, private_ip), called=True)

    def _associate(self, address: Address, node: Node, private_ip: str) -> str:
        """The call that moves an address; where EC2 cannot do it for long, its way out of that.

        On 1 March 2026 it moved no address off a lost zone for half a day, and let its customers
        take them off themselves at last. So after a minute every other try begins with that: there
        may be no time for it after a call that failed. The node before has lost its grant by then,
        and its service with it. Not where it would leave the very node that it belongs to. What
        was made free is not taken from anybody: it would be a newer grant's. EC2 refuses that also
        where the node has an Elastic IP of its own there, which has to go.
        """
        interface_id = node.interface_id
        lasts_ms = self.clock() - address.changed_at_ms
        # If EC2 refuses or throttles the call, the way out would leave the address with nobody.
        was_tried = address.denied_term != address.term and not address.throttled
        could_not = lasts_ms >= WAY_OUT_MS and was_tried
        # What has no private address is no Elastic IP, whose calls alone failed that day.
        is_elastic = address.private_ip_index is not None
        is_elsewhere = (
            is_elastic and address.association_id and address.interface_id != interface_id
        )
        place = address.allocation_id, interface_id, private_ip, node.instance_id_if_unambiguous
        provider = self.providers[address.kind]
        is_its_turn = lasts_ms // self.policy.move_timeout_ms % 2 == 0
        if could_not and is_elsewhere and is_its_turn and self._take_off(address):
            has_own_ip = node.displaced_elastic_ip(address.private_ip_index) is not None
            try:
                return provider.associate(
                    *place, allow_reassociation=has_own_ip, trust_describe=True
                )
            except Ec2Error as error:
                # It may be with this very node, by an earlier call of this move that got no answer.
                found = self._look(address) if error.code == ALREADY_ASSOCIATED else None
                if found and (found.interface_id, found.private_ip) == (interface_id, private_ip):
                    return found.association_id
                raise
        return provider.associate(*place, trust_describe=lasts_ms >= TOLD_MS)

    def _take_off(self, address: Address) -> bool:
        """False where the old interface has no tag: that says nothing against the new node."""
        is_off = True
        try:
            self.providers[address.kind].disassociate(address.association_id or "")
        except Ec2Error as error:
            if error.code != UNAUTHORIZED:
                raise
            is_off = False
        self._check_time_left(address)
        return is_off

    def _look(self, address: Address, after_ms: int = 0) -> Association | None:
        self._check_function_time_left(address)
        try:
            return self.providers[address.kind].locate(address.allocation_id, after_ms)
        except Ec2Error as error:
            if error.kind is not FailureKind.THROTTLED:
                # A read changes nothing, and its failure says nothing about the target node.
                error.kind = FailureKind.NOT_SENT
            raise

    def _find(self, address: Address, private_ip: str) -> Association | None:
        """The association in its recorded place, if EC2 says that it is there."""
        pause_ms = 0
        for _ in range(2):
            found = self._look(address, pause_ms)
            if found and (found.interface_id, found.private_ip) == (
                address.interface_id,
                private_ip,
            ):
                return found
            pause_ms = self._pause_ms(address)
            if pause_ms < LEAST_PAUSE_MS:
                break
        return None

    def _pause_ms(self, address: Address) -> int:
        """How long to wait before EC2 is asked again, so that the call can still be made after."""
        ends_at_ms = address.deadline_ms
        if self.ends_at_ms is not None:
            ends_at_ms = min(ends_at_ms, self.ends_at_ms - TELLING_MS)
        left_ms = ends_at_ms - self.policy.ec2_call_ms - self.clock()
        return min(LOOK_AGAIN_MS, left_ms - LOOK_MS)

    def _check_time_left(self, address: Address) -> None:
        """Right before a call that changes EC2: an invocation that stalled must not act late.

        Raises:
            MoveFailedError: somebody else may be on it before the call would end.
        """
        if self.clock() + self.policy.ec2_call_ms > address.deadline_ms:
            # EC2 was not asked, so nothing can land: the next try need not wait for the deadline.
            text = "the time left does not cover the call"
            raise Ec2Error(DEADLINE_TOO_NEAR, text, FailureKind.NOT_SENT)
        self._check_function_time_left(address)

    def _check_function_time_left(self, address: Address) -> None:
        """Check that the function will still be running to log the result of an EC2 call.

        The first attempt needs time for the slowest possible call, and otherwise leaves the move
        to a later invocation. A resumed move needs only time for a usual call. Without that, a
        delay that affects every invocation, such as a slow table, would block the move forever.

        Raises:
            MoveFailedError: Lambda might end the function during the call.
        """
        is_resumed = address.deadline_ms > address.changed_at_ms + self.policy.move_timeout_ms
        needed_ms = (RESUMED_CALL_MS if is_resumed else self.policy.ec2_call_ms) + TELLING_MS
        if self.ends_at_ms is not None and self.clock() + needed_ms > self.ends_at_ms:
            text = "the function's time left does not cover the call"
            raise Ec2Error(DEADLINE_TOO_NEAR, text, FailureKind.NOT_SENT)
