"""The check that the specification allows a history.

This module rejects inconsistent entries and has Spin replay the rest. The rules themselves are
defined only in protocol.pml.
"""

from __future__ import annotations

import atexit
import functools
import itertools
import re
import shutil
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from tools.spec import spin
from tools.spec.encoding import MAX_NODES, Row, encode_history
from tools.spec.history import MANUAL_MOVE, NODE_REMOVED, Entry
from tools.spec.sections import COMMANDS, RULES, Section, split_into_sections

_TYPICAL_MAX_NODES = 5
"""The size of a smaller verifier that is enough for most clusters, and compiles and runs faster."""
_SEARCH_OPTIONS = ("-w16", "-m100000")  # The hash table size (as a power of 2) and maximum depth.
_PROGRESS_LINE = re.compile(r"^(AT|COULD) (\d+)((?: -?\d+){5})$", re.MULTILINE)
_UPDATE_RULES = ("R031", "R072", "R999")

_Violation = tuple[Entry, str]
"""An entry that is not allowed, and the reason."""


@dataclass(frozen=True)
class ValidationResult:
    """Whether the specification allows every entry, with a message for the user."""

    allowed: bool
    message: str


def validate(entries: Sequence[Entry]) -> ValidationResult:
    """Check the result of `parse_history`, and describe the first violation if there is one.

    Raises:
        MissingToolError: Spin or the C compiler is not installed.
        HistoryFormatError: The history names more nodes than the model supports.
        ModelError: Spin produced no result.
    """
    spin.require_tools()
    sections = split_into_sections(entries)
    violation = (
        next(_find_inconsistent_entries(entries), None)
        or next(_find_duplicate_versions(sections), None)
        or _replay(list(encode_history(entries, sections)))
    )
    if violation is None:
        return ValidationResult(allowed=True, message=f"All {len(entries)} entries are allowed.")
    entry, reason = violation
    address = f"{entry.cluster}/{entry.resource}" if entry.cluster else entry.resource
    return ValidationResult(
        allowed=False,
        message=f"Entry {entry.number} of {len(entries)} is not allowed: {entry.kind} {entry.rule} "
        f"for {address} in term {entry.term} ({entry.message!r}). {reason}.",
    )


def _find_inconsistent_entries(entries: Sequence[Entry]) -> Iterator[_Violation]:
    """Yield entries that have the wrong kind, or that have no version and are out of order."""
    previous_ms = 0
    for entry in entries:
        if not entry.version and entry.at_ms < previous_ms:
            yield entry, "It is older than the previous entry"
        previous_ms = entry.at_ms
        if re.fullmatch(r"R\d+", entry.rule) and entry.rule not in RULES:
            yield entry, "No rule with this ID writes history entries"
        is_grant = entry.rule in (*RULES, MANUAL_MOVE) and entry.rule not in _UPDATE_RULES
        expected_kind = "grant" if is_grant else "update"
        if entry.kind != expected_kind and (entry.rule, entry.kind) != ("R020", "update"):
            yield entry, f"Its kind must be {expected_kind}"


def _find_duplicate_versions(sections: Sequence[Section]) -> Iterator[_Violation]:
    """Yield steps that share a version. Tag changes are exempt, as one write can apply several."""
    for section in sections:
        steps = [entry for entry in section if entry.version and entry.rule in (*RULES, *COMMANDS)]
        for previous, entry in itertools.pairwise(steps):
            if previous.version == entry.version:
                yield entry, f"Entry {previous.number} has the same version"


@functools.cache
def _build_history_verifier(node_count: int) -> tuple[Path, dict[int, str]]:
    """Return a verifier, which is deleted when this process exits, and its symbol names."""
    folder = Path(tempfile.mkdtemp(prefix="eip-history-"))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    verifier = spin.build_verifier(
        spin.MODEL.with_name("history.pml"),
        folder,
        defines=(f"NODES={node_count}",),
        optimize=False,
        memory_limit_mb=1024,
    )
    return verifier, spin.read_symbol_names(verifier)


def _replay(rows: Sequence[Row]) -> _Violation | None:
    """Return the first entry that the model cannot reproduce, if any."""
    if not rows:
        return None
    is_typical = all(len(row.node_ids) <= _TYPICAL_MAX_NODES for row in rows)
    node_count = _TYPICAL_MAX_NODES if is_typical else MAX_NODES
    verifier, symbols = _build_history_verifier(node_count)
    with tempfile.TemporaryDirectory(prefix="eip-rows-") as folder:
        (Path(folder) / "rows").write_text(_format_rows(rows, node_count, symbols))
        output = spin.search(verifier, *_SEARCH_OPTIONS, cwd=Path(folder)).output
    return None if "ACCEPTED" in output else _explain_rejection(rows, output, symbols)


def _format_rows(rows: Sequence[Row], node_count: int, symbols: Mapping[int, str]) -> str:
    """Return the verifier's input file: the row count, the rows and a final row of zeros."""
    numbers = {name: number for number, name in symbols.items()}
    numbers[MANUAL_MOVE] = numbers["move"]  # A name in Promela cannot contain a hyphen.
    table = []
    for row in rows:
        rule = numbers[row.entry.rule if row.entry else "begins"]
        reports = [0, *row.reports] + [0] * (node_count - len(row.reports))
        table.append([rule, row.term, row.node, row.other_node, row.request, row.flags, *reports])
    table.append([0] * len(table[0]))
    return f"{len(table)}\n" + "".join(" ".join(map(str, values)) + "\n" for values in table)


def _explain_rejection(rows: Sequence[Row], output: str, symbols: Mapping[int, str]) -> _Violation:
    """Describe the states and the possible steps at the furthest row that the verifier reached."""
    progress = _PROGRESS_LINE.findall(output)
    furthest = max((int(index) for _, index, _ in progress), default=0)
    row, previous = rows[furthest], rows[furthest - 1].entry
    if row.entry is None:
        raise spin.ModelError(f"The verifier did not reach any entry:\n{output}")
    states, steps = set(), set()
    for kind, index, text in progress:
        if int(index) != furthest:
            continue
        values = [int(value) for value in text.split()]
        if kind == "AT":
            states.add(_describe_state(row, values))
        else:
            steps.add(_describe_step(row, values, symbols))
    when = f"After entry {previous.number}" if previous else "Initially"
    possible_steps = "; ".join(sorted(steps)) or "none"
    return row.entry, f"{when}, {' or '.join(sorted(states))}. Possible steps: {possible_steps}"


def _describe_state(row: Row, values: Sequence[int]) -> str:
    holder, term, _, target, is_paused = values
    text = f"{_describe_node(row, holder)} has the IP in term {term + row.term_offset}"
    if target:
        text += f" with a pending failover to {_describe_node(row, target)}"
    return f"{text} (paused)" if is_paused else text


def _describe_step(row: Row, values: Sequence[int], symbols: Mapping[int, str]) -> str:
    symbol, term, node, *_ = values
    rule = symbols[symbol]
    if rule in (*COMMANDS, NODE_REMOVED):
        return f"{rule} with a different node, request or term"
    if rule == "R020" and not node:
        return "R020 to end the pending request"
    if rule in _UPDATE_RULES:
        return f"{rule} for {_describe_node(row, node)}"
    return f"{rule} to {_describe_node(row, node)} in term {term + row.term_offset}"


def _describe_node(row: Row, number: int) -> str:
    if not number:
        return "no node"
    node_id = row.node_ids[number - 1]
    evidence = row.entry.evidence if row.entry else None
    return f"{evidence[node_id].name} ({node_id})" if evidence and node_id in evidence else node_id
