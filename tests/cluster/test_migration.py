"""docs/migration.md on a real cluster: its own commands, and what it promises."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator

import pytest
from cluster.migrating import Migration
from docs.pages import Block, blocks

from lab.contest.contenders import Awseip
from lab.real_site import install_agents, real_cluster
from lab.site import ARBITERS

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(480)]

MARK = "migration: "


@pytest.fixture(scope="module")
def migration() -> Iterator[Migration]:
    with real_cluster() as place:
        cluster = place.cluster
        Awseip().create(place, "--group", "web")
        cluster.pcs("n1", *["resource", "create", "app", "ocf:heartbeat:Dummy", "--group", "web"])
        cluster.wait_until(lambda: len(cluster.started_on("app")) == 1, "the service runs", 150)
        (active,) = cluster.started_on("app")
        assert place.world.holder() == active
        install_agents(place)
        for name in cluster.nodes:
            cluster.run(name, ["systemctl", "enable", "eip-agent.service"])
        yield Migration(place, active, "n2" if active == "n1" else "n1", MARK)


def test_who_gives_up_in_the_third_step_is_where_it_began(migration: Migration) -> None:
    cluster, runs = migration.place.cluster, migration.service()
    migration.within(migration.knows_its_holder, "the arbiter knows who holds it")
    before = len(migration.moved())
    steps = migration.steps()
    for step in steps[2:4]:
        migration.carry_out(step)
    delete, refresh, *_ = steps[4].text.splitlines()
    cluster.run(migration.active, delete.split())
    Awseip().create(migration.place, "--group", "web", "--before", "app")
    cluster.run(migration.active, refresh.split())
    for step in steps[5:7]:
        migration.carry_out(step)
    here = (migration.active,)
    cluster.wait_until(
        lambda: cluster.started_on("eip") == cluster.started_on("app") == here, "as it was"
    )
    assert "awseip" in cluster.run("n1", ["crm_mon", "-1"]).stdout
    assert migration.moved()[before:] == []
    assert migration.service() == runs


def test_the_page_migrates_a_cluster_without_a_move_and_without_a_restart(
    migration: Migration,
) -> None:
    cluster, steps = migration.place.cluster, migration.steps()
    assert [s.mark.removeprefix(MARK) for s in steps] == [
        "on one node", "operator", "operator", "on one node", "on the active node",
        "on one node", "operator",
    ]  # fmt: skip
    before, runs = len(migration.moved()), migration.service()
    migration.within(migration.knows_its_holder, "the arbiter knows who holds it")
    said = []
    for step in steps:
        said.append(migration.carry_out(step))
        # Pacemaker may be looking at it anew for a moment; it has not been stopped.
        migration.within(migration.runs_there, "Pacemaker sees the service run")
        assert migration.service() == runs
    assert '"granted_by": "R050"' in said[1]
    assert '"paused"' in said[2]
    assert "returned 0 (ok)" in said[4]
    assert '"resumed"' in said[6]
    cluster.wait_until(
        lambda: (
            cluster.started_on("eip") == cluster.started_on("app") == (migration.active,)
            and "ocf:eip-arbiter:eip" in cluster.run("n1", ["crm_mon", "-1"]).stdout
        ),
        "both run where they ran, managed",
    )
    migration.within(lambda: migration.operate("doctor")["outcome"] == "ok", "all is well")
    assert migration.moved()[before:] == [], "the address was never touched"
    assert migration.service() == runs, "the service was not restarted"
    view = cluster.view(migration.active)
    assert view is not None
    assert view.failures == ()
    assert all(resource.managed for resource in view.resources)


def test_the_doctor_on_each_node_is_content_afterwards(migration: Migration) -> None:
    for name in migration.place.cluster.nodes:
        done = migration.place.cluster.run(name, ["eip-agent", "doctor"], check=False)
        assert done.returncode == 0, done.stdout


def test_a_planned_stop_afterwards_moves_the_address_once_by_the_arbiter(
    migration: Migration,
) -> None:
    cluster, before = migration.place.cluster, len(migration.moved())
    cluster.stop(migration.active)
    cluster.wait_started("app", migration.standby)
    moves = migration.moved()[before:]
    assert [m.operation for m in moves] == ["AssociateAddress"]
    assert moves[0].principal in ARBITERS
    assert migration.place.world.holder() == migration.standby


@pytest.mark.parametrize("block", blocks("migration.md"), ids=str)
def test_the_shell_can_read_each_block(block: Block) -> None:
    subprocess.run(["bash", "-n"], input=block.text, text=True, check=True, timeout=10)
