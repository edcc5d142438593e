"""docs/migrate.md and docs/migrate.md with the real `aws-vpc-move-ip` and three route tables."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.e2e.cluster.migration import STEP_PAUSE_SECONDS, Migration
from tools.lab.deployment import ARBITRATION_FUNCTIONS
from tools.lab.environment import Environment, install_agents, real_cluster

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(480 + 15 * STEP_PAUSE_SECONDS)]

VIP, FOLDER = "10.99.0.10", "/etc/aws-vpc-move-ip"


def create_move_ip(place: Environment) -> None:
    """The real agent, which constraints tie to the service, with Debian's AWS CLI.

    That one does not read AWS_ENDPOINT_URL, so a wrapper gives it as an option.
    """
    cluster, aws = place.cluster, place.aws
    cluster.install(
        f"{FOLDER}/aws",
        f"#!/bin/sh\nexport AWS_CONFIG_FILE={FOLDER}/config\n"
        f'exec /usr/bin/aws --endpoint-url "{aws.endpoint_url}" "$@"\n',
        mode=0o755,
    )
    for name, node in place.world.nodes.items():
        key, secret = aws.credentials(node.principal)
        cluster.node(name).install(
            f"{FOLDER}/config",
            f"[default]\nregion = {aws.region}\n"
            f"aws_access_key_id = {key}\naws_secret_access_key = {secret}\n",
        )
        # The agent asks the metadata service for the interface with this hardware address.
        cluster.run(name, ["ip", "link", "set", "aws0", "address", node.mac])
    options = {
        "awscli": f"{FOLDER}/aws",
        "ip": VIP,
        "routing_table": ",".join(place.world.overlays["vip"].tables),
        "interface": "aws0",
        "lookup_type": "NetworkInterfaceId",
    }
    given = [f"{name}={value}" for name, value in options.items()]
    times = ("op", "start", "timeout=180s", "stop", "timeout=180s", "monitor", "timeout=120s")
    agent = "ocf:heartbeat:aws-vpc-move-ip"
    cluster.pcs("n1", "resource", "create", "vip", agent, *given, *times)


@pytest.fixture(scope="module")
def migration() -> Iterator[Migration]:
    with real_cluster(resources=(), overlays={"vip": VIP}) as place:
        cluster = place.cluster
        create_move_ip(place)
        cluster.pcs("n1", *["resource", "create", "app", "ocf:heartbeat:Dummy", "--disabled"])
        cluster.pcs("n1", *["constraint", "colocation", "add", "app", "with", "vip"])
        cluster.pcs("n1", *["constraint", "order", "vip", "then", "app"])
        cluster.pcs("n1", *["resource", "enable", "app"])
        cluster.wait_until(lambda: len(cluster.started_on("app")) == 1, "the service runs", 200)
        install_agents(place, resources="vip")
        yield Migration(place)


def has_local_address(migration: Migration) -> list[bool]:
    """On the active node, and on the standby."""
    show = ["ip", "-brief", "address", "show", "dev", "aws0"]
    return [f"{VIP}/32" in migration.place.cluster.run(n, show).stdout for n in migration.nodes]


def test_the_page_migrates_a_cluster_without_a_changed_route_and_without_a_restart(
    migration: Migration,
) -> None:
    migration.run_documented_setup(
        "migration.md", "on the active node", "--shell", "crm", killed=True
    )
    assert has_local_address(migration) == [True, False]
    migration.wait_until_healthy()


def test_a_planned_stop_afterwards_moves_all_routes_by_the_arbiter(migration: Migration) -> None:
    assert migration.fail_over("stop", "vip") <= set(ARBITRATION_FUNCTIONS)
    assert has_local_address(migration) == [True, False]


def test_the_page_leaves_without_a_changed_route_and_without_a_restart(
    migration: Migration,
) -> None:
    migration.leave("on each node", "--shell", "crm", killed=True)
    assert has_local_address(migration) == [True, False]


@pytest.mark.parametrize("how", ["stop", "power loss"])
def test_the_old_agent_moves_the_routes_again(migration: Migration, how: str) -> None:
    assert migration.fail_over(how, "vip") <= {"n1", "n2"}
    assert has_local_address(migration) == [True, False]
