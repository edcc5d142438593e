"""Tests the `eip-arbiter` CLI and forced failovers against a real cluster."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.e2e.cluster.helpers import get_peer, read_cib, run_cli_json
from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import CLUSTER_ID, Deployment, get_status
from tools.lab.environment import real_deployment

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(240)]


@pytest.fixture(scope="module")
def deployment() -> Iterator[Deployment]:
    with real_deployment() as deployment:
        deployment.aws.invoke("Reconciler", {})  # The reconciler adds a new cluster to the list.
        yield deployment


def wait_until_ok(deployment: Deployment) -> tuple[str, str]:
    """Wait until `eip-arbiter list` reports no problem. Return the active and standby nodes."""
    deployment.cluster.wait_until(
        # Starting the CLI is expensive, so check the API first.
        lambda: (
            get_status(deployment.aws)["state"] == "ok"
            and run_cli_json(deployment.aws, "list")[0] == 0
        ),
        "list reports no problem",
        90,
    )
    (cluster,) = run_cli_json(deployment.aws, "list")[1]["clusters"]
    active = cluster["addresses"][0]["active_node"]
    return active, get_peer(active)


def test_switchover_follows_the_plan_and_appears_in_the_history(deployment: Deployment) -> None:
    active, standby = wait_until_ok(deployment)
    exit_code, plan = run_cli_json(deployment.aws, "doctor")
    assert (exit_code, plan["failovers"][0]["to"]) == (0, standby)
    exit_code, result = run_cli_json(
        deployment.aws, "switchover", "--to", standby, "--yes", "--wait", "-m", "a test"
    )
    assert (exit_code, result["outcome"]) == (0, "moved"), result
    assert run_cli_json(deployment.aws, "status")[0] == 0, "--wait returned too early"
    assert deployment.running_on() == [standby]
    assert deployment.world.holder() == standby
    messages = [line["message"] for line in run_cli_json(deployment.aws, "history")[1]["entries"]]
    assert any(f"from {active} to {standby}" in line and "a test" in line for line in messages)


def force_failover(deployment: Deployment, target: str) -> dict[str, Any]:
    """Invoke a forced failover, and repeat the call until the outcome is final."""
    request = {"action": "failover", "cluster": CLUSTER_ID, "target": target, "force": True}
    response: dict[str, Any] = deployment.aws.invoke("Api", request).result
    while response["outcome"] == "accepted":
        response = deployment.aws.invoke(
            "Api", {**request, "request_id": response["request"]}
        ).result
    return response


def test_forced_failover_changes_nothing_if_ec2_denies_the_move(deployment: Deployment) -> None:
    active, standby = wait_until_ok(deployment)
    before = run_cli_json(deployment.aws, "history")[1]["entries"]
    fault = deployment.aws.faults.set(
        "error", operation="AssociateAddress", code="UnauthorizedOperation", status=403
    )
    response = force_failover(deployment, standby)
    fault.clear()
    assert response["outcome"] == "refused"
    assert f"to {standby}: UnauthorizedOperation" in response["message"]
    assert run_cli_json(deployment.aws, "history")[1]["entries"] == before
    assert (deployment.running_on(), deployment.world.holder()) == ([active], active)


def test_forced_failover_clears_a_ban_and_standby_mode(deployment: Deployment) -> None:
    active, standby = wait_until_ok(deployment)
    assert isinstance(deployment.cluster, RealCluster)
    deployment.cluster.pcs(active, "resource", "ban", "eip", standby)
    deployment.cluster.pcs(active, "node", "standby", standby)
    assert force_failover(deployment, standby)["message"].startswith(f"served by {standby} after ")
    assert wait_until_ok(deployment) == (standby, active)
    assert "rsc_location" not in read_cib(deployment.cluster, "constraints", active)


def test_split_brain_is_listed_and_a_forced_failover_resolves_it(deployment: Deployment) -> None:
    active, standby = wait_until_ok(deployment)
    deployment.cluster.partition(active)
    try:
        deployment.cluster.wait_until(
            lambda: any(
                problem["kind"] == "split-brain"
                for problem in run_cli_json(deployment.aws, "list")[1]["clusters"][0]["problems"]
            ),
            "list reports the split-brain",
        )
        assert run_cli_json(deployment.aws, "status")[0] == 1
        assert force_failover(deployment, standby)["outcome"] == "moved"
        deployment.cluster.wait_until(
            lambda: deployment.running_on() == [standby], f"eip stops on {active}"
        )
    finally:
        deployment.cluster.heal()
    assert wait_until_ok(deployment)[0] == standby
