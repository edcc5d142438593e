"""Whether a moved address answers from outside: that EC2 has it in its place is not yet that."""

from __future__ import annotations

from collections.abc import Mapping

from eip_arbiter.arbitrate import narrating
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.decision.snapshot import Address, Phase, Snapshot
from eip_arbiter.looks import Outside
from eip_arbiter.ports import Committed

LATELY_MS = 300_000
"""What has never failed since is no news so long after a move: then somebody begins to look."""


def tell_answers(
    arbiter: Arbiter, snapshot: Snapshot, outside: Mapping[str, Outside], told: Mapping[str, int]
) -> dict[str, int]:
    """Gives the history a line for each address that answers where it was moved to.

    Args:
        arbiter: writes the lines.
        snapshot: the cluster.
        outside: by public IP, what was seen from there.
        told: by resource, the last term of which that was told.

    Returns:
        The same as `told`, as it is now. What another write overtook is told at the next look.
    """
    answered = {resource: term for resource, term in told.items() if resource in snapshot.addresses}
    for resource in snapshot.addresses:
        address = snapshot.addresses[resource]
        word = outside.get(address.public_ip)
        if word is None or answered.get(resource) == address.term or not _answers(address, word):
            continue
        came_back = word.failed_ms >= address.changed_at_ms
        if came_back or word.at_ms - address.changed_at_ms < LATELY_MS:
            first_ms = word.since_ms if came_back else word.at_ms
            after_s = (first_ms - address.changed_at_ms) // 1000
            sentence = (
                f"outside: {narrating.where(snapshot, address)}, and answers from outside: seen at "
                f"{narrating.moment(first_ms)}, {after_s} s after it was settled there"
            )
            line = narrating.line(snapshot, address, arbiter.clock(), sentence)
            outcome = arbiter.store.commit(snapshot, address, (), line)
            if not isinstance(outcome, Committed):
                break
            snapshot = arbiter.outbox.tell(outcome.snapshot, outcome.snapshot.waiting)
        answered[resource] = address.term
    return answered


def _answers(address: Address, word: Outside) -> bool:
    """Whether it answered at a look from after the move."""
    is_settled = address.holder is not None and address.phase is Phase.SETTLED
    return is_settled and not word.why and word.is_about(address.changed_at_ms)
