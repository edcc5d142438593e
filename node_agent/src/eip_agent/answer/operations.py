"""What is asked over the socket: by the resource agent, the alert agent and the command line."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from syslog import LOG_NOTICE, LOG_WARNING
from typing import Any, Callable

from eip_contract.state import AddressStatus

from eip_agent import __version__
from eip_agent.answer.errors import RequestError, build_error_response
from eip_agent.answer.server import Alive
from eip_agent.conclude.verdicts import Verdict, monitor_verdict, start_verdict
from eip_agent.followup.clean_up import CleanUp
from eip_agent.observe.health import Health
from eip_agent.remember.board import Board
from eip_agent.remember.sight import NEVER, Sight, Sighting, Word
from eip_agent.report.publisher import Publisher
from eip_agent.report.reporter import Reporter
from eip_agent.settings import Settings

_RELEASE_SECONDS = 0.3
_LOOK_AGAIN_SECONDS = 1.0
_DEFAULT_START_SECONDS, _LONGEST_START_SECONDS = 18.0, 600.0
_OVERTAKEN = Verdict("refused", "another operation took this start's place")
"""A stop came in meanwhile, or another start: its word is the last one."""


class Operations:
    """Answers requests; each runs in a thread of its own."""

    def __init__(
        self,
        board: Board,
        settings: Settings,
        *,
        reporter: Reporter,
        publisher: Publisher,
        clean_up: CleanUp,
        health: Health,
        say: Callable[..., None],
    ) -> None:
        self._board, self._settings, self._say = board, settings, say
        self._system = board.system
        self._health = health
        self._made_way: dict[str, float] = {}
        self._reporter, self._publisher, self._clean_up = reporter, publisher, clean_up

    def handle(self, request: Mapping[str, Any], alive: Alive) -> Mapping[str, Any]:
        """Answers one request; `alive` tells whether the asker still waits."""
        operation, resource = request.get("op"), request.get("resource")
        if operation == "alert":
            self._board.observer_wake.set()
            return {"outcome": "ok"}
        if operation in ("status", "moved"):
            return self._describe() if operation == "status" else self._moved()
        if operation not in ("start", "stop", "monitor", "recall"):
            return build_error_response(RequestError.UNKNOWN_OPERATION, "no such operation")
        if not isinstance(resource, str) or resource not in self._settings.resources:
            known = ", ".join(self._settings.resources)
            text = f"the agent watches {known}, not {resource!a}: see `resources` in its settings"
            return build_error_response(RequestError.UNKNOWN_RESOURCE, text)
        if operation == "start":
            return self._start(resource, _seconds(request.get("timeout_ms")), alive)
        # `recall` is the monitor of a resource agent that has no mark.
        marked, expected = operation == "monitor", request.get("expected") is True
        return (
            self._stop(resource)
            if operation == "stop"
            else self._monitor(resource, marked=marked, expected=expected)
        )

    def _start(self, resource: str, seconds: float, alive: Alive) -> Mapping[str, Any]:
        with self._board.changed:
            began = self._system.monotonic()
            self._board.words.drop_note("released", resource)
            word = Word("starting", began, claim=self._reporter.next_order)
            self._board.set_word(resource, word)
            self._reporter.pulse()
        self._board.status_wake.set()
        self._board.observer_wake.set()
        self._board.metadata_wake.set()
        verdict = self._await_grant(resource, word, began + seconds, alive)
        with self._board.changed:
            now = self._system.monotonic()
            if self._board.sight().words.get(resource) is not word:
                verdict = _OVERTAKEN
            granted = verdict.outcome == "granted"
            if granted:
                grant = verdict.term, verdict.public_ip, verdict.table_id
                word = Word("started", now, word.claim, *grant, unread=verdict.unread)
                self._board.set_word(resource, word)
            else:
                # Pacemaker remembers it as failed in either case, by our answer or by its time-out.
                self._ban(resource)
                if verdict is not _OVERTAKEN:
                    self._board.set_word(resource, Word("stopped", now))
            self._reporter.pulse()
        self._board.metadata_wake.set()
        self._say(
            "The start is granted" if granted else "The start is refused",
            priority=LOG_NOTICE if granted else LOG_WARNING,
            resource=resource,
            term=verdict.term,
            reason=verdict.reason,
            after_seconds=f"{now - began:.2f}",
        )
        return {**self._told(verdict), "outcome": "granted" if granted else "refused"}

    def _ban(self, resource: str) -> None:
        """Pacemaker bans this node for what it is told now: the next report must go on asking."""
        with self._board.changed:
            self._clean_up.note(resource, self._system.monotonic())
            self._board.know(owed=frozenset(self._clean_up.resources))

    def _await_grant(self, resource: str, word: Word, deadline: float, alive: Alive) -> Verdict:
        """Waits for a final verdict; a refusal must outlive one more look at the state."""
        refused_at = NEVER
        while True:
            with self._board.changed:
                s = self._board.sight()
                if s.words.get(resource) is not word:
                    return _OVERTAKEN
                verdict = start_verdict(s, resource, self._settings.metadata_lag_seconds)
                # Only once: a start that comes back unheard is that of a person who breaks glass.
                heard_at = s.advanced_at.get(s.instance_id, NEVER)
                if verdict.outcome == "unheard" and self._made_way.get(resource) != heard_at:
                    self._made_way[resource] = heard_at
                    return verdict
                if verdict.outcome == "granted" or s.now >= deadline:
                    return verdict
                if verdict.outcome != "refused":
                    refused_at = NEVER
                elif refused_at == NEVER:
                    refused_at = s.status_at
                elif s.status_at > refused_at:
                    return verdict
                self._board.changed.wait(min(0.25, deadline - s.now))
            if not alive():
                return Verdict("refused", f"the resource agent went away; {verdict.reason}")

    def _moved(self) -> Mapping[str, Any]:
        """A person says that routes lead here, of which no node can tell.

        It is for the starts that wait now, and counts only while the state cannot be read.
        """
        with self._board.changed:
            s = self._board.sight()
            shown = {name: address.metadata_ip for name in s.words if (address := s.address(name))}
            told = [
                name for name, ip in shown.items() if not ip and s.words[name].state == "starting"
            ]
            came = Sighting(is_here=True, since=s.now, at=s.now, is_change=True)
            self._board.know(sightings={**s.sightings, **dict.fromkeys(told, came)})
        self._say("A person says that EC2 has moved the routes", resources=",".join(told))
        return {"outcome": "ok", "resources": told}

    def _stop(self, resource: str) -> Mapping[str, Any]:
        self._board.words.drop_note("released", resource)
        self._board.set_word(resource, Word("stopped", self._system.monotonic()))
        self._reporter.flush(_RELEASE_SECONDS)
        return {"outcome": "released"}

    def _monitor(self, resource: str, *, marked: bool, expected: bool) -> Mapping[str, Any]:
        """The last word says whether it runs; without one, the mark or what Pacemaker expects."""
        with self._board.changed:
            if self._board.words.drop_note("released", resource):
                self._say("The resource was stopped while the agent was away", resource=resource)
                self._board.set_word(resource, Word("stopped", self._system.monotonic()))
            s = self._board.sight()
            word = s.words.get(resource)
            if word is None:
                runs = marked or expected
            else:
                # A mark after a loss: the resource agent has not acted on it, and is told again.
                runs = word.state == "started" or (marked and bool(word.lost))
            if not runs:
                return {"outcome": "stopped"}
            lost = "" if word is None or _is_back(s, resource, word) else word.lost
            if not lost and (word is None or word.state == "stopped"):
                self._say("The resource agent says that it runs here", resource=resource)
                self._board.set_word(resource, Word("started", self._system.monotonic()))
            s = self._board.sight()
        verdict = self._judge(s, resource)
        if verdict.outcome == "lost" and not lost:
            # The last read may be older than a grant to this node: nothing is lost by it alone.
            verdict = self._judge_anew(resource)
        if verdict.outcome == "lost":
            # The resource agent now says "not running", so Pacemaker takes it for stopped here.
            # With migration-threshold=1 that failure would keep the node from ever taking over.
            text = "The address is lost"
            self._say(text, priority=LOG_WARNING, resource=resource, reason=verdict.reason)
            self._ban(resource)
            self._board.set_word(
                resource, Word("stopped", self._system.monotonic(), lost=verdict.reason)
            )
        return self._told(verdict)

    def _told(self, verdict: Verdict) -> dict[str, Any]:
        """A verdict, and what the resource agent needs to judge for itself while this is away."""
        lag_seconds = self._settings.metadata_lag_seconds
        return {**dataclasses.asdict(verdict), "metadata_lag_seconds": lag_seconds}

    def _judge(self, s: Sight, resource: str) -> Verdict:
        # A monitor that Pacemaker has ended may have found the loss while this one waited.
        lost, lag = s.words[resource].lost, self._settings.metadata_lag_seconds
        return Verdict("lost", lost) if lost else monitor_verdict(s, resource, lag)

    def _judge_anew(self, resource: str) -> Verdict:
        """The verdict once the table was read again; what it said before does not count here.

        If that takes longer than a second, the metadata service alone can tell.
        """
        began = self._system.monotonic()
        self._board.status_wake.set()
        with self._board.changed:
            while self._board.sight().status_at < began:
                left = began + _LOOK_AGAIN_SECONDS - self._system.monotonic()
                if left <= 0:
                    s = dataclasses.replace(self._board.sight(), status=None)
                    return self._judge(s, resource)
                self._board.changed.wait(left)
            return self._judge(self._board.sight(), resource)

    def _taken(self, now: float) -> Mapping[str, Any] | None:
        """What AWS took last: that is what this node has said."""
        if self._publisher.taken is None:
            return None
        report, at = self._publisher.taken
        return {
            "incarnation": report.incarnation,
            "seq": report.seq,
            "cause": report.cause,
            "ago_seconds": round(max(0.0, now - at), 1),
        }

    def _describe(self) -> Mapping[str, Any]:
        """Everything that an operator may want to see."""
        s = self._board.sight()
        last, board = self._reporter.last, self._board
        status = s.status
        second = (board.calling.trouble or "ok") if self._publisher.second else "none"
        calls = {
            "eventbridge": board.publishing,
            "function_url": board.calling,
            "looking": board.looking,
            "reading": board.reading,
            "metadata": board.asking_metadata,
            "credentials": board.refreshing_credentials,
            "keeping": board.keeping,
            **({"publishing": board.publishing} if s.publish_trouble else {}),
        }
        return {
            "outcome": "ok",
            "version": __version__,
            "report": None if last is None else last.to_detail(),
            "reports_sent": self._publisher.sent_count,
            "passed_over": self._reporter.passed_over,
            "taken": self._taken(s.now),
            "error_codes": {name: call.code for name, call in calls.items() if call.code},
            "publishing": s.publish_trouble or "ok",
            "ways": {"eventbridge": board.publishing.trouble or "ok", "function_url": second},
            "looking": s.pacemaker_trouble or "ok",
            "reading": s.status_trouble or "ok",
            "metadata": board.asking_metadata.trouble or "ok",
            "credentials": board.refreshing_credentials.trouble or "ok",
            "keeping": board.keeping.trouble or "ok",
            "lasts_seconds": {
                **self._reporter.lasts_seconds(),
                "publishing": board.publishing.lasts_seconds,
                "looking": board.looking.lasts_seconds,
                "reading": board.reading.lasts_seconds,
                "metadata": board.asking_metadata.lasts_seconds,
                "credentials": board.refreshing_credentials.lasts_seconds,
                "unregistered": _lasts(s, s.unregistered_since),
            },
            "status_age_seconds": _lasts(s, s.status_at),
            "addresses": {
                name: _format_address(address)
                for name, address in (status.addresses if status else {}).items()
            },
            "node_names": {i: n.name for i, n in status.nodes.items() if n.name} if status else {},
            "lacks_place": {
                name: lacks
                for name in self._settings.resources
                if status and (lacks := status.interface_problem(s.instance_id, name))
            },
            "endangered": status.node(s.instance_id).endangered_ip if status else "",
            "links": s.links,
            "words": {name: _format_last_action(word) for name, word in s.words.items()},
            "refused_starts": self._clean_up.resources,
            "failing_checks": self._health.failing,
        }


def _is_back(s: Sight, resource: str, word: Word) -> bool:
    """Whether the address was given to this node after the resource agent's last word."""
    address = s.address(resource)
    return address is not None and address.holder == s.instance_id and s.status_at > word.at


def _lasts(s: Sight, since: float | None) -> float | None:
    return None if since is None or since == NEVER else round(s.now - since, 1)


def _seconds(timeout_ms: Any) -> float:
    if isinstance(timeout_ms, (int, float)) and timeout_ms > 0:
        return min(timeout_ms / 1000, _LONGEST_START_SECONDS)
    return _DEFAULT_START_SECONDS


def _format_last_action(word: Word) -> dict[str, Any]:
    """Return the resource agent's last action for `status --json`."""
    fields = dataclasses.asdict(word)
    return {"address": fields.pop("public_ip"), **fields}


def _format_address(address: AddressStatus) -> dict[str, Any]:
    """Return an address for `status --json`, with keys that do not depend on Python names."""
    return {
        "resource": address.resource,
        "address": address.ip,
        "active_node": address.holder,
        "term": address.term,
        "phase": address.phase,
        "request_id": address.request_id,
        "request_target": address.request_target,
        "request_until_ms": address.request_until_ms,
        "request_force": address.request_force,
        "private_ip_index": address.private_ip_index,
        "allocation_id": address.allocation_id,
        "replies": dict(address.replies),
        "target_stopped": address.target_stopped,
    }
