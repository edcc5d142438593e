"""What more than one room needs from the outside, as protocols, and the outcomes they can have.

An outcome that is no failure of the program (a stale report, a lost race) is a type, not an
exception. `MoveFailedError` is caught in `arbitrate`, since a failed move has to be told and left
for the next report. `StoreUnansweredError` is caught where an operator or the history is concerned;
of a report it fails the invocation, and the next report says everything again.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Protocol

from eip_contract.report import NodeReport

from eip_arbiter.decision.models import Address, ClusterState, HistoryEntry, Node, ReportVersion


@dataclass(frozen=True, slots=True)
class StaleReport:
    """A report at least as new is known already: this one is old, doubled or replayed."""

    incarnation: int
    seq: int


@dataclass(frozen=True, slots=True)
class Unregistered:
    """The cluster, or this node in it, is not in the state."""


@dataclass(frozen=True, slots=True)
class Committed:
    """The change is in the state; `snapshot` is the state right after."""

    state: ClusterState


@dataclass(frozen=True, slots=True)
class Conflict:
    """Somebody else changed what the change rested on; nothing was written.

    Not an error: whoever won has the newer snapshot and decides on it. `unsure`: the client had to
    send the write again, and others wrote since, so its first sending may have been done after all.
    """

    may_have_committed: bool = False


class StoreError(Exception):
    """The table refused a call or did not answer it; a write may or may not have been done."""


class Store(Protocol):
    """Stores the state of clusters. Every write is conditional, and every read is consistent.

    A history entry is written together with the change that it describes, and stays in the state's
    outbox until it is in the history. An entry therefore cannot be lost, and cannot describe a
    change that did not happen. `flushed` names the versions of outbox entries that are in the
    history by now. Every method raises `StoreError`.
    """

    def record_report(
        self, report: NodeReport, received_at_ms: int, late_ms: int = 0
    ) -> Committed | StaleReport | Unregistered:
        """Keeps a report if it is newer than the node's last one, and how late it came."""

    def record_instance_state(
        self, instance_id: str, state: str, at_ms: int
    ) -> ClusterState | None:
        """Keeps EC2's word about an instance; None if the instance belongs to no cluster."""

    def read(self, cluster_id: str) -> ClusterState | None:
        """The newest state of a cluster, None if it is not registered."""

    def register(self, cluster_id: str, node: Node, addresses: tuple[Address, ...]) -> str | None:
        """Adds or refreshes a node; takes the addresses where the state has none at all.

        Two nodes may register first at once, and the tags may change between their looks: the
        second one's addresses are left to the registry, which makes the state agree.

        Returns:
            The cluster that the instance was registered for before, the same one included.
        """

    def write(
        self,
        before: ClusterState,
        after: ClusterState,
        read_set: Collection[ReportVersion] = (),
        entry: HistoryEntry | None = None,
    ) -> Committed | Conflict:
        """Replace `before` with `after` and raise the version, as one compare-and-swap.

        Only the difference is written, so reports, EC2 events and outbox changes that arrived
        since `before` was read are kept. A write without a difference still raises the version.

        Args:
            before: The state as the store returned it. Its version must still be current.
            after: The new state. Nodes and outbox entries can be removed here, but not added or
                changed.
            read_set: The reports that the change depends on. Each must still be its node's newest.
                Include the reports of removed nodes if their tombstones are written.
            entry: The history entry to add to the outbox, with the version after this write.
        """

    def confirm_move(
        self, state: ClusterState, address: Address, flushed: Collection[int] = ()
    ) -> Committed | Conflict:
        """Writes where EC2 has the address, if the move of the snapshot is still under way.

        A move is known by its term, when it was granted, and its deadline, which whoever takes it
        over renews.
        """

    def append_history(self, entry: HistoryEntry) -> None:
        """Adds a line to the history; the first writing of a line stays."""

    def remove_from_outbox(self, cluster_id: str, flushed: Collection[int]) -> None:
        """Ends the waiting of lines that are in the history."""


@dataclass(frozen=True, slots=True)
class Association:
    """Where EC2 has an Elastic IP."""

    association_id: str
    interface_id: str
    private_ip: str


TAG_CLUSTER = "eip-arbiter:cluster"
UNAUTHORIZED = "UnauthorizedOperation"
"""What EC2 answers if that tag is missing."""

ALREADY_ASSOCIATED = "Resource.AlreadyAssociated"
"""EC2's no to an association that takes the address from nobody."""

ROUTES_NOT_CHANGED = "RoutesNotChanged"
"""Ours where EC2 said no to a change of route tables, and would whatever node it is for."""


DEADLINE_TOO_NEAR = "DeadlineTooNear"
"""The arbiter's own code for a call that it did not make because the call might end too late."""


class FailureKind(Enum):
    """What a failed EC2 call means. `aws.ec2_calls.classify` assigns it to EC2's errors.

    Attributes:
        DENIED: EC2 refuses this node. Another node may be accepted.
        REJECTED: EC2 refuses the call, and would refuse it for any node.
        THROTTLED: EC2 did not run the call because of its rate limit.
        NOT_SENT: No request that changes anything reached EC2.
        UNKNOWN: EC2 gave no definite response. The call may have taken effect, or still may.
    """

    DENIED = "denied"
    REJECTED = "rejected"
    THROTTLED = "throttled"
    NOT_SENT = "not-sent"
    UNKNOWN = "unknown"


class Ec2Error(Exception):
    """An EC2 call failed or was not made.

    Attributes:
        code: EC2's error code, the name of the client's exception, or a code of this module.
        kind: What the failure means. Callers decide by this field.
    """

    def __init__(self, code: str, message: str, kind: FailureKind = FailureKind.UNKNOWN) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code
        self.kind = kind

    @property
    def is_definite(self) -> bool:
        """Return True if the call cannot take effect anymore, so that a retry need not wait."""
        return self.kind is not FailureKind.UNKNOWN

    @property
    def is_permanent(self) -> bool:
        """Return True if EC2 would refuse the same call again."""
        return self.kind in (FailureKind.DENIED, FailureKind.REJECTED)

    @property
    def is_denial(self) -> bool:
        """Return True if EC2 refuses this particular node."""
        return self.kind is FailureKind.DENIED


class Inventory(Protocol):
    """What AWS itself says of instances and addresses, by their tags.

    All raise `MoveFailedError` where EC2 refused or did not answer in time.
    """

    def describe_node(self, instance_id: str) -> tuple[str, Node] | None:
        """The cluster that the instance is tagged for, "" without the tag, and its facts.

        All its Elastic IPs count as its own: whose they are is not known here.
        None for an instance that EC2 does not know, or no interface of it: it is terminated.
        """

    def describe_addresses(self, cluster_id: str) -> tuple[Address, ...]:
        """The addresses that are tagged for the cluster, with their present associations."""

    def find_sibling_interfaces(self, cluster_id: str, nodes: Collection[Node]) -> set[str]:
        """The interfaces of all instances with the cluster's tag and the profile of such a node."""


@dataclass(frozen=True, slots=True)
class TaggedAddresses:
    """The addresses that EC2 has tagged for a cluster: their tags, and where they are.

    `places` are by allocation id, None for nowhere.
    """

    addresses: tuple[Address, ...] = ()
    associations: Mapping[str, Association | None] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class TagScan:
    """The addresses that EC2 has tagged, by cluster.

    `untold`: by kind of address, why EC2 did not tell of it: nothing is known of those then.
    """

    clusters: Mapping[str, TaggedAddresses] = field(default_factory=dict)
    describe_errors: Mapping[str, str] = field(default_factory=dict)

    def for_cluster(self, snapshot: ClusterState) -> TaggedAddresses:
        """Those of a cluster. What EC2 did not tell of is taken to be as the state has it."""
        found = self.clusters.get(snapshot.cluster_id, TaggedAddresses())
        unseen = [a for a in snapshot.addresses.values() if a.kind in self.describe_errors]
        places = {address.allocation_id: _recorded(snapshot, address) for address in unseen}
        return TaggedAddresses((*found.addresses, *unseen), {**found.associations, **places})


def _recorded(snapshot: ClusterState, address: Address) -> Association | None:
    """Where an address is by the state."""
    node = snapshot.nodes.get(address.holder or "")
    if not address.association_id or not address.interface_id or node is None:
        return None
    lacks = node.interface_problem(address.private_ip_index)
    private_ip = "" if lacks else node.private_ip(address.private_ip_index)
    return Association(address.association_id, address.interface_id, private_ip)


class Telemetry(Protocol):
    """The log and the metrics.

    A `message` is always a string literal, so that operators can search for it. Everything that
    varies goes in `fields`, such as `cluster`, `resource`, `address`, `active_node`, `term`,
    `rule`, `error`, and `details` for a rule's explanation.
    """

    def info(self, message: str, **fields: Any) -> None:
        """Log a decision or a change. A steady-state heartbeat must not log anything."""

    def warning(self, message: str, **fields: Any) -> None:
        """Log a request that was refused."""

    def error(self, message: str, **fields: Any) -> None:
        """Log a failure that an operator has to investigate if it persists."""

    def rejected(self, reason: str, details: str, **fields: Any) -> None:
        """Log and count a report or an event that was rejected and changed no state."""

    def count(self, metric: str, cluster_id: str, value: float = 1) -> None:
        """Add to a metric of the cluster."""


# The port that moves addresses: `arbitrate` calls it, and `aws` has each kind behind it.


class FloatingIps(Protocol):
    """The calls that move one kind of floating IP. Each raises `MoveFailedError`."""

    def associate(
        self,
        allocation_id: str,
        interface_id: str,
        private_ip: str,
        instance_id: str = "",
        /,
        *,
        allow_reassociation: bool = True,
        trust_describe: bool = False,
    ) -> str:
        """Puts the address there; returns the association id.

        `instance_id`: as `Node.sole_instance`, another name for the same place.
        `allow_reassociation`: If False, EC2 refuses the call when the IP is already associated.
        `trust_describe`: If True, Describe results are recent enough to reflect this grant.
        """

    def dry_run(
        self, allocation_id: str, interface_id: str, private_ip: str, instance_id: str = "", /
    ) -> str | None:
        """Return the code with which EC2 would refuse `associate`, or None if it would accept it.

        Raises:
            MoveFailedError: The dry run was throttled or got no definite response.
        """

    def disassociate(self, association_id: str) -> None:
        """Removes this association only; one that is gone already is no error."""

    def locate(self, allocation_id: str, after_ms: int = 0) -> Association | None:
        """Where EC2 says that the address is, asked after so long."""


# The modules in `functions/` pass AWS clients to the handlers. The tests and the
# simulation call the same handlers with fakes, so they cannot wire the product differently.


class LambdaContext(Protocol):
    """The parts of Lambda's context object that the handlers use.

    See https://docs.aws.amazon.com/lambda/latest/dg/python-context.html
    """

    aws_request_id: str
    invoked_function_arn: str

    def get_remaining_time_in_millis(self) -> int:
        """Return the milliseconds until Lambda ends the invocation."""
