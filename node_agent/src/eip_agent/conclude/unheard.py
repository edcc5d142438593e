"""What a node judges by itself while it hears no answer: whether an address is here.

Its only witness is the metadata service, which may lag behind EC2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from eip_contract.state_item import SETTLED

from eip_agent.remember.sight import NEVER

if TYPE_CHECKING:
    from eip_contract.state_item import AddressStatus

    from eip_agent.remember.sight import Sight

READABLE_SECONDS = 15.0
ABSENCE_SECONDS = 5.0
UNREAD_SECONDS = 1.0
"""The state is read four times as often while a start waits."""
JUST_READ_SECONDS = 2.0
UNHEARD_SECONDS = 10.0
"""A claim is in the state within a second or two, by either way."""
UNREGISTERED = "it does not know this instance: look at the instance's tag eip-arbiter:cluster"


def how_it_is_here(s: Sight, resource: str, address: AddressStatus, lag_seconds: float) -> str:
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


def why_unheard(s: Sight, resource: str) -> str:
    """Why a start has no answer, for people."""
    trouble = s.publish_trouble or s.status_trouble
    if not trouble:
        if s.status is None:
            return "the control plane does not know this cluster yet"
        if resource not in s.status.addresses:
            return f"the control plane knows no address for resource {resource}"
        is_known = s.instance_id in s.status.last_reports
        trouble = "it has not taken in this node's claim" if is_known else UNREGISTERED
    return f"the control plane did not answer in time: {trouble}"


def has_arrived(s: Sight, resource: str, known_at: float) -> bool:
    """Whether the address came here while this start waited, and nothing was known since.

    No node can move an address: the arbiter put it here, for a claim of this node's, or a person.
    """
    absent_at, here_at = s.arrivals.get(resource, (NEVER, NEVER))
    came = absent_at > NEVER and here_at > max(s.words[resource].at, known_at)
    return came and s.now - here_at >= UNREAD_SECONDS


def has_stayed(
    s: Sight, resource: str, public_ip: str, known_at: float, lag_seconds: float
) -> bool:
    """Whether the address has been here all along, for longer than the metadata service may lag.

    So it is while a holder restarts its service, or was booted, and nobody can read the state.
    """
    here_at = s.arrivals.get(resource, (NEVER, NEVER))[1]
    is_here = here_at > NEVER and public_ip in (s.public_ips or ())
    return is_here and s.now - max(here_at, known_at) >= lag_seconds


def arrival_row(
    s: Sight, resource: str, ips: tuple[str, ...] | None, asked: float
) -> tuple[float, float] | None:
    """When a waiting start's address was last seen absent here, and since when it is seen here.

    One that was here all along was never seen absent, which alone tells nothing of this start.
    """
    word, address = s.words[resource], s.address(resource)
    row = s.arrivals.get(resource)
    if word.state != "starting" or address is None:
        return None
    if row is not None and max(row) <= word.at:
        row = None  # of an earlier start
    # Where that service never shows the address, a person may have told of it.
    if ips is None or asked <= word.at or not address.shown_ip:
        return row
    if address.public_ip not in ips:
        return (asked, NEVER)
    absent_at, here_at = row or (NEVER, NEVER)
    return (absent_at, asked if here_at == NEVER else here_at)


def is_absent(s: Sight, resource: str, after: float) -> bool:
    """Whether the metadata service has just said twice that the address is not here.

    The row must end after the last status could be trusted: while that was true, an absence was
    the metadata service's lag.
    """
    first, last = s.absent.get(resource, (NEVER, NEVER))
    fresh = s.now - last < ABSENCE_SECONDS
    return fresh and last > first and last >= max(after, s.status_at + READABLE_SECONDS)


def has_left(s: Sight, resource: str) -> bool:
    """Whether an address that the metadata service has shown here is there no more.

    It has just said so twice; how late it says that something came does not matter any more.
    """
    first, last = s.absent.get(resource, (NEVER, NEVER))
    return s.now - last < ABSENCE_SECONDS and last > first


def absent_row(
    s: Sight, resource: str, ips: tuple[str, ...] | None, asked: float
) -> tuple[float, float] | None:
    """The row of reads in which the metadata service says that a granted address is not here.

    A read that failed neither adds to a row nor ends it; a long gap ends it, since a node that was
    frozen must not believe what was said before.
    """
    word, address = s.words[resource], s.address(resource)
    # A copy that was granted without its address misses none.
    known = address.shown_ip if address and word.term is None else ""
    expected = word.public_ip or known
    row = s.absent.get(resource)
    if row is not None and s.now - row[1] >= ABSENCE_SECONDS:
        row = None
    if ips is None:
        return row
    if word.state != "started" or not expected or expected in ips:
        return None
    return (row[0] if row else asked, asked)
