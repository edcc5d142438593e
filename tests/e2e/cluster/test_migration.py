"""docs/migrate.md and docs/migrate.md on a real cluster that runs the real `awseip`."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from eip_arbiter.aws.dynamodb import DynamoDbStore

from tests.e2e.cluster.migration import STEP_PAUSE_SECONDS, Migration
from tools.lab.deployment import ARBITRATION_FUNCTIONS, CLUSTER_ID
from tools.lab.environment import install_agents, real_cluster
from tools.lab.solutions import Awseip

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(480 + 15 * STEP_PAUSE_SECONDS)]


@pytest.fixture(scope="module")
def migration() -> Iterator[Migration]:
    with real_cluster() as place:
        cluster = place.cluster
        # Its stop runs the AWS CLI three times, which takes long on a busy machine.
        times = "op", "start", "timeout=150s", "stop", "timeout=150s", "monitor", "timeout=150s"
        Awseip().create(place, *times, "meta", "priority=7", "--group", "web")
        cluster.pcs("n1", *["resource", "create", "app", "ocf:heartbeat:Dummy", "--group", "web"])
        cluster.pcs("n1", *["constraint", "location", "eip", "prefers", "n1=1"])
        cluster.wait_until(lambda: len(cluster.started_on("app")) == 1, "the service runs", 150)
        install_agents(place)
        yield Migration(place)


def configured(migration: Migration) -> str:
    return migration.place.cluster.run("n1", ["cibadmin", "-Q", "-o", "configuration"]).stdout


def await_followed(migration: Migration, *resources: str) -> None:
    """Until the arbiter knows from both nodes which addresses another agent moves."""
    aws = migration.place.aws
    store = DynamoDbStore(aws.client("dynamodb", "looks"), aws.outputs["TableName"])

    def is_known() -> bool:
        nodes = snapshot.nodes.values() if (snapshot := store.read(CLUSTER_ID)) else []
        return [node.report and node.report.followed for node in nodes] == [resources] * 2

    migration.place.cluster.wait_until(is_known, f"the arbiter follows {resources}", 90)


def test_it_changes_nothing_unasked_or_on_the_standby(migration: Migration) -> None:
    (active, standby), before = migration.nodes, configured(migration)
    status, said = migration.run_command(active, "eip-agent", "setup")
    assert (status, "    pcs property set maintenance-mode=true\n" in said) == (2, True), said
    status, said = migration.run_command(standby, "eip-agent", "setup", "--yes")
    assert (status, f"{active} is the active node." in said) == (75, True), said
    assert configured(migration) == before


def test_the_page_migrates_a_cluster_without_a_move_and_without_a_restart(
    migration: Migration,
) -> None:
    await_followed(migration, "eip")
    said = migration.run_documented_setup("migration.md", "on the active node", killed=True)
    await_followed(migration)
    assert "This node is set up for a failover" in said
    assert all(kept in configured(migration) for kept in ('value="7"', 'rsc="eip"'))
    migration.wait_until_healthy()
    assert (
        "Nothing to change." in migration.run_command(migration.nodes[1], "eip-agent", "setup")[1]
    )


def test_a_planned_stop_afterwards_moves_the_address_by_the_arbiter(migration: Migration) -> None:
    assert migration.fail_over("stop", "eip") <= set(ARBITRATION_FUNCTIONS)


def test_nobody_leaves_to_an_agent_that_cannot_ask_ec2(migration: Migration) -> None:
    before, leave = configured(migration), ("setup", "--leave", "--yes")
    status, said = migration.run_command(
        migration.nodes[0], "eip-agent", *leave, "--option=awscli=false"
    )
    assert (status, "awseip did not find the floating IP" in said) == (1, True), said
    assert configured(migration) == before


def test_the_page_leaves_without_a_move_and_without_a_restart(migration: Migration) -> None:
    migration.leave("on each node", killed=True)
    assert 'type="awseip"' in configured(migration)


@pytest.mark.parametrize("how", ["stop", "power loss"])
def test_awseip_moves_the_address_again(migration: Migration, how: str) -> None:
    assert migration.fail_over(how, "eip") <= {"n1", "n2"}
