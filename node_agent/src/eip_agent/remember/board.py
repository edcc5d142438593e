"""The one place where threads meet: what is known now, under one lock, and who waits for news.

Facts are put in whole and read whole; nothing is judged here.
"""

from __future__ import annotations

import dataclasses
from syslog import LOG_WARNING
from typing import Any, Callable

from eip_agent.calls.outcome import CallStatus
from eip_agent.calls.system import REAL_SYSTEM, System
from eip_agent.remember.memory import RuntimeFiles
from eip_agent.remember.sight import LastAction, NodeState


class StateStore:
    """What this node knows; every method may be called from any thread.

    `changed` is the lock and the bell: whoever holds it sees a board that stands still. It is
    re-entrant, and nothing that may block on a network is done while it is held. To wait for
    a change, hold it from the check to `changed.wait`; otherwise a notification can be lost.

    `system` provides the clock, threads and commands for every component that uses this board.
    """

    def __init__(
        self,
        node_name: str,
        instance_id: str,
        words: RuntimeFiles,
        say: Callable[..., None],
        system: System = REAL_SYSTEM,
    ) -> None:
        self.system, now = system, system.monotonic()
        self.changed = system.new_condition()
        self.eventbridge_calls = CallStatus("Publishing", say, system)
        self.function_url_calls = CallStatus("Calling the function's URL", say, system)
        self.status_reads = CallStatus("Reading the state", say, system)
        self.cluster_polls = CallStatus("Asking Pacemaker", say, system)
        self.imds_reads = CallStatus("Asking the metadata service", say, system)
        self.credential_refreshes = CallStatus("Refreshing credentials", say, system)
        self.cache_writes = CallStatus("Writing to the state folder", say, system)
        # A report that could not be sent is due again sooner, so the main thread must wake up.
        self.eventbridge_calls.on_failure = self.function_url_calls.on_failure = self.update
        self.cluster_wake = system.new_event()
        self.status_wake = system.new_event()
        self.metadata_wake = system.new_event()
        self.action_wake = system.new_event()
        self.readiness_wake = system.new_event()
        self.report_interval_seconds = 1.0
        self.runtime_files, self._say = words, say
        self._sight = NodeState(node_name, instance_id, now, last_actions=words.load(now))

    def snapshot(self) -> NodeState:
        """One consistent look at everything, as of now."""
        with self.changed:
            return self._sight.replace(
                now=self.system.monotonic(),
                publish_error=self.publish_error,
                status_error=self.status_reads.error,
                cluster_error=self.cluster_polls.error,
            )

    @property
    def publish_error(self) -> str:
        """Why nothing that this node says arrives; empty while EventBridge or the URL takes it."""
        trouble, calling = self.eventbridge_calls.error, self.function_url_calls
        if not trouble or (
            not calling.error and calling.succeeded_at > self.eventbridge_calls.since
        ):
            return ""
        return f"{trouble}; the function's URL: {calling.error}" if calling.error else trouble

    def peek(self) -> NodeState:
        """The facts without the time and the troubles of calls: cheap enough for fast polling."""
        return self._sight

    def update(self, **facts: Any) -> None:
        """Takes facts in and lets everybody who waits look again."""
        with self.changed:
            self._sight = self._sight.replace(**facts)
            self.changed.notify_all()

    def set_last_action(self, resource: str, word: LastAction) -> None:
        """Takes the resource agent's word on a resource, and remembers it on disk."""
        with self.changed:
            before = self._sight.last_actions.get(resource, word)
            if word.claim < before.claim:  # the answer to the last start outlasts its end
                word = dataclasses.replace(word, claim=before.claim)
            words = {**self._sight.last_actions, resource: word}
            try:
                self.runtime_files.save(words)
            except OSError as error:
                # What was said counts now; only a restart would not know of it.
                text = "The resource agent's word could not be kept"
                self._say(text, priority=LOG_WARNING, reason=error)
            seen = {
                name: each
                for name, each in self._sight.imds_observations.items()
                if name != resource
            }
            self.update(last_actions=words, imds_observations=seen)
