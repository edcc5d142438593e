"""The state that the agent's threads share.

`NodeState` is an immutable snapshot that consists of one small record for each concern. The polling
threads write their results to the `StateStore`, and the other threads take snapshots from it. This
module only stores data; `eip_agent.ownership` makes the decisions.

The *arbiter* is the service on AWS that receives each node's reports. A node *claims* (requests) a
floating IP in its reports, and the arbiter *grants* the IP to one node, the *holder*. Each grant
increments the IP's *term*. A *watched* resource is one that the `resources` setting lists.

All times (`now`, `*_at` and `*_since`) are in seconds on this machine's monotonic clock.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from eip_contract.reply import Reply
from eip_contract.report import MissingService, ReasonCode
from eip_contract.service import ServiceStatus
from eip_contract.state import UNKNOWN_NODE, AddressStatus, ClusterStatus, NodeStatus
from eip_contract.validation import NAME_PATTERN

NEVER = float("-inf")
"""The time of an event that has not happened. It is earlier than every other time."""


class Grant(NamedTuple):
    """Identifies one of the arbiter's grants of a floating IP.

    Attributes:
        table_id: The ID of the DynamoDB table. Terms start over in a new table.
        term: The sequence number of the grant.
    """

    table_id: str
    term: int


@dataclass(frozen=True)
class Membership:
    """Cluster membership as seen from this node. Nodes are identified by their Pacemaker names.

    Attributes:
        dc: Pacemaker's Designated Controller, or None if none is known.
        quorate: Whether this node's partition has quorum.
        members: The nodes in this node's partition, including those in standby or maintenance mode.
        online: The members that may run resources.
        lost: The peers that dropped out unexpectedly (`expected_up="true"` in `crm_mon`).
        shut_down: The peers that left cleanly (`expected_up="false"`).
        node_ids: The Corosync ID of each configured node, by node name.
        invalid_names: The nodes whose names are not valid in a report. The other fields omit them.
        instance_ids: The EC2 instance IDs that the members' agents published in a node attribute.
        reporting: The members whose reports reach the arbiter, according to a node attribute.
        without_aws: The members whose reports do not reach the arbiter, by the same attribute.
        grants: By (resource, member), the completed grant that the member's agent has published.
    """

    dc: str | None = None
    quorate: bool = False
    members: tuple[str, ...] = ()
    online: frozenset[str] = frozenset()
    lost: frozenset[str] = frozenset()
    shut_down: frozenset[str] = frozenset()
    node_ids: Mapping[str, int] = dataclasses.field(default_factory=dict)
    invalid_names: tuple[str, ...] = ()
    instance_ids: tuple[str, ...] = ()
    reporting: frozenset[str] = frozenset()
    without_aws: frozenset[str] = frozenset()
    grants: Mapping[tuple[str, str], Grant] = dataclasses.field(default_factory=dict)


@dataclass(frozen=True)
class MoveBan:
    """The constraints that keep a service off all nodes except the target of a failover request.

    Attributes:
        resources: The top-level resources that are banned.
        banned_nodes: All configured nodes except the target.
    """

    resources: frozenset[str] = frozenset()
    banned_nodes: frozenset[str] = frozenset()


@dataclass(frozen=True)
class ResourceStatus:
    """The status of the cluster's resources as seen from this node.

    A *watched* resource is one that is listed in the agent's `resources` setting.

    Attributes:
        roles: The state of each watched resource on this node: `starting`, `started`, `stopped`,
            `failed` or `unknown`.
        running_on: For each watched resource, the nodes on which it runs and has not failed.
        top_level: For each watched resource, the outermost group, clone or bundle that contains
            it. A resource that has no parent maps to itself.
        failed_here: The resources, watched or not, whose start, monitor or promotion failed here.
        fatal_starts: The resources whose failed start here keeps them stopped on all nodes.
        unrecorded_failures: The resources that have a fail count here, but no failure record.
        partially_started: The watched resources that run only in part on this node, such as a group
            with a stopped member. `roles` shows them as `starting`. Each maps to the state to
            assume if the remaining members never start: `started` or `stopped`.
        incomplete_groups: The groups in `top_level` that do not run completely on this node.
        failed_groups: The incomplete groups in which a member has failed on this node and is
            stopped. That member is typically the service behind the IP, which is not watched.
        promotable: The clones and bundles that have a promoted role.
        externally_managed: The watched resources whose IP is moved by another resource agent, such
            as `awseip`.
        banned_here: The resources that a location constraint bans from this node. They are grouped
            by their outermost parent (see `top_level`).
        not_installed: The `ocf:eip-arbiter:eip` resources that Pacemaker probed on this node before
            the resource agent was installed.
        is_operation_pending: Whether any operation, including a probe, is in progress here.
        bundle_nodes: The node names of the bundles' containers that run on this node.
        stopping: The resources, watched or not, that are being stopped or demoted here.
        failed_starts: A (resource, node) pair for each resource, watched or not, whose last start
            or promotion on that node failed. A failure also counts for the top-level resource.
        exit_reasons: By resource, its resource agent's explanation of a failure on this node.
        move_bans: The bans of failover requests that are in effect, by request ID.
        starting_on: For each watched resource, the nodes on which its start is in progress.
        ip_resources: The resources whose resource agent is `ocf:eip-arbiter:eip`.
        duplicates: For each primitive, watched or not, that is active on multiple nodes, its state
            on each of those nodes: `started`, `starting` or `failed`.
        blocked: The primitives that Pacemaker neither starts nor stops, because of
            `multiple-active=block` or a failed stop.
        merge_bans: A (resource, node) pair for each ban of `merge_bans` that is in effect.
    """

    roles: Mapping[str, str] = dataclasses.field(default_factory=dict)
    running_on: Mapping[str, frozenset[str]] = dataclasses.field(default_factory=dict)
    top_level: Mapping[str, str] = dataclasses.field(default_factory=dict)
    failed_here: frozenset[str] = frozenset()
    fatal_starts: frozenset[str] = frozenset()
    unrecorded_failures: frozenset[str] = frozenset()
    partially_started: Mapping[str, str] = dataclasses.field(default_factory=dict)
    incomplete_groups: frozenset[str] = frozenset()
    failed_groups: frozenset[str] = frozenset()
    promotable: frozenset[str] = frozenset()
    externally_managed: tuple[str, ...] = ()
    banned_here: Mapping[str, frozenset[str]] = dataclasses.field(default_factory=dict)
    not_installed: frozenset[str] = frozenset()
    is_operation_pending: bool = False
    bundle_nodes: tuple[str, ...] = ()
    stopping: frozenset[str] = frozenset()
    failed_starts: frozenset[tuple[str, str]] = frozenset()
    exit_reasons: Mapping[str, str] = dataclasses.field(default_factory=dict)
    move_bans: Mapping[str, MoveBan] = dataclasses.field(default_factory=dict)
    starting_on: Mapping[str, frozenset[str]] = dataclasses.field(default_factory=dict)
    ip_resources: frozenset[str] = frozenset()
    duplicates: Mapping[str, Mapping[str, str]] = dataclasses.field(default_factory=dict)
    blocked: frozenset[str] = frozenset()
    merge_bans: frozenset[tuple[str, str]] = frozenset()


class FenceEvent(NamedTuple):
    """An entry of Pacemaker's fencing history.

    Attributes:
        target: The name of the node to fence.
        status: `pending`, `failed` or `success`.
        completed: When the attempt ended, in a format that sorts by time, or "" if it is pending.
    """

    target: str
    status: str
    completed: str


@dataclass(frozen=True)
class FencingProgress:
    """The progress of fencing, which `pacemaker.fencing_progress` derives from successive polls.

    Attributes:
        states: The value of `NodeReport.fencing`.
        unclean_at: By node name, when a poll last showed the node as unclean.
        waiting_since: By node name, since when its fencing has been possible or in progress.
        past_events: The events that ended before their target last became unclean.
    """

    states: Mapping[str, str] = dataclasses.field(default_factory=dict)
    unclean_at: Mapping[str, float] = dataclasses.field(default_factory=dict)
    waiting_since: Mapping[str, float] = dataclasses.field(default_factory=dict)
    past_events: frozenset[FenceEvent] = frozenset()


@dataclass(frozen=True)
class ClusterView:
    """The cluster as Pacemaker on this node sees it: the parsed result of one poll.

    Attributes:
        state: This node's state: `online`, `standby`, `maintenance`, `pending` (it is joining),
            `offline` (Pacemaker is not running) or `unknown` (the poll failed).
        node_name: This node's name as Pacemaker spells it; empty if Pacemaker does not list it.
        error: A message that explains why `state` is `unknown`.
        health_problems: Messages that explain why Pacemaker considers this node unhealthy.
        is_in_transition: Whether Pacemaker is starting, stopping, promoting or moving any resource.
        membership: The cluster's nodes and quorum.
        resources: The cluster's resources.
        may_fence: False if fencing is known to be disabled, or if the poll has failed.
        unclean: The nodes that Pacemaker must fence. It is empty if fencing is disabled.
        fence_events: The recorded attempts to power off or reboot a node.
    """

    state: str = "unknown"
    node_name: str = ""
    error: str = ""
    health_problems: tuple[str, ...] = ()
    is_in_transition: bool = False
    membership: Membership = Membership()
    resources: ResourceStatus = ResourceStatus()
    may_fence: bool = False
    unclean: frozenset[str] = frozenset()
    fence_events: frozenset[FenceEvent] = frozenset()


@dataclass(frozen=True)
class ClusterPoll:
    """Details of the last successful poll of Pacemaker.

    Attributes:
        read_at: When the poll began. If later polls fail, this time stays the same, and the agent
            keeps using this poll's `ClusterView` for a grace period.
        crm_mon_xml: The output of `crm_mon`.
        quorum_mode: How Corosync determines quorum: `majority`, `two_node` or `device`. The value
            is `unknown` if the mode could not be read, or if that grace period has ended.
        stop_reasons: The code and the message that explain why a resource must leave this node, by
            resource. Only resources whose floating IP is assigned to this node have an entry.
    """

    read_at: float = NEVER
    crm_mon_xml: str = ""
    quorum_mode: str = "unknown"
    stop_reasons: Mapping[str, tuple[ReasonCode, str]] = dataclasses.field(default_factory=dict)


@dataclass(frozen=True)
class ClusterHistory:
    """Data accumulated from the polls of Pacemaker since the agent started.

    A poll counts only if this node had joined the cluster, which means that its state was `online`,
    `standby` or `maintenance`.

    Attributes:
        seen_nodes: The names of all nodes that have been members.
        peer_instance_ids: The instance IDs of the peers that have been members, most recent first.
        last_roles: By resource, its state on this node (such as `started`) in the last such poll.
        shown_stopped_since: By resource, when Pacemaker began to show it as stopped although the
            resource agent had started it on this node.
        partially_started_since: By resource, when it began to run only in part on this node. An
            example is a group with a stopped member.
        fully_started_at: By resource, when it was last seen running here with its entire group.
        uncontested: The last successful start of each resource that runs here, or that no peer can
            have tried to start since it stopped here.
        joined_at: When a poll last showed that this node or a peer had joined.
        fencing: The progress of fencing.
    """

    seen_nodes: frozenset[str] = frozenset()
    peer_instance_ids: tuple[str, ...] = ()
    last_roles: Mapping[str, str] = dataclasses.field(default_factory=dict)
    shown_stopped_since: Mapping[str, float] = dataclasses.field(default_factory=dict)
    partially_started_since: Mapping[str, float] = dataclasses.field(default_factory=dict)
    fully_started_at: Mapping[str, float] = dataclasses.field(default_factory=dict)
    uncontested: Mapping[str, LastAction] = dataclasses.field(default_factory=dict)
    joined_at: float = NEVER
    fencing: FencingProgress = FencingProgress()


@dataclass(frozen=True)
class CorosyncStatus:
    """The status of Corosync and its links on this node.

    Attributes:
        links: By Corosync node ID, whether a link to that peer is up. None if this is not known.
            After a failed query, the previous value is kept for a grace period.
        is_stopped: Corosync is definitely not running. A failed query alone does not set this.
        query_failed: The last query for the links failed or is taking too long.
    """

    links: Mapping[int, bool] | None = None
    is_stopped: bool = False
    query_failed: bool = False


@dataclass(frozen=True)
class ArbiterView:
    """The cluster's status in the arbiter's DynamoDB table, as this node last read it.

    Attributes:
        status: The status, or None if it has not been read or the table has no such cluster.
        read_at: When the read began. `NEVER` for a status that was loaded from the cache on disk.
        unregistered_since: When the agent first found that the status has no report from this
            instance. None if the status has such a report, or before the first read.
        report_seen_at: By instance ID, when a read last showed a new report from that instance.
    """

    status: ClusterStatus | None = None
    read_at: float = NEVER
    unregistered_since: float | None = None
    report_seen_at: Mapping[str, float] = dataclasses.field(default_factory=dict)


@dataclass(frozen=True)
class ImdsObservation:
    """A series of IMDS reads that agree on whether a floating IP is on this instance.

    Attributes:
        is_present: Whether the IP is on this instance.
        first_read_at: When the first read of the series began.
        last_read_at: When the latest read of the series began.
        has_changed: Whether IMDS has shown the IP appear or disappear since the resource's last
            start or stop.
    """

    is_present: bool = False
    first_read_at: float = NEVER
    last_read_at: float = NEVER
    has_changed: bool = False


@dataclass(frozen=True)
class ImdsView:
    """This instance's public IPs according to the instance metadata service (IMDS).

    Attributes:
        public_ips: The result of the last read. None if that read failed, or before the first one.
        observations: By resource, whether IMDS lists its floating IP, and since when. Each start or
            stop of the resource resets its entry.
    """

    public_ips: tuple[str, ...] | None = None
    observations: Mapping[str, ImdsObservation] = dataclasses.field(default_factory=dict)


class Requirement(NamedTuple):
    """A resource agent or a network interface that a resource needs on this node.

    Attributes:
        code: The reason to report if the node lacks the agent or the interface.
        name: The name of the agent or the interface.
    """

    code: ReasonCode
    name: str


@dataclass(frozen=True)
class Placement:
    """The prediction of Pacemaker's scheduler for one resource.

    Attributes:
        could_run: Whether the resource could run on this node. None if this is not known.
        next_node: The node that would take over the resource if the active node failed. The value
            is "" if no node would, and None if this is not known. The active node is the IP's
            holder or, if there is no holder, the node that runs the resource.
        reason: A message that explains `reason_code`. It is only for display.
        reason_code: Why either prediction is negative or unknown.
        reason_subject: The resource or constraint that makes `could_run` False, or "".
        requirements: The prediction is outdated when one of these appears or disappears.
    """

    could_run: bool | None = None
    next_node: str | None = None
    reason: str = ""
    reason_code: ReasonCode | None = None
    reason_subject: str = ""
    requirements: tuple[Requirement, ...] = dataclasses.field(default=(), compare=False)


@dataclass(frozen=True)
class Forecast:
    """The predictions of Pacemaker's scheduler. They only inform operators and gate their requests.

    Attributes:
        placements: The prediction for each watched resource.
        checked_at: When the predictions were last known to be current.
        health_problems: This node's `ClusterView.health_problems` when they were made.
    """

    placements: Mapping[str, Placement] = dataclasses.field(default_factory=dict)
    checked_at: float = NEVER
    health_problems: tuple[str, ...] = ()


class Reason(NamedTuple):
    """Why a resource would not run, or why the prediction is unknown.

    Attributes:
        code: The reason, for programs.
        message: The reason, for display.
        subject: The resource or constraint that is responsible, or "".
    """

    code: ReasonCode
    message: str
    subject: str = ""


@dataclass(frozen=True)
class Service:
    """The observed service of one watched resource. `ServiceGraph` defines what belongs to it.

    Attributes:
        parts: The primitives and bundles that belong on the resource's node, nearest first.
        enabled_parts: The parts that an operator has neither disabled nor left unmanaged. A
            failover request succeeds only if all of them run on its target.
        follows: The resources that determine where this resource runs, because it is colocated with
            them, nearest first. A failover request moves them too.
        missing: The value of `ResourceState.missing_service`.
        inactive_reason: Set if the resource does not exist, or if it or a prerequisite is disabled.
        starts_before_promotion: Whether the resource lacks a promotion order.
        inherits_block: The value of `ResourceState.inherits_block`.
        lacks_merge_settings: The value of `ResourceState.lacks_merge_settings`.
        status: Where the service is running, or None if Pacemaker does not show that. The names of
            the resources and the duration are added when a report is built.
        interrupted_since: Since when the service has been interrupted on all members, or None.
        fail_counts: Pacemaker's fail counts of the parts, by (resource, node).
        nodes_without_history: The members on which a part has no recorded operation.
    """

    parts: tuple[str, ...] = ()
    enabled_parts: tuple[str, ...] = ()
    follows: tuple[str, ...] = ()
    missing: MissingService | None = None
    inactive_reason: Reason | None = None
    starts_before_promotion: bool = False
    inherits_block: str = ""
    lacks_merge_settings: bool = False
    status: ServiceStatus | None = None
    interrupted_since: float | None = None
    fail_counts: Mapping[tuple[str, str], int] = dataclasses.field(default_factory=dict)
    nodes_without_history: frozenset[str] = frozenset()


@dataclass(frozen=True)
class Services:
    """The last successful observation of the watched resources' services.

    Attributes:
        by_resource: The service of each watched resource.
        cluster_name: The name of the Corosync cluster according to the CIB.
        read_at: The `ClusterPoll.read_at` of the poll that was evaluated.
        is_in_grace_period: A later poll has yet to confirm a missing part, or a recovery.
        error: Why the latest attempt failed, or "". If it is set, the services' state is unknown.
    """

    by_resource: Mapping[str, Service] = dataclasses.field(default_factory=dict)
    cluster_name: str = ""
    read_at: float = NEVER
    is_in_grace_period: bool = False
    error: str = ""

    def get(self, resource: str) -> Service:
        """Return a resource's service. Before its first observation, that is the resource alone."""
        return self.by_resource.get(resource) or Service(parts=(resource,))


@dataclass(frozen=True)
class CallErrors:
    """The error messages of the agent's recurring calls. Each is empty while its calls succeed.

    Attributes:
        cluster_poll: Why Pacemaker cannot be polled.
        publish: Why reports cannot be sent to the arbiter.
        status_read: Why the arbiter's DynamoDB table cannot be read.
    """

    cluster_poll: str = ""
    publish: str = ""
    status_read: str = ""


@dataclass(frozen=True)
class LastAction:
    """The resource agent's last action on a resource on this node, and the grant that allowed it.

    Attributes:
        state: `starting`, `started` or `stopped`.
        recorded_at: When the action was recorded, or loaded after a restart of the agent.
        claim: The number of the first report that requested the IP for the latest start. The agent
            ignores the arbiter's replies to older reports. The number is `(incarnation, seq)`: the
            incarnation increases when the daemon restarts, and `seq` counts the reports since then.
            It is `(0, 0)` if this process has not handled a start.
        term: The sequence number of the arbiter's grant of the IP, or None if no grant is known.
        public_ip: The granted IP that IMDS is expected to show; empty if there is none.
        table_id: Identifies the DynamoDB table that `term` was read from. Terms start over in a new
            table, so they can be compared only if this ID is the same.
        granted_at: When the arbiter's status last changed this record, or `NEVER`. The record
            changes if the arbiter confirms the start, finishes the move, or grants the IP again.
        unconfirmed: The start was allowed because IMDS showed the IP, and the arbiter has not yet
            named this node as the holder. `term` is then the last term known before the start.
        loss_reason: Why a monitor action found the IP lost; otherwise empty. It is kept for the
            next monitor action, in case the resource agent is killed before it reports the loss.
    """

    state: str
    recorded_at: float
    claim: tuple[int, int] = (0, 0)
    term: int | None = None
    public_ip: str = ""
    table_id: str = ""
    granted_at: float = NEVER
    unconfirmed: bool = False
    loss_reason: str = ""

    @property
    def associated_at(self) -> float:
        """Return when the action was recorded or the IP was last granted, whichever is later.

        IMDS may not show the IP until some seconds after this time.
        """
        return max(self.recorded_at, self.granted_at)


@dataclass(frozen=True)
class NodeState:
    """An immutable snapshot of everything that the agent bases its decisions on.

    Attributes:
        node_name: This node's name in Pacemaker.
        instance_id: This node's EC2 instance ID.
        now: When the snapshot was taken.
        pacemaker: Pacemaker's view of the cluster.
        poll: The time and raw output of the last successful poll of Pacemaker.
        history: Data accumulated from earlier polls.
        corosync: The status of Corosync's links.
        arbiter: The cluster's status according to the arbiter.
        imds: The public IPs according to the instance metadata service.
        services: The resources that belong with each floating IP, and whether they run here.
        forecast: The predictions of Pacemaker's scheduler.
        errors: The errors of the calls to Pacemaker and the arbiter.
        last_actions: The resource agent's last action, by resource.
        pending_cleanups: The resources whose start the daemon refused, or whose IP it found lost.
            Pacemaker records both as failures, which the daemon has yet to clean up.
        unconfigured: The IDs of the arbiter's instances that are not in Corosync's node list.
    """

    node_name: str
    instance_id: str
    now: float
    pacemaker: ClusterView = ClusterView()
    poll: ClusterPoll = ClusterPoll()
    history: ClusterHistory = ClusterHistory()
    corosync: CorosyncStatus = CorosyncStatus()
    arbiter: ArbiterView = ArbiterView()
    imds: ImdsView = ImdsView()
    services: Services = Services()
    forecast: Forecast = Forecast()
    errors: CallErrors = CallErrors()
    last_actions: Mapping[str, LastAction] = dataclasses.field(default_factory=dict)
    pending_cleanups: frozenset[str] = frozenset()
    unconfigured: tuple[str, ...] = ()

    def replace(self, **changes: Any) -> NodeState:
        """Return a shallow copy with some fields changed.

        Every snapshot and every update makes such a copy, and `dataclasses.replace` is several
        times slower.

        Raises:
            TypeError: A keyword is not the name of a field.
        """
        fields = {**vars(self), **changes}
        if len(fields) != len(vars(self)):
            raise TypeError(f"unknown fields: {sorted(changes.keys() - vars(self).keys())}")
        # Bypass `__init__` and the frozen dataclass's ban on assignment.
        copy = object.__new__(NodeState)
        object.__setattr__(copy, "__dict__", fields)
        return copy

    @property
    def membership(self) -> Membership:
        """Return the cluster's nodes and quorum in Pacemaker's view."""
        return self.pacemaker.membership

    @property
    def resources(self) -> ResourceStatus:
        """Return the status of the resources in Pacemaker's view."""
        return self.pacemaker.resources

    @property
    def own_node(self) -> NodeStatus:
        """Return this node's record in the arbiter's status, or an empty record if it has none."""
        status = self.arbiter.status
        return status.node(self.instance_id) if status else UNKNOWN_NODE

    @property
    def failover_requests(self) -> dict[str, AddressStatus]:
        """Return the floating IPs that an operator has asked to move to this node, by resource."""
        status = self.arbiter.status
        return {
            address.resource: address
            for address in (status.addresses.values() if status else ())
            if address.request_target == self.instance_id
            # Ignore a request whose ID is missing or malformed.
            and NAME_PATTERN.match(address.request_id or "")
        }

    def get_address(self, resource: str) -> AddressStatus | None:
        """Return a resource's floating IP in the arbiter's status, or None if it is not known."""
        status = self.arbiter.status
        return None if status is None else status.addresses.get(resource)

    def get_reply(self, resource: str) -> Reply | None:
        """Return the arbiter's reply to this node's latest request for the resource's IP.

        The reply is part of the arbiter's status. Return None if the arbiter has not replied yet,
        or if the status was read before the resource's last start or stop.
        """
        # If no action is recorded, use a placeholder that is older than every status and reply.
        action = self.last_actions.get(resource, LastAction("stopped", NEVER))
        if self.arbiter.status is None or self.arbiter.read_at <= action.recorded_at:
            return None
        return self.arbiter.status.get_reply(self.instance_id, resource, action.claim)

    def format_reply(self, address: AddressStatus, reply: Reply) -> str:
        """Return the arbiter's reply as a message for the operator."""
        return reply.format_message(address.ip, self.get_holder_name(address) or "no node")

    def get_holder_name(self, address: AddressStatus) -> str:
        """Return the node name of the IP's holder, or "" if the IP has no holder.

        If the name is unknown, return the holder's instance ID instead.
        """
        status, holder = self.arbiter.status, address.holder or ""
        return holder if status is None else status.node(holder).name or holder
