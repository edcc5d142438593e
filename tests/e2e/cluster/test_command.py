"""The operator's command on a real cluster: a script that knows what `--help` prints, no more."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.e2e.cluster.cli import run_cli_json
from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import CLUSTER_ID, Deployment
from tools.lab.environment import real_deployment

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(240)]


@pytest.fixture(scope="module")
def site() -> Iterator[Deployment]:
    with real_deployment() as site:
        site.aws.invoke("Reconciler", {})  # a new cluster is listed once the reconciler has seen it
        yield site


def settled(site: Deployment) -> tuple[str, str]:
    """The active node and the other one, once `list` finds nothing wrong."""
    site.cluster.wait_until(lambda: run_cli_json(site.aws, "list")[0] == 0, "list ends with 0", 90)
    (cluster,) = run_cli_json(site.aws, "list")[1]["clusters"]
    holder = cluster["addresses"][0]["active_node"]
    return holder, next(node for node in site.cluster.nodes if node != holder)


def test_a_switchover_is_planned_ordered_and_followed_to_its_end(site: Deployment) -> None:
    active, standby = settled(site)
    status, plan = run_cli_json(site.aws, "plan")
    assert (status, plan["addresses"][0]["to"]) == (0, standby)
    status, ended = run_cli_json(
        site.aws, "switchover", "--to", standby, "--yes", "--wait", "-m", "a test"
    )
    assert (status, ended["outcome"]) == (0, "moved"), ended
    assert run_cli_json(site.aws, "status")[0] == 0, "--wait ends when `status` is ok again"
    assert site.running_on() == [standby]
    assert site.world.holder() == standby
    told = [line["message"] for line in run_cli_json(site.aws, "history")[1]["entries"]]
    assert any(f"from {active} to {standby}" in line and "a test" in line for line in told)


def forced(site: Deployment, target: str) -> dict[str, Any]:
    """The manual invoke's outcome; on a busy machine it may take a second one to get it."""
    order = {"action": "failover", "cluster": CLUSTER_ID, "target": target, "force": True}
    answer: dict[str, Any] = site.aws.invoke("Api", order).result
    while answer["outcome"] == "accepted":
        answer = site.aws.invoke("Api", {**order, "request_id": answer["request"]}).result
    return answer


def test_a_forced_failover_to_a_node_that_ec2_refuses_harms_nothing(site: Deployment) -> None:
    active, standby = settled(site)
    before = run_cli_json(site.aws, "history")[1]["entries"]
    no = site.aws.faults.set(
        "error", operation="AssociateAddress", code="UnauthorizedOperation", status=403
    )
    answer = forced(site, standby)
    no.clear()
    assert answer["outcome"] == "refused"
    assert f"to {standby}: UnauthorizedOperation" in answer["message"]
    assert run_cli_json(site.aws, "history")[1]["entries"] == before
    assert (site.running_on(), site.world.holder()) == ([active], active)


def test_force_lifts_a_ban_and_standby(site: Deployment) -> None:
    active, standby = settled(site)
    assert isinstance(site.cluster, RealCluster)
    site.cluster.pcs(active, "resource", "ban", "eip", standby)
    site.cluster.pcs(active, "node", "standby", standby)
    assert forced(site, standby)["message"].startswith(f"served by {standby} after ")
    assert settled(site) == (standby, active)
    assert "cli-" not in site.cluster.pcs(active, "constraint", "location", "--full")


def test_a_split_brain_shows_and_an_order_decides_it(site: Deployment) -> None:
    active, standby = settled(site)
    site.cluster.partition(active)
    try:
        site.cluster.wait_until(
            lambda: any(
                problem["kind"] == "split-brain"
                for problem in run_cli_json(site.aws, "list")[1]["clusters"][0]["problems"]
            ),
            "list tells of the split-brain",
        )
        assert run_cli_json(site.aws, "status")[0] == 1
        assert forced(site, standby)["outcome"] == "moved"
        site.cluster.wait_until(lambda: site.running_on() == [standby], "the old copy stops")
    finally:
        site.cluster.heal()
    assert settled(site)[0] == standby
