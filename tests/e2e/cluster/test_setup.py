"""Tests `eip-agent setup` and `setup --leave` for a service that had no floating IP resource.

The tests share a cluster and run in order.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.e2e.cluster.helpers import AGENT_CONFIG, read_cib
from tests.e2e.cluster.migration import SETUP_BLOCK, STEP_PAUSE_SECONDS, Migration
from tools.lab.deployment import ARBITRATION_FUNCTIONS
from tools.lab.environment import install_agents, real_cluster, start_agent
from tools.lab.solutions import Awseip

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(480 + 15 * STEP_PAUSE_SECONDS)]


@pytest.fixture(scope="module")
def migration() -> Iterator[Migration]:
    with real_cluster() as env:
        cluster = env.cluster
        cluster.pcs("n1", "resource", "create", "app", "ocf:heartbeat:Dummy", "--group", "web")
        cluster.pcs("n1", "resource", "create", "other", "ocf:heartbeat:Dummy")
        install_agents(env)
        yield Migration(env)


@pytest.fixture(scope="module", autouse=True)
def original_resources(migration: Migration) -> str:
    return read_cib(migration.env.cluster, "resources", "n1")


def query_multiple_active(migration: Migration, *resources: str) -> list[str]:
    query = ["crm_resource", "--meta", "--get-parameter", "multiple-active", "--resource"]
    return [migration.env.cluster.run("n1", [*query, name]).stdout.strip() for name in resources]


def reenable_agents(migration: Migration, resources: str) -> None:
    cluster = migration.env.cluster
    for name in cluster.nodes:
        sed_script = f"/^resources/d; $a resources = {resources}"
        cluster.run(name, ["sed", "-i", sed_script, AGENT_CONFIG])
        cluster.run(name, ["systemctl", "enable", "eip-agent"])
        start_agent(cluster, name)


def test_setup_fails_if_several_services_could_need_the_ip(migration: Migration) -> None:
    exit_code, output = migration.run_command(migration.nodes[0], "eip-agent", "setup", "--yes")
    assert (exit_code, output.splitlines()[-2]) == (
        1,
        "Several resources could need the floating IP: web, other.",
    )


def test_setup_adds_the_ip_to_a_group_without_a_restart(migration: Migration) -> None:
    migration.run_documented_setup(SETUP_BLOCK, "--with", "web")
    assert migration.env.world.holder() == migration.nodes[0]
    assert migration.fail_over("stop", "eip") <= set(ARBITRATION_FUNCTIONS)


def test_setup_gives_a_new_member_its_own_value_without_a_restart(migration: Migration) -> None:
    cluster = migration.env.cluster
    cluster.pcs("n1", "resource", "create", "late", "ocf:heartbeat:Dummy", "--group", "web")
    assert query_multiple_active(migration, "late") == ["block"]
    migration.run_documented_setup(SETUP_BLOCK)
    assert query_multiple_active(migration, "late") == ["stop_unexpected"]
    cluster.pcs("n1", "resource", "delete", "late")


def test_leave_without_a_replacement_works_after_the_stack_is_deleted(
    migration: Migration, original_resources: str
) -> None:
    fault = migration.env.aws.faults.set("error", principal="n[12]", status=400)
    migration.leave("to nothing", interrupt=True)
    fault.clear()
    assert read_cib(migration.env.cluster, "resources", "n1") == original_resources
    assert migration.env.world.holder() == migration.nodes[0]


def test_cluster_can_rejoin_and_then_leave_to_an_agent_that_it_never_used(
    migration: Migration,
) -> None:
    reenable_agents(migration, "eip")
    migration.run_documented_setup(SETUP_BLOCK, "--with", "web", "--shell", "crm")
    options = Awseip().prepare(migration.env)
    migration.leave("to another agent", f"--option=awscli={options['awscli']}")
    assert migration.fail_over("stop", "eip") <= {"n1", "n2"}
