"""With the control plane gone: what a person is told to type, and that the start then succeeds."""

from __future__ import annotations

import dataclasses
import json
import subprocess
import sys
from typing import Any

import pytest
from eip_agent.arbiter import CachedStatus
from eip_agent.tools.break_glass import advise
from eip_contract.state import NO_PRIVATE_IP
from support.agent.fake_node import PUBLIC_IP, FakeNode, wait_until
from support.agent.ocf_actions import start_in_background
from unit.agent.test_report_fields import ME, PEER, status, with_view

pytestmark = pytest.mark.long

ASSOCIATE = (
    "aws ec2 associate-address --region eu-central-1 --allocation-id eipalloc-0123456789abcdef0 "
    "--allow-reassociation --network-interface-id eni-0aaaaaaaaaaaaaaa1 "
    "--private-ip-address 10.0.0.10"
)
CLEAN_UP = "crm_resource --cleanup --resource eip --node n1"
DEAD = ("events", "dynamodb", "url")


def known(
    holder: str | None = PEER, allocation_id: str = "eipalloc-0123456789abcdef0", **changes: Any
) -> CachedStatus:
    """Return the saved state, with these changes to this node's record."""
    found = status(holder, allocation_id=allocation_id)
    fields = {"interface_id": "eni-0aaaaaaaaaaaaaaa1", "private_ips": ("10.0.0.10",), **changes}
    nodes = {**found.nodes, ME: found.node(ME)._replace(**fields)}
    return CachedStatus(dataclasses.replace(found, nodes=nodes), ME, "eu-central-1", 0)


MOVE = "crm_resource --move --resource web --node n1 --lifetime PT10M --force"


RUNS_THERE = {
    "resources__running_on": {"eip": frozenset({"n2"})},
    "resources__top_level": {"eip": "web"},
}


@pytest.mark.parametrize(
    ("links", "view", "says", "pacemaker"),
    [
        ({2: False}, {}, "n2 does not answer Corosync", CLEAN_UP),
        ({2: True}, {}, "does not run it", CLEAN_UP),
        ({}, {}, "is not known", CLEAN_UP),
        ({2: True}, RUNS_THERE, "n2 runs it now", MOVE),
        ({2: False}, {"resources__roles": {"eip": "starting"}}, "does not answer", ""),
        ({2: False}, {"membership__quorate": False}, "There is no quorum here", CLEAN_UP),
        ({2: False}, {"state": "standby"}, "Pacemaker here is standby", CLEAN_UP),
    ],
)
def test_the_commands_fit_what_the_cluster_says(
    links: dict[int, bool], view: dict[str, Any], says: str, pacemaker: str
) -> None:
    seen = with_view(**{"node_name": "n1", "membership__quorate": True, **view})
    found = advise(known(), seen, links, "eip")
    assert (found.address, found.pacemaker, found.ec2) == (PUBLIC_IP, pacemaker, ASSOCIATE)
    assert says in found.details


def test_whoever_runs_it_now_is_named_and_may_have_it_back() -> None:
    """n1 held it last, as far as this node has read; a person brought it to n2 since."""
    found = advise(known(ME), with_view(node_name="n1", **RUNS_THERE), {2: True}, "eip")
    assert "n2 runs it now" in found.details
    assert found.afterwards == "crm_resource --clear --resource web --node n2"


@pytest.mark.parametrize(
    ("role", "ips", "is_done"),
    [("started", [PUBLIC_IP], True), ("started", [], False), ("stopped", [PUBLIC_IP], False)],
)
def test_there_is_nothing_to_do_once_address_and_service_are_both_here(
    role: str, ips: list[str], *, is_done: bool
) -> None:
    found = advise(
        known(), with_view(node_name="n1", resources__roles={"eip": role}), {}, "eip", ips
    )
    assert ("there is nothing to do" in found.known) is is_done
    assert found.ec2 == ("" if is_done else ASSOCIATE)


def test_where_the_address_cannot_come_no_command_is_told() -> None:
    for less, says in (
        (known(private_ips=()), "has no private address number 0"),
        (known(interface_id=""), "is not registered"),
    ):
        found = advise(less, with_view(node_name="n1"), {}, "eip")
        assert (found.pacemaker, found.ec2) == ("", "")
        assert says in found.known
    assert "no address of db was known" in advise(known(), with_view(), {}, "db").known


def test_what_was_kept_is_never_more_than_arguments() -> None:
    """The file belongs to the agent's user, and root pastes what it says."""
    found = advise(known(allocation_id="x; reboot"), with_view(node_name="n1"), {}, "eip")
    assert "'x; reboot'" in found.ec2


def break_glass(node: FakeNode, *more: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "eip_agent", "break-glass", "--config", str(node.config), *more],
        env=node.environment(),
        text=True,
        capture_output=True,
        timeout=20,
        check=False,
    )


def waiting_start(node: FakeNode) -> subprocess.Popen[str]:
    """A start that waits, and that the metadata service has told where the address is."""
    start = start_in_background(node, 20_000)
    wait_until(lambda: "starting" in json.dumps(node.status()["last_actions"]), "it waits")
    reads = node.region.metadata_reads
    wait_until(lambda: node.region.metadata_reads > reads + 1, "the metadata service was asked")
    return start


def dead_control_plane(node: FakeNode) -> None:
    """The node's memory is all that is left; its holder died with the control plane."""
    node.region.grant(PEER)
    node.start()
    wait_until((node.folder / "state/last-known.json").exists, "the state is kept")
    node.region.unreachable_services = DEAD
    node.write_cluster(peer_online=False, links_up=False)


def test_a_node_without_agent_and_control_plane_says_what_to_type(node: FakeNode) -> None:
    dead_control_plane(node)
    node.stop()
    told = break_glass(node)
    assert told.returncode == 0, told.stderr
    for line in (f"1. here, as root:\n     {CLEAN_UP}\n", f"EC2's rights:\n     {ASSOCIATE}\n"):
        assert line in told.stdout
    assert "n2 does not answer Corosync" in told.stdout
    (address,) = json.loads(break_glass(node, "--json").stdout)["addresses"]
    assert (address["pacemaker"], address["ec2"]) == (CLEAN_UP, ASSOCIATE)


def test_asked_again_it_knows_that_its_commands_were_run(node: FakeNode) -> None:
    dead_control_plane(node)
    node.stop()
    node.region.public_ips = [PUBLIC_IP]
    node.write_cluster(peer_online=False, links_up=False, resource_state="Started")
    told = break_glass(node).stdout
    assert f"{PUBLIC_IP} (eip): it is on n1 now, which runs eip: there is nothing to do" in told
    assert "aws ec2" not in told


def test_a_node_that_knows_nothing_says_who_does(node: FakeNode) -> None:
    told = break_glass(node)
    assert told.returncode == 69
    assert "aws ec2 describe-addresses --filters Name=tag:eip-arbiter:cluster" in told.stderr


@pytest.mark.parametrize("booted", [False, True])
def test_a_start_succeeds_once_a_person_brought_the_address(
    node: FakeNode, *, booted: bool
) -> None:
    dead_control_plane(node)
    if booted:
        node.stop()
        node.start()
    start = waiting_start(node)
    node.region.public_ips = [PUBLIC_IP]
    _, said = start.communicate(timeout=20)
    assert start.returncode == 0, said


def test_a_holder_restarts_its_service_while_the_control_plane_is_gone(node: FakeNode) -> None:
    node.write_config(metadata_lag_seconds=2)
    node.region.grant(ME)
    node.start()
    wait_until((node.folder / "state/last-known.json").exists, "the state is kept")
    node.region.unreachable_services = DEAD
    assert node.run_action("start").returncode == 0
    assert "has been on this instance" in node.log()


@pytest.mark.parametrize("by_hand", [False, True], ids=["it was here", "a person brings it"])
def test_a_start_succeeds_while_lambda_is_gone_and_dynamodb_is_not(
    node: FakeNode, *, by_hand: bool
) -> None:
    node.region.grant(PEER if by_hand else ME)
    node.start()
    node.region.processes_reports, node.region.unreachable_services = False, ("url",)
    start = waiting_start(node)
    node.region.public_ips = [PUBLIC_IP]
    _, said = start.communicate(timeout=25)
    assert start.returncode == 0, said


def test_a_start_succeeds_once_a_person_says_that_the_routes_lead_here(node: FakeNode) -> None:
    """No node sees where routes lead."""
    node.region.private_ip_index = NO_PRIVATE_IP
    dead_control_plane(node)
    told = break_glass(node)
    assert "3. once that has succeeded, here as root" in told.stdout
    assert "     eip-agent break-glass --moved\n" in told.stdout
    too_early = break_glass(node, "--moved")
    assert (too_early.returncode, "no start waits here" in too_early.stderr) == (69, True)
    start = waiting_start(node)
    said = break_glass(node, "--moved")
    assert said.returncode == 0, said.stderr
    _, trouble = start.communicate(timeout=20)
    assert start.returncode == 0, trouble
