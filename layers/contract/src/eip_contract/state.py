"""The state item of a cluster as it lies in the table, as far as nodes may read it.

The control plane writes the item (only its DynamoDB store knows all of it); a node reads the item
with one GetItem to learn who holds its addresses. Keys are short since a two-node item has to stay
below 1 KB, one write unit.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from eip_contract import reply as reasons
from eip_contract.reply import Reply
from eip_contract.validation import MAX_COUNTER
from eip_contract.vote import Vote

STATE_SORT_KEY = "state"
CHECK_SORT_KEY, FINDINGS = "watch", "found"
"""The item of the per-minute check, and its JSON text; `alerts` has the problems."""

# Top level of the item.
VERSION = "v"
NODES = "m"
REPORTS = "r"
ADDRESSES = "a"
PAUSED_UNTIL, VOTES = "pu", "vo"
TABLE_ID = "id"
"""Made once with the item: terms are compared only under one id, since a new table begins anew."""

TOMBSTONES = "fo"
"""The newest report of nodes that were forgotten, by their ids; not there before the first one."""

# Of a registered node.
INTERFACE = "e"
PRIVATE_IPS = "ip"
OWN_ELASTIC_IPS = "o"
"""By private address, the Elastic IPs of the instance that are none of the cluster's."""

TAG_ERRORS = "wt"
"""Which tags of the instance cannot be taken as they are, in words; not there without any."""

SOURCE_DEST_CHECK_OFF = "ta"
"""True where packets for other addresses than its own reach the instance as well; only said in a
cluster that has such an address."""

NOFAILOVER = "x"
"""True where the instance is tagged so; not there elsewhere."""

# Of a report's record.
INCARNATION = "i"
SEQ = "s"
DELAY = "l"
NODE_NAME, BALLOT = "n", "b"

# Of an address.
ALLOCATION = "al"
HOLDER = "h"
TERM = "t"
PHASE = "p"
IP = "pub"
PRIVATE_IP_INDEX = "i"
NO_PRIVATE_IP = -1
"""The index of an address that belongs to no private address: no metadata service tells of it."""

KIND = "kd"
"""How AWS has the address; not there of an Elastic IP."""

TARGET_STOPPED = "ts"
"""True if the target of an unfinished move was last known not to run the service."""

REQUEST = "o"
REPLIES = "an"
"""By instance id, the fields of an `Answer`; not there while nobody asks."""

# Of an order.
REQUEST_ID = "id"
REQUEST_TARGET = "to"
REQUEST_UNTIL = "u"
REQUEST_FORCE = "f"

SETTLED, MOVING = "settled", "moving"
MAX_DELAY_MS = 5_000
"""A report that came later than this says nothing of whether its node speaks now."""


@dataclass(frozen=True)
class AddressStatus:
    """One address as a node needs to know it; instance ids, or None where nobody is."""

    resource: str
    ip: str
    holder: str | None
    term: int
    phase: str
    request_id: str | None
    request_target: str | None
    request_until_ms: int
    request_force: bool = False
    private_ip_index: int = 0
    allocation_id: str = ""

    replies: Mapping[str, Reply] = field(default_factory=dict)
    target_stopped: bool = False

    @property
    def is_contested(self) -> bool:
        """Whether another node claimed it, so that the holder has to go on answering."""
        return any(answer.is_split_brain for answer in self.replies.values())

    @property
    def metadata_ip(self) -> str:
        """The address as the holder's metadata service shows it, "" for one that it never shows."""
        return "" if self.private_ip_index == NO_PRIVATE_IP else self.ip


class NodeStatus(NamedTuple):
    """One node in the state item: its last report, and what EC2 last returned for its instance.

    This is a named tuple because agents read the item often, and tuples are cheap to create.

    Attributes:
        name: The Pacemaker node name; empty if the item has no report from the node.
        last_report: The `(incarnation, seq)` of the newest report that the arbiter has accepted,
            or None. A reader that sees this value advance knows that the node is still reporting.
        is_late: That report was delivered too late to prove that the node is alive now.
        is_voter: The arbiter knows that the node uses the quorum device.
        interface_id: The network interface that receives floating IPs.
        private_ips: The private IPs of that interface, primary first; None if the instance is
            not registered.
        own_elastic_ips: The instance's Elastic IPs that do not belong to the cluster, by private
            IP.
        endangered_ip: The own Elastic IP that a move to this node would disassociate, if any.
        tag_errors: A message that lists the instance's invalid tags, if any.
        nofailover: The instance is tagged so that automatic failover skips it.
        source_dest_check_off: The instance also receives packets for IPs that are not its own.
    """

    name: str = ""
    last_report: tuple[int, int] | None = None
    is_late: bool = False
    is_voter: bool = False
    interface_id: str = ""
    private_ips: tuple[str, ...] | None = None
    own_elastic_ips: Mapping[str, str] = {}
    endangered_ip: str = ""
    tag_errors: str = ""
    nofailover: bool = False
    source_dest_check_off: bool = False


UNKNOWN_NODE = NodeStatus()
"""The record for an instance that is not in the state item."""


@dataclass(frozen=True)
class ClusterStatus:
    """The part of a cluster's state that nodes read.

    Attributes:
        version: The version of the state item.
        addresses: The floating IPs, by resource name.
        nodes: The nodes that are registered or have a report, by instance ID.
        paused_until_ms: When the pause ends; 0 if the cluster is not paused.
        table_id: The ID under which terms are comparable; see `TABLE_ID`.
        tombstones: The last `(incarnation, seq)` of each removed node, by instance ID.
        votes: The quorum device's replies, by instance ID.
        item: The state item that these values were read from, in DynamoDB's JSON.
    """

    version: int
    addresses: Mapping[str, AddressStatus]
    nodes: Mapping[str, NodeStatus]
    paused_until_ms: int = 0
    table_id: str = ""
    tombstones: Mapping[str, tuple[int, int]] = field(default_factory=dict)
    votes: Mapping[str, Vote] = field(default_factory=dict)
    item: Mapping[str, Any] = field(default_factory=dict, compare=False, repr=False)

    def node(self, instance_id: str | None) -> NodeStatus:
        """Return the node with this instance ID, or an empty record if there is none."""
        return self.nodes.get(instance_id or "", UNKNOWN_NODE)

    def get_reply(self, instance_id: str, resource: str, claim: tuple[int, int]) -> Reply | None:
        """The answer to the claim that began with this `(incarnation, seq)`; None if it is unheard.

        What was said to an earlier claim, even a grant, says nothing about this one.
        """
        address, heard = self.addresses.get(resource), self.node(instance_id).last_report
        if address is None or heard is None or heard < claim:
            return None
        written, is_holder = address.replies.get(instance_id), address.holder == instance_id
        if is_holder and address.phase == SETTLED:
            return Reply(reasons.ASSOCIATED)
        if (
            written
            and written.is_for_claim(claim)
            and (is_holder or written.verdict != reasons.ACCEPT)
        ):
            return written
        return Reply(reasons.MOVING if is_holder else reasons.UNDECIDED)

    def interface_problem(self, instance_id: str, resource: str) -> str:
        """Why the address cannot come to the instance, as EC2 described that last; "" if it can."""
        address, node = self.addresses.get(resource), self.node(instance_id)
        if address is None or node.private_ips is None:
            return ""
        if address.private_ip_index == NO_PRIVATE_IP:
            return "" if node.source_dest_check_off else "has EC2's source/destination check on"
        if address.private_ip_index < len(node.private_ips):
            return ""
        return f"has no private address number {address.private_ip_index}"


def cluster_partition_key(cluster_id: str) -> str:
    """The partition key of everything that belongs to a cluster."""
    return f"cluster#{cluster_id}"


def instance_partition_key(instance_id: str) -> str:
    """The partition key of the pointer from an instance to its cluster."""
    return f"instance#{instance_id}"


def to_attribute(value: Any) -> dict[str, Any]:
    """A plain value as DynamoDB's JSON.

    Raises:
        TypeError: for a value that the item never holds.
    """
    if value is None:
        return {"NULL": True}
    if isinstance(value, bool):
        return {"BOOL": value}
    if isinstance(value, int):
        return {"N": str(value)}
    if isinstance(value, str):
        return {"S": value}
    if isinstance(value, (list, tuple)):
        return {"L": [to_attribute(entry) for entry in value]}
    if isinstance(value, Mapping):
        return {"M": {key: to_attribute(entry) for key, entry in value.items()}}
    raise TypeError(f"{type(value).__name__} has no place in the state item")


def from_attribute(attribute: Mapping[str, Any]) -> Any:
    """The plain value of DynamoDB's JSON; numbers are whole.

    Raises:
        ValueError: for a type that the item never holds.
    """
    ((kind, value),) = attribute.items()
    if kind == "N":
        number = int(value)
        if abs(number) > MAX_COUNTER:
            raise ValueError(f"{value!a:.40} is more than the item ever counts to")
        return number
    if kind in ("S", "BOOL"):
        return value
    if kind == "NULL":
        return None
    if kind == "L":
        return [from_attribute(entry) for entry in value]
    if kind == "M":
        return {key: from_attribute(entry) for key, entry in value.items()}
    raise ValueError(f"attribute type {kind} has no place in the state item")


def read_status(item: Mapping[str, Mapping[str, Any]]) -> ClusterStatus:
    """Reads what a node may know from the item in DynamoDB's JSON.

    Raises:
        KeyError, ValueError: when the item is not a state item of this version.
        TypeError, AttributeError: when some part of it is of another kind than it has to be.
    """
    plain = {key: from_attribute(value) for key, value in item.items()}
    return replace(read_plain_status(plain), item=item)


def read_plain_status(plain: Mapping[str, Any]) -> ClusterStatus:
    """As `read_status`, from an item of plain values."""
    addresses = {name: _address(name, raw) for name, raw in plain[ADDRESSES].items()}
    indexes = {address.private_ip_index for address in addresses.values()}
    nodes = {i: _read_node(raw, indexes) for i, raw in plain.get(NODES, {}).items()}
    for instance_id, record in plain[REPORTS].items():
        nodes[instance_id] = nodes.get(instance_id, UNKNOWN_NODE)._replace(
            name=_text(record[NODE_NAME]),
            last_report=_order(record),
            is_late=record.get(DELAY, 0) > MAX_DELAY_MS,
            is_voter=BALLOT in record and bool(addresses),
        )
    return ClusterStatus(
        version=_number(plain[VERSION]),
        addresses=addresses,
        nodes=nodes,
        paused_until_ms=_number(plain.get(PAUSED_UNTIL, 0)),
        table_id=_text(plain.get(TABLE_ID, "")),
        tombstones={i: _order(raw) for i, raw in plain.get(TOMBSTONES, {}).items()},
        votes={
            i: Vote(_text(v[0]), *map(_number, v[1:4])) for i, v in plain.get(VOTES, {}).items()
        },
    )


def _number(value: Any) -> int:
    if not isinstance(value, int):
        raise TypeError(f"{value!a:.40} is no number")
    return value


def _text(value: Any) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{value!a:.40} is no text")
    return value


def _text_or_none(value: Any) -> str | None:
    return None if value is None else _text(value)


def _order(record: Mapping[str, Any]) -> tuple[int, int]:
    return _number(record[INCARNATION]), _number(record[SEQ])


def _read_node(raw: Mapping[str, Any], indexes: set[int]) -> NodeStatus:
    """Read a registered node. `indexes` selects the private IPs that receive floating IPs."""
    own, private_ips = raw.get(OWN_ELASTIC_IPS, {}), tuple(raw[PRIVATE_IPS])
    endangered = [own[ip] for i, ip in enumerate(private_ips) if i in indexes and own.get(ip)]
    return NodeStatus(
        interface_id=_text(raw.get(INTERFACE, "")),
        private_ips=private_ips,
        own_elastic_ips=dict(own),
        endangered_ip=endangered[-1] if endangered else "",
        tag_errors=_text(raw.get(TAG_ERRORS, "")),
        nofailover=bool(raw.get(NOFAILOVER)),
        source_dest_check_off=bool(raw.get(SOURCE_DEST_CHECK_OFF)),
    )


def _address(resource: str, raw: Mapping[str, Any]) -> AddressStatus:
    order = raw.get(REQUEST) or {}
    return AddressStatus(
        resource=resource,
        ip=_text(raw[IP]),
        holder=_text_or_none(raw.get(HOLDER)),
        term=_number(raw[TERM]),
        phase=_text(raw[PHASE]),
        request_id=_text_or_none(order.get(REQUEST_ID)),
        request_target=_text_or_none(order.get(REQUEST_TARGET)),
        request_until_ms=_number(order.get(REQUEST_UNTIL, 0)),
        request_force=bool(order.get(REQUEST_FORCE, False)),
        private_ip_index=_number(raw.get(PRIVATE_IP_INDEX, 0)),
        allocation_id=_text(raw.get(ALLOCATION, "")),
        target_stopped=bool(raw.get(TARGET_STOPPED, False)),
        replies={
            instance: Reply(_text(reason), *map(_number, numbers[:3]))
            for instance, (reason, *numbers) in raw.get(REPLIES, {}).items()
        },
    )
