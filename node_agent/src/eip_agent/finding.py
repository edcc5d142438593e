"""The result of a check of `eip-agent doctor` or `eip-agent setup`."""

from __future__ import annotations

import enum
from typing import NamedTuple


class Level(enum.Enum):
    """The severity of a finding, most severe first.

    Attributes:
        FAILURE: Something that a failover relies on does not work, or setup cannot continue.
        PENDING: Setup waits, because the obstacle may clear without the operator's help.
        WARNING: A failover could be slow or disruptive, or a check could not finish.
        NOTE: A fact that the operator should know. It does not affect the exit status.
        OK: The check has passed.
    """

    FAILURE = "failure"
    PENDING = "pending"
    WARNING = "warning"
    NOTE = "note"
    OK = "ok"


class Finding(NamedTuple):
    """One result of a check. The field names are also the keys in the JSON output.

    Attributes:
        level: The severity.
        check: The name of the check, which can have several findings.
        message: The fact that the check has found.
        remediation: The operator's next step, which ends with `Run: <command>`. It is empty if no
            action is needed.
    """

    level: Level
    check: str
    message: str
    remediation: str = ""
