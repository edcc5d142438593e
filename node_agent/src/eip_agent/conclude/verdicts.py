"""The node obeys the arbiter's answer: is a start granted, an address lost, a failure forgotten?

"Someone else has it" and "nobody could say" are never one answer.
"""

from __future__ import annotations

from dataclasses import dataclass

from eip_contract.reply import ACCEPT, ASSOCIATED, EC2_DENIED, REFUSE, UNBLOCKED, UNDECIDED, Reply
from eip_contract.state import SETTLED, AddressStatus

from eip_agent.conclude import unheard
from eip_agent.conclude.view import SETTLED_STATES, SETTLING_SECONDS, holder_runs_it, lost_peers
from eip_agent.remember.sight import NEVER, Sight

READABLE_SECONDS = 15.0
UNREGISTERED_SECONDS = 10.0
"""So long a first report may take to be in the state that is read."""


@dataclass(frozen=True)
class Verdict:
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


def start_verdict(s: Sight, resource: str, lag_seconds: float) -> Verdict:
    """The verdict on a start; `lag_seconds` is how far the metadata service may lag behind EC2."""
    address, answer = s.address(resource), s.answer(resource)
    table_id = s.status.table_id if s.status else ""
    if address and (why := unheard.how_it_is_here(s, resource, address, lag_seconds)):
        text = f"{address.ip} {why}"
        return Verdict("granted", text, address.term, address.metadata_ip, table_id, unread=True)
    if (gives_up := unheard.makes_way(s, resource)) or address is None or answer is None:
        return Verdict("unheard" if gives_up else "waiting", unheard.why_unheard(s, resource))
    text = s.sentence(address, answer)
    if answer.reason == ASSOCIATED:
        return Verdict("granted", text, address.term, address.metadata_ip, table_id)
    # Without its address, nothing would tell this copy of a newer grant.
    if answer.verdict == ACCEPT and s.now - s.status_at < unheard.JUST_READ_SECONDS:
        return Verdict("granted", text, address.term, "", table_id)
    # The nodes have joined again, and the holder may have no way to AWS to say so. Pacemaker does
    # nothing else until this start has ended.
    is_joined = s.pacemaker_at > s.words[resource].at and holder_runs_it(s, resource, address)
    if is_joined and answer.verdict != REFUSE:
        return Verdict("refused", f"{text}; it runs there")
    return Verdict("refused" if answer.verdict == REFUSE else "waiting", text)


def monitor_verdict(s: Sight, resource: str, lag_seconds: float) -> Verdict:
    """Whether a resource that was started here still has its address.

    `lost` needs positive evidence from after the grant: another holder by a grant that outlived
    ours, or the metadata service saying twice that the address is not here while the table cannot
    be read.
    """
    word, address = s.words[resource], s.address(resource)
    # One failed read since does not make a young status less true.
    readable = s.now - s.status_at < READABLE_SECONDS
    if address is not None and address.holder is not None and s.status_at > word.at:
        if address.holder == s.instance_id:
            if readable:
                return _as_holder(s, resource, address)
        elif _is_outlived(s, resource, address):
            return Verdict("lost", s.sentence(address, Reply(UNDECIDED)), address.term)
    # While the state could be trusted, an absence was the metadata service's lag.
    after = max(word.associated_at + lag_seconds, s.status_at + READABLE_SECONDS)
    if unheard.has_left(s, resource, after):
        text = f"the metadata service says that {word.public_ip} is not on this instance"
        return Verdict("lost", text, word.term)
    return Verdict("unknown", s.status_trouble or "nothing says otherwise", word.term)


def _as_holder(s: Sight, resource: str, address: AddressStatus) -> Verdict:
    """A copy that EC2 refuses its address makes way for a node that may get it."""
    answer = s.answer(resource)
    if answer is not None and answer.reason == EC2_DENIED:
        return Verdict("lost", s.sentence(address, answer), address.term)
    held = f"held by term {address.term}"
    return Verdict("holds", held, address.term, s.words[resource].public_ip)


def _is_outlived(s: Sight, resource: str, address: AddressStatus) -> bool:
    """Whether another node's grant came after the one that a copy here was started by.

    Within one table the later term says so. A new table counts anew: it has decided about this copy
    once it has taken in a report of this node and the address is settled elsewhere. Where the
    metadata service's word granted it, the last term may have been given before that: what the
    state then says of another node counts once the address has left, or while it is on its way to
    a node that speaks.
    """
    word = s.words[resource]
    if word.unread:
        speaks = s.advanced_at.get(address.holder or "", NEVER) > word.at
        is_new = address.phase != SETTLED and address.term > (word.term or 0)
        return unheard.has_left(s, resource) or (is_new and speaks)
    if s.status is None or word.term is None:
        return s.status is not None
    if word.table_id == s.status.table_id:
        return address.term > word.term
    return address.phase == SETTLED and s.own_node.last_report is not None


def taken_away(s: Sight, resource: str) -> bool:
    """Whether a copy that was started here by a grant lost it to a later one."""
    word, address = s.words.get(resource), s.address(resource)
    if word is None or word.state != "started" or word.term is None or address is None:
        return False
    later = _is_outlived(s, resource, address) and s.status_at > word.at
    return later and address.holder not in (None, s.instance_id)


def runs_twice(s: Sight, resource: str) -> bool:
    """Whether Pacemaker sees copies both here and on the holder, which is in sight.

    A failed one here counts as well: Pacemaker stops neither, with `multiple-active=block`.
    """
    address, copy = s.address(resource), s.pacemaker.roles.get(resource)
    there = address is not None and holder_runs_it(s, resource, address)
    return there and copy in ("started", "failed")


def is_behind_a_cut(s: Sight, resource: str) -> bool:
    """Whether Pacemaker here does not see the holder."""
    address = s.address(resource)
    holder = "" if address is None else s.holder_name(address)
    return holder not in s.pacemaker.members or holder in lost_peers(s)


def is_seen_now(s: Sight) -> bool:
    """Whether Pacemaker's view is settled and no look since has failed: only then may one act."""
    return s.pacemaker.state in SETTLED_STATES and not s.pacemaker_trouble


def may_start_again(s: Sight, resource: str) -> bool:
    """Whether the arbiter refuses this node no longer, and Pacemaker can be told so now."""
    answer = s.answer(resource)
    is_free = answer is not None and answer.reason in (UNBLOCKED, ASSOCIATED)
    # A failed copy beside the holder's blocks the resource on all nodes, whatever the refusal.
    is_free = is_free or runs_twice(s, resource)
    is_current = s.now - s.status_at < READABLE_SECONDS and not s.publish_trouble
    return is_free and is_current and is_seen_now(s) and s.pacemaker.state != "maintenance"


def failure_came_back(s: Sight, resource: str) -> bool:
    """Whether Pacemaker remembers a failure of what was granted here since, and runs undisturbed.

    A join may lose the news of a failure, so that it cannot be forgotten, and the next one bring it
    back. On the holder it must not stay: in a heal its good copy would be taken for a failed one.
    """
    word = s.words.get(resource)
    return (
        word is not None
        and word.state == "started"
        and word.term is not None
        and s.pacemaker.state == "online"
        and is_seen_now(s)
        and s.pacemaker_at > word.at
        and s.pacemaker.running_on.get(resource) == frozenset({s.node_name})
        and resource in s.pacemaker.failed_here
        and not lost_peers(s)
    )


def failure_is_gone(s: Sight, resource: str, since: float) -> bool:
    """Whether Pacemaker, looked at well after `since`, remembers no failure here."""
    settled = s.pacemaker_at > since + SETTLING_SECONDS
    known = s.pacemaker.state in ("online", "standby")
    return settled and known and resource not in s.pacemaker.failed_here
