"""The part of a node report that shows which nodes Pacemaker is fencing.

These observations only inform operators. No failover rule uses them, so the parser drops unknown
values instead of rejecting the report.
"""

from __future__ import annotations

from eip_contract.validation import NAME_PATTERN, FieldReader

FAILED = "failed"
"""The node is unclean, and an attempt to fence it has failed. Pacemaker might be trying again."""
OVERDUE = "overdue"
"""The node is unclean, and fencing has neither succeeded nor failed after several minutes."""
PENDING = "pending"
"""The node is unclean, and the first attempt to fence it is in progress."""
REQUIRED = "required"
"""The node is unclean, but fencing has not begun, for example because there is no quorum."""
FENCED = "fenced"
"""The node was fenced a few seconds ago, so Pacemaker is about to recover its resources."""
FENCING_STATES = (FAILED, OVERDUE, PENDING, REQUIRED, FENCED)


def read_fencing(entries: FieldReader) -> dict[str, str]:
    """Read a report's `fencing` object, which maps node names to `FENCING_STATES`."""
    return {
        name: state
        for name, state in entries.values.items()
        if NAME_PATTERN.match(name) and state in FENCING_STATES
    }
