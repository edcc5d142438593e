"""The state machine behind the resource agent's start, stop and monitor actions.

A resource's state is its `LastAction` in the store. Only this module changes that state:

    any      -> starting   A start action claims the floating IP.
    starting -> started    The claim is granted.
    starting -> stopped    The claim is refused or times out, or the resource agent disconnects.
    started  -> stopped    A monitor action finds that this node has lost the IP.
    stopped  -> started    The IP came back before the resource agent acted on the loss.
    none     -> started    A monitor action reports a resource that the agent has no record of.
    any      -> stopped    A stop action runs, or ran while the agent was unavailable.

`eip_agent.ownership` makes the decisions. They rest on the arbiter's status and on the public IP
addresses that `ImdsPoller` reads from the instance metadata service (IMDS).
"""

from __future__ import annotations

import dataclasses
import logging
from typing import Callable

from eip_agent.arbiter import ArbiterClient
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import InstanceMetadata
from eip_agent.config import Settings
from eip_agent.heartbeat import Reporter
from eip_agent.log import NOTICE, Logger
from eip_agent.ownership import (
    Decision,
    decide_monitor,
    decide_start,
    is_any_resource_starting,
    update_imds_observation,
)
from eip_agent.state import (
    NEVER,
    ImdsObservation,
    ImdsView,
    LastAction,
    NodeState,
    StateStore,
)

logger = Logger(__name__)

_FRESH_GRANT_SECONDS = 30.0
_RELEASE_SECONDS = 0.3
_LOOK_AGAIN_SECONDS = 1.0
_OVERTAKEN = Decision("refused", "another operation took this start's place")
"""A stop came in meanwhile, or another start: its word is the last one."""


class ResourceStateMachine:
    """Runs the resource agent's actions. Every method may be called from any thread.

    `on_failure` receives the name of a resource whose start is refused or whose IP is lost.
    """

    def __init__(
        self,
        store: StateStore,
        settings: Settings,
        reporter: Reporter,
        on_failure: Callable[[str], None],
    ) -> None:
        self._store, self._settings = store, settings
        self._system = store.system
        self._reporter, self._on_failure = reporter, on_failure
        self._made_way: dict[str, float] = {}

    def start(
        self, resource: str, timeout_seconds: float, is_connected: Callable[[], bool]
    ) -> Decision:
        """Claim the resource's floating IP, and return a `granted` or `refused` decision.

        The wait ends early if `is_connected` reports that the resource agent has disconnected.
        """
        with self._store.changed:
            began = self._system.monotonic()
            self._store.runtime_files.clear_flag("released", resource)
            word = LastAction("starting", began, claim=self._reporter.next_report_number)
            self._store.set_last_action(resource, word)
            self._reporter.tick()
        self._store.status_wake.set()
        self._store.cluster_wake.set()
        self._store.metadata_wake.set()
        verdict = self._await_grant(resource, word, began + timeout_seconds, is_connected)
        with self._store.changed:
            now = self._system.monotonic()
            if self._store.snapshot().last_actions.get(resource) is not word:
                verdict = _OVERTAKEN
            granted = verdict.outcome == "granted"
            if granted:
                grant = verdict.term, verdict.public_ip, verdict.table_id
                word = LastAction(
                    "started", now, word.claim, *grant, unconfirmed=verdict.unconfirmed
                )
                self._store.set_last_action(resource, word)
            else:
                # Pacemaker remembers it as failed in either case, by our answer or by its time-out.
                self._on_failure(resource)
                if verdict is not _OVERTAKEN:
                    self._store.set_last_action(resource, LastAction("stopped", now))
            self._reporter.tick()
        self._store.metadata_wake.set()
        logger.log(
            NOTICE if granted else logging.WARNING,
            "Resource start allowed" if granted else "Resource start refused",
            resource=resource,
            term=verdict.term,
            reason=verdict.reason,
            after_seconds=f"{now - began:.2f}",
        )
        return verdict if granted else dataclasses.replace(verdict, outcome="refused")

    def _await_grant(
        self, resource: str, word: LastAction, deadline: float, is_connected: Callable[[], bool]
    ) -> Decision:
        """Waits for a final verdict; a refusal must outlive one more look at the state."""
        refused_at = NEVER
        while True:
            with self._store.changed:
                snapshot = self._store.snapshot()
                if snapshot.last_actions.get(resource) is not word:
                    return _OVERTAKEN
                verdict = decide_start(snapshot, resource, self._settings.metadata_lag_seconds)
                # Only once: a start that comes back unheard is that of a person who breaks glass.
                heard_at = snapshot.arbiter.report_seen_at.get(snapshot.instance_id, NEVER)
                if verdict.outcome == "unheard" and self._made_way.get(resource) != heard_at:
                    self._made_way[resource] = heard_at
                    return verdict
                if verdict.outcome == "granted" or snapshot.now >= deadline:
                    return verdict
                if verdict.outcome != "refused":
                    refused_at = NEVER
                elif refused_at == NEVER:
                    refused_at = snapshot.arbiter.read_at
                elif snapshot.arbiter.read_at > refused_at:
                    return verdict
                self._store.changed.wait(min(0.25, deadline - snapshot.now))
            if not is_connected():
                return Decision("refused", f"the resource agent went away; {verdict.reason}")

    def confirm_routes_moved(self) -> list[str]:
        """A person says that routes lead here, of which no node can tell.

        It is for the starts that wait now, and counts only while the state cannot be read.
        """
        with self._store.changed:
            snapshot = self._store.snapshot()
            shown = {
                name: address.metadata_ip
                for name in snapshot.last_actions
                if (address := snapshot.get_address(name))
            }
            told = [
                name
                for name, ip in shown.items()
                if not ip and snapshot.last_actions[name].state == "starting"
            ]
            came = ImdsObservation(
                is_present=True,
                first_read_at=snapshot.now,
                last_read_at=snapshot.now,
                has_changed=True,
            )
            self._store.update_record(
                "imds", observations={**snapshot.imds.observations, **dict.fromkeys(told, came)}
            )
        logger.info("Operator confirmed that the routes were moved", resources=",".join(told))
        return told

    def stop(self, resource: str) -> None:
        """Record that the resource has stopped, and wait briefly for the report to be sent."""
        self._store.runtime_files.clear_flag("released", resource)
        self._store.set_last_action(resource, LastAction("stopped", self._system.monotonic()))
        self._reporter.flush(_RELEASE_SECONDS)

    def monitor(self, resource: str, *, has_state_file: bool, is_expected: bool) -> Decision | None:
        """Decide whether a running resource still has its IP; return None if it is stopped.

        The last action determines whether the resource is running. Without a last action, it is
        running if the resource agent has its state file or the cluster manager expects it to run.
        """
        with self._store.changed:
            apply_released_flag(self._store, resource, self._system.monotonic())
            snapshot = self._store.snapshot()
            word = snapshot.last_actions.get(resource)
            if word is None:
                runs = has_state_file or is_expected
            else:
                # A mark after a loss: the resource agent has not acted on it, and is told again.
                runs = word.state == "started" or (has_state_file and bool(word.loss_reason))
            if not runs:
                return None
            lost = "" if word is None or _is_back(snapshot, resource, word) else word.loss_reason
            if not lost and (word is None or word.state == "stopped"):
                logger.info(
                    "Resource agent reports that the resource is running", resource=resource
                )
                self._store.set_last_action(
                    resource, LastAction("started", self._system.monotonic())
                )
            snapshot = self._store.snapshot()
        verdict = self._judge(snapshot, resource)
        if verdict.outcome == "lost" and not lost:
            # The last read may be older than a grant to this node: nothing is lost by it alone.
            verdict = self._judge_anew(resource)
        if verdict.outcome == "lost":
            # The resource agent now says "not running", so Pacemaker takes it for stopped here.
            # With migration-threshold=1 that failure would keep the node from ever taking over.
            logger.warning(
                "This node lost the floating IP", resource=resource, reason=verdict.reason
            )
            self._on_failure(resource)
            self._store.set_last_action(
                resource,
                LastAction("stopped", self._system.monotonic(), loss_reason=verdict.reason),
            )
        return verdict

    def _judge(self, snapshot: NodeState, resource: str) -> Decision:
        # A monitor that Pacemaker has ended may have found the loss while this one waited.
        lost, lag = snapshot.last_actions[resource].loss_reason, self._settings.metadata_lag_seconds
        return Decision("lost", lost) if lost else decide_monitor(snapshot, resource, lag)

    def _judge_anew(self, resource: str) -> Decision:
        """The verdict once the table was read again; what it said before does not count here.

        If that takes longer than a second, the metadata service alone can tell.
        """
        began = self._system.monotonic()
        self._store.status_wake.set()
        with self._store.changed:
            while self._store.snapshot().arbiter.read_at < began:
                left = began + _LOOK_AGAIN_SECONDS - self._system.monotonic()
                if left <= 0:
                    snapshot = self._store.snapshot()
                    snapshot = snapshot.replace(
                        arbiter=dataclasses.replace(snapshot.arbiter, status=None)
                    )
                    return self._judge(snapshot, resource)
                self._store.changed.wait(left)
            return self._judge(self._store.snapshot(), resource)


def apply_released_flag(store: StateStore, resource: str, now: float) -> None:
    """Record a stop action that ran while the agent was unavailable, if there was one.

    The resource agent sets the "released" flag if its stop action cannot reach the socket. The
    caller must hold `store.changed`. `now` is in monotonic seconds.
    """
    if store.runtime_files.clear_flag("released", resource):
        logger.info("Resource was stopped while the agent was unavailable", resource=resource)
        store.set_last_action(resource, LastAction("stopped", now))


def _is_back(snapshot: NodeState, resource: str, word: LastAction) -> bool:
    """Whether the address was given to this node after the resource agent's last word."""
    address = snapshot.get_address(resource)
    return (
        address is not None
        and address.holder == snapshot.instance_id
        and snapshot.arbiter.read_at > word.recorded_at
    )


class ImdsPoller:
    """Tracks which floating IPs IMDS lists for this instance."""

    def __init__(
        self,
        store: StateStore,
        settings: Settings,
        metadata: InstanceMetadata,
        arbiter: ArbiterClient,
    ) -> None:
        self._store, self._settings, self._system = store, settings, store.system
        self._metadata, self._arbiter = metadata, arbiter

    def poll(self) -> float:
        """Read the public addresses of this instance from IMDS."""
        ips, asked = None, self._system.monotonic()
        try:
            ips = self._metadata.public_ips()
        except AwsError as error:
            self._store.imds_reads.record_failure(error.code, str(error))
        else:
            self._store.imds_reads.record_success()
        if ips is not None and ips != self._store.peek().imds.public_ips:
            # EC2 took or gave an address: a connection that was made by the old one is dead.
            self._arbiter.close_ipv4_connections()
        with self._store.changed:
            snapshot = self._store.snapshot()
            seen = {
                name: each
                for name in snapshot.last_actions
                if (each := update_imds_observation(snapshot, name, ips, asked))
            }
            self._store.update(imds=ImdsView(public_ips=ips, observations=seen))
        absent = any(not each.is_present for each in seen.values())
        fresh = any(
            snapshot.now - word.associated_at < _FRESH_GRANT_SECONDS
            for word in snapshot.last_actions.values()
        )
        odd = ips is None or absent or _is_missed(snapshot, ips) or _is_disputed(snapshot)
        near = fresh or is_any_resource_starting(snapshot) or odd
        return self._settings.fast_report_seconds if near else self._settings.report_seconds


def _is_disputed(snapshot: NodeState) -> bool:
    """Whether the state has another node hold what was started here: EC2 then knows which is so."""
    held = {
        name: snapshot.get_address(name)
        for name, word in snapshot.last_actions.items()
        if word.state == "started"
    }
    return any(a is not None and a.holder != snapshot.instance_id for a in held.values())


def _is_missed(snapshot: NodeState, ips: tuple[str, ...]) -> bool:
    """Whether an address that is granted to this instance does not show here, or not yet."""
    addresses = snapshot.arbiter.status.addresses.values() if snapshot.arbiter.status else ()
    mine = (address.metadata_ip for address in addresses if address.holder == snapshot.instance_id)
    return any(ip and ip not in ips for ip in mine)
