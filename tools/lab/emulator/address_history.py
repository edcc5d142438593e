"""Past Elastic IP associations, used to emulate EC2's eventual consistency.

An association takes effect immediately, but DescribeAddresses and DescribeInstances can keep
returning the previous state. Moto's types are internal, so its objects are typed as `Any`.
"""

from __future__ import annotations

import copy
import time
from typing import Any

_ASSOCIATION_FIELDS = ("eni", "instance", "association_id", "associated_private_ip")
"""The attributes of moto's `ElasticAddress` that describe its association."""


class AddressHistory:
    """The previous associations of each Elastic IP."""

    def __init__(self) -> None:
        self._snapshots: dict[str, list[tuple[float, dict[str, Any]]]] = {}

    def record_before_change(self, eip: Any) -> None:
        """Save the current association of an address that is about to change."""
        snapshot = {name: getattr(eip, name, None) for name in _ASSOCIATION_FIELDS}
        self._snapshots.setdefault(eip.allocation_id, []).append((time.monotonic(), snapshot))

    def get_lagged_view(self, eip: Any, lag_seconds: float) -> Any:
        """Return the address as it was `lag_seconds` ago."""
        since = time.monotonic() - lag_seconds
        snapshots = [
            snapshot for at, snapshot in self._snapshots.get(eip.allocation_id, ()) if at > since
        ]
        if not snapshots:
            return eip
        view = copy.copy(eip)
        for name, value in snapshots[0].items():
            setattr(view, name, value)
        return view
