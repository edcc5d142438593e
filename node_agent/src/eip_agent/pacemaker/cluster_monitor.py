"""Polls Pacemaker and Corosync, and writes the results to the agent's shared state.

`ClusterMonitor` runs the polls, with the help of three classes:

- `CrmMonCommand` runs `crm_mon`. The parsed output is called a view (`ClusterView`).
- `ProbeCheck` distinguishes stopped resources from resources that Pacemaker has not probed yet.
- `Controller` detects a crash of Pacemaker between polls.

The agent reports this state to the arbiter, the service on AWS that moves the floating IPs. A
wrong "stopped" or "offline" could cause a failover. After a failed poll, the last result therefore
stays valid for a grace period, and then the state becomes "unknown". Pacemaker is considered
offline only if Corosync is stopped too.

"Our resource agent" is `ocf:eip-arbiter:eip`, which tells this daemon about each start and stop.
A resource's role is its state on this node, such as "started" or "stopped".

Names that end in `_at` or `_since` are monotonic times in seconds.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Protocol

from eip_contract.report import MAX_NODES

from eip_agent.config import Settings
from eip_agent.log import CallStatus, Logger
from eip_agent.node_state import NEVER, ClusterHistory, ClusterPoll, ClusterView, NodeState
from eip_agent.ownership import (
    SETTLED_STATES,
    SETTLING_SECONDS,
    find_lost_peers,
    find_uncontested,
    get_resource_state,
    is_any_resource_starting,
)
from eip_agent.pacemaker.corosync import LinkQueryError, QuorumMode
from eip_agent.pacemaker.crm_mon import is_xml, list_cluster_nodes, parse_crm_mon
from eip_agent.pacemaker.fencing_progress import track_fencing
from eip_agent.pacemaker.probe_check import RESOURCE_AGENT, ProbeCheck
from eip_agent.pacemaker.reasons import find_stop_reasons
from eip_agent.resources import apply_released_flag
from eip_agent.state_store import StateStore
from eip_agent.system import (
    QUERY_TIMEOUT_SECONDS,
    REAL_SYSTEM,
    SOCKET_ADDRESS_BYTES,
    System,
    identify_listener,
    run_command,
)
from eip_agent.task import contain_errors
from eip_agent.timing import LINK_POLL_SECONDS, REPORT_INTERVAL_SECONDS

logger = Logger(__name__)

# The Pacemaker poll interval while a resource is starting or moving, or partitions are merging.
_STARTING_POLL_SECONDS = 0.5
# The Pacemaker poll interval while the cluster is degraded or changing.
_FAST_POLL_SECONDS = 2.0

# How long the last successful result stays valid while polls fail. This is three regular polls.
_GRACE_SECONDS = 30.0
# The grace period is shorter if a group is only partially started. Such a group provides no
# service, and Pacemaker will not start the remaining members if it has crashed.
_PARTIAL_GROUP_GRACE_SECONDS = 5.0

# This timeout is short because the check delays the agent's shutdown.
_UNINSTALL_CHECK_TIMEOUT_SECONDS = 2.0

# The controller listens on an abstract socket by default, or else on a socket file.
_CONTROLLER_SOCKETS = (b"\0crmd".ljust(SOCKET_ADDRESS_BYTES, b"\0"), b"/run/crmd")


class CrmMon(Protocol):
    """Polls Pacemaker."""

    def poll(self, node_name: str) -> tuple[ClusterView, str]:
        """Run `crm_mon`, and return its parsed output and its raw XML.

        `node_name` is the name of the local node.
        """


class ControllerProcess(Protocol):
    """Detects that Pacemaker's controller has exited on this node."""

    def identify(self) -> None:
        """Find the controller process for `has_exited` to watch, unless it is already known."""

    def has_exited(self) -> bool:
        """Return True if the identified controller has exited. Each exit is reported only once."""


class Links(Protocol):
    """Polls Corosync's links."""

    def read(self, node_ids: Iterable[int]) -> Mapping[int, bool] | None:
        """Return the reachability by node ID, or None if Corosync is not running.

        Raises:
            LinkQueryError: Corosync could not be queried.
        """


class ClusterMonitor:
    """Polls Pacemaker and Corosync's links. Each poll method is called by a single thread."""

    def __init__(
        self,
        store: StateStore,
        settings: Settings,
        *,
        crm_mon: CrmMon,
        controller: ControllerProcess,
        links: Links,
    ) -> None:
        self._store, self._settings = store, settings
        self._system = store.system
        self._crm_mon, self._controller, self._links = crm_mon, controller, links
        self._link_query = CallStatus("poll_corosync_links", store.system.monotonic)
        self._quorum = QuorumMode(store.system)
        self._probe_check = ProbeCheck(store.system)
        # When a Pacemaker poll first failed, or None if none has. It is never reset. Polls while
        # Corosync is stopped do not count.
        self._first_failure_at: float | None = None
        self._links_read_at = self._membership_changed_at = NEVER

    def poll_pacemaker(self) -> float:
        """Poll Pacemaker, store the result, and return the seconds until the next poll."""
        polled_at = self._system.monotonic()
        initial = self._store.snapshot()
        view, xml = self._probe_check.poll_and_verify(
            lambda: self._crm_mon.poll(initial.node_name), initial
        )
        is_readable = view.state not in ("offline", "unknown")
        quorum_mode, stop_reasons = "unknown", {}
        if is_readable:
            self._controller.identify()
            quorum_mode = self._quorum.get_mode(view, initial.poll.quorum_mode, polled_at)
            # This runs here because the report of a stop waits for the poll to provide its reason.
            with contain_errors(self._store, "find_stop_reasons"):
                stop_reasons = find_stop_reasons(initial, xml)
        with self._store.changed:
            if view.node_name and view.node_name != initial.node_name:
                self._store.update(node_name=view.node_name)
            # Take a new snapshot, because other threads may have changed the state during the poll.
            previous = self._store.snapshot()
            # Record the stops that the daemon missed. Our resource agent leaves a "released" flag
            # file if it cannot reach the daemon during a stop.
            for name in self._settings.resources:
                apply_released_flag(self._store, name, polled_at)
            self._record_poll_outcome(view, is_corosync_stopped=previous.corosync.is_stopped)
            if is_readable:
                self._forget_replaced_resources(view, polled_at)
                self._store.update(
                    pacemaker=view,
                    poll=ClusterPoll(polled_at, xml, quorum_mode, stop_reasons),
                    history=self._extend_history(previous, view, polled_at),
                )
            elif self._is_within_grace(previous, polled_at):
                self._store.update()  # Keep the last view, but wake the waiting threads.
            else:
                view = self._build_unavailable_view(previous, view)
                poll = replace(previous.poll, quorum_mode=quorum_mode)
                self._store.update(pacemaker=view, poll=poll)
        snapshot = self._store.snapshot()
        self._record_membership_change(previous.pacemaker, snapshot.pacemaker)
        is_moving = snapshot.failover_requests or snapshot.resources.move_bans
        is_membership_new = polled_at - self._membership_changed_at < SETTLING_SECONDS
        # A service that has not started yet waits until the duplicate of its IP is removed.
        is_merging = is_membership_new and view.resources.duplicates
        if is_any_resource_starting(snapshot) or is_moving or is_merging:
            return _STARTING_POLL_SECONDS
        # Pacemaker sends no alert when a node that has joined publishes its attribute, or when a
        # resource turns out to be active on that node too.
        needs_attention = (
            view.state not in ("online", "standby")
            or find_lost_peers(snapshot)
            or is_membership_new
            or snapshot.history.fencing.states
            or view.resources.duplicates
            or view.resources.merge_bans
            or snapshot.services.is_in_grace_period
            or view.is_in_transition
            or previous.pacemaker.is_in_transition
        )
        return _FAST_POLL_SECONDS if needs_attention else REPORT_INTERVAL_SECONDS

    def _forget_replaced_resources(self, view: ClusterView, polled_at: float) -> None:
        """Discard the last action of each resource that now uses another resource agent.

        Configuration management can restore `awseip` under the same name. That agent's starts and
        stops are not recorded, so an old record would hide the resource's state indefinitely.
        """
        replaced = view.resources.top_level.keys() - view.resources.ip_resources
        for name, action in self._store.peek().last_actions.items():
            if name in replaced and action.state != "starting" and action.recorded_at < polled_at:
                self._store.set_last_action(name, None)

    def _record_poll_outcome(self, view: ClusterView, *, is_corosync_stopped: bool) -> None:
        """Record the Pacemaker poll as a success or a failure.

        The state "offline" means that `crm_mon` could not connect. That is the expected result
        while Corosync is stopped, so it then counts as a success.
        """
        if view.state == "unknown":
            reason = view.error or "cannot parse the output of crm_mon"
            self._store.cluster_polls.record_failure("unreadable", reason)
        elif view.state == "offline" and not is_corosync_stopped:
            self._store.cluster_polls.record_failure(
                "offline", "crm_mon cannot connect to Pacemaker, but Corosync is running"
            )
        else:
            self._store.cluster_polls.record_success()

    def _is_within_grace(self, previous: NodeState, now: float) -> bool:
        """Return True if the last successful poll is recent enough to use after a failed poll.

        There is no grace period if Corosync is stopped, because Pacemaker cannot run without it.
        """
        if previous.corosync.is_stopped:
            return False
        # The grace period starts at the last successful poll, but never before the daemon's first
        # failed poll. This gives the daemon a grace period even if no poll has succeeded yet.
        if self._first_failure_at is None:
            self._first_failure_at = now
        grace_started_at = max(previous.poll.read_at, self._first_failure_at)
        # Collect (group, state of one member) pairs. `top_level` maps each resource to its
        # outermost group or clone, or to itself if it has no parent.
        member_states = {
            (group, get_resource_state(previous, name))
            for name, group in previous.resources.top_level.items()
        }
        # A partially started group provides no service, so its view must expire sooner.
        has_partial_group = any(
            state in ("stopped", "unknown") and (group, "started") in member_states
            for group, state in member_states
        )
        grace_seconds = _PARTIAL_GROUP_GRACE_SECONDS if has_partial_group else _GRACE_SECONDS
        return now - grace_started_at < grace_seconds

    @staticmethod
    def _build_unavailable_view(previous: NodeState, failed_view: ClusterView) -> ClusterView:
        """Return the view to store when a poll has failed and no grace period applies."""
        return replace(
            failed_view,
            # While Corosync is running, a failed connection does not prove that Pacemaker is down.
            state=failed_view.state if previous.corosync.is_stopped else "unknown",
            # Link polls continue. Interpreting their results requires the Corosync node IDs and the
            # names of the nodes that shut down cleanly.
            membership=replace(
                failed_view.membership,
                node_ids=previous.membership.node_ids,
                shut_down=previous.membership.shut_down,
            ),
            # Keep the map from each resource to its outermost group (`top_level`). This node's
            # reports are the arbiter's only source for the groups that run here.
            # Also keep `externally_managed`, so that the arbiter does not become a second writer.
            resources=replace(
                failed_view.resources,
                top_level=previous.resources.top_level,
                externally_managed=previous.resources.externally_managed,
            ),
        )

    @staticmethod
    def _extend_history(previous: NodeState, view: ClusterView, polled_at: float) -> ClusterHistory:
        """Return the history of earlier polls, updated with the new poll result `view`.

        A role is a resource's state on this node. Pacemaker shows reliable roles only after this
        node has joined the cluster (`SETTLED_STATES`), so the history does not change before then.
        """
        if view.state not in SETTLED_STATES:
            return previous.history
        partially_started_since = {
            name: previous.history.partially_started_since.get(name, polled_at)
            for name in view.resources.partially_started
        }
        # A partially started resource, such as a group with a stopped member, has the role
        # "starting". After `SETTLING_SECONDS`, stop waiting for the other members. The values of
        # `partially_started` are the roles to use then ("started" or "stopped").
        settled_roles = {
            name: view.resources.partially_started[name]
            for name, since in partially_started_since.items()
            if polled_at - since > SETTLING_SECONDS
        }
        # Remove duplicates. Current members come first, so that truncation drops former members.
        instance_ids = dict.fromkeys(
            (*view.membership.instance_ids, *previous.history.peer_instance_ids)
        )
        peer_ids = tuple(peer for peer in instance_ids if peer != previous.instance_id)
        # Find the resources whose entire outermost group (`top_level`) is running on this node.
        fully_started_at = {
            name: polled_at
            for name, top_level in view.resources.top_level.items()
            if view.resources.roles.get(name) == "started"
            and top_level not in view.resources.incomplete_groups
        }
        new_members = set(view.membership.members).difference(previous.membership.members)
        has_joined = new_members or previous.pacemaker.state == "pending"
        return ClusterHistory(
            joined_at=polled_at if has_joined else previous.history.joined_at,
            fully_started_at={**previous.history.fully_started_at, **fully_started_at},
            # A resource that Pacemaker has not probed yet keeps its previous role.
            last_roles={
                name: previous.history.last_roles.get(name, role) if role == "unknown" else role
                for name, role in {**view.resources.roles, **settled_roles}.items()
            },
            partially_started_since=partially_started_since,
            fencing=track_fencing(previous.history.fencing, view, polled_at),
            uncontested=find_uncontested(previous, view),
            peer_instance_ids=peer_ids[:MAX_NODES],
            seen_nodes=previous.history.seen_nodes | set(view.membership.members),
            # Track the resources that our resource agent started but Pacemaker shows as stopped.
            shown_stopped_since={
                name: previous.history.shown_stopped_since.get(name, polled_at)
                for name, action in previous.last_actions.items()
                if action.state == "started" and view.resources.roles.get(name) == "stopped"
            },
        )

    def _record_membership_change(self, previous: ClusterView, current: ClusterView) -> None:
        if (previous.state, previous.membership.members) != (
            current.state,
            current.membership.members,
        ):
            self._membership_changed_at = self._system.monotonic()
            logger.info(
                "Pacemaker membership changed",
                state=current.state,
                members=",".join(current.membership.members),
                lost=",".join(sorted(current.membership.lost)),
                quorate=current.membership.quorate,
            )

    def poll_links(self) -> float:
        """Poll and store the link state, and return the seconds until the next poll.

        A link change or an exit of Pacemaker's controller triggers an immediate Pacemaker poll.
        """
        if self._controller.has_exited():
            self._store.cluster_wake.set()
        snapshot = self._store.peek()
        peer_names = _get_peer_names(snapshot)
        links, is_corosync_stopped = self._read_links(snapshot, peer_names)
        if links != snapshot.corosync.links or is_corosync_stopped != snapshot.corosync.is_stopped:
            reachable_ids = [node_id for node_id, is_up in (links or {}).items() if is_up]
            reachable = ",".join(sorted(peer_names.get(node_id, "?") for node_id in reachable_ids))
            logger.info(
                "Corosync links changed", reachable_nodes=reachable, readable=links is not None
            )
            with self._store.changed:
                # Read the state again under the lock, because another thread may have changed it.
                view = self._store.peek().pacemaker
                if view.state == "offline" and not is_corosync_stopped:
                    # Corosync is no longer known to be stopped, so the stored "offline" is
                    # outdated. Reset it now, because Pacemaker may start before it is polled again.
                    view = replace(view, state="unknown")
                corosync = replace(
                    self._store.peek().corosync, links=links, is_stopped=is_corosync_stopped
                )
                self._store.update(pacemaker=view, corosync=corosync)
            self._store.cluster_wake.set()
        return LINK_POLL_SECONDS

    def _read_links(
        self, snapshot: NodeState, peer_ids: Iterable[int]
    ) -> tuple[Mapping[int, bool] | None, bool]:
        """Query Corosync, and return `(links, is_corosync_stopped)`.

        `links` maps each peer's node ID to whether the peer is reachable. `(None, True)` means that
        Corosync is stopped. `(None, False)` means that queries are failing and the state is
        unknown.
        """
        polled_at = self._system.monotonic()
        try:
            links = self._links.read(peer_ids)
        except LinkQueryError as error:
            self._link_query.record_failure("unreadable", str(error))
            self._store.update_record("corosync", query_failed=True)
            if polled_at - self._links_read_at < _GRACE_SECONDS:
                # Keep the last result during the grace period.
                return snapshot.corosync.links, snapshot.corosync.is_stopped
            return None, False
        self._link_query.record_success()
        if snapshot.corosync.query_failed:
            self._store.update_record("corosync", query_failed=False)
        self._links_read_at = polled_at
        return links, links is None  # `Links.read` returns None only if Corosync is stopped.


def _get_peer_names(snapshot: NodeState) -> dict[int, str]:
    """Return the names of the other nodes by Corosync node ID."""
    return {
        node_id: name
        for name, node_id in snapshot.membership.node_ids.items()
        if name != snapshot.node_name
    }


class Controller:
    """Detects that Pacemaker's controller process (pacemaker-controld) has exited on this node.

    The other nodes notice the exit immediately and take over. On this node, no Pacemaker alert
    runs and no Corosync link goes down, so the agent would not notice until its next regular poll.
    """

    def __init__(self) -> None:
        self._pid = 0  # 0 means that no process is identified.

    def identify(self) -> None:
        """Look up the controller's process ID through its socket, unless the ID is known."""
        if self._pid:
            return
        for address in _CONTROLLER_SOCKETS:
            try:
                self._pid, _uid = identify_listener(address)
            except OSError:
                continue
            return

    def has_exited(self) -> bool:
        """Return True if the identified process has exited. Each exit is reported only once."""
        if not self._pid:
            return False
        try:
            # Any user may query a process group. Signal 0 would raise `PermissionError` instead,
            # which is expensive at four checks per second.
            os.getpgid(self._pid)
        except ProcessLookupError:
            self._pid = 0
            return True
        except OSError:  # The process exists, but a security policy denies the query.
            pass
        return False


class CrmMonCommand:
    """Runs `crm_mon` and parses the output from this node's perspective.

    Pacemaker's name for this node can differ from the host name, because Corosync's `nodelist` can
    override it. The name is therefore queried once after each start of Pacemaker.

    Attributes:
        name_query: The outcome of the last `crm_node --name` command.
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self.name_query = CallStatus("read_node_name")
        self._name_is_known = False

    def poll(self, node_name: str) -> tuple[ClusterView, str]:
        """Run `crm_mon`, and return its parsed output and its raw XML.

        If the command fails, the error is returned in `ClusterView.error`.

        Args:
            node_name: The name to use for this node unless Pacemaker returns a different name.
        """
        command = ["crm_mon", "-1", "--output-as=xml"]
        result = run_command(command, QUERY_TIMEOUT_SECONDS)
        view = parse_crm_mon(result.output, node_name, self._settings.resources)
        if view.state == "offline":
            # The name may be different when Pacemaker starts again.
            self._name_is_known = False
        elif not self._name_is_known and list_cluster_nodes(result.output):
            # Pacemaker lists nodes, so it is running and can return this node's name.
            name = self._query_node_name() or node_name
            view = parse_crm_mon(result.output, name, self._settings.resources)
        if view.node_name and view.node_name != node_name:
            name = view.node_name
            logger.info("Using the node name from Pacemaker", name=name, previous_name=node_name)
        if view.state == "unknown" and result.status != 0:
            # Prefer the error in the XML. With an empty reason, `describe_error` quotes the
            # command's output instead.
            reason = view.error if is_xml(result.output) else ""
            view = replace(view, error=result.describe_error(reason))
        return view, result.output

    def _query_node_name(self) -> str:
        """Return Pacemaker's name for this node, or an empty string if the query fails."""
        result = run_command(["crm_node", "--name"], QUERY_TIMEOUT_SECONDS)
        name = result.output.strip() if result.status == 0 else ""
        if name:
            self.name_query.record_success()
            self._name_is_known = True
        else:
            self.name_query.record_failure("unreadable", result.describe_error())
        return name


def is_uninstalled(snapshot: NodeState, system: System = REAL_SYSTEM) -> bool:
    """Run `crm_mon`, and return True if no resource uses `ocf:eip-arbiter:eip`.

    Return False if Pacemaker cannot be queried.
    """
    if snapshot.errors.cluster_poll or snapshot.pacemaker.state == "offline":
        return False
    command = ["crm_mon", "-1", "--inactive", "--output-as=xml"]
    result = system.run(command, _UNINSTALL_CHECK_TIMEOUT_SECONDS)
    # Output without any node proves nothing, because an ACL may be hiding the configuration.
    return result.status == 0 and "<node " in result.output and RESOURCE_AGENT not in result.output
