"""Whoever deletes the resource in Pacemaker keeps the address."""

from __future__ import annotations

import time

import pytest

from tools.lab.environment import install, real_cluster

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(400)]

WATCHED_SECONDS = 75
"""Version 0.2 took the address away after 62 s."""


def test_the_address_stays_on_the_node_that_was_active() -> None:
    with real_cluster() as place:
        install(place)
        cluster, world = place.cluster, place.world
        cluster.wait_until(lambda: cluster.started_on("eip") == (world.holder(),), "it runs", 120)
        active, began = str(world.holder()), place.aws.journal.now()
        cluster.pcs(active, "resource", "delete", "eip")
        time.sleep(WATCHED_SECONDS)
        place.aws.invoke("Reconciler", {})
        assert (world.holder(), place.aws.journal.moves(since=began)) == (active, [])
