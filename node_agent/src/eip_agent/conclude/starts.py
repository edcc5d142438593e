"""Whether a start that waits is granted, must give up at once, or waits on.

The arbiter's answer says so. The node adds only what the arbiter cannot tell it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from eip_contract.answer import HELD, NO, YOURS
from eip_contract.state_item import SETTLED

from eip_agent.conclude.presence import has_arrived, has_stayed
from eip_agent.conclude.verdicts import Verdict
from eip_agent.conclude.view import holder_runs_it
from eip_agent.remember.sight import NEVER, Sight

if TYPE_CHECKING:
    from eip_contract.state_item import AddressStatus

JUST_READ_SECONDS = 2.0

UNHEARD_SECONDS = 10.0
"""A claim is in the state within a second or two, by either way."""

UNREGISTERED = "it does not know this instance: look at the instance's tag eip-arbiter:cluster"


def start_verdict(s: Sight, resource: str, lag_seconds: float) -> Verdict:
    """The verdict on a start; `lag_seconds` is how far the metadata service may lag behind EC2."""
    address, answer = s.address(resource), s.answer(resource)
    table_id = s.status.table_id if s.status else ""
    if address and (why := _is_here(s, resource, address, lag_seconds)):
        text = f"{address.public_ip} {why}"
        return Verdict("granted", text, address.term, address.shown_ip, table_id, unread=True)
    if address is None or answer is None:
        return Verdict("waiting", _why_unheard(s, resource))
    text = s.sentence(address, answer)
    if answer.reason == HELD:
        return Verdict("granted", text, address.term, address.shown_ip, table_id)
    # Without its address, nothing would tell this copy of a newer grant.
    if answer.verdict == YOURS and s.now - s.status_at < JUST_READ_SECONDS:
        return Verdict("granted", text, address.term, "", table_id)
    # The nodes have joined again, and the holder may have no way to AWS to say so. Pacemaker does
    # nothing else until this start has ended.
    is_joined = s.pacemaker_at > s.words[resource].at and holder_runs_it(s, resource, address)
    if is_joined and answer.verdict != NO:
        return Verdict("refused", f"{text}; it runs there")
    return Verdict("refused" if answer.verdict == NO else "waiting", text)


def _is_here(s: Sight, resource: str, address: AddressStatus, lag_seconds: float) -> str:
    """How the metadata service shows that the address is here, while no answer is heard."""
    word, known_at, is_own = s.words[resource], s.status_at, False
    if s.answer(resource) is None and s.now - word.at >= UNHEARD_SECONDS:
        # Lambda is gone and DynamoDB is not: the state can be read, but it is one of before.
        is_young = s.now - s.status_at < JUST_READ_SECONDS
        is_own = address.holder == s.instance_id and address.phase == SETTLED and is_young
        known_at = NEVER
    # The move cut this node's own way to AWS, or a person made it.
    if has_arrived(s, resource, known_at):
        return "has come to this instance"
    known = {address.holder, *(s.status.last_reports if s.status else ())}
    if s.instance_id not in known:
        return ""  # The control plane took this instance out, which is not that nobody answers.
    # The holder restarts its service while the control plane is away.
    if has_stayed(s, resource, address.public_ip, known_at, 0.0 if is_own else lag_seconds):
        return "has been on this instance, and nobody takes in what it says"
    return ""


def _why_unheard(s: Sight, resource: str) -> str:
    trouble = s.publish_trouble or s.status_trouble
    if not trouble:
        if s.status is None:
            return "the control plane does not know this cluster yet"
        if resource not in s.status.addresses:
            return f"the control plane knows no address for resource {resource}"
        is_known = s.instance_id in s.status.last_reports
        trouble = "it has not taken in this node's claim" if is_known else UNREGISTERED
    return f"the control plane did not answer in time: {trouble}"
