"""Tests for `eip-agent break-glass`, and for resource starts while the arbiter is unavailable."""

from __future__ import annotations

import dataclasses
import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from eip_agent.arbiter_client import CachedStatus
from eip_agent.config import load_settings
from eip_agent.tools import break_glass
from eip_agent.tools.break_glass import _format_plans, _group_by_service, plan_failover
from eip_contract.state import NO_PRIVATE_IP

from tests.support.agent.builders import ME, PEER, status, with_view
from tests.support.agent.fake_node import PUBLIC_IP, FakeNode, wait_until
from tests.support.agent.ocf_actions import start_in_background

ASSOCIATE = (
    "aws ec2 associate-address --region eu-central-1 --allocation-id eipalloc-0123456789abcdef0 "
    "--allow-reassociation --network-interface-id eni-0aaaaaaaaaaaaaaa1 "
    "--private-ip-address 10.0.0.10"
)
CLEAN_UP = "crm_resource --cleanup --resource eip --node n1"
ARBITER_ENDPOINTS = ("events", "dynamodb", "url")


def build_cache(
    holder: str | None = PEER, allocation_id: str = "eipalloc-0123456789abcdef0", **changes: Any
) -> CachedStatus:
    """Return the cached state, with these changes to this node's record."""
    state = status(holder, allocation_id=allocation_id)
    fields = {"interface_id": "eni-0aaaaaaaaaaaaaaa1", "private_ips": ("10.0.0.10",), **changes}
    nodes = {**state.nodes, ME: state.node(ME)._replace(**fields)}
    return CachedStatus(dataclasses.replace(state, nodes=nodes), ME, "eu-central-1", 0)


MOVE = "crm_resource --move --resource web --node n1 --lifetime PT10M --force"


RUNNING_ON_PEER = {
    "resources__running_on": {"eip": frozenset({"n2"})},
    "resources__top_level": {"eip": "web"},
}


@pytest.mark.parametrize(
    ("links", "view", "expected", "pacemaker"),
    [
        ({2: False}, {}, "Corosync cannot reach n2", CLEAN_UP),
        ({2: True}, {}, "is not running the resource", CLEAN_UP),
        ({}, {}, "does not report whether n2 is reachable", CLEAN_UP),
        ({2: True}, RUNNING_ON_PEER, "n2 is running eip now", f"{CLEAN_UP} && {MOVE}"),
        ({2: False}, {"resources__roles": {"eip": "starting"}}, "is powered off", CLEAN_UP),
        ({2: False}, {"membership__quorate": False}, "This node has no quorum", CLEAN_UP),
        ({2: False}, RUNNING_ON_PEER, "n2 is powered off", f"{CLEAN_UP} && {MOVE}"),
        ({2: True}, {"unclean": frozenset({"n3"})}, "must first fence n3", CLEAN_UP),
        ({2: False}, {"state": "standby"}, "Pacemaker state is standby", CLEAN_UP),
    ],
)
def test_plan_matches_the_cluster_state(
    links: dict[int, bool], view: dict[str, Any], expected: str, pacemaker: str
) -> None:
    cluster_view = with_view(**{"node_name": "n1", "membership__quorate": True, **view})
    plan = plan_failover(build_cache(), cluster_view, links, "eip")
    assert (plan.address, plan.pacemaker_command, plan.ec2_command) == (
        PUBLIC_IP,
        pacemaker,
        ASSOCIATE,
    )
    assert expected in plan.details


def test_plan_names_the_running_peer_and_clears_its_ban() -> None:
    """The cache shows n1 as active, but an operator has since moved the resource to n2."""
    plan = plan_failover(
        build_cache(ME), with_view(node_name="n1", **RUNNING_ON_PEER), {2: True}, "eip"
    )
    assert "n2 is running eip now" in plan.details
    assert plan.clear_command == "crm_resource --clear --resource web --node n2"


@pytest.mark.parametrize(
    ("role", "ips", "is_done"),
    [("started", [PUBLIC_IP], True), ("started", [], False), ("stopped", [PUBLIC_IP], False)],
)
def test_plan_is_empty_only_if_the_ip_and_the_resource_are_on_this_node(
    role: str, ips: list[str], *, is_done: bool
) -> None:
    plan = plan_failover(
        build_cache(), with_view(node_name="n1", resources__roles={"eip": role}), {}, "eip", ips
    )
    assert ("there is nothing to do" in plan.message) is is_done
    assert plan.ec2_command == ("" if is_done else ASSOCIATE)


def test_plan_has_no_commands_if_the_ip_cannot_move_to_this_node() -> None:
    for cache, expected in (
        (build_cache(private_ips=()), "has no private address number 0"),
        (build_cache(interface_id=""), "is not registered"),
    ):
        plan = plan_failover(cache, with_view(node_name="n1"), {}, "eip")
        assert (plan.pacemaker_command, plan.ec2_command) == ("", "")
        assert expected in plan.message
    assert "no floating IP for db" in plan_failover(build_cache(), with_view(), {}, "db").message


def test_cached_values_are_shell_quoted() -> None:
    """The agent's user writes the cache, and the operator pastes the output into a root shell."""
    plan = plan_failover(
        build_cache(allocation_id="x; reboot"), with_view(node_name="n1"), {}, "eip"
    )
    assert "'x; reboot'" in plan.ec2_command


def run_break_glass(node: FakeNode, *options: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "eip_agent", "break-glass", "--config", str(node.config), *options],
        env=node.environment(),
        text=True,
        capture_output=True,
        timeout=20,
        check=False,
    )


def begin_start(node: FakeNode) -> subprocess.Popen[str]:
    """Begin a start, and return after the agent has checked instance metadata for the IP."""
    start = start_in_background(node, 20_000)
    wait_until(
        lambda: "starting" in json.dumps(node.status()["last_actions"]), "the start is pending"
    )
    reads = node.region.metadata_reads
    wait_until(lambda: node.region.metadata_reads > reads + 1, "the agent polls instance metadata")
    return start


def fail_arbiter_and_active_node(node: FakeNode) -> None:
    """Let the agent cache the state, then make the arbiter and the active node unreachable."""
    node.region.grant(PEER)
    node.start()
    wait_until((node.folder / "state/last-known.json").exists, "the state is cached")
    node.region.unreachable_services = ARBITER_ENDPOINTS
    node.write_cluster(peer_online=False, links_up=False)


def test_break_glass_prints_commands_without_the_agent_or_the_arbiter(node: FakeNode) -> None:
    fail_arbiter_and_active_node(node)
    node.stop()
    result = run_break_glass(node)
    assert result.returncode == 0, result.stderr
    for line in (
        f"after step 1 has succeeded:\n     {CLEAN_UP}; eip-agent break-glass --moved eip\n",
        f"1. On any machine with the permission ec2:AssociateAddress:\n     {ASSOCIATE}\n",
    ):
        assert line in result.stdout
    assert "Corosync cannot reach n2" in result.stdout
    (address,) = json.loads(run_break_glass(node, "--json").stdout)["addresses"]
    assert (address["pacemaker_command"], address["ec2_command"]) == (CLEAN_UP, ASSOCIATE)


def test_break_glass_prints_no_commands_after_the_manual_failover(node: FakeNode) -> None:
    fail_arbiter_and_active_node(node)
    node.stop()
    node.region.public_ips = [PUBLIC_IP]
    node.write_cluster(peer_online=False, links_up=False, resource_state="Started")
    result = run_break_glass(node).stdout
    assert f"{PUBLIC_IP} (eip): already on n1, which runs eip; there is nothing to do" in result
    assert "aws ec2" not in result


def test_break_glass_without_a_cache_prints_ec2_queries(node: FakeNode) -> None:
    result = run_break_glass(node)
    assert result.returncode == 69
    assert "aws ec2 describe-addresses --filters Name=tag:eip-arbiter:cluster" in result.stderr


def test_start_succeeds_after_the_operator_moves_the_ip(node: FakeNode) -> None:
    fail_arbiter_and_active_node(node)
    start = begin_start(node)
    node.region.public_ips = [PUBLIC_IP]
    _, stderr = start.communicate(timeout=20)
    assert start.returncode == 0, stderr


def test_active_node_can_restart_its_resource_without_the_arbiter(node: FakeNode) -> None:
    node.patch_timing(METADATA_LAG_SECONDS=2)
    node.region.grant(ME)
    node.start()
    wait_until((node.folder / "state/last-known.json").exists, "the state is cached")
    node.region.unreachable_services = ARBITER_ENDPOINTS
    assert node.run_action("start").returncode == 0
    assert "has been on this instance" in node.log()


@pytest.mark.parametrize(
    "is_moved_manually", [False, True], ids=["already associated", "moved manually"]
)
def test_start_succeeds_when_lambda_is_down_but_dynamodb_is_up(
    node: FakeNode, *, is_moved_manually: bool
) -> None:
    if is_moved_manually:  # The other case waits for the real timeout.
        node.shorten_delay("ownership", "REPLY_TIMEOUT_SECONDS", 1)
    node.region.grant(PEER if is_moved_manually else ME)
    node.start()
    node.region.processes_reports, node.region.unreachable_services = False, ("url",)
    start = begin_start(node)
    node.region.public_ips = [PUBLIC_IP]
    _, stderr = start.communicate(timeout=25)
    assert start.returncode == 0, stderr


@pytest.mark.parametrize("is_overlay", [False, True])
def test_confirmation_waits_for_a_start_that_begins_after_the_move(
    node: FakeNode, *, is_overlay: bool
) -> None:
    """The start's timeout is shorter than the time after which instance metadata is trusted."""
    if is_overlay:
        node.region.private_ip_index = NO_PRIVATE_IP
    fail_arbiter_and_active_node(node)
    node.region.public_ips = [] if is_overlay else [PUBLIC_IP]
    with ThreadPoolExecutor() as pool:
        confirmation = pool.submit(run_break_glass, node, "--moved", "eip")
        start = start_in_background(node, 20_000)
        _, stderr = start.communicate(timeout=25)
    assert (start.returncode, confirmation.result().returncode) == (0, 0), stderr


@pytest.mark.parametrize("is_overlay", [False, True], ids=["absent Elastic IP", "ended command"])
def test_confirmation_does_not_apply_to_an_absent_elastic_ip_or_a_later_start(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch, *, is_overlay: bool
) -> None:
    if is_overlay:
        node.region.private_ip_index = NO_PRIVATE_IP
    fail_arbiter_and_active_node(node)
    monkeypatch.setattr(break_glass, "_START_WAIT_SECONDS", 0)
    start = None if is_overlay else begin_start(node)
    assert break_glass.confirm_moved(load_settings(str(node.config), {}), ["eip"]) == 69
    assert "Operator confirmed" not in node.log()
    if start:
        start.terminate()
    start = start or start_in_background(node, 4_000)
    start.communicate(timeout=20)
    assert start.returncode != 0


def test_ips_that_move_together_share_their_steps() -> None:
    follows = {"a": (), "b": (), "c": ("db",), "d": ("db",), "e": ()}
    plans = [break_glass.FailoverPlan(name, "", "", ec2_command=f"move {name}") for name in follows]
    view = with_view(resources__top_level={"a": "web", "e": "web"})
    text = _format_plans(_group_by_service(plans, view, follows), "", "", 0)
    for line in ("move a && move e", "--moved a e", "--moved b", "--moved c d"):
        assert f" {line}\n" in text
