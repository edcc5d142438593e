"""Whether this node may start, keep or must give up an address. Pure functions.

What a node makes of Pacemaker's view: which peers are lost, and what runs where.

What a node judges while it hears no answer: is the address here, and is waiting of use?

Its only witness is the metadata service, which may lag behind EC2.

The node obeys the arbiter's answer: is a start granted, an address lost, a failure forgotten?

"Someone else has it" and "nobody could say" are never one answer.
"""

from __future__ import annotations

from dataclasses import dataclass

from eip_contract.reply import ACCEPT, ASSOCIATED, EC2_DENIED, REFUSE, UNBLOCKED, UNDECIDED, Reply
from eip_contract.state import SETTLED, AddressStatus

from eip_agent.state import NEVER, ImdsObservation, NodeState

SETTLING_SECONDS = 15.0
"""For so long Pacemaker's view may contradict the resource agent's last word."""


SETTLED_STATES = ("online", "standby", "maintenance")
"""States in which Pacemaker's view of resources here is to be believed; a node that is joining
shows an empty or another partition's view."""


def find_lost_peers(snapshot: NodeState) -> frozenset[str]:
    """Peers that Pacemaker lost, or that Corosync's links do not reach; a clean leave is neither.

    A peer that was never seen since this agent's start counts only if Pacemaker expects it up.
    """
    unreachable = {
        name
        for name, node_id in snapshot.membership.node_ids.items()
        if snapshot.corosync.links is not None
        and snapshot.corosync.links.get(node_id) is False
        and name != snapshot.node_name
        and name not in snapshot.membership.shut_down
        and name in snapshot.history.seen_nodes
    }
    return snapshot.membership.lost | unreachable


def get_resource_state(snapshot: NodeState, resource: str) -> str:
    """The report's state of a resource here.

    The resource agent's word goes before Pacemaker's view, which lags behind running operations;
    Pacemaker adds failures, and speaks alone for a resource without our resource agent.
    """
    word = snapshot.last_actions.get(resource)
    # Before Pacemaker's first settled word nothing is known, which is not that nothing runs.
    role = snapshot.history.last_roles.get(resource, "unknown")
    if word is not None and word.state in ("starting", "stopped"):
        return word.state
    if snapshot.pacemaker.state in ("offline", "unknown"):
        never = word is None and role == "stopped"
        return "stopped" if never and snapshot.pacemaker.state == "offline" else "unknown"
    if word is None and role == "stopped" and snapshot.errors.cluster_poll:
        # Pacemaker may have started it since the view that stands; it is not given up by that.
        return "unknown"
    # A failure that was seen before the service started here last is over.
    if word is None or (role == "failed" and snapshot.poll.read_at > word.recorded_at):
        return role
    if _is_stranded(snapshot, resource, word.recorded_at):
        return "failed"
    since = max(
        word.recorded_at, snapshot.history.shown_stopped_since.get(resource, snapshot.poll.read_at)
    )
    return "stopped" if snapshot.poll.read_at - since > SETTLING_SECONDS else "started"


def _is_stranded(snapshot: NodeState, resource: str, started_at: float) -> bool:
    """Whether the service behind an address has failed, and Pacemaker sees no node to move it to.

    In a split-brain the other side may then have it. Only a group that has run as a whole counts,
    or one that fails everywhere would send the address back and forth.
    """
    is_down = (
        snapshot.resources.top_level.get(resource) in snapshot.resources.failed_groups
        and not snapshot.pacemaker.is_in_transition
    )
    has_served = snapshot.history.fully_started_at.get(resource, started_at) > started_at
    return (
        is_down
        and has_served
        and bool(find_lost_peers(snapshot))
        and not snapshot.errors.cluster_poll
    )


def is_running_on_holder(snapshot: NodeState, resource: str, address: AddressStatus) -> bool:
    """Whether the holder is a member in sight on which Pacemaker already runs the resource."""
    name = snapshot.get_holder_name(address)
    return (
        name != snapshot.node_name
        and name in snapshot.membership.members
        and name not in find_lost_peers(snapshot)
        and name in snapshot.resources.running_on.get(resource, frozenset())
    )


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
    word, known_at, is_own = snapshot.last_actions[resource], snapshot.arbiter.read_at, False
    if snapshot.get_reply(resource) is None and snapshot.now - word.recorded_at >= UNHEARD_SECONDS:
        # Lambda is gone and DynamoDB is not: the state can be read, but it is one of before.
        is_young = snapshot.now - snapshot.arbiter.read_at < JUST_READ_SECONDS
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
    began, address = snapshot.last_actions[resource].recorded_at, snapshot.get_address(resource)
    heard_at = (
        snapshot.arbiter.read_at
        if snapshot.get_reply(resource)
        else min(began, snapshot.arbiter.read_at)
    )
    has_waited = (
        snapshot.now - heard_at >= CUT_OFF_SECONDS and snapshot.now - began >= UNHEARD_SECONDS
    )
    is_here = address is not None and address.ip in (snapshot.imds.public_ips or ())
    others = (snapshot.membership.reporting & snapshot.membership.online) - {snapshot.node_name}
    return has_waited and not is_here and bool(others)


def explain_missing_reply(snapshot: NodeState, resource: str) -> str:
    """Why a start has no answer, for people."""
    trouble = snapshot.errors.publish or snapshot.errors.status_read
    if not trouble:
        if snapshot.arbiter.status is None:
            return "the control plane does not know this cluster yet"
        if resource not in snapshot.arbiter.status.addresses:
            return f"the control plane knows no address for resource {resource}"
        is_known = snapshot.own_node.last_report is not None
        trouble = "it has not taken in this node's claim" if is_known else UNREGISTERED
    return f"the control plane did not answer in time: {trouble}"


def has_ip_arrived(snapshot: NodeState, resource: str, known_at: float) -> bool:
    """Whether the address came here while this start waited, and nothing was known since.

    No node can move an address: the arbiter put it here, for a claim of this node's, or a person.
    """
    seen = snapshot.imds.observations.get(resource, ImdsObservation())
    came = seen.is_present and seen.has_changed and seen.first_read_at > known_at
    return came and snapshot.now - seen.first_read_at >= UNREAD_SECONDS


def has_ip_stayed(
    snapshot: NodeState, resource: str, public_ip: str, known_at: float, lag_seconds: float
) -> bool:
    """Whether the address has been here all along, for longer than the metadata service may lag.

    So it is while a holder restarts its service, or was booted, and nobody can read the state.
    """
    seen = snapshot.imds.observations.get(resource, ImdsObservation())
    is_here = seen.is_present and public_ip in (snapshot.imds.public_ips or ())
    return is_here and snapshot.now - max(seen.first_read_at, known_at) >= lag_seconds


def has_ip_left(snapshot: NodeState, resource: str, after: float = NEVER) -> bool:
    """Whether the metadata service has just said twice that the address is not here."""
    seen = snapshot.imds.observations.get(resource, ImdsObservation())
    is_new = snapshot.now - seen.last_read_at < ABSENCE_SECONDS and seen.last_read_at >= after
    return not seen.is_present and seen.last_read_at > seen.first_read_at and is_new


def update_imds_observation(
    snapshot: NodeState, resource: str, ips: tuple[str, ...] | None, asked: float
) -> ImdsObservation | None:
    """What is seen of a resource's address after one more read; `ips` is None if that failed."""
    word, address, seen = (
        snapshot.last_actions[resource],
        snapshot.get_address(resource),
        snapshot.imds.observations.get(resource),
    )
    # A copy that was granted without its address misses none.
    expected = word.public_ip or (address.metadata_ip if address and word.term is None else "")
    if ips is None or asked <= word.recorded_at or not expected or word.state == "stopped":
        return seen
    is_here = expected in ips
    if seen is None or seen.is_present != is_here:
        return ImdsObservation(is_here, asked, asked, has_changed=seen is not None)
    # A node that was frozen must not stop its service for what it read before.
    goes_on = is_here or snapshot.now - seen.last_read_at < ABSENCE_SECONDS
    return ImdsObservation(
        is_here, seen.first_read_at if goes_on else asked, asked, seen.has_changed
    )


READABLE_SECONDS = 15.0
REGISTRATION_GRACE_SECONDS = 10.0
"""So long a first report may take to be in the state that is read."""


@dataclass(frozen=True)
class Decision:
    """The result of evaluating a start or a monitor.

    Attributes:
        outcome: For a start: `granted`, `refused` (another node has the IP), `waiting`, or
            `unheard` (the arbiter does not respond, so this node yields to a peer). For a monitor:
            `holds`, `lost` or `unknown`.
        reason: A message for the operator that explains the outcome.
        term: The term of the grant that the outcome is based on, or None if there is none.
        public_ip: The granted IP that IMDS is expected to show; empty if there is none.
        table_id: The table that `term` was read from. It is set only for a granted start.
        unconfirmed: The start is granted on evidence from IMDS, without a reply from the arbiter.
    """

    outcome: str
    reason: str
    term: int | None = None
    public_ip: str = ""
    table_id: str = ""
    unconfirmed: bool = False


def decide_start(snapshot: NodeState, resource: str, lag_seconds: float) -> Decision:
    """The verdict on a start; `lag_seconds` is how far the metadata service may lag behind EC2."""
    address, answer = snapshot.get_address(resource), snapshot.get_reply(resource)
    table_id = snapshot.arbiter.status.table_id if snapshot.arbiter.status else ""
    if address and (why := find_imds_evidence(snapshot, resource, address, lag_seconds)):
        text = f"{address.ip} {why}"
        return Decision(
            "granted", text, address.term, address.metadata_ip, table_id, unconfirmed=True
        )
    if (gives_up := should_yield(snapshot, resource)) or address is None or answer is None:
        return Decision(
            "unheard" if gives_up else "waiting", explain_missing_reply(snapshot, resource)
        )
    text = snapshot.format_reply(address, answer)
    if answer.reason == ASSOCIATED:
        return Decision("granted", text, address.term, address.metadata_ip, table_id)
    # Without its address, nothing would tell this copy of a newer grant.
    if answer.verdict == ACCEPT and snapshot.now - snapshot.arbiter.read_at < JUST_READ_SECONDS:
        return Decision("granted", text, address.term, "", table_id)
    # The nodes have joined again, and the holder may have no way to AWS to say so. Pacemaker does
    # nothing else until this start has ended.
    is_joined = snapshot.poll.read_at > snapshot.last_actions[
        resource
    ].recorded_at and is_running_on_holder(snapshot, resource, address)
    if is_joined and answer.verdict != REFUSE:
        return Decision("refused", f"{text}; it runs there")
    return Decision("refused" if answer.verdict == REFUSE else "waiting", text)


def decide_monitor(snapshot: NodeState, resource: str, lag_seconds: float) -> Decision:
    """Whether a resource that was started here still has its address.

    `lost` needs positive evidence from after the grant: another holder by a grant that outlived
    ours, or the metadata service saying twice that the address is not here while the table cannot
    be read.
    """
    word, address = snapshot.last_actions[resource], snapshot.get_address(resource)
    # One failed read since does not make a young status less true.
    readable = snapshot.now - snapshot.arbiter.read_at < READABLE_SECONDS
    if (
        address is not None
        and address.holder is not None
        and snapshot.arbiter.read_at > word.recorded_at
    ):
        if address.holder == snapshot.instance_id:
            if readable:
                return _as_holder(snapshot, resource, address)
        elif _is_grant_superseded(snapshot, resource, address):
            return Decision("lost", snapshot.format_reply(address, Reply(UNDECIDED)), address.term)
    # While the state could be trusted, an absence was the metadata service's lag.
    after = max(word.associated_at + lag_seconds, snapshot.arbiter.read_at + READABLE_SECONDS)
    if has_ip_left(snapshot, resource, after):
        text = f"the metadata service says that {word.public_ip} is not on this instance"
        return Decision("lost", text, word.term)
    return Decision("unknown", snapshot.errors.status_read or "nothing says otherwise", word.term)


def _as_holder(snapshot: NodeState, resource: str, address: AddressStatus) -> Decision:
    """A copy that EC2 refuses its address makes way for a node that may get it."""
    answer = snapshot.get_reply(resource)
    if answer is not None and answer.reason == EC2_DENIED:
        return Decision("lost", snapshot.format_reply(address, answer), address.term)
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
    if word.unconfirmed:
        speaks = snapshot.arbiter.report_seen_at.get(address.holder or "", NEVER) > word.recorded_at
        is_new = address.phase != SETTLED and address.term > (word.term or 0)
        return has_ip_left(snapshot, resource) or (is_new and speaks)
    if snapshot.arbiter.status is None or word.term is None:
        return snapshot.arbiter.status is not None
    if word.table_id == snapshot.arbiter.status.table_id:
        return address.term > word.term
    return address.phase == SETTLED and snapshot.own_node.last_report is not None


def has_lost_grant(snapshot: NodeState, resource: str) -> bool:
    """Whether a copy that was started here by a grant lost it to a later one."""
    word, address = snapshot.last_actions.get(resource), snapshot.get_address(resource)
    if word is None or word.state != "started" or word.term is None or address is None:
        return False
    later = (
        _is_grant_superseded(snapshot, resource, address)
        and snapshot.arbiter.read_at > word.recorded_at
    )
    return later and address.holder not in (None, snapshot.instance_id)


def is_multiple_active(snapshot: NodeState, resource: str) -> bool:
    """Whether Pacemaker sees copies both here and on the holder, which is in sight.

    A failed one here counts as well: Pacemaker stops neither, with `multiple-active=block`.
    """
    address, copy = snapshot.get_address(resource), snapshot.resources.roles.get(resource)
    there = address is not None and is_running_on_holder(snapshot, resource, address)
    return there and copy in ("started", "failed")


def is_holder_unreachable(snapshot: NodeState, resource: str) -> bool:
    """Whether Pacemaker here does not see the holder."""
    address = snapshot.get_address(resource)
    holder = "" if address is None else snapshot.get_holder_name(address)
    return holder not in snapshot.membership.members or holder in find_lost_peers(snapshot)


def is_view_current(snapshot: NodeState) -> bool:
    """Whether Pacemaker's view is settled and no look since has failed: only then may one act."""
    return snapshot.pacemaker.state in SETTLED_STATES and not snapshot.errors.cluster_poll


def can_retry_start(snapshot: NodeState, resource: str) -> bool:
    """Whether the arbiter refuses this node no longer, and Pacemaker can be told so now."""
    answer = snapshot.get_reply(resource)
    is_free = answer is not None and answer.reason in (UNBLOCKED, ASSOCIATED)
    # A failed copy beside the holder's blocks the resource on all nodes, whatever the refusal.
    is_free = is_free or is_multiple_active(snapshot, resource)
    is_current = (
        snapshot.now - snapshot.arbiter.read_at < READABLE_SECONDS and not snapshot.errors.publish
    )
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
        and snapshot.poll.read_at > word.recorded_at
        and snapshot.resources.running_on.get(resource) == frozenset({snapshot.node_name})
        and resource in snapshot.resources.failed_here
        and not find_lost_peers(snapshot)
    )


def is_failure_cleared(snapshot: NodeState, resource: str, since: float) -> bool:
    """Whether Pacemaker, looked at well after `since`, remembers no failure here."""
    settled = snapshot.poll.read_at > since + SETTLING_SECONDS
    known = snapshot.pacemaker.state in ("online", "standby")
    return settled and known and resource not in snapshot.resources.failed_here


def is_any_resource_starting(snapshot: NodeState) -> bool:
    """Return True if a start action is waiting for its grant on this node."""
    return any(action.state == "starting" for action in snapshot.last_actions.values())
