"""Which resources the agent follows after `eip-arbiter remove-ip` or `join --resource`.

The arbiter's state lists those edits, so they need no change of the settings.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from eip_contract.state import ClusterState

from eip_agent.config import Settings


@dataclass(frozen=True)
class Edits:
    """How the followed resources differ from the settings.

    Attributes:
        removed: The resources whose IPs an operator has removed.
        renamed: The resource that an IP follows now, by each resource that it has followed before.
    """

    removed: tuple[str, ...] = ()
    renamed: Mapping[str, str] = field(default_factory=dict)

    def update(self, state: ClusterState) -> Edits:
        """Return the edits after a read of the arbiter's state.

        A table that was emptied has forgotten the old names, so those stay until they are reused.
        """
        newer = state.renamed_resources
        kept = {
            old: newer.get(x, x) for old, x in self.renamed.items() if old not in state.addresses
        }
        return Edits(tuple(sorted(state.removed_resources)), {**kept, **newer})

    def apply(self, settings: Settings) -> Settings:
        """Return the settings with the new names, and without the removed ones if any remain."""
        current = tuple(dict.fromkeys(self.renamed.get(name, name) for name in settings.resources))
        remaining = tuple(name for name in current if name not in self.removed)
        return replace(settings, resources=remaining or current)
