"""The node obeys the arbiter's answer: is a start granted, an address lost, a failure forgotten?

"Someone else has it" and "nobody could say" are never one answer.
"""

from __future__ import annotations

from dataclasses import dataclass

from eip_contract.reply import ACCEPT, ASSOCIATED, EC2_DENIED, REFUSE, UNBLOCKED, UNDECIDED, Reply
from eip_contract.state import SETTLED, AddressStatus

from eip_agent.conclude import unheard
from eip_agent.conclude.view import (
    SETTLED_STATES,
    SETTLING_SECONDS,
    find_lost_peers,
    is_running_on_holder,
)
from eip_agent.remember.sight import NEVER, NodeState

READABLE_SECONDS = 15.0
REGISTRATION_GRACE_SECONDS = 10.0
"""So long a first report may take to be in the state that is read."""


@dataclass(frozen=True)
class Decision:
    """An outcome and the sentence for it.

    Outcomes of a start: `granted`, `refused` (somebody else has the address), `waiting`, `unheard`
    (it gives up); of a monitor: `holds`, `lost`, `unknown`. `unread`: see `Word`.
    """

    outcome: str
    reason: str
    term: int | None = None
    public_ip: str = ""
    table_id: str = ""
    unread: bool = False


def decide_start(snapshot: NodeState, resource: str, lag_seconds: float) -> Decision:
    """The verdict on a start; `lag_seconds` is how far the metadata service may lag behind EC2."""
    address, answer = snapshot.address(resource), snapshot.answer(resource)
    table_id = snapshot.status.table_id if snapshot.status else ""
    if address and (why := unheard.find_imds_evidence(snapshot, resource, address, lag_seconds)):
        text = f"{address.ip} {why}"
        return Decision("granted", text, address.term, address.metadata_ip, table_id, unread=True)
    if (gives_up := unheard.should_yield(snapshot, resource)) or address is None or answer is None:
        return Decision(
            "unheard" if gives_up else "waiting", unheard.explain_missing_reply(snapshot, resource)
        )
    text = snapshot.sentence(address, answer)
    if answer.reason == ASSOCIATED:
        return Decision("granted", text, address.term, address.metadata_ip, table_id)
    # Without its address, nothing would tell this copy of a newer grant.
    if answer.verdict == ACCEPT and snapshot.now - snapshot.status_at < unheard.JUST_READ_SECONDS:
        return Decision("granted", text, address.term, "", table_id)
    # The nodes have joined again, and the holder may have no way to AWS to say so. Pacemaker does
    # nothing else until this start has ended.
    is_joined = snapshot.pacemaker_at > snapshot.last_actions[resource].at and is_running_on_holder(
        snapshot, resource, address
    )
    if is_joined and answer.verdict != REFUSE:
        return Decision("refused", f"{text}; it runs there")
    return Decision("refused" if answer.verdict == REFUSE else "waiting", text)


def decide_monitor(snapshot: NodeState, resource: str, lag_seconds: float) -> Decision:
    """Whether a resource that was started here still has its address.

    `lost` needs positive evidence from after the grant: another holder by a grant that outlived
    ours, or the metadata service saying twice that the address is not here while the table cannot
    be read.
    """
    word, address = snapshot.last_actions[resource], snapshot.address(resource)
    # One failed read since does not make a young status less true.
    readable = snapshot.now - snapshot.status_at < READABLE_SECONDS
    if address is not None and address.holder is not None and snapshot.status_at > word.at:
        if address.holder == snapshot.instance_id:
            if readable:
                return _as_holder(snapshot, resource, address)
        elif _is_grant_superseded(snapshot, resource, address):
            return Decision("lost", snapshot.sentence(address, Reply(UNDECIDED)), address.term)
    # While the state could be trusted, an absence was the metadata service's lag.
    after = max(word.associated_at + lag_seconds, snapshot.status_at + READABLE_SECONDS)
    if unheard.has_ip_left(snapshot, resource, after):
        text = f"the metadata service says that {word.public_ip} is not on this instance"
        return Decision("lost", text, word.term)
    return Decision("unknown", snapshot.status_error or "nothing says otherwise", word.term)


def _as_holder(snapshot: NodeState, resource: str, address: AddressStatus) -> Decision:
    """A copy that EC2 refuses its address makes way for a node that may get it."""
    answer = snapshot.answer(resource)
    if answer is not None and answer.reason == EC2_DENIED:
        return Decision("lost", snapshot.sentence(address, answer), address.term)
    held = f"held by term {address.term}"
    return Decision("holds", held, address.term, snapshot.last_actions[resource].public_ip)


def _is_grant_superseded(snapshot: NodeState, resource: str, address: AddressStatus) -> bool:
    """Whether another node's grant came after the one that a copy here was started by.

    Within one table the later term says so. A new table counts anew: it has decided about this copy
    once it has taken in a report of this node and the address is settled elsewhere. Where the
    metadata service's word granted it, the last term may have been given before that: what the
    state then says of another node counts once the address has left, or while it is on its way to
    a node that speaks.
    """
    word = snapshot.last_actions[resource]
    if word.unread:
        speaks = snapshot.advanced_at.get(address.holder or "", NEVER) > word.at
        is_new = address.phase != SETTLED and address.term > (word.term or 0)
        return unheard.has_ip_left(snapshot, resource) or (is_new and speaks)
    if snapshot.status is None or word.term is None:
        return snapshot.status is not None
    if word.table_id == snapshot.status.table_id:
        return address.term > word.term
    return address.phase == SETTLED and snapshot.own_node.last_report is not None


def has_lost_grant(snapshot: NodeState, resource: str) -> bool:
    """Whether a copy that was started here by a grant lost it to a later one."""
    word, address = snapshot.last_actions.get(resource), snapshot.address(resource)
    if word is None or word.state != "started" or word.term is None or address is None:
        return False
    later = _is_grant_superseded(snapshot, resource, address) and snapshot.status_at > word.at
    return later and address.holder not in (None, snapshot.instance_id)


def is_multiple_active(snapshot: NodeState, resource: str) -> bool:
    """Whether Pacemaker sees copies both here and on the holder, which is in sight.

    A failed one here counts as well: Pacemaker stops neither, with `multiple-active=block`.
    """
    address, copy = snapshot.address(resource), snapshot.pacemaker.roles.get(resource)
    there = address is not None and is_running_on_holder(snapshot, resource, address)
    return there and copy in ("started", "failed")


def is_holder_unreachable(snapshot: NodeState, resource: str) -> bool:
    """Whether Pacemaker here does not see the holder."""
    address = snapshot.address(resource)
    holder = "" if address is None else snapshot.holder_name(address)
    return holder not in snapshot.pacemaker.members or holder in find_lost_peers(snapshot)


def is_view_current(snapshot: NodeState) -> bool:
    """Whether Pacemaker's view is settled and no look since has failed: only then may one act."""
    return snapshot.pacemaker.state in SETTLED_STATES and not snapshot.cluster_error


def can_retry_start(snapshot: NodeState, resource: str) -> bool:
    """Whether the arbiter refuses this node no longer, and Pacemaker can be told so now."""
    answer = snapshot.answer(resource)
    is_free = answer is not None and answer.reason in (UNBLOCKED, ASSOCIATED)
    # A failed copy beside the holder's blocks the resource on all nodes, whatever the refusal.
    is_free = is_free or is_multiple_active(snapshot, resource)
    is_current = snapshot.now - snapshot.status_at < READABLE_SECONDS and not snapshot.publish_error
    return (
        is_free
        and is_current
        and is_view_current(snapshot)
        and snapshot.pacemaker.state != "maintenance"
    )


def has_stale_failure(snapshot: NodeState, resource: str) -> bool:
    """Whether Pacemaker remembers a failure of what was granted here since, and runs undisturbed.

    A join may lose the news of a failure, so that it cannot be forgotten, and the next one bring it
    back. On the holder it must not stay: in a heal its good copy would be taken for a failed one.
    """
    word = snapshot.last_actions.get(resource)
    return (
        word is not None
        and word.state == "started"
        and word.term is not None
        and snapshot.pacemaker.state == "online"
        and is_view_current(snapshot)
        and snapshot.pacemaker_at > word.at
        and snapshot.pacemaker.running_on.get(resource) == frozenset({snapshot.node_name})
        and resource in snapshot.pacemaker.failed_here
        and not find_lost_peers(snapshot)
    )


def is_failure_cleared(snapshot: NodeState, resource: str, since: float) -> bool:
    """Whether Pacemaker, looked at well after `since`, remembers no failure here."""
    settled = snapshot.pacemaker_at > since + SETTLING_SECONDS
    known = snapshot.pacemaker.state in ("online", "standby")
    return settled and known and resource not in snapshot.pacemaker.failed_here
