"""Who belongs to a cluster, as a value; `members` says how it changes."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Membership:
    """Instance ids. Without `members` nobody is a stranger: no two nodes have met, or none is left.

    `joining` say that they have met a member, which no member has confirmed. Anybody could say so,
    so they may get an address, but not from a holder that reports as it promised. `strangers`:
    those that people were told about, with the name of their Corosync cluster.
    """

    members: tuple[str, ...] = ()
    joining: tuple[str, ...] = ()
    strangers: Mapping[str, str] = field(default_factory=dict)
