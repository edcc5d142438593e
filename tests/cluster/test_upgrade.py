"""A cluster that the previous release has set up is upgraded and rolled back while a client runs.

The steps are those in docs/upgrade.md. `tests/deploy` updates the
stack with the real SAM CLI.
"""

# ruff: noqa: F811 - the parameters are imported fixtures

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Any

import pytest
from eip_agent import __version__

from tests import ROOT
from tests.cluster.harness import IP_RESOURCE
from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.procedures import allocate_ip, leave, move_with_resource_agent
from tests.cluster.harness.scenario import scenario
from tests.deploy.releases import PREVIOUS_VERSION, export_previous_release
from tests.support.real_cluster.change_ip import replace_ip
from tests.support.real_cluster.upgrade import (
    cluster,  # noqa: F401
    deploy,
    expect_no_gap_and_no_alert,
    fail_over,
    find_upgrade_command,
    install_agent,
    read_versions,
    roll_back_agents,
    run_cli,
    set_up_previous_release,
)
from tests.support.stack_updates import prepare_rollback, update_stack
from tools.lab.deployment import CLUSTER_ID
from tools.lab.emulator.intrinsics import TemplateError


@pytest.fixture
def previous(tmp_path: Path) -> Path:
    """Return a checkout of the previous release."""
    return export_previous_release(tmp_path / "previous")


def roll_back_stack(cluster: Cluster, previous: Path) -> None:
    """Follow the changelog, which keeps the new template."""
    deploy(cluster, prepare_rollback(Path(tempfile.mkdtemp(dir=previous.parent)) / "clone"))


@scenario("web", migrates_from="awseip", downtime_seconds=50, moves=4, restarts=4)
def test_cli_moves_the_service_with_a_stack_of_the_other_release(
    cluster: Cluster, previous: Path
) -> None:
    set_up_previous_release(cluster, previous)
    for cli_source, stack_source in ((ROOT, previous), (previous, ROOT)):
        if stack_source == ROOT:
            deploy(cluster, ROOT)
        for command in ("switchover", "failover --force"):
            target = cluster.standby
            if "--force" in command:
                cluster.set_standby_mode(target, "on")
                cluster.wait(lambda: cluster.read_status()["state"] == "at_risk", "that is known")
            run_cli(cluster, cli_source, f"eip-arbiter {command} {CLUSTER_ID} --to {target} --yes")
            cluster.wait_until_ready()
            assert cluster.active == target


# n1 gets the new agent first, so the failover between the versions has one direction in each case.
@scenario("hardened", migrates_from="awseip", downtime_seconds=20, moves=2, restarts=2)
@scenario(
    "fenced-web",
    migrates_from="awseip",
    active_node="n2",
    downtime_seconds=95,
    moves=2,
    restarts=2,
    fenced_nodes=2,
)
def test_cluster_of_previous_release_is_upgraded_and_rolled_back(
    cluster: Cluster, previous: Path
) -> None:
    events: list[Any] = []
    cluster.aws.events.subscribe(lambda _bus, event: events.append(event))
    set_up_previous_release(cluster, previous)

    with expect_no_gap_and_no_alert(cluster, events):
        deploy(cluster, ROOT)
    with expect_no_gap_and_no_alert(cluster, events):
        install_new = find_upgrade_command(cluster)
        install_agent(cluster, "n1", install_new, __version__)
    fail_over(cluster)
    assert read_versions(cluster)["n2"] == PREVIOUS_VERSION
    with expect_no_gap_and_no_alert(cluster, events):
        install_agent(cluster, "n2", install_new, __version__)
        cluster.wait_until_ready()  # The restarted agent has yet to check for obstacles.
        assert __version__ in run_cli(cluster, ROOT, f"eip-arbiter doctor {CLUSTER_ID}")

    with expect_no_gap_and_no_alert(cluster, events):
        roll_back_stack(cluster, previous)
    fail_over(cluster)
    with expect_no_gap_and_no_alert(cluster, events):
        roll_back_agents(cluster, previous)


@pytest.mark.parametrize("has_policies", ["true", "false"])
@scenario("web", migrates_from="awseip", downtime_seconds=60, moves=2, restarts=2)
def test_previous_agents_fail_over_after_an_update_and_a_refused_rollback(
    cluster: Cluster, previous: Path, has_policies: str
) -> None:
    parameters = {"EnableResourcePolicies": has_policies}
    update_stack(cluster.aws, parameters, previous, validates_policies=False)
    set_up_previous_release(cluster, previous)
    deploy(cluster, ROOT, **parameters)
    fail_over(cluster)
    with pytest.raises(TemplateError, match="the policy is invalid"):
        deploy(cluster, previous, **parameters)
    fail_over(cluster)
    assert set(read_versions(cluster).values()) == {PREVIOUS_VERSION}
    assert {move.principal for move in cluster.world.moves(IP_RESOURCE)[-2:]} == {"Arbitration"}


@scenario("web", migrates_from="awseip", downtime_seconds=70, moves=2, restarts=2)
def test_replaced_ip_is_kept_after_a_rollback(cluster: Cluster, previous: Path) -> None:
    """The agents have the previous version throughout."""
    events: list[Any] = []
    cluster.aws.events.subscribe(lambda _bus, event: events.append(event))
    set_up_previous_release(cluster, previous)
    deploy(cluster, ROOT)
    replace_ip(cluster, allocate_ip(cluster))
    with expect_no_gap_and_no_alert(cluster, events):
        roll_back_stack(cluster, previous)
    fail_over(cluster)
    assert set(read_versions(cluster).values()) == {PREVIOUS_VERSION}
    leave(cluster)
    move_with_resource_agent(cluster)
