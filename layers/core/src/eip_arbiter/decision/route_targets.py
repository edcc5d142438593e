"""The location of an overlay IP whose route tables point to different targets.

Such an IP is not on one network interface. Its `interface_id` is then a composite ID that has the
target of each table, such as `rtb-1=eni-1,rtb-2=`. An empty target means that there is no route.
"""

from __future__ import annotations

from collections.abc import Mapping


def build_location_id(targets: Mapping[str, str]) -> str:
    """Return the ID of a location, given the target of each route table."""
    if len(distinct := set(targets.values())) == 1:
        return distinct.pop()
    return ",".join(f"{table}={target}" for table, target in sorted(targets.items()))


def list_targets(location_id: str) -> set[str]:
    """Return the IDs of the interfaces and gateways in a plain or composite ID."""
    return {target for _, target in _split(location_id) if target}


def describe_location(location_id: str) -> str:
    """Return a plain or composite ID as text for a message."""
    return ", ".join(
        f"{target or 'nowhere'} by {table}" if table else target
        for table, target in _split(location_id)
    )


def _split(location_id: str) -> list[tuple[str, str]]:
    """Return (route table, target) pairs; the table is empty for a plain ID."""
    parts = (part.rpartition("=") for part in location_id.split(","))
    return [(table, target) for table, _, target in parts]
