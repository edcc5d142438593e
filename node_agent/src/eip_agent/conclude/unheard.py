"""What a node judges while it hears no answer: is the address here, and is waiting of use?

Its only witness is the metadata service, which may lag behind EC2.
"""

from __future__ import annotations

from eip_contract.state import SETTLED, AddressStatus

from eip_agent.remember.sight import NEVER, ImdsObservation, NodeState

ABSENCE_SECONDS = 5.0
UNREAD_SECONDS = 1.0
"""The state is read four times as often while a start waits."""
JUST_READ_SECONDS = 2.0
UNHEARD_SECONDS = 10.0
"""A claim is in the state within a second or two, by either way."""
CUT_OFF_SECONDS = 23.0
"""A move to this node may cut its way to AWS for 20 s, and it has to connect again."""
UNREGISTERED = "it does not know this instance: look at the instance's tag eip-arbiter:cluster"


def find_imds_evidence(
    snapshot: NodeState, resource: str, address: AddressStatus, lag_seconds: float
) -> str:
    """How the metadata service shows that the address is here, while no answer is heard."""
    word, known_at, is_own = snapshot.last_actions[resource], snapshot.status_at, False
    if snapshot.answer(resource) is None and snapshot.now - word.at >= UNHEARD_SECONDS:
        # Lambda is gone and DynamoDB is not: the state can be read, but it is one of before.
        is_young = snapshot.now - snapshot.status_at < JUST_READ_SECONDS
        is_own = address.holder == snapshot.instance_id and address.phase == SETTLED and is_young
        known_at = NEVER
    # The move cut this node's own way to AWS, or a person made it.
    if has_ip_arrived(snapshot, resource, known_at):
        return "has come to this instance"
    if address.holder != snapshot.instance_id and snapshot.own_node.last_report is None:
        return ""  # The control plane took this instance out, which is not that nobody answers.
    # The holder restarts its service while the control plane is away.
    if has_ip_stayed(snapshot, resource, address.ip, known_at, 0.0 if is_own else lag_seconds):
        return "has been on this instance, and nobody takes in what it says"
    return ""


def should_yield(snapshot: NodeState, resource: str) -> bool:
    """Whether a start gives up early, so that Pacemaker tries a node that the arbiter hears."""
    began, address = snapshot.last_actions[resource].at, snapshot.address(resource)
    heard_at = snapshot.status_at if snapshot.answer(resource) else min(began, snapshot.status_at)
    has_waited = (
        snapshot.now - heard_at >= CUT_OFF_SECONDS and snapshot.now - began >= UNHEARD_SECONDS
    )
    is_here = address is not None and address.ip in (snapshot.public_ips or ())
    others = (snapshot.pacemaker.heard & snapshot.pacemaker.online) - {snapshot.node_name}
    return has_waited and not is_here and bool(others)


def explain_missing_reply(snapshot: NodeState, resource: str) -> str:
    """Why a start has no answer, for people."""
    trouble = snapshot.publish_error or snapshot.status_error
    if not trouble:
        if snapshot.status is None:
            return "the control plane does not know this cluster yet"
        if resource not in snapshot.status.addresses:
            return f"the control plane knows no address for resource {resource}"
        is_known = snapshot.own_node.last_report is not None
        trouble = "it has not taken in this node's claim" if is_known else UNREGISTERED
    return f"the control plane did not answer in time: {trouble}"


def has_ip_arrived(snapshot: NodeState, resource: str, known_at: float) -> bool:
    """Whether the address came here while this start waited, and nothing was known since.

    No node can move an address: the arbiter put it here, for a claim of this node's, or a person.
    """
    seen = snapshot.imds_observations.get(resource, ImdsObservation())
    came = seen.is_here and seen.is_change and seen.since > known_at
    return came and snapshot.now - seen.since >= UNREAD_SECONDS


def has_ip_stayed(
    snapshot: NodeState, resource: str, public_ip: str, known_at: float, lag_seconds: float
) -> bool:
    """Whether the address has been here all along, for longer than the metadata service may lag.

    So it is while a holder restarts its service, or was booted, and nobody can read the state.
    """
    seen = snapshot.imds_observations.get(resource, ImdsObservation())
    is_here = seen.is_here and public_ip in (snapshot.public_ips or ())
    return is_here and snapshot.now - max(seen.since, known_at) >= lag_seconds


def has_ip_left(snapshot: NodeState, resource: str, after: float = NEVER) -> bool:
    """Whether the metadata service has just said twice that the address is not here."""
    seen = snapshot.imds_observations.get(resource, ImdsObservation())
    is_new = snapshot.now - seen.at < ABSENCE_SECONDS and seen.at >= after
    return not seen.is_here and seen.at > seen.since and is_new


def update_imds_observation(
    snapshot: NodeState, resource: str, ips: tuple[str, ...] | None, asked: float
) -> ImdsObservation | None:
    """What is seen of a resource's address after one more read; `ips` is None if that failed."""
    word, address, seen = (
        snapshot.last_actions[resource],
        snapshot.address(resource),
        snapshot.imds_observations.get(resource),
    )
    # A copy that was granted without its address misses none.
    expected = word.public_ip or (address.metadata_ip if address and word.term is None else "")
    if ips is None or asked <= word.at or not expected or word.state == "stopped":
        return seen
    is_here = expected in ips
    if seen is None or seen.is_here != is_here:
        return ImdsObservation(is_here, asked, asked, is_change=seen is not None)
    # A node that was frozen must not stop its service for what it read before.
    goes_on = is_here or snapshot.now - seen.at < ABSENCE_SECONDS
    return ImdsObservation(is_here, seen.since if goes_on else asked, asked, seen.is_change)
