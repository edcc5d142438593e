"""Who belongs to a cluster, as a value; `members` says how it changes."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Membership:
    """Instance ids. Without `members` nobody is a stranger: no two nodes have met, or none is left.

    `joining` say that they have met a member, which no member has confirmed. Anybody could say so,
    so they get an address only if no standby is left, and not from a holder that reports as it
    promised. `strangers`: those that people were told about, with their Corosync cluster's name.
    """

    members: tuple[str, ...] = ()
    joining: tuple[str, ...] = ()
    unverified: Mapping[str, str] = field(default_factory=dict)
