"""docs/migration.md on a real cluster whose routes `aws-vpc-move-ip` moves: its own commands."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from cluster.migrating import Migration
from docs.pages import ROOT

from lab.real_site import Place, install_agents, real_cluster
from lab.site import ARBITERS

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(480)]

VIP, MARK = "10.99.0.10", "move-ip: "


FOLDER = "/etc/aws-vpc-move-ip"


def in_crm() -> dict[str, str]:
    """By how a command of `pcs` begins, what the page has for `crm`."""
    table = re.findall(
        r"^\| `(pcs .+?)` \| (`crm .+`) \|$", (ROOT / "docs/migration.md").read_text(), re.MULTILINE
    )
    assert len(table) == 7
    return {begins: "\n".join(re.findall("`(.+?)`", commands)) for begins, commands in table}


def create_move_ip(place: Place) -> None:
    """The real agent at the head of the service's group, with Debian's AWS CLI.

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
    times = ("op", "start", "timeout=180s", "stop", "timeout=180s")
    agent = "ocf:heartbeat:aws-vpc-move-ip"
    cluster.pcs("n1", "resource", "create", "vip", agent, *given, *times, "--group", "web")


@pytest.fixture(scope="module", params=["pcs", "crm"])
def migration(request: pytest.FixtureRequest) -> Iterator[Migration]:
    with real_cluster(resources=(), overlays={"vip": VIP}) as place:
        cluster = place.cluster
        create_move_ip(place)
        cluster.pcs("n1", *["resource", "create", "app", "ocf:heartbeat:Dummy", "--group", "web"])
        cluster.wait_until(lambda: len(cluster.started_on("app")) == 1, "the service runs", 200)
        (active,) = cluster.started_on("app")
        assert set(place.world.leads_to("vip").values()) == {active}
        install_agents(place, resources="vip")
        for name in cluster.nodes:
            cluster.run(name, ["systemctl", "enable", "eip-agent.service"])
        instead = in_crm() if request.param == "crm" else {}
        yield Migration(place, active, "n2" if active == "n1" else "n1", MARK, instead)


def has_local_address(migration: Migration, node: str) -> bool:
    shown = migration.place.cluster.run(node, ["ip", "-brief", "address", "show", "dev", "aws0"])
    return f"{VIP}/32" in shown.stdout


def test_the_page_migrates_a_cluster_without_a_changed_route_and_without_a_restart(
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
        # Pacemaker may be looking at it again for a moment; it has not been stopped.
        migration.within(migration.runs_there, "Pacemaker sees the service run")
        assert has_local_address(migration, migration.active)
        assert migration.service() == runs
    assert '"granted_by": "R050"' in said[1]
    assert "returned 0 (ok)" in said[4]
    here = (migration.active,)
    cluster.wait_until(
        lambda: all(cluster.started_on(name) == here for name in ("vip", "vip-local", "app")),
        "all run where they ran",
    )
    assert "aws-vpc-move-ip" not in cluster.run("n1", ["crm_mon", "-1"]).stdout
    assert migration.moved()[before:] == [], "no route was touched"
    assert migration.service() == runs, "the service was not restarted"
    view = cluster.view(migration.active)
    assert view is not None
    assert view.failures == ()
    assert all(resource.managed for resource in view.resources)


def test_a_planned_stop_afterwards_moves_all_routes_by_the_arbiter(migration: Migration) -> None:
    cluster, before = migration.place.cluster, len(migration.moved())
    cluster.stop(migration.active)
    cluster.wait_started("app", migration.standby)
    assert set(migration.place.world.leads_to("vip").values()) == {migration.standby}
    assert {moved.principal for moved in migration.moved()[before:]} <= set(ARBITERS)
    assert has_local_address(migration, migration.standby)
