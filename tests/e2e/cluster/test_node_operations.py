"""Tests the installed agent on a real cluster: the doctor, health checks and agent restarts."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from tests.e2e.cluster.helpers import AGENT_CONFIG, get_active_and_standby, stop_agent
from tools.lab.cluster.real import RealCluster
from tools.lab.environment import STATE_FILE, install, real_cluster, start_agent

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(120)]


HEALTH_PORT = 8099
TCP_SERVER_SCRIPT = f"""import socketserver
socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer(("127.0.0.1", {HEALTH_PORT}), lambda *_: None).serve_forever()"""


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


def restart_agent(cluster: RealCluster, node: str, extra_settings: str = "") -> None:
    """Append settings to the agent's configuration, and restart the agent."""
    text = cluster.node(node).path(AGENT_CONFIG).read_text()
    cluster.node(node).install(AGENT_CONFIG, text + extra_settings)
    stop_agent(cluster, node)
    start_agent(cluster, node)


def get_node_health(cluster: RealCluster, node: str) -> str:
    result = cluster.run(
        node, ["attrd_updater", "--name", "#health-eip-agent", "--query"], check=False
    )
    return result.stdout.partition('value="')[2].partition('"')[0]


def test_failed_health_check_turns_the_node_red_and_moves_the_resource_once(
    cluster: RealCluster,
) -> None:
    active, standby = get_active_and_standby(cluster)
    service = cluster.spawn(active, ["python3", "-c", TCP_SERVER_SCRIPT], log="service.log")
    checks = f"health_tcp = 127.0.0.1:{HEALTH_PORT}\nhealth_seconds = 0.2\n"
    restart_agent(cluster, active, checks)
    cluster.wait_until(lambda: get_node_health(cluster, active) == "green", f"{active} is green")
    assert "Pacemaker ignores their result" in run_doctor(cluster, active)[1]["Node health"]
    cluster.pcs(active, "property", "set", "node-health-strategy=migrate-on-red")
    assert cluster.started_on("eip") == (active,), "an agent restart must not move the resource"
    service.kill()
    cluster.wait_started("eip", standby)
    assert get_node_health(cluster, active) == "red"
    restart_agent(cluster, active)
    assert get_node_health(cluster, active) == "red", "an agent restart must not reset the health"
    cluster.spawn(active, ["python3", "-c", TCP_SERVER_SCRIPT], log="service.log")
    cluster.wait_until(
        lambda: get_node_health(cluster, active) == "green", f"{active} is green again"
    )
    assert cluster.started_on("eip") == (standby,)
    for node in cluster.nodes:
        wait_until_doctor_passes(cluster, node)


def has_failure(cluster: RealCluster, node: str) -> bool:
    view = cluster.view(node)
    return view is not None and any(f.node == node for f in view.failures)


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
    cluster.run(standby, ["rm", "/run/eip-agent/words.json"])
    start_agent(cluster, standby)
    cluster.wait_until(
        lambda: cluster.run(standby, ["test", "-s", STATE_FILE], check=False).returncode == 0,
        "a monitor operation restores the state file",
    )
    assert (cluster.started_on("eip"), has_failure(cluster, standby)) == ((standby,), False)
    for node in cluster.nodes:
        wait_until_doctor_passes(cluster, node)
