"""Instances that have a cluster's tag and settings, and never were in its Corosync membership."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.simulation import standing_by, truth
from tests.simulation.product import Address

if TYPE_CHECKING:
    from tests.simulation.acts import Scene
    from tests.simulation.watch import Watch


def boots(scene: Scene) -> None:
    """A stranger is launched, and stays to the end of the run."""
    (strangers,) = scene.world.strangers
    node = strangers.node(scene.fault)
    scene.world.region.ec2.untagged.discard(node.instance_id)
    node.boot()


def only_members(watch: Watch, old: Address, after: Address) -> str | None:
    """No stranger is granted an address, whatever happens to the members."""
    node = watch.node(after.holder or "")
    if not watch.is_stranger(node):
        return None
    given = f"{after.rule} gave {after.resource} to the stranger {node.key}"
    if old.holder and truth.runs(holder := watch.node(old.holder), old.resource):
        return f"{given}, while {holder.key} served"
    members = watch.world.clusters[0].nodes
    fit = [n.key for n in members if standing_by.could_serve(watch, n, old.resource)]
    return f"{given}, while {fit[0]} stood by" if fit else given
