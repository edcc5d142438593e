"""Tests docs/migrate.md with the real `aws-vpc-move-ip` agent and three route tables.

The tests share a cluster and run in order.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.e2e.cluster.helpers import wait_until_running
from tests.e2e.cluster.migration import (
    SETUP_BLOCK,
    STEP_PAUSE_SECONDS,
    VIP,
    Migration,
    create_vpc_move_ip_resource,
)
from tools.lab.deployment import ARBITRATION_FUNCTIONS
from tools.lab.environment import install_agents, real_cluster

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(480 + 15 * STEP_PAUSE_SECONDS)]


@pytest.fixture(scope="module")
def migration() -> Iterator[Migration]:
    with real_cluster(resources=(), overlays={"vip": VIP}) as env:
        cluster = env.cluster
        create_vpc_move_ip_resource(env)
        cluster.pcs("n1", "resource", "create", "app", "ocf:heartbeat:Dummy", "--disabled")
        cluster.pcs("n1", "constraint", "colocation", "add", "app", "with", "vip")
        cluster.pcs("n1", "constraint", "order", "vip", "then", "app")
        cluster.pcs("n1", "resource", "enable", "app")
        wait_until_running(cluster, "app")
        install_agents(env, resources="vip")
        yield Migration(env)


def has_local_address(migration: Migration) -> list[bool]:
    """Return whether the overlay IP is configured on the active node and on the standby node."""
    show = ["ip", "-brief", "address", "show", "dev", "aws0"]
    return [f"{VIP}/32" in migration.env.cluster.run(n, show).stdout for n in migration.nodes]


def test_interrupted_migration_causes_no_route_change_or_restart(
    migration: Migration,
) -> None:
    migration.run_documented_setup(SETUP_BLOCK, "--shell", "crm", interrupt=True)
    assert has_local_address(migration) == [True, False]
    migration.wait_until_healthy()


def test_arbiter_moves_all_routes_after_the_migration(migration: Migration) -> None:
    assert migration.fail_over("stop", "vip") <= set(ARBITRATION_FUNCTIONS)
    assert has_local_address(migration) == [True, False]


def test_interrupted_leave_causes_no_route_change_or_restart(
    migration: Migration,
) -> None:
    migration.leave("on each node", "--shell", "crm", interrupt=True)
    assert has_local_address(migration) == [True, False]


@pytest.mark.parametrize("fault", ["stop", "power loss"])
def test_vpc_move_ip_moves_the_routes_after_leaving(migration: Migration, fault: str) -> None:
    assert migration.fail_over(fault, "vip") <= {"n1", "n2"}
    assert has_local_address(migration) == [True, False]
