"""The state machine behind the resource agent's start, stop and monitor actions.

A resource's state is its `LastAction` in the store. Only this module changes that state:

    any      -> starting   A start action claims the floating IP.
    starting -> started    The claim is granted.
    starting -> stopped    The claim is refused or times out, or the resource agent disconnects.
    started  -> stopped    A monitor action finds that this node has lost the IP.
    stopped  -> started    The IP came back before the resource agent acted on the loss.
    none     -> started    A monitor action reports a resource that the agent has no record of.
    any      -> stopped    A stop action runs, or ran while the agent was unavailable.

The arbiter is the service on AWS that grants each floating IP to one node, the holder. A start
action sends a claim (a request for the IP) in this node's reports, and waits until the arbiter's
status shows the reply. A monitor action checks that no other node has been granted the IP since.

`eip_agent.ownership` makes both decisions, based on that status and on the public IP addresses
that `ImdsPoller` reads from the instance metadata service (IMDS).
"""

from __future__ import annotations

import dataclasses
import logging
from collections.abc import Collection
from typing import Callable

from eip_agent.arbiter_client import ArbiterClient
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import InstanceMetadata
from eip_agent.heartbeat import Reporter
from eip_agent.log import NOTICE, Logger
from eip_agent.node_state import NEVER, ImdsObservation, ImdsView, LastAction, NodeState
from eip_agent.ownership import (
    Decision,
    decide_monitor,
    decide_start,
    is_any_resource_starting,
    update_imds_observation,
)
from eip_agent.source import RoleSource
from eip_agent.state_store import StateStore
from eip_agent.timing import FAST_REPORT_INTERVAL_SECONDS, REPORT_INTERVAL_SECONDS

logger = Logger(__name__)

# How long IMDS is polled at the fast interval after a start, stop or grant. IMDS lags behind EC2.
_FRESH_GRANT_SECONDS = 30.0
# How long a stop waits for a poll of Pacemaker, which usually takes a few hundredths of a second.
_STOP_POLL_TIMEOUT_SECONDS = 0.3
# How long a stop waits for its report to be sent. An AWS outage must not delay the stop.
_STOP_REPORT_TIMEOUT_SECONDS = 0.3
# How long a monitor waits for a new status before it decides without one.
_STATUS_REFRESH_TIMEOUT_SECONDS = 1.0
# How often a pending start checks its timeouts and the resource agent's connection.
_START_POLL_SECONDS = 0.25
# The result of a pending start if a stop or another start arrives. The later action wins.
_SUPERSEDED = Decision("refused", "a later action superseded this start")


class ResourceStateMachine:
    """Runs the resource agent's actions. Every method may be called from any thread.

    `source` is notified of each resource whose start is refused or whose IP is lost.
    """

    def __init__(self, store: StateStore, reporter: Reporter, source: RoleSource) -> None:
        self._store = store
        self._system = store.system
        self._reporter, self._source = reporter, source
        # If the arbiter is unreachable, a start fails early ("yields") so that a peer can try. Each
        # resource yields only once per outage, so this maps it to the outage of its last yield. An
        # outage is identified by when the arbiter last acknowledged a report from this node.
        self._acknowledged_at_last_yield: dict[str, float] = {}

    def start(
        self, resource: str, timeout_seconds: float, is_connected: Callable[[], bool]
    ) -> Decision:
        """Request the floating IP from the arbiter, and wait until it is `granted` or `refused`.

        The wait ends early if `is_connected` reports that the resource agent has disconnected.
        """
        with self._store.changed:
            started_at = self._system.monotonic()
            # The "released" flag marks a stop that ran while the daemon was unavailable. Clear it,
            # or that old stop would be applied later and undo this start.
            self._store.runtime_files.clear_flag("released", resource)
            # `claim` is the number of the report that will request the IP. `tick` sends it.
            action = LastAction("starting", started_at, claim=self._reporter.next_report_number)
            self._store.set_last_action(resource, action)
            self._reporter.tick()
        # Poll the arbiter's status, Pacemaker and IMDS immediately.
        self._store.status_wake.set()
        self._store.cluster_wake.set()
        self._store.metadata_wake.set()
        decision = self._await_grant(resource, action, started_at + timeout_seconds, is_connected)
        with self._store.changed:
            now = self._system.monotonic()
            if self._store.snapshot().last_actions.get(resource) is not action:
                decision = _SUPERSEDED
            granted = decision.outcome == "granted"
            if granted:
                action = LastAction(
                    "started",
                    now,
                    claim=action.claim,
                    term=decision.term,
                    public_ip=decision.public_ip,
                    table_id=decision.table_id,
                    unconfirmed=decision.unconfirmed,
                )
                self._store.set_last_action(resource, action)
            else:
                # A start that a later action superseded is a failure too. Pacemaker sends another
                # action only after the start has timed out, and it records that timeout.
                self._source.on_failure(resource)
                if decision is not _SUPERSEDED:
                    self._store.set_last_action(resource, LastAction("stopped", now))
            self._reporter.tick()
        self._store.metadata_wake.set()
        logger.log(
            NOTICE if granted else logging.WARNING,
            "Resource start allowed" if granted else "Resource start refused",
            resource=resource,
            term=decision.term,
            reason=decision.reason,
            after_seconds=f"{now - started_at:.2f}",
        )
        if not granted and decision is not _SUPERSEDED:
            self._source.on_refusal(resource, started_at)
        # All other outcomes, such as `waiting` (the start timed out), are returned as `refused`.
        return decision if granted else dataclasses.replace(decision, outcome="refused")

    def _await_grant(
        self, resource: str, action: LastAction, deadline: float, is_connected: Callable[[], bool]
    ) -> Decision:
        """Wait until the start is decided or the monotonic time `deadline` has passed.

        `action` is the record of this start. A refusal ends the wait only if the next read of the
        arbiter's status confirms it. At the deadline, the outcome may still be `waiting`.
        """
        refused_at = NEVER  # When the status that first showed the current refusal was read.
        while True:
            with self._store.changed:
                snapshot = self._store.snapshot()
                if snapshot.last_actions.get(resource) is not action:
                    return _SUPERSEDED
                decision = decide_start(snapshot, resource)
                # "yielded" means that the arbiter is unreachable and the start should fail so that
                # a peer can try. Do that only once per outage, because a second start may be an
                # operator's emergency failover. `acknowledged_at` identifies the outage: it changes
                # only when the arbiter receives another report from this node.
                acknowledged_at = snapshot.arbiter.report_seen_at.get(snapshot.instance_id, NEVER)
                if (
                    decision.outcome == "yielded"
                    and self._acknowledged_at_last_yield.get(resource) != acknowledged_at
                ):
                    self._acknowledged_at_last_yield[resource] = acknowledged_at
                    return decision
                if decision.outcome in ("granted", "abandoned") or snapshot.now >= deadline:
                    return decision
                # Return a refusal only after a second read of the status has shown it too.
                if decision.outcome != "refused":
                    refused_at = NEVER
                elif refused_at == NEVER:
                    refused_at = snapshot.arbiter.read_at
                elif snapshot.arbiter.read_at > refused_at:
                    return decision
                self._store.changed.wait(min(_START_POLL_SECONDS, deadline - snapshot.now))
            if not is_connected():
                return Decision("refused", f"the resource agent disconnected; {decision.reason}")

    def confirm_moved(self, resources: Collection[str]) -> list[str]:
        """Record an operator's confirmation that the IPs of `resources` were moved to this node.

        While the arbiter is unreachable, a pending start waits for its IP to appear in IMDS. IMDS
        never lists an overlay IP, and an Elastic IP that it has listed since before the start may
        be outdated information. This method records such an IP as having just appeared. It ignores
        an Elastic IP that IMDS does not list.

        Return the names of the resources whose pending starts are newly confirmed.
        """
        with self._store.changed:
            snapshot = self._store.snapshot()
            confirmed = [name for name in resources if _awaits_confirmation(snapshot, name)]
            arrival = ImdsObservation(
                is_present=True,
                first_read_at=snapshot.now,
                last_read_at=snapshot.now,
                has_changed=True,
            )
            self._store.update_record(
                "imds",
                observations={**snapshot.imds.observations, **dict.fromkeys(confirmed, arrival)},
            )
        if confirmed:
            logger.info("Operator confirmed a manual move", resources=",".join(confirmed))
        return confirmed

    def stop(self, resource: str) -> None:
        """Record that the resource has stopped, and wait briefly for the report to be sent."""
        action, now = self._store.peek().last_actions.get(resource), self._system.monotonic()
        if action and action.state == "started":
            # Pacemaker does not pass the reason for a stop to the resource agent. Poll first, so
            # that the report that releases the IP also has the reason for the move.
            self._store.cluster_wake.set()
            with self._store.changed:
                self._store.changed.wait_for(
                    lambda: self._store.peek().poll.read_at >= now, _STOP_POLL_TIMEOUT_SECONDS
                )
        # The "released" flag marks an earlier stop that the daemon missed. This stop replaces it.
        self._store.runtime_files.clear_flag("released", resource)
        self._store.set_last_action(resource, LastAction("stopped", self._system.monotonic()))
        self._reporter.flush(_STOP_REPORT_TIMEOUT_SECONDS)

    def monitor(self, resource: str, *, has_state_file: bool, is_expected: bool) -> Decision | None:
        """Decide whether a running resource still has its IP; return None if it is stopped.

        The last recorded start or stop determines whether the resource is running. If there is no
        such record, the resource is running if either Boolean argument is True.

        Args:
            resource: The name of the Pacemaker resource.
            has_state_file: Whether the resource agent's state file exists. The resource agent keeps
                that file while the resource runs.
            is_expected: Pacemaker expects the resource to be running on this node.
        """
        with self._store.changed:
            apply_released_flag(self._store, resource, self._system.monotonic())
            snapshot = self._store.snapshot()
            action = snapshot.last_actions.get(resource)
            if action is None:
                is_running = has_state_file or is_expected
            else:
                # `loss_reason` is set if an earlier monitor action found the IP lost. If the state
                # file still exists, the resource agent has not acted on that result. Treat the
                # resource as running, so that the loss is reported again.
                is_running = action.state == "started" or (
                    has_state_file and bool(action.loss_reason)
                )
            if not is_running:
                return None
            has_pending_loss = (
                action is not None
                and bool(action.loss_reason)
                and not _has_regained_ip(snapshot, resource, action)
            )
            # Record a start if the daemon had no record of the resource, or if the IP is back.
            if not has_pending_loss and (action is None or action.state == "stopped"):
                logger.info(
                    "Resource agent reports that the resource is running", resource=resource
                )
                self._store.set_last_action(
                    resource, LastAction("started", self._system.monotonic())
                )
            snapshot = self._store.snapshot()
        decision = self._evaluate_monitor(snapshot, resource)
        if decision.outcome == "lost" and not has_pending_loss:
            # The IP may have been granted to this node again since the status was read.
            decision = self._confirm_loss(resource)
        if decision.outcome == "lost":
            # The resource agent will return "not running", which Pacemaker records as a failure.
            # With migration-threshold=1, this node cannot take over until that is cleaned up.
            logger.warning(
                "This node lost the floating IP", resource=resource, reason=decision.reason
            )
            self._source.on_failure(resource)
            self._store.set_last_action(
                resource,
                LastAction("stopped", self._system.monotonic(), loss_reason=decision.reason),
            )
            self._source.on_loss(resource)
        return decision

    def _evaluate_monitor(self, snapshot: NodeState, resource: str) -> Decision:
        """Return `lost` if the loss is already recorded; otherwise call `decide_monitor`."""
        if resource not in snapshot.last_actions:
            return Decision("holds", "another resource agent has taken over during this monitor")
        # An earlier monitor action may have recorded the loss, even if Pacemaker canceled it.
        if loss_reason := snapshot.last_actions[resource].loss_reason:
            return Decision("lost", loss_reason)
        return decide_monitor(snapshot, resource)

    def _confirm_loss(self, resource: str) -> Decision:
        """Wait for a new read of the arbiter's status, and check again whether the IP is lost.

        If the read takes too long, ignore the previous status and decide from IMDS alone.
        """
        started_at = self._system.monotonic()
        self._store.status_wake.set()
        with self._store.changed:
            if not self._store.peek().resources.duplicates:
                # This node may have just joined. `on_loss` must know what the peers run.
                self._store.cluster_wake.set()
                self._store.changed.wait_for(
                    lambda: self._store.peek().poll.read_at >= started_at,
                    _STATUS_REFRESH_TIMEOUT_SECONDS,
                )
            while self._store.snapshot().arbiter.read_at < started_at:
                remaining_seconds = (
                    started_at + _STATUS_REFRESH_TIMEOUT_SECONDS - self._system.monotonic()
                )
                if remaining_seconds <= 0:
                    snapshot = self._store.snapshot()
                    snapshot = snapshot.replace(
                        arbiter=dataclasses.replace(snapshot.arbiter, status=None)
                    )
                    return self._evaluate_monitor(snapshot, resource)
                self._store.changed.wait(remaining_seconds)
            return self._evaluate_monitor(self._store.snapshot(), resource)


def apply_released_flag(store: StateStore, resource: str, now: float) -> None:
    """Record a stop action that ran while the daemon was unavailable, if there was one.

    The resource agent sets the "released" flag if its stop action cannot reach the socket. The
    caller must hold `store.changed`. `now` is in monotonic seconds.
    """
    if store.runtime_files.clear_flag("released", resource):
        logger.info("Resource was stopped while the agent was unavailable", resource=resource)
        store.set_last_action(resource, LastAction("stopped", now))


def _awaits_confirmation(snapshot: NodeState, resource: str) -> bool:
    """Return True if a start is pending, and only an operator can know that its IP has arrived."""
    action, address = snapshot.last_actions.get(resource), snapshot.get_address(resource)
    if action is None or action.state != "starting" or address is None:
        return False
    observation = snapshot.imds.observations.get(resource, ImdsObservation())
    # `elastic_ip` is empty for an overlay IP.
    return not observation.has_changed and (observation.is_present or not address.elastic_ip)


def _has_regained_ip(snapshot: NodeState, resource: str, action: LastAction) -> bool:
    """Return True if the arbiter's status names this node as the IP's holder again.

    `action` is the record of the loss. A status that was read before the loss does not count.
    """
    address = snapshot.get_address(resource)
    return (
        address is not None
        and address.holder == snapshot.instance_id
        and snapshot.arbiter.read_at > action.recorded_at
    )


class ImdsPoller:
    """Tracks which floating IPs IMDS lists for this instance."""

    def __init__(
        self, store: StateStore, metadata: InstanceMetadata, arbiter: ArbiterClient
    ) -> None:
        self._store, self._system = store, store.system
        self._metadata, self._arbiter = metadata, arbiter

    def poll(self) -> float:
        """Read this instance's public IPs, and return the seconds until the next poll."""
        ips, read_at = None, self._system.monotonic()
        try:
            ips = self._metadata.public_ips()
        except AwsError as error:
            self._store.imds_reads.record_failure(error.code, str(error))
        else:
            self._store.imds_reads.record_success()
        if ips is not None and ips != self._store.peek().imds.public_ips:
            # The public IP has changed, which breaks the connections that used the previous one.
            self._arbiter.close_ipv4_connections()
        with self._store.changed:
            snapshot = self._store.snapshot()
            # An observation records whether IMDS lists the resource's IP, and since when.
            observations = {
                name: observation
                for name in snapshot.last_actions
                if (observation := update_imds_observation(snapshot, name, ips, read_at))
            }
            self._store.update(
                imds=ImdsView(public_ips=ips, observations=observations),
                notify=ips != snapshot.imds.public_ips or is_any_resource_starting(snapshot),
            )
        is_ip_absent = any(not observation.is_present for observation in observations.values())
        # `associated_at` is the time of the resource's latest start, stop or grant.
        has_recent_grant = any(
            snapshot.now - action.associated_at < _FRESH_GRANT_SECONDS
            for action in snapshot.last_actions.values()
        )
        is_uncertain = (
            ips is None
            or is_ip_absent
            or _is_granted_ip_missing(snapshot, ips)
            or _is_started_without_grant(snapshot)
        )
        should_poll_fast = has_recent_grant or is_any_resource_starting(snapshot) or is_uncertain
        return FAST_REPORT_INTERVAL_SECONDS if should_poll_fast else REPORT_INTERVAL_SECONDS


def _is_started_without_grant(snapshot: NodeState) -> bool:
    """Return True if a resource is started here although its IP is not granted to this node.

    The caller then polls IMDS more often, to find out whether EC2 has actually moved the IP.
    """
    addresses = {
        name: snapshot.get_address(name)
        for name, action in snapshot.last_actions.items()
        if action.state == "started"
    }
    return any(
        address is not None and address.holder != snapshot.instance_id
        for address in addresses.values()
    )


def _is_granted_ip_missing(snapshot: NodeState, ips: tuple[str, ...]) -> bool:
    """Return True if an Elastic IP granted to this instance is missing from IMDS's list, `ips`."""
    addresses = snapshot.arbiter.status.addresses.values() if snapshot.arbiter.status else ()
    granted_ips = (
        address.elastic_ip for address in addresses if address.holder == snapshot.instance_id
    )
    # `ip` is empty for an overlay IP (one that is moved by VPC routes), which IMDS never lists.
    return any(ip and ip not in ips for ip in granted_ips)
