"""Tests docs/migrate.md with the real `awseip` agent.

The tests share a cluster and run in order.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from eip_arbiter.aws.dynamodb import DynamoDbStore

from tests.e2e.cluster.helpers import read_cib, wait_until_running
from tests.e2e.cluster.migration import SETUP_BLOCK, STEP_PAUSE_SECONDS, Migration
from tools.lab.deployment import ARBITRATION_FUNCTIONS, CLUSTER_ID
from tools.lab.environment import install_agents, real_cluster
from tools.lab.solutions import Awseip

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(480 + 15 * STEP_PAUSE_SECONDS)]


@pytest.fixture(scope="module")
def migration() -> Iterator[Migration]:
    with real_cluster() as env:
        cluster = env.cluster
        # The stop action runs the AWS CLI three times, which is slow on a busy machine.
        timeouts = "op", "start", "timeout=150s", "stop", "timeout=150s", "monitor", "timeout=150s"
        # By default, awseip sleeps for 3 s after each change, which the emulator does not need.
        Awseip().create(env, "api_delay=0", *timeouts, "meta", "priority=7", "--group", "web")
        cluster.pcs("n1", "resource", "create", "app", "ocf:heartbeat:Dummy", "--group", "web")
        cluster.pcs("n1", "constraint", "location", "eip", "prefers", "n1=1")
        wait_until_running(cluster, "app")
        install_agents(env)
        yield Migration(env)


def read_configuration(migration: Migration) -> str:
    return read_cib(migration.env.cluster, "configuration")


def wait_until_followed(migration: Migration, *resources: str) -> None:
    """Wait until both nodes report that another resource agent manages exactly these resources."""
    aws = migration.env.aws
    store = DynamoDbStore(aws.client("dynamodb", "observer"), aws.outputs["TableName"])

    def is_reported() -> bool:
        nodes = snapshot.nodes.values() if (snapshot := store.read(CLUSTER_ID)) else []
        return [node.report and node.report.externally_managed for node in nodes] == [resources] * 2

    migration.env.cluster.wait_until(is_reported, f"the arbiter follows {resources}", 90)


def test_setup_changes_nothing_without_confirmation_or_on_the_standby_node(
    migration: Migration,
) -> None:
    (active, standby), before = migration.nodes, read_configuration(migration)
    exit_code, output = migration.run_command(active, "eip-agent", "setup")
    assert (exit_code, "    pcs property set maintenance-mode=true\n" in output) == (2, True), (
        output
    )
    exit_code, output = migration.run_command(standby, "eip-agent", "setup", "--yes")
    assert (exit_code, f"{active} is the active node." in output) == (75, True), output
    assert read_configuration(migration) == before


def test_interrupted_migration_causes_no_move_or_restart(
    migration: Migration,
) -> None:
    wait_until_followed(migration, "eip")
    migration.wait_until_healthy(is_set_up=False)
    output = migration.run_documented_setup(SETUP_BLOCK, interrupt=True)
    diagnosis = migration.env.aws.invoke("Api", {"action": "doctor", "cluster": "web"}).result
    assert (diagnosis["outcome"], diagnosis["problems"]) == ("ok", []), diagnosis["message"]
    wait_until_followed(migration)
    assert "This node is set up for a failover" in output
    assert all(setting in read_configuration(migration) for setting in ('value="7"', 'rsc="eip"'))
    migration.wait_until_healthy()
    assert (
        "Nothing to change." in migration.run_command(migration.nodes[1], "eip-agent", "setup")[1]
    )


def test_arbiter_moves_the_ip_after_the_migration(migration: Migration) -> None:
    assert migration.fail_over("stop", "eip") <= set(ARBITRATION_FUNCTIONS)


def test_leave_is_refused_if_awseip_cannot_call_ec2(migration: Migration) -> None:
    before, leave = read_configuration(migration), ("setup", "--leave", "--yes")
    exit_code, output = migration.run_command(
        migration.nodes[0], "eip-agent", *leave, "--option=awscli=false"
    )
    assert (exit_code, "awseip did not find the floating IP" in output) == (1, True), output
    assert read_configuration(migration) == before


def test_interrupted_leave_causes_no_move_or_restart(migration: Migration) -> None:
    migration.leave("on each node", interrupt=True)
    assert 'type="awseip"' in read_configuration(migration)


@pytest.mark.parametrize("fault", ["stop", "power loss"])
def test_awseip_moves_the_ip_after_leaving(migration: Migration, fault: str) -> None:
    assert migration.fail_over(fault, "eip") <= {"n1", "n2"}
