"""Functions that split a history into sections, each with the entries of one IP in commit order.

The state item's version gives the commit order. If an export has no versions, the order is inferred
from terms and from timestamps, which come from different clocks.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator, Sequence

from tools.spec.history import ADDRESS_ADDED, ALL_RESOURCES, MANUAL_MOVE, NODE_REMOVED, Entry

MAX_CLOCK_SKEW_MS = 2_000
"""The largest expected difference between the clocks of two Lambda environments."""
_MAX_PAUSE_DELAY_MS = 10_000
"""The longest time from a pause request, which sets the entry's timestamp, to its commit."""
RULES = ("R020", "R031", "R050", "R060", "R061", "R070", "R071", "R072", "R073", "R080", "R999")
COMMANDS = ("failover", "switchover", "cancel", "pause", "resume", MANUAL_MOVE)
_MODELED_STEPS = (*RULES, *COMMANDS, NODE_REMOVED, ADDRESS_ADDED)

Section = tuple[Entry, ...]


def split_into_sections(entries: Sequence[Entry]) -> list[Section]:
    """Return the entries of each IP, merged with the entries that apply to its whole cluster.

    A new section begins when the table is replaced, and when an IP is added to a cluster.
    """
    sections = []
    for item_entries in group_by_state_item(entries):
        sections += _split_by_address(item_entries)
    for cluster_entries in _group_by_cluster(entries):
        if not _has_versions(cluster_entries):
            sections += _split_without_versions(cluster_entries)
    return [
        section for section in sections if any(entry.resource != ALL_RESOURCES for entry in section)
    ]


def group_by_state_item(entries: Sequence[Entry]) -> Iterator[list[Entry]]:
    """Yield the entries of each cluster and table by version. Skip clusters without versions."""
    for cluster_entries in filter(_has_versions, _group_by_cluster(entries)):
        group: list[Entry] = []
        for entry in sorted(cluster_entries, key=lambda entry: entry.at_ms):
            if _is_from_new_table(entry, group):
                yield sorted(group, key=lambda entry: entry.version)
                group = []
            group.append(entry)
        yield sorted(group, key=lambda entry: entry.version)


def _is_from_new_table(entry: Entry, earlier: Sequence[Entry]) -> bool:
    """Return True if both the term and the version have restarted."""
    return (
        _is_first_grant(entry)
        and any(other.resource == entry.resource and _is_first_grant(other) for other in earlier)
        and entry.version <= max(other.version for other in earlier)
    )


def _is_first_grant(entry: Entry) -> bool:
    return entry.kind == "grant" and entry.term == 1


def _group_by_cluster(entries: Sequence[Entry]) -> list[list[Entry]]:
    clusters = sorted({entry.cluster for entry in entries})
    return [[entry for entry in entries if entry.cluster == cluster] for cluster in clusters]


def _has_versions(entries: Iterable[Entry]) -> bool:
    return all(entry.version for entry in entries)


def _split_by_address(entries: Sequence[Entry]) -> list[Section]:
    open_sections: dict[str, list[Entry]] = {}
    closed_sections: list[list[Entry]] = []
    cluster_wide: list[Entry] = []
    for entry in entries:
        if entry.resource == ALL_RESOURCES:
            cluster_wide.append(entry)
            for section in open_sections.values():
                section.append(entry)
            continue
        if entry.rule == ADDRESS_ADDED:
            closed_sections.append(open_sections.pop(entry.resource, []))
        open_sections.setdefault(entry.resource, list(cluster_wide)).append(entry)
    return [_keep_modeled_steps(section) for section in (*closed_sections, *open_sections.values())]


def _keep_modeled_steps(entries: Iterable[Entry]) -> Section:
    return tuple(entry for entry in entries if entry.rule in _MODELED_STEPS)


def _split_without_versions(entries: Sequence[Entry]) -> Iterator[Section]:
    commands = [
        entry for entry in entries if entry.resource == ALL_RESOURCES and entry.rule in COMMANDS
    ]
    for resource in sorted({entry.resource for entry in entries} - {ALL_RESOURCES}):
        section = _sort_by_time_and_term(entry for entry in entries if entry.resource == resource)
        _insert_commands(section, commands)
        yield _keep_modeled_steps(section)


def _sort_by_time_and_term(entries: Iterable[Entry]) -> list[Entry]:
    """Sort by time, but let the term decide between entries that are within the clock skew."""
    result: list[Entry] = []
    for entry in sorted(entries, key=lambda entry: entry.at_ms):
        index = len(result)
        while index and _is_committed_before(entry, result[index - 1]):
            index -= 1
        result.insert(index, entry)
    return result


def _is_committed_before(entry: Entry, other: Entry) -> bool:
    is_earlier = (entry.term, entry.kind != "grant") < (other.term, other.kind != "grant")
    return is_earlier and entry.at_ms - other.at_ms <= MAX_CLOCK_SKEW_MS


def _insert_commands(section: list[Entry], commands: Sequence[Entry]) -> None:
    """Insert cluster-wide commands at the times when they took effect.

    A pause counts from the latest time at which it can have been committed, or from the next
    command if that is earlier.
    """
    for command, following in itertools.zip_longest(commands, commands[1:]):
        effective_ms = command.at_ms
        if command.rule == "pause":
            effective_ms += _MAX_PAUSE_DELAY_MS
            if following:
                effective_ms = min(effective_ms, following.at_ms)
        index = len(section)
        while index and _is_address_entry_since(section[index - 1], effective_ms):
            index -= 1
        section.insert(index, command)


def _is_address_entry_since(entry: Entry, since_ms: int) -> bool:
    return entry.resource != ALL_RESOURCES and entry.at_ms >= since_ms
