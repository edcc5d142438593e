"""An exported history as values: what each line says of rule, term, nodes, order and evidence.

This module only checks the form. It reads an entry's `facts`, and the specification may choose any
value that an entry leaves open. Older releases wrote no `facts`, so for their entries alone, the
values are extracted from the message, whose wording in those releases can no longer change.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

NOBODY = "nobody"
EVERY_RESOURCE = "*"
TAKEN_OUT, ADDED = "taken_out", "added"
"""What EC2's tags changed, in place of a rule."""
BY_HAND = "move-ip"

_GOING = ("shutting-down", "stopping", "stopped", "terminated")
_RUNS = ("started", "starting")
_PACEMAKER_RUNS = ("online", "standby", "maintenance", "pending")

_TAG_CHANGES = {"node_removed": TAKEN_OUT, "added": ADDED}

# The wording of releases that wrote no `facts`. Do not update it when a message changes.
_SAYS = {
    "grant": re.compile(r"(?P<who>\S+) gets \S+ \(.*?\) under term (?P<term>\d+): (?P<why>.*)"),
    "R072": re.compile(r"(?P<who>\S+) keeps .*?, so (?P<whom>\S+)'s claim"),
    "R999": re.compile(r"the split-brain is over; (?P<who>\S+) keeps"),
    "R020": re.compile(r"order (?P<order>\S+) ends: (?:served by (?P<whom>\S+) )?"),
    "R031": re.compile(
        r"\S+ \(.*?\) is (?:being moved to|on) (?P<who>\S+) under term (?P<term>\d+)"
    ),
    "order": re.compile(
        r"order (?P<order>\S+) is accepted: \S+ \(.*?\) "
        r"from (?P<whom>[^\s,;]+) to (?P<who>[^\s,;]+)"
    ),
    "cancel": re.compile(r"order (?P<order>\S+) ends: "),
    "pause": re.compile(r".* is paused for (?P<minutes>\d+) min"),
}
_WHY = {
    "R020": re.compile(r"an operator ordered it \(order (?P<order>[^\s)]+)\)"),
    "R050": re.compile(r"nobody held it"),
    "R060": re.compile(r"EC2 says that (?P<whom>\S+) is"),
    "R061": re.compile(
        r"(?P<whom>\S+) (?P<gave_up>does not run it|failed it|is unhealthy|does not run Pacemaker)"
    ),
    "R070": re.compile(r"(?P<whom>\S+) stopped reporting"),
    "R071": re.compile(r".*, (?P<whom>\S+) is cut off"),
    "R073": re.compile(r"the rest of its group has left (?P<whom>[^\s;]+)"),
    "R080": re.compile(r"somebody had moved it away from (?P<whom>[^\s;]+)"),
    BY_HAND: re.compile(r"by hand"),
}
_TAGS = {
    TAKEN_OUT: re.compile(r"(?P<who>\S+) \(i-\w+\) (?:lost its tag|is tagged \S+): it has no say "),
    ADDED: re.compile(r"\S+ \(.*\) is tagged for this cluster"),
}


class NoHistoryError(ValueError):
    """The text is no history; the message says what is missing."""


@dataclass(frozen=True)
class Report:
    """What a line's evidence says of one node; of its health it says nothing.

    `number` is (incarnation, seq), empty where it is not known; `said_ms` is 0 then. Times are
    milliseconds since the epoch, by the arbiter's clock.
    """

    name: str
    state: str
    pacemaker: str
    number: tuple[int, ...] = ()
    received_ms: int = 0
    said_ms: int = 0
    going: bool = False

    @property
    def may_claim(self) -> bool:
        """Whether it can have been a claim."""
        reads = self.pacemaker in _PACEMAKER_RUNS
        return self.state in _RUNS if reads else self._starts_unread

    @property
    def _starts_unread(self) -> bool:
        return self.state == "starting" and self.pacemaker == "unknown"

    @property
    def gave_up(self) -> str:
        """How it lets the address go, if it does whatever the node's health is; else empty."""
        if self.pacemaker == "offline":
            return "does not run Pacemaker"
        return {"stopped": "does not run it", "failed": "failed it"}.get(self.state, "")

    @property
    def may_be_unknown(self) -> bool:
        """Whether it can have been no reading."""
        return not self.gave_up and (not self.may_claim or self._starts_unread)


@dataclass(frozen=True)
class Line:
    """One line.

    `version` is the state's after the step, 0 where the export does not say it. `says` has the
    parts of the sentence; `evidence` the reports by instance id, None where none were exported.
    """

    number: int
    at_ms: int
    version: int
    cluster: str
    resource: str
    term: int
    kind: str
    rule: str
    sentence: str
    says: Mapping[str, str] = field(default_factory=dict)
    evidence: Mapping[str, Report] | None = None


def read(text: str) -> tuple[Line, ...]:
    """The lines of an export, oldest first.

    Args:
        text: what the verb `history` answered, what a query of the table answered, a list of
            lines, or one JSON line each.

    Raises:
        NoHistoryError: it is none of these.
    """
    found = _parsed(text)
    lines = [_line(number, raw) for number, raw in enumerate(found, 1)]
    if lines and lines[0].at_ms > lines[-1].at_ms:
        lines.reverse()
    return tuple(lines)


def _parsed(text: str) -> list[Mapping[str, Any]]:
    if not text.strip():
        raise NoHistoryError("there is nothing in it")
    try:
        whole = json.loads(text)
    except ValueError:
        try:
            whole = [json.loads(line) for line in text.splitlines() if line.strip()]
        except ValueError as error:
            raise NoHistoryError(f"neither JSON nor one JSON value a line: {error}") from None
    if isinstance(whole, dict) and "Items" in whole:
        return [_of_item(item) for item in _all_objects(whole["Items"])]
    if isinstance(whole, dict):
        whole = [
            {"cluster": whole.get("cluster", ""), **line}
            for line in _all_objects(whole.get("entries", [whole]))
        ]
    return _all_objects(whole)


def _all_objects(lines: Any) -> list[Mapping[str, Any]]:
    if not isinstance(lines, list) or not all(isinstance(line, dict) for line in lines):
        raise NoHistoryError("the lines are no list of objects")
    return lines


def _of_item(item: Mapping[str, Any]) -> Mapping[str, Any]:
    """A line as it lies in the table; its key has time, version, resource, term and kind."""
    plain = {name: next(iter(value.values())) for name, value in item.items()}
    if "facts" in plain:
        plain["facts"] = {name: next(iter(v.values())) for name, v in plain["facts"].items()}
    try:
        _, at_ms, version, resource, term, kind = plain["sk"].split("#")
        cluster = plain["pk"].partition("#")[2]
        keys = {"at_ms": int(at_ms), "version": int(version), "term": int(term)}
    except (KeyError, ValueError):
        raise NoHistoryError(f"{plain.get('sk')!r} is no key of a line of history") from None
    return {**plain, **keys, "cluster": cluster, "resource": resource, "kind": kind}


def _line(number: int, raw: Mapping[str, Any]) -> Line:
    try:
        at = raw["at"] if "at" in raw else raw["at_ms"]
        at_ms = at if isinstance(at, int) else int(1000 * datetime.fromisoformat(at).timestamp())
        sentence, rule = str(raw["message"]), str(raw.get("rule", ""))
        resource, term, kind = str(raw["resource"]), int(raw["term"]), str(raw["kind"])
        version = int(raw.get("version", 0))
        facts = dict(raw["facts"]) if rule and "facts" in raw else None
        evidence = raw.get("evidence")
        evidence = json.loads(evidence) if isinstance(evidence, str) else evidence
        reports = None if evidence is None else _reports(evidence, resource)
        if facts is None:
            rule, sentence, says = _read_old_message(kind, rule, sentence)
        else:
            sentence = sentence.removeprefix(f"{rule}: ")  # The table has the rule in front.
            rule = _TAG_CHANGES.get(facts.get("tag_change", ""), rule)
            says = _read_facts(rule, facts, at_ms) | _read_release(rule, facts, evidence, resource)
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise NoHistoryError(f"line {number} is no line of a history: {error!r}") from None
    return Line(
        number=number,
        at_ms=at_ms,
        version=version,
        cluster=str(raw.get("cluster", raw.get("cluster_id", ""))),
        resource=resource,
        term=term,
        kind=kind,
        rule=rule,
        sentence=sentence,
        says=says,
        evidence=reports,
    )


def _read_facts(rule: str, facts: Mapping[str, Any], at_ms: int) -> dict[str, str]:
    """Return the parameters of a step, under the names that the specification uses."""
    says = {
        "who": facts.get("node"),
        "whom": facts.get("previous_node") or facts.get("claimant"),
        "order": facts.get("request_id"),
    }
    if rule in ("R020", "cancel") and "ended_request_id" in facts:
        is_completed = facts.get("request_outcome") == "completed"
        says = {"order": facts["ended_request_id"], "whom": is_completed and facts["node"]}
    if rule == "pause":
        says["minutes"] = str(math.ceil((int(facts["until_ms"]) - at_ms) / 60_000))
    if rule == "remove-node":
        return {}  # The specification does not have this step, or the node that it names.
    return {name: value for name, value in says.items() if value}


def _read_release(
    rule: str, facts: Mapping[str, Any], evidence: Mapping[str, Any] | None, resource: str
) -> dict[str, str]:
    """Return how the previous holder must have released the address, if it was healthy.

    Without this value, the specification accepts R061 against any report, since the holder may
    have been unhealthy.
    """
    for node in (evidence or {}).values() if rule == "R061" else ():
        if node["node"] == facts.get("previous_node") and node.get("healthy"):
            return {"gave_up": _report(node, resource).gave_up or "does not run it"}
    return {}


def _read_old_message(kind: str, rule: str, sentence: str) -> tuple[str, str, dict[str, str]]:
    """Return the rule, the message and the parameters of an entry that has no `facts`."""
    text = f"{rule}: {sentence}" if rule and sentence else rule or sentence
    for tag, pattern in _TAGS.items():
        if match := pattern.match(text.removeprefix("tags: ")):
            return tag, text, _said(match)
    rule, _, sentence = text.partition(": ")
    return rule, sentence, _says(kind, rule, sentence)


def _says(kind: str, rule: str, sentence: str) -> dict[str, str]:
    how = kind if kind in _SAYS else "order" if rule in ("failover", "switchover") else rule
    said = _said(_SAYS[how].match(sentence)) if how in _SAYS else {}
    for other, pattern in _WHY.items():
        if "why" in said and (match := pattern.match(said["why"])):
            said |= _said(match) | {"reason_of": other}
    return said


def _said(match: re.Match[str] | None) -> dict[str, str]:
    return {name: value for name, value in match.groupdict().items() if value} if match else {}


def _reports(evidence: Mapping[str, Any], resource: str) -> dict[str, Report]:
    return {instance: _report(node, resource) for instance, node in evidence.items()}


def _report(node: Mapping[str, Any], resource: str) -> Report:
    received_ms = int(node.get("received_at_ms", 0))
    number = tuple(int(part) for part in str(node.get("report", "")).split(".") if part)
    return Report(
        name=str(node["node"]),
        state=str(node.get("resources", {}).get(resource, "unknown")),
        pacemaker=str(node.get("pacemaker", "unknown")),
        number=number,
        received_ms=received_ms,
        said_ms=received_ms - int(node.get("late_ms", 0)),
        going=node.get("ec2") in _GOING,
    )
