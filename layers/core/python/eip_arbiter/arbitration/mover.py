"""The EC2 calls that move a floating IP (an "address") to a node.

The arbiter first commits a grant to DynamoDB. A grant assigns the address to a node, which is
called the holder, and increases the address's term, which is a counter. The arbiter then uses this
module, which is the only code that changes the location of an address.

An address is either an Elastic IP or an overlay IP. An overlay IP is a private address that route
tables send to a node's network interface.

Concurrency contract: a move is reserved for one invocation until `Address.deadline_ms`. After the
deadline, another invocation is allowed to resume the move with a new deadline. EC2 cannot reject an
outdated call, so this module starts a move only if the slowest possible call would end before the
deadline.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from eip_arbiter.decision import liveness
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

LOGGING_RESERVE_MS = 500
"""The part of the invocation's time that is reserved for logging the result of an EC2 call."""

RESUMED_CALL_MS = 3_000
"""The invocation time that a resumed move needs for its EC2 call. A call usually takes 1 s."""

DESCRIBE_RETRY_DELAY_MS = 1_000
"""The delay before a lookup is repeated if it contradicts the stored location of an address.

DescribeAddresses is eventually consistent, so the first lookup may show an earlier association.
"""

MIN_DESCRIBE_RETRY_DELAY_MS = 250
"""The shortest useful delay. If less time is available, the lookup is not repeated."""

TYPICAL_DESCRIBE_MS = 300
"""The usual duration of a Describe call."""

TRUST_DESCRIBE_AFTER_MS = 15_000
"""The time after a grant from which Describe results are assumed to reflect the grant's calls."""

FORCE_DISASSOCIATE_AFTER_MS = 60_000
"""How long a move must keep failing before the Elastic IP is first detached from its old node."""


@dataclass(frozen=True, slots=True)
class MoveResult:
    """The result of a successful move.

    Attributes:
        association: The location of the address after the move.
        called: True if EC2 was called to move the address, and False if it was already in place.
    """

    association: Association
    called: bool


@dataclass(frozen=True)
class Mover:
    """Applies a committed grant in EC2.

    Attributes:
        providers: The adapter that moves each kind of floating IP, by `Address.kind`.
        policy: The timeouts that the rules use.
        clock: Returns the time in milliseconds since the epoch.
        ends_at_ms: The time at which Lambda ends this invocation, or None if it is unknown. A call
            must end earlier, because otherwise its failure would never be logged.
    """

    providers: Mapping[str, FloatingIps]
    policy: Policy
    clock: Callable[[], int]
    ends_at_ms: int | None = None

    def move(self, state: ClusterState, address: Address, *, check_first: bool) -> MoveResult:
        """Move an address to its holder.

        Args:
            state: The cluster's state, which contains the committed grant.
            address: The address to move.
            check_first: Look the address up in EC2, and skip the move if the holder already has it,
                because EC2 might charge for a remap. Pass False if the previous move was never
                confirmed. The lookup is unreliable in that case: the previous call could still
                take effect, and Describe results can be out of date.

        Raises:
            Ec2Error: The holder cannot receive the address, an EC2 call failed, or there is not
                enough time left for the call.
        """
        node = state.nodes[address.holder or ""]
        problem = node.interface_problem(address.floating_ip)
        if problem:
            raise Ec2Error("NoPrivateAddress", f"{node.name} {problem}", FailureKind.NOT_SENT)
        private_ip = node.private_ip(address.floating_ip)
        current = self._verify_location(address, node, private_ip) if check_first else None
        if current:
            return MoveResult(current, called=False)
        self._check_time_left(address)
        association_id = self._associate(state, address, node, private_ip)
        return MoveResult(Association(association_id, node.interface_id, private_ip), called=True)

    def _associate(self, state: ClusterState, address: Address, node: Node, private_ip: str) -> str:
        """Associate the address with the node, and return the association ID.

        This is normally a single call. However, on March 1, 2026, EC2 could not move Elastic IPs
        out of a failed Availability Zone for half a day, and eventually let customers disassociate
        them instead. So if a move has been failing for a minute, every second attempt disassociates
        the address and then associates it.

        Such an attempt does not try the normal call first, because a failed call might leave no
        time for the disassociation. The address is not disassociated from a node that is known to
        serve it, because the association could fail again and leave the address on no node.

        After a disassociation, the address should be on no node. If it is associated again, a newer
        grant might have moved it, so the call tells EC2 not to replace an existing association. The
        exception is a node that has its own Elastic IP on the target private IP. EC2 replaces that
        Elastic IP only if reassociation is allowed.
        """
        interface_id = node.interface_id
        elapsed_ms = self.clock() - address.changed_at_ms
        # If EC2 denies or throttles the move, a disassociation would leave the address on no node.
        # A move therefore counts as stuck only if it was neither denied nor throttled.
        might_be_outage = address.denied_term != address.term and not address.throttled
        is_stuck = elapsed_ms >= FORCE_DISASSOCIATE_AFTER_MS and might_be_outage
        is_stuck = is_stuck and not self._is_still_served(state, address, node)
        # Only Elastic IP calls failed in that outage, so overlay IPs are never disassociated.
        is_elastic_ip = not address.is_overlay_ip
        is_elsewhere = (
            is_elastic_ip and address.association_id and address.interface_id != interface_id
        )
        associate_args = (
            address.floating_ip,
            interface_id,
            private_ip,
            node.instance_id_if_unambiguous,
        )
        provider = self.providers[address.kind]
        is_even_attempt = address.resume_count % 2 == 1  # The first resume is the second attempt.
        if is_stuck and is_elsewhere and is_even_attempt and self._try_disassociate(address):
            has_own_ip = node.displaced_elastic_ip(address.floating_ip) is not None
            try:
                return provider.associate(
                    *associate_args, allow_reassociation=has_own_ip, trust_describe=True
                )
            except Ec2Error as error:
                # An earlier call of this move might have succeeded without a response.
                actual = self._locate(address) if error.code == ALREADY_ASSOCIATED else None
                if actual and (actual.interface_id, actual.private_ip) == (
                    interface_id,
                    private_ip,
                ):
                    return actual.association_id
                raise
        return provider.associate(
            *associate_args, trust_describe=elapsed_ms >= TRUST_DESCRIBE_AFTER_MS
        )

    def _is_still_served(self, state: ClusterState, address: Address, target: Node) -> bool:
        """Return True if the node that has the address is alive and last reported serving it.

        A node that cannot reach AWS is alive if the move's target reaches it via Corosync.
        """
        report = target.report
        reachable = set(report.members).difference(report.suspects) if report else ()
        return any(
            liveness.is_fresh(node, self.clock()) or node.name in reachable
            for node in state.nodes.values()
            if node.interface_id == address.interface_id
            and liveness.has_claimed(node, address.resource)
        )

    def _try_disassociate(self, address: Address) -> bool:
        """Remove the address's stored association, and return False if that is not authorized.

        EC2 denies the call if the old network interface lacks the cluster's tag. That error is not
        raised, because EC2 might still allow the move to the new node.

        Raises:
            Ec2Error: The call failed for another reason, or no time is left for the association.
        """
        is_disassociated = True
        try:
            self.providers[address.kind].disassociate(address.association_id or "")
        except Ec2Error as error:
            if error.code != UNAUTHORIZED:
                raise
            is_disassociated = False
        self._check_time_left(address)
        return is_disassociated

    def _locate(self, address: Address, delay_ms: int = 0) -> Association | None:
        """Wait for `delay_ms`, then return the address's association in EC2, if it has any.

        Raises:
            Ec2Error: The lookup failed or was not started. The error's kind is THROTTLED if EC2
                throttled the lookup, and NOT_SENT in every other case.
        """
        self._check_function_time_left(address)
        try:
            return self.providers[address.kind].locate(address.floating_ip, delay_ms)
        except Ec2Error as error:
            if error.kind is not FailureKind.THROTTLED:
                # The caller treats this error as the result of the move. A failed read has changed
                # nothing and does not mean that EC2 denies the move, so report it as not sent.
                error.kind = FailureKind.NOT_SENT
            raise

    def _verify_location(self, address: Address, node: Node, private_ip: str) -> Association | None:
        """Return the association if EC2 has the address on the node's interface and `private_ip`.

        The result is None otherwise. Describe results can be out of date, so a lookup that shows
        another location is repeated once if there is enough time.
        """
        delay_ms = 0
        for _ in range(2):
            actual = self._locate(address, delay_ms)
            if actual and (actual.interface_id, actual.private_ip) == (
                node.interface_id,
                private_ip,
            ):
                return actual
            delay_ms = self._compute_describe_delay_ms(address)
            if delay_ms < MIN_DESCRIBE_RETRY_DELAY_MS:
                break
        return None

    def _compute_describe_delay_ms(self, address: Address) -> int:
        """Return how long to wait before repeating a Describe call whose result might be stale.

        The delay leaves enough time for the move afterward. The result is negative if there is no
        time for a second Describe call.
        """
        ends_at_ms = address.deadline_ms
        if self.ends_at_ms is not None:
            ends_at_ms = min(ends_at_ms, self.ends_at_ms - LOGGING_RESERVE_MS)
        available_ms = ends_at_ms - self.policy.ec2_call_ms - self.clock()
        return min(DESCRIBE_RETRY_DELAY_MS, available_ms - TYPICAL_DESCRIBE_MS)

    def _check_time_left(self, address: Address) -> None:
        """Check that an EC2 call would end before the move's deadline and the function's timeout.

        Call this immediately before changing an address. Otherwise an invocation that has stalled
        could call EC2 after another invocation has taken over.

        Raises:
            Ec2Error: There is not enough time left.
        """
        if self.clock() + self.policy.ec2_call_ms > address.deadline_ms:
            # NOT_SENT tells the caller that the next attempt need not wait for the deadline.
            message = "not enough time for the EC2 call before the move's deadline"
            raise Ec2Error(DEADLINE_TOO_NEAR, message, FailureKind.NOT_SENT)
        self._check_function_time_left(address)

    def _check_function_time_left(self, address: Address) -> None:
        """Check that the function will still be running to log the result of an EC2 call.

        The first attempt at a move requires enough time for the slowest possible call. If less time
        is left, a later invocation resumes the move. A resumed move requires only
        `RESUMED_CALL_MS`. Without this lower limit, a delay that affects every invocation, such as
        a slow DynamoDB table, would block the move forever.

        Raises:
            Ec2Error: Lambda might end the function during the call.
        """
        # The first deadline is the time of the grant (`changed_at_ms`) plus the move timeout. A
        # later deadline therefore means that the move was resumed.
        is_resumed = address.deadline_ms > address.changed_at_ms + self.policy.move_timeout_ms
        call_ms = RESUMED_CALL_MS if is_resumed else self.policy.ec2_call_ms
        needed_ms = call_ms + LOGGING_RESERVE_MS
        if self.ends_at_ms is not None and self.clock() + needed_ms > self.ends_at_ms:
            message = "not enough time for the EC2 call before the function times out"
            raise Ec2Error(DEADLINE_TOO_NEAR, message, FailureKind.NOT_SENT)
