"""Tests that deleting the Pacemaker resource does not move or release the floating IP."""

from __future__ import annotations

import time

import pytest

from tests.e2e.cluster.helpers import is_serving
from tools.lab.environment import install, real_cluster

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(400)]

OBSERVATION_SECONDS = 75
"""Long enough to catch an earlier bug, which removed the IP from the node after 62 s."""


def test_ip_stays_on_the_active_node_after_its_resource_is_deleted() -> None:
    with real_cluster() as env:
        install(env)
        cluster, world = env.cluster, env.world
        cluster.wait_until(lambda: is_serving(env), "a node serves the IP", 120)
        active, started_at = str(world.holder()), env.aws.journal.now()
        cluster.pcs(active, "resource", "delete", "eip")
        time.sleep(OBSERVATION_SECONDS)
        env.aws.invoke("Reconciler", {})
        assert (world.holder(), env.aws.journal.moves(since=started_at)) == (active, [])
