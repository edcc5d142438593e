"""The part of a node report that shows which nodes Pacemaker is fencing.

The parser drops unknown values instead of rejecting the report, which would make a healthy node
appear to be dead.
"""

from __future__ import annotations

from eip_contract.validation import NAME_PATTERN, FieldReader

FAILED = "failed"
"""The node is unclean, and an attempt to fence it has failed. Pacemaker might be trying again."""
PENDING = "pending"
"""The node is unclean, and the first attempt to fence it is in progress."""
REQUIRED = "required"
"""The node is unclean, but fencing has not begun, for example because there is no quorum."""
DOWN = "down"
"""The node is offline and clean: Pacemaker has fenced it, or it has shut down."""
UNCLEAN_STATES = (FAILED, PENDING, REQUIRED)
FENCING_STATES = (*UNCLEAN_STATES, DOWN)


def read_fencing(entries: FieldReader) -> dict[str, str]:
    """Read a report's `fencing` object, which maps node names to `FENCING_STATES`."""
    return {
        name: state
        for name, state in entries.values.items()
        if NAME_PATTERN.match(name) and state in FENCING_STATES
    }
