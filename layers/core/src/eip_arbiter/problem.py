"""A problem as a value. `fleet.problems` makes the list, and everybody else prints it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

DOWN, AT_RISK, NOTE = SEVERITIES = ("down", "at risk", "note")
"""Nobody is served; a failover would not work; worth knowing. The worst comes first."""
RUNBOOK_SECTIONS = {
    "down": "down",
    "split-brain": "split-brain",
    "copies": "the-service-runs-twice",
    "vote": "do-not-stop-a-node-now",
    "node": "a-node-has-a-problem",
    "failover": "a-failover-would-not-work",
    "maintenance": "pacemaker-is-in-maintenance",
    "order": "a-move-is-in-progress",
    "pause": "the-cluster-is-paused",
    "stranger": "a-stranger-has-the-tag",
    "tags": "a-tag-is-wrong",
    "metadata": "a-node-cannot-read-its-metadata",
    "unreadable": "the-arbiter-is-unreachable",
}
"""The kinds, each with its section of docs/runbook.md. Among equals, the first is first."""


@dataclass(frozen=True, slots=True)
class Problem:
    """One thing that is wrong with a cluster.

    Attributes:
        cluster: its id.
        about: a resource, an instance id, or "" for the whole cluster.
        kind: one of `RUNBOOK`.
        severity: one of `SEVERITIES`.
        sentence: the fact that matters. It contains no text but ours, and names.
        why: the reasons, as sentences. What others wrote is quoted.
        request: what helps, as a request to the operate function, without the cluster.
        command: the same for a shell.
        since_ms: when it began, or when it was first seen.
        patience_ms: people are told once it has lasted so long: a reboot takes less.
        cause: the key of the problem that this one follows from. People hear only of that one.
        silenced_until_ms: until then nobody is told; 0 unless it is silenced.
        is_unconfirmed: no node is reporting, so the outage may only be a loss of contact with AWS.
    """

    cluster: str
    subject: str
    kind: str
    severity: str
    message: str
    details: str = ""
    remediation: Mapping[str, Any] = field(default_factory=lambda: {"verb": "doctor"})
    command: str = ""
    since_ms: int = 0
    grace_ms: int = 100_000
    cause: str = ""
    silenced_until_ms: int = 0
    is_unconfirmed: bool = False

    @property
    def key(self) -> str:
        """What stays the same from its beginning to its end, while the reasons change."""
        return "/".join(filter(None, (self.cluster, self.subject, self.kind)))

    @property
    def full_message(self) -> str:
        """The fact and its reasons."""
        return f"{self.message} {self.details}".rstrip()

    def to_json(self) -> dict[str, Any]:
        """As answers and events have it: see `events/problem-began.schema.json`."""
        return {
            "key": self.key,
            "kind": self.kind,
            "about": self.subject,
            "severity": self.severity,
            "sentence": self.message,
            "why": self.details,
            "command": self.command,
            "since_ms": self.since_ms,
            "action": self.remediation["verb"],
            "runbook": RUNBOOK_SECTIONS[self.kind],
            "cause": self.cause or None,
            "silenced_until_ms": self.silenced_until_ms or None,
        }


def build_command(cluster: str, request: Mapping[str, Any], options: str) -> str:
    """A request as a command; `options` name the stack. No word of it needs quotes."""
    words = ["eip-arbiter", request["verb"], cluster, request.get("node", "")]
    for name, option in (("target", "--to"), ("resource", "--resource")):
        words += [option, request[name]] if name in request else []
    return " ".join(filter(None, [*words, "--force" if request.get("force") else "", options]))
