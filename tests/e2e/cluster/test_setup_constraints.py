"""Tests that `eip-agent setup` ties an overlay IP to an ungrouped service, with pcs and crmsh."""

from __future__ import annotations

import pytest

from tests.e2e.cluster.helpers import read_cib
from tests.e2e.cluster.migration import SETUP_BLOCK, Migration
from tools.lab.environment import install_agents, real_cluster, start_agent

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(480)]


def test_overlay_ip_follows_a_promoted_clone_and_a_primitive() -> None:
    with real_cluster(resources=(), overlays={"vip": "10.99.0.10"}) as env:
        cluster = env.cluster
        cluster.pcs("n1", "resource", "create", "db", "ocf:pacemaker:Stateful", "promotable")
        cluster.pcs("n1", "resource", "create", "app", "ocf:heartbeat:Dummy")
        cluster.pcs("n1", "constraint", "colocation", "add", "app", "with", "Promoted", "db-clone")
        install_agents(env, resources="vip")
        migration = Migration(env)

        def read_configuration() -> list[str]:
            # Pacemaker records the time of each refresh, and crmsh reorders a clone's children.
            lines = read_cib(cluster, "configuration", "n1").splitlines()
            return sorted(line for line in lines if "last-lrm-refresh" not in line)

        before = read_configuration()
        for shell, service in (
            ("pcs", "db-clone"),
            ("crm", "app"),
        ):
            options = "--shell", shell, "--with", service, "--option", "nic=aws0"
            migration.run_documented_setup(SETUP_BLOCK, *options)
            active = migration.nodes[0]
            assert set(env.world.route_targets("vip").values()) == {active}
            assert cluster.started_on("vip-local") == (active,)
            migration.run_documented_setup("to nothing", "--shell", shell)
            assert read_configuration() == before
            assert "10.99.0.10/32" in migration.run_command(active, "ip", "address")[1]
            start_agent(cluster, active)
