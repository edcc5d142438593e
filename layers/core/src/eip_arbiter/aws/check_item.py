"""The stored format of the per-minute check's findings: one JSON document for each cluster.

The keys are listed here so that renaming a Python field does not change what is stored. Keys
marked `always` are also read by `eip-agent doctor`.

After a rollback, the document may have been written by a newer version. The reader therefore
ignores unknown keys and skips entries that it cannot interpret. Skipping is safe because the next
check finds every current problem again; at worst, an alert is sent a second time.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import Any, TypeVar

from eip_contract.document import PARSE_ERRORS

from eip_arbiter.aws.codec import Codec, Key
from eip_arbiter.looks import AlertState, CheckResult, Ec2Findings
from eip_arbiter.problem import RUNBOOK_SECTIONS, SEVERITIES, Problem

T = TypeVar("T")


def _one_of(known: Collection[str]) -> Callable[[Any], str]:
    """Return a reader that raises `ValueError` for a value that this version does not know."""

    def read(raw: Any) -> str:
        if raw not in known:
            raise ValueError(f"unknown value: {raw!r}")
        return str(raw)

    return read


def _entries(name: str, codec: Codec[T]) -> Key:
    """Return the key of a map of records; reading it skips the records that are unreadable."""

    def read(raw: Mapping[str, Any]) -> dict[str, T]:
        entries = {}
        for entry_name, entry in raw.items():
            with suppress(*PARSE_ERRORS):
                entries[entry_name] = codec.read(entry)
        return entries

    return Key(name, read, lambda values: {k: codec.write(v) for k, v in values.items()})


_PROBLEM = Codec(
    Problem,
    cluster="cluster",
    subject="about",
    kind=Key("kind", _one_of(RUNBOOK_SECTIONS)),
    severity=Key("severity", _one_of(SEVERITIES), always=True),
    message=Key("sentence", always=True),
    details=Key("why", always=True),
    remediation="request",
    command=Key("command", always=True),
    since_ms="since_ms",
    grace_ms="patience_ms",
    cause=Key("cause", always=True),
    silenced_until_ms="silenced_until_ms",
    is_unconfirmed="unconfirmed",
)
_ALERT_STATE = Codec(
    AlertState,
    problem=Key("problem", _PROBLEM.read, _PROBLEM.write, always=True),
    count="times",
    notified_severity=Key("told", _one_of(("", *SEVERITIES))),
    notified_at_ms="told_ms",
    cleared_at_ms=Key("gone_ms", always=True),
)
_EC2_FINDINGS = Codec(
    Ec2Findings,
    at_ms="at_ms",
    wrong_location="elsewhere",
    is_untagged="untagged",
    describe_error="untold",
    dry_run_errors="refusals",
)
_CHECK_RESULT = Codec(
    CheckResult,
    ec2=_entries("ec2", _EC2_FINDINGS),
    tag_errors="tags",
    alerts=_entries("episodes", _ALERT_STATE),
)


def write_findings(result: CheckResult) -> str:
    """Return the JSON document for a check's result, without the silences that operators set."""
    return json.dumps(_CHECK_RESULT.write(result), separators=(",", ":"))


def read_findings(document: str, silences: Mapping[str, int]) -> CheckResult:
    """Return the result of the last check; an unreadable document counts as no findings."""
    try:
        return _CHECK_RESULT.read(json.loads(document), silences=silences)
    except PARSE_ERRORS:
        return CheckResult(silences=silences)
