"""The store through which the agent's threads share the `NodeState` and wake each other."""

from __future__ import annotations

import dataclasses
from typing import Any

from eip_agent.log import CallStatus, Logger
from eip_agent.node_state import CallErrors, LastAction, NodeState
from eip_agent.runtime_files import RuntimeFiles
from eip_agent.system import REAL_SYSTEM, System

logger = Logger(__name__)


class StateStore:
    """The current `NodeState`, shared by all threads. Every method is thread-safe.

    Attributes:
        changed: The reentrant condition variable that guards the state. Updates notify it.
            If a new value depends on the old one, hold this lock across both the read and the
            update. To wait for a change, check the state and call `changed.wait` without releasing
            the lock in between, or a notification can be lost. Make no network call under the lock.
        system: The clock, threads and commands for every component that uses this store.
        runtime_files: The files in the run directory.
        report_interval_seconds: The current interval between reports.
        eventbridge_calls: The status of sending reports via EventBridge.
        function_url_calls: The status of sending reports via the arbiter's Lambda function URL.
        status_reads: The status of reading the arbiter's DynamoDB table.
        cluster_polls: The status of polling Pacemaker.
        imds_reads: The status of reading the public IPs from IMDS.
        credential_refreshes: The status of renewing the AWS credentials.
        cache_writes: The status of writing to the state directory.
        optional_tasks: The status of each optional task that has run. Copy it to iterate over it.
        cluster_wake: Set this event to poll Pacemaker immediately.
        status_wake: Set this event to read the arbiter's table immediately.
        metadata_wake: Set this event to read IMDS immediately.
        action_wake: Set this event to run pending Pacemaker actions immediately.
        service_wake: Set this event to check the services after a poll of Pacemaker.
        forecast_wake: Set this event if an input of the forecast may have changed.
    """

    def __init__(
        self,
        node_name: str,
        instance_id: str,
        runtime_files: RuntimeFiles,
        system: System = REAL_SYSTEM,
    ) -> None:
        self.system, now = system, system.monotonic()
        self.changed = system.new_condition()
        self.eventbridge_calls = CallStatus("publish_report", system.monotonic)
        self.function_url_calls = CallStatus("call_function_url", system.monotonic)
        self.status_reads = CallStatus("read_arbiter_state", system.monotonic)
        self.cluster_polls = CallStatus("poll_pacemaker", system.monotonic)
        self.imds_reads = CallStatus("read_instance_metadata", system.monotonic)
        self.credential_refreshes = CallStatus("refresh_credentials", system.monotonic)
        self.cache_writes = CallStatus("write_state_cache", system.monotonic)
        self.optional_tasks: dict[str, CallStatus] = {}
        # A failure to send a report makes the next report due sooner. `update` without arguments
        # wakes the main thread, which schedules the reports.
        self.eventbridge_calls.on_failure = self.function_url_calls.on_failure = self.update
        self.cluster_wake = system.new_event()
        self.status_wake = system.new_event()
        self.metadata_wake = system.new_event()
        self.action_wake = system.new_event()
        self.service_wake = system.new_event()
        self.forecast_wake = system.new_event()
        self.report_interval_seconds = 1.0
        self.runtime_files = runtime_files
        self._state = NodeState(node_name, instance_id, now, last_actions=runtime_files.load(now))

    def snapshot(self) -> NodeState:
        """Return a consistent snapshot of the state, with the current time and call errors."""
        with self.changed:
            return self._state.replace(
                now=self.system.monotonic(),
                errors=CallErrors(
                    cluster_poll=self.cluster_polls.error,
                    publish=self.publish_error,
                    status_read=self.status_reads.error,
                ),
            )

    @property
    def publish_error(self) -> str:
        """Return why reports cannot be sent, or "" if EventBridge or the function URL works."""
        eventbridge, url = self.eventbridge_calls, self.function_url_calls
        error = eventbridge.error
        # The function URL counts as working only if it succeeded after EventBridge began to fail.
        if not error or (not url.error and url.succeeded_at > eventbridge.failing_since):
            return ""
        return f"{error}; the function's URL: {url.error}" if url.error else error

    def peek(self) -> NodeState:
        """Return the latest state without taking the lock or making a copy.

        The fields `now` and `errors` are not current. Use `snapshot` if you need them.
        """
        return self._state

    def update(self, *, notify: bool = True, **changes: Any) -> None:
        """Replace fields of `NodeState` atomically, and wake all threads that wait for a change.

        Without arguments, this only wakes the threads. To change a part of a nested record, use
        `update_record`. Pass `notify=False` if a routine poll has only confirmed the state, because
        each notification makes the main thread build a report.
        """
        with self.changed:
            self._state = self._state.replace(**changes)
            if notify:
                self.changed.notify_all()

    def update_record(self, name: str, /, *, notify: bool = True, **changes: Any) -> None:
        """Change some fields of a nested record atomically, and wake all waiting threads.

        The record is read under the lock, so another thread's change to it cannot be lost.

        Args:
            name: The field of `NodeState` that holds the record, such as `"corosync"`.
            notify: Whether to wake the waiting threads.
            **changes: The new values, by field of that record.
        """
        with self.changed:
            record = dataclasses.replace(getattr(self._state, name), **changes)
            self.update(notify=notify, **{name: record})

    def set_last_action(self, resource: str, action: LastAction | None) -> None:
        """Record a resource's start or stop, both in memory and in the run directory.

        Earlier IMDS results for the resource are discarded, because they predate the action. If
        `action` is None, the resource's record is deleted.
        """
        with self.changed:
            previous = self._state.last_actions.get(resource)
            # Only a start sets `claim`, the number of its first report. Copy that number to later
            # actions, because `NodeState.get_reply` still needs it to find the arbiter's reply.
            if action and previous and action.claim < previous.claim:
                action = dataclasses.replace(action, claim=previous.claim)
            updated = {**self._state.last_actions, resource: action}
            actions = {name: each for name, each in updated.items() if each}
            try:
                self.runtime_files.save(actions)
            except OSError as error:
                # The action still takes effect. It is lost only if the agent restarts.
                logger.warning("Cannot save the last resource action", reason=error)
            observations = dict(self._state.imds.observations)
            observations.pop(resource, None)
            imds = dataclasses.replace(self._state.imds, observations=observations)
            self.update(last_actions=actions, imds=imds)
