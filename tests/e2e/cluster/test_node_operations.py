"""Tests the installed agent on a real cluster: the doctor and agent restarts."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from tests.e2e.cluster.helpers import get_active_and_standby, stop_agent
from tools.lab.cluster.real import RealCluster
from tools.lab.environment import STATE_FILE, install, real_cluster, start_agent

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(120)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[RealCluster]:
    with real_cluster() as env:
        install(env)
        env.cluster.wait_until(lambda: bool(env.cluster.started_on("eip")), "eip is started")
        for name in env.cluster.nodes:
            env.cluster.run(name, ["systemctl", "enable", "eip-agent.service"])
        yield env.cluster


def run_doctor(cluster: RealCluster, node: str) -> tuple[int, dict[str, str]]:
    """Run the doctor. Return its exit code, and the message of each check that did not pass."""
    result = cluster.run(node, ["eip-agent", "doctor", "--json"], check=False)
    findings = json.loads(result.stdout)["findings"]
    problems = {f["check"]: f["message"] for f in findings if f["level"] in ("warning", "failure")}
    return result.returncode, problems


def wait_until_doctor_passes(cluster: RealCluster, node: str) -> None:
    cluster.wait_until(lambda: run_doctor(cluster, node) == (0, {}), f"the doctor passes on {node}")


def test_doctor_passes_on_a_cluster_that_is_set_up_as_documented(
    cluster: RealCluster,
) -> None:
    for node in cluster.nodes:
        wait_until_doctor_passes(cluster, node)


def test_doctor_warns_about_an_unsafe_multiple_active_setting(cluster: RealCluster) -> None:
    cluster.pcs("n1", "resource", "update", "eip", "meta", "multiple-active=stop_unexpected")
    exit_code, problems = run_doctor(cluster, "n2")
    assert (exit_code, list(problems)) == (2, ["Resource eip"])
    cluster.pcs("n1", "resource", "update", "eip", "meta", "multiple-active=block")


def test_doctor_fails_if_aws_is_unreachable(cluster: RealCluster) -> None:
    cluster.block_aws("n2", "blackhole")
    exit_code, problems = run_doctor(cluster, "n2")
    assert exit_code == 1
    assert {"EventBridge endpoint", "DynamoDB endpoint"} <= set(problems)
    assert run_doctor(cluster, "n1")[0] == 0
    cluster.restore_aws("n2")
    wait_until_doctor_passes(cluster, "n2")


def has_failure(cluster: RealCluster, node: str) -> bool:
    view = cluster.view(node)
    return view is not None and any(f.node == node for f in view.failures)


@pytest.mark.timeout(300)  # The start alone takes a minute to fail.
def test_start_that_failed_without_the_agent_succeeds_once_the_agent_runs(
    cluster: RealCluster,
) -> None:
    active, standby = get_active_and_standby(cluster)
    stop_agent(cluster, standby)
    cluster.pcs(active, "node", "standby", active)
    cluster.wait_until(lambda: has_failure(cluster, standby), "the start fails", 75)
    assert cluster.started_on("eip") == ()
    start_agent(cluster, standby)
    cluster.wait_started("eip", standby)
    cluster.pcs(active, "node", "unstandby", active)
    for node in cluster.nodes:
        wait_until_doctor_passes(cluster, node)


def test_node_takes_over_and_keeps_serving_if_the_state_file_cannot_be_written(
    cluster: RealCluster,
) -> None:
    active, standby = get_active_and_standby(cluster)
    folder = STATE_FILE.rpartition("/")[0]
    cluster.run(standby, ["mount", "-t", "tmpfs", "-o", "size=4k", "tmpfs", folder])
    cluster.run(standby, ["dd", "if=/dev/zero", f"of={folder}/fill", "bs=4k", "count=1"])
    cluster.pcs(active, "node", "standby", active)
    cluster.wait_started("eip", standby)
    cluster.pcs(active, "node", "unstandby", active)
    # Delete the state file and the agent's record, so that only Pacemaker knows that eip runs.
    stop_agent(cluster, standby)
    cluster.run(standby, ["umount", "--lazy", folder])
    cluster.run(standby, ["rm", "/run/eip-agent/actions.json"])
    start_agent(cluster, standby)
    cluster.wait_until(
        lambda: cluster.run(standby, ["test", "-s", STATE_FILE], check=False).returncode == 0,
        "a monitor operation restores the state file",
    )
    assert (cluster.started_on("eip"), has_failure(cluster, standby)) == ((standby,), False)
    for node in cluster.nodes:
        wait_until_doctor_passes(cluster, node)
