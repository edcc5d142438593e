"""The one place where threads meet: what is known now, under one lock, and who waits for news.

Facts are put in whole and read whole; nothing is judged here.
"""

from __future__ import annotations

import dataclasses
from syslog import LOG_WARNING
from typing import Any, Callable

from eip_agent.calls.outcome import Outcome
from eip_agent.calls.system import REAL_SYSTEM, System
from eip_agent.remember.memory import Words
from eip_agent.remember.sight import Sight, Word


class Board:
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
        words: Words,
        say: Callable[..., None],
        system: System = REAL_SYSTEM,
    ) -> None:
        self.system, now = system, system.monotonic()
        self.changed = system.new_condition()
        self.publishing = Outcome("Publishing", say, system)
        self.calling = Outcome("Calling the function's URL", say, system)
        self.reading = Outcome("Reading the state", say, system)
        self.looking = Outcome("Asking Pacemaker", say, system)
        self.asking_metadata = Outcome("Asking the metadata service", say, system)
        self.refreshing_credentials = Outcome("Refreshing credentials", say, system)
        self.keeping = Outcome("Writing to the state folder", say, system)
        # A report that could not be sent is due again sooner, so the main thread must wake up.
        self.publishing.on_failure = self.calling.on_failure = self.know
        self.observer_wake = system.new_event()
        self.status_wake = system.new_event()
        self.metadata_wake = system.new_event()
        self.order_wake = system.new_event()
        self.outlook_wake = system.new_event()
        self.cadence_seconds = 1.0
        self.words, self._say = words, say
        self._sight = Sight(node_name, instance_id, now, words=words.load(now))

    def sight(self) -> Sight:
        """One consistent look at everything, as of now."""
        with self.changed:
            return self._sight.replace(
                now=self.system.monotonic(),
                publish_trouble=self.publish_trouble,
                status_trouble=self.reading.trouble,
                pacemaker_trouble=self.looking.trouble,
            )

    @property
    def publish_trouble(self) -> str:
        """Why nothing that this node says arrives; empty while EventBridge or the URL takes it."""
        trouble, calling = self.publishing.trouble, self.calling
        if not trouble or (not calling.trouble and calling.succeeded_at > self.publishing.since):
            return ""
        return f"{trouble}; the function's URL: {calling.trouble}" if calling.trouble else trouble

    def glance(self) -> Sight:
        """The facts without the time and the troubles of calls: cheap enough for fast polling."""
        return self._sight

    def know(self, **facts: Any) -> None:
        """Takes facts in and lets everybody who waits look again."""
        with self.changed:
            self._sight = self._sight.replace(**facts)
            self.changed.notify_all()

    def set_word(self, resource: str, word: Word) -> None:
        """Takes the resource agent's word on a resource, and remembers it on disk."""
        with self.changed:
            before = self._sight.words.get(resource, word)
            if word.claim < before.claim:  # the answer to the last start outlasts its end
                word = dataclasses.replace(word, claim=before.claim)
            words = {**self._sight.words, resource: word}
            try:
                self.words.save(words)
            except OSError as error:
                # What was said counts now; only a restart would not know of it.
                text = "The resource agent's word could not be kept"
                self._say(text, priority=LOG_WARNING, reason=error)
            seen = {name: each for name, each in self._sight.sightings.items() if name != resource}
            self.know(words=words, sightings=seen)
