"""The scheduler of the fake Pacemaker: pure functions that place one resource in one partition.

A group counts as one resource. The scheduler assumes `resource-stickiness=INFINITY`,
`migration-threshold=1`, `no-quorum-policy=ignore`, and no fencing. If the resource is active on
multiple nodes, it keeps one instance, as with `multiple-active=stop_unexpected`. A caller that
models `multiple-active=block` does not run the scheduler in that case.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import Literal

Role = Literal["Stopped", "Starting", "Started", "Stopping"]


@dataclass(frozen=True)
class Member:
    """An online node in a partition.

    Attributes:
        name: The node's name.
        role: The role of the resource on the node.
        since: When the resource entered that role, in seconds.
        banned: The node may not run the resource.
        leaving: The node is shutting down.
    """

    name: str
    role: Role
    since: float
    banned: bool
    leaving: bool


@dataclass(frozen=True)
class Step:
    """A resource operation that should begin now."""

    operation: Literal["start", "stop"]
    node: str


def next_step(
    members: Sequence[Member], last_active_node: str | None, move_target: str | None
) -> Step | None:
    """Return the next operation for a partition, or None if there is nothing to do now.

    Args:
        members: The nodes of the partition.
        last_active_node: The node on which the resource last ran, which the scheduler prefers.
        move_target: The node to which an operator is moving the resource, if any.
    """
    active = [member for member in members if member.role != "Stopped"]
    if len(active) > 1:
        kept = min(active, key=lambda member: (member.role != "Started", member.since))
        extra = [member for member in active if member is not kept and member.role == "Started"]
        return Step("stop", extra[0].name) if extra else None
    eligible = sorted(member.name for member in members if not (member.banned or member.leaving))
    if active:
        (current,) = active
        is_moving = move_target != current.name and move_target in eligible
        must_stop = current.banned or current.leaving or is_moving
        return Step("stop", current.name) if current.role == "Started" and must_stop else None
    for name in (move_target, last_active_node, *eligible):
        if name in eligible:
            return Step("start", name)
    return None


def predict_roles(
    members: Sequence[Member],
    last_active_node: str | None,
    move_target: str | None,
    failed_nodes: Collection[str],
) -> dict[str, Role]:
    """Return the final role of the resource on each surviving node if some nodes fail."""
    completed: dict[Role, Role] = {"Starting": "Started", "Stopping": "Stopped"}
    survivors = {
        member.name: replace(member, role=completed.get(member.role, member.role))
        for member in members
        if member.name not in failed_nodes
    }
    for _ in range(2 * len(members)):
        step = next_step(list(survivors.values()), last_active_node, move_target)
        if step is None:
            break
        role: Role = "Started" if step.operation == "start" else "Stopped"
        survivors[step.node] = replace(survivors[step.node], role=role)
    return {name: member.role for name, member in survivors.items()}
