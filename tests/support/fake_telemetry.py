"""A fake of the telemetry port that keeps log lines and metrics in memory."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

NO_CHANGE_MESSAGES = frozenset({"No action taken", "Result of an EC2 call discarded"})
"""The INFO messages of steps that neither moved an address nor wrote a history entry."""


def format_log_line(message: str, fields: Mapping[str, Any]) -> str:
    """Return a log line as text: the message, then `key=value` for each field that is set."""
    pairs = (f"{key}={value}" for key, value in fields.items() if value is not None)
    return " ".join([message, *pairs])


@dataclass
class FakeTelemetry:
    """A fake that records every call to the telemetry port.

    Attributes:
        records: One `(kind, label, text)` for each call. The label is the rule, metric or rejection
            reason. An INFO line has the kind `kept` if it is in `NO_CHANGE_MESSAGES`, and `decided`
            otherwise. The other kinds are `refused`, `failed`, `rejected` and `count`.
    """

    records: list[tuple[str, str, str]] = field(default_factory=list)

    def info(self, message: str, **fields: Any) -> None:
        kind = "kept" if message in NO_CHANGE_MESSAGES else "decided"
        self.records.append((kind, fields.get("rule") or "", format_log_line(message, fields)))

    def warning(self, message: str, **fields: Any) -> None:
        self.records.append(("refused", "", format_log_line(message, fields)))

    def error(self, message: str, **fields: Any) -> None:
        self.records.append(("failed", "", format_log_line(message, fields)))

    def rejected(self, reason: str, details: str, **_fields: Any) -> None:
        self.records.append(("rejected", reason, details))

    def count(self, metric: str, cluster_id: str, value: float = 1) -> None:  # noqa: ARG002
        self.records.append(("count", metric, cluster_id))

    def get_labels(self, kind: str) -> list[str]:
        """Return the labels of the calls of one kind, in order."""
        return [label for call_kind, label, _ in self.records if call_kind == kind]

    def __str__(self) -> str:
        return "\n".join(" ".join(entry) for entry in self.records)
