"""`eip-agent setup` ties an overlay address to a service that is no group, by either shell."""

from __future__ import annotations

import pytest

from tests.e2e.cluster.migration import Migration
from tools.lab.environment import install_agents, real_cluster, start_agent

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(480)]


def test_an_address_follows_a_primitive_and_a_promoted_copy() -> None:
    with real_cluster(resources=(), overlays={"vip": "10.99.0.10"}) as place:
        cluster = place.cluster
        cluster.pcs("n1", *["resource", "create", "db", "ocf:pacemaker:Stateful", "promotable"])
        cluster.pcs("n1", *["resource", "create", "app", "ocf:heartbeat:Dummy"])
        cluster.pcs(
            "n1", *["constraint", "colocation", "add", "app", "with", "Promoted", "db-clone"]
        )
        install_agents(place, resources="vip")
        it = Migration(place)
        for shell, service in (
            ("pcs", "db-clone"),
            ("crm", "app"),
        ):
            options = "--shell", shell, "--with", service, "--option", "nic=aws0"
            it.run_documented_setup("migration.md", "on the active node", *options)
            active = it.nodes[0]
            assert set(place.world.route_targets("vip").values()) == {active}
            assert cluster.started_on("vip-local") == (active,)
            it.run_documented_setup("leave.md", "to nothing", "--shell", shell)
            start_agent(cluster, active)
