"""The encoding of a history as the rows of numbers that history.pml reads.

Each section has an initial row, followed by one row for each entry. The columns and flags must
match the enums in history.pml.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from tools.spec.history import ADDRESS_ADDED, ALL_RESOURCES, Entry, HistoryFormatError, Report
from tools.spec.sections import MAX_CLOCK_SKEW_MS, Section, group_by_state_item

MAX_NODES = 15
_ANY = -1
_NO_NODE = 0
_UNLISTED_REQUEST = 1_000
"""The number of a request that may have been pending, but that the export never mentions."""

# The flags of a row.
_FOLLOW_GROUP = 1  # The failover request is stored with another IP of the same group.
_END_PAUSE = 2  # A pause may have expired.
_HAVE_BEGUN_BEFORE = 4  # The export omits the beginning of the history.

# The flags of a node. The first four are the possible meanings of its report.
_CLAIM, _RELEASE, _UNKNOWN, _SILENCE = 1, 2, 4, 8
_STOP = 16  # The instance may be stopping.
_PREDATE = 32  # The report was sent before the current grant.
_BE_STALE = 64  # An earlier entry has a newer report.
_BE_ABSENT = 128  # The evidence does not include the node.


@dataclass(frozen=True)
class Row:
    """The verifier's input for one entry. Nodes and requests are numbered from 1.

    Attributes:
        entry: The encoded entry, or None in the initial row of a section.
        term: The entry's term minus `term_offset`.
        node: The number of `Entry.node`. In an initial row, the number of nodes.
        other_node: The number of `Entry.other_node`.
        request: The number of the failover request.
        flags: The flags of the row.
        reports: The flags of each node.
        node_ids: The section's nodes, in the order of their numbers.
        term_offset: The real term that corresponds to term 0 in the model.
    """

    entry: Entry | None
    term: int
    node: int
    other_node: int
    request: int
    flags: int
    reports: tuple[int, ...]
    node_ids: tuple[str, ...]
    term_offset: int


def encode_history(entries: Sequence[Entry], sections: Sequence[Section]) -> Iterator[Row]:
    """Yield the rows of all sections of a history.

    Raises:
        HistoryFormatError: A section names more nodes than the model supports.
    """
    stale_reports = set(_find_stale_reports(entries))
    group_grants = _find_group_grants(entries)
    for section in sections:
        yield from _SectionEncoder(section, stale_reports, group_grants).encode()


class _SectionEncoder:
    """An encoder for one section, which tracks the latest grant and pause as it proceeds."""

    def __init__(
        self, section: Section, stale_reports: set[tuple[int, str]], group_grants: set[int]
    ) -> None:
        self._section = section
        self._stale_reports = stale_reports
        self._group_grants = group_grants
        self._nodes = _NodeIndex(section)
        self._request_entries = [
            entry for entry in section if entry.request_id and entry.number not in group_grants
        ]
        request_ids = dict.fromkeys(entry.request_id for entry in self._request_entries)
        self._request_numbers = {key: number for number, key in enumerate(request_ids, 1)}
        self._granted_at_ms = 0
        self._paused_until_ms = 0

    def encode(self) -> Iterator[Row]:
        initial_row = self._build_initial_row()
        yield initial_row
        for entry in self._section:
            if entry.rule != ADDRESS_ADDED:
                yield self._encode_entry(entry, initial_row.term_offset)
            if entry.kind == "grant":
                self._granted_at_ms = entry.at_ms
            if entry.rule == "pause":
                self._paused_until_ms = entry.paused_until_ms

    def _build_initial_row(self) -> Row:
        first = next(entry for entry in self._section if entry.resource != ALL_RESOURCES)
        initial_term = first.term - 1 if first.kind == "grant" else first.term
        is_complete = initial_term == 0 or first.rule == ADDRESS_ADDED
        # Request 1 was already pending if its first entry is not the one that accepts it.
        requests = self._request_entries
        was_pending = bool(requests) and requests[0].rule not in ("failover", "switchover")
        term_offset = initial_term - 1 if initial_term else 0
        return Row(
            entry=None,
            term=initial_term - term_offset,
            node=len(self._nodes.ids),
            other_node=_ANY,
            request=1 if was_pending else _UNLISTED_REQUEST,
            flags=0 if is_complete else _HAVE_BEGUN_BEFORE,
            reports=(),
            node_ids=self._nodes.ids,
            term_offset=term_offset,
        )

    def _encode_entry(self, entry: Entry, term_offset: int) -> Row:
        follows_group = entry.number in self._group_grants
        flags = _FOLLOW_GROUP if follows_group else 0
        if entry.at_ms + MAX_CLOCK_SKEW_MS >= self._paused_until_ms:
            flags |= _END_PAUSE
        ends_request = entry.rule == "R020" and entry.kind == "update"
        other_node = self._nodes.find_number(entry, entry.other_node)
        return Row(
            entry=entry,
            term=_ANY if entry.resource == ALL_RESOURCES else entry.term - term_offset,
            node=_NO_NODE if ends_request else self._nodes.find_number(entry, entry.node),
            other_node=_NO_NODE if entry.rule == "R050" else other_node,
            request=_ANY if follows_group else self._request_numbers.get(entry.request_id, _ANY),
            flags=flags,
            reports=tuple(self._encode_report(entry, node_id) for node_id in self._nodes.ids),
            node_ids=self._nodes.ids,
            term_offset=term_offset,
        )

    def _encode_report(self, entry: Entry, node_id: str) -> int:
        """Return the flags for everything that a node's report can have meant to the arbiter."""
        if not entry.evidence:
            return _CLAIM | _RELEASE | _UNKNOWN | _SILENCE | _STOP
        report = entry.evidence.get(node_id)
        if report is None:
            return _SILENCE | _BE_ABSENT
        flags = {
            _STOP: report.is_stopping,
            _BE_STALE: (entry.number, node_id) in self._stale_reports,
            _RELEASE: report.is_release,
        }
        if not report.is_release:
            was_holder = self._nodes.find_id(entry, entry.other_node) == node_id
            claim = entry.evidence.get(self._nodes.find_id(entry, entry.node))
            flags |= {
                _CLAIM: report.may_claim,
                _UNKNOWN: not report.is_running,
                # The history does not record missing services, so only health can disprove R061.
                _RELEASE: not (was_holder and entry.rule == "R061" and report.is_healthy),
                _SILENCE: not (was_holder and _has_responded(report, claim)),
                _PREDATE: 0 < report.sent_ms < self._granted_at_ms - MAX_CLOCK_SKEW_MS,
            }
        return sum(flag for flag, is_set in flags.items() if is_set)


def _has_responded(holder: Report, claim: Report | None) -> bool:
    """Return True if the holder's own claim arrived after the competing claim was sent."""
    return claim is not None and holder.is_running and holder.received_ms > claim.sent_ms


class _NodeIndex:
    """A mapping from node names, which need not be unique, to the model's node numbers.

    Attributes:
        ids: Each node's instance ID, or its name if the evidence never includes the node.
    """

    def __init__(self, section: Section) -> None:
        self._instances_by_name: dict[str, set[str]] = {}
        for entry in section:
            for instance, report in (entry.evidence or {}).items():
                self._instances_by_name.setdefault(report.name, set()).add(instance)
        named = [
            node_id
            for entry in section
            for name in (entry.node, entry.other_node)
            if (node_id := self.find_id(entry, name))
        ]
        if len(set(named)) > MAX_NODES:
            raise HistoryFormatError(f"The history names more than {MAX_NODES} nodes")
        reporting = [instance for entry in section for instance in entry.evidence or {}]
        self.ids = tuple(dict.fromkeys([*named, *reporting]))[:MAX_NODES]

    def find_id(self, entry: Entry, name: str) -> str:
        """Return a node's ID, or "" if the name is empty or ambiguous.

        The entry's own evidence takes precedence over the evidence of other entries.
        """
        evidence = entry.evidence or {}
        if not name or name in evidence:
            return name
        matches = {instance for instance, report in evidence.items() if report.name == name}
        matches = matches or self._instances_by_name.get(name, {name})
        return next(iter(matches)) if len(matches) == 1 else ""

    def find_number(self, entry: Entry, name: str) -> int:
        """Return a node's number, or `_ANY` if the name is empty or ambiguous."""
        node_id = self.find_id(entry, name)
        return self.ids.index(node_id) + 1 if node_id in self.ids else _ANY


def _find_stale_reports(entries: Sequence[Entry]) -> Iterator[tuple[int, str]]:
    """Yield (entry number, instance ID) for each report that is older than an earlier entry's."""
    for item_entries in group_by_state_item(entries):
        newest: dict[str, tuple[int, ...]] = {}
        for entry in item_entries:
            if entry.evidence is None:
                continue
            # A node that is missing from the evidence was removed, so its sequence may restart.
            newest = {
                instance: max(report.sequence, newest.get(instance, ()))
                for instance, report in entry.evidence.items()
            }
            for instance, report in entry.evidence.items():
                if report.sequence < newest[instance]:
                    yield entry.number, instance


def _find_group_grants(entries: Sequence[Entry]) -> set[int]:
    """Return the entry numbers of the grants whose failover request belongs to another IP.

    One request moves all IPs of a Pacemaker group, but it is stored with only one of them.
    """
    owners = {
        (entry.cluster, entry.request_id): entry.resource
        for entry in entries
        if entry.request_id and entry.kind == "update"
    }
    return {
        entry.number
        for entry in entries
        if entry.kind == "grant"
        and owners.get((entry.cluster, entry.request_id)) not in (None, entry.resource)
    }
