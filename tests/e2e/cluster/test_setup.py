"""`eip-agent setup` for a service that has had no address resource, and each way out of it."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.e2e.cluster.migration import STEP_PAUSE_SECONDS, Migration
from tools.lab.deployment import ARBITRATION_FUNCTIONS
from tools.lab.environment import install_agents, real_cluster, start_agent
from tools.lab.solutions import Awseip

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(480 + 15 * STEP_PAUSE_SECONDS)]

IN = "migration.md", "on the active node"


@pytest.fixture(scope="module")
def migration() -> Iterator[Migration]:
    with real_cluster() as place:
        cluster = place.cluster
        cluster.pcs("n1", *["resource", "create", "app", "ocf:heartbeat:Dummy", "--group", "web"])
        cluster.pcs("n1", *["resource", "create", "other", "ocf:heartbeat:Dummy"])
        install_agents(place)
        yield Migration(place)


def agents_again(migration: Migration, resources: str) -> None:
    cluster = migration.place.cluster
    for name in cluster.nodes:
        change = f"/^resources/d; $a resources = {resources}"
        cluster.run(name, ["sed", "-i", change, "/etc/eip-agent/eip-agent.conf"])
        cluster.run(name, ["systemctl", "enable", "eip-agent"])
        start_agent(cluster, name)


def test_it_does_not_guess_which_service_needs_the_address(migration: Migration) -> None:
    status, said = migration.run_command(migration.nodes[0], "eip-agent", "setup", "--yes")
    assert (status, said.splitlines()[-2]) == (
        1,
        "Several resources could need the floating IP: web, other.",
    )


def test_a_group_gets_its_address_without_a_restart(migration: Migration) -> None:
    migration.run_documented_setup(*IN, "--with", "web")
    assert migration.place.world.holder() == migration.nodes[0]
    assert migration.fail_over("stop", "eip") <= set(ARBITRATION_FUNCTIONS)


def test_one_can_leave_to_nothing_even_if_the_stack_is_gone(migration: Migration) -> None:
    gone = migration.place.aws.faults.set("error", principal="n[12]", status=400)
    migration.leave("to nothing", killed=True)
    gone.clear()
    assert migration.place.world.holder() == migration.nodes[0]


def test_one_can_come_back_and_leave_to_an_agent_that_was_never_there(migration: Migration) -> None:
    agents_again(migration, "eip")
    migration.run_documented_setup(*IN, "--with", "web", "--shell", "crm")
    options = Awseip().prepare(migration.place)
    migration.leave("to another agent", f"--option=awscli={options['awscli']}")
    assert migration.fail_over("stop", "eip") <= {"n1", "n2"}
