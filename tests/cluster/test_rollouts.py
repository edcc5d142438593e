"""A rollout that cuts off a working agent is undone, and a healthy rollout is not.

The nodes have a real systemd, which the installer needs in order to restart the agent.
"""

from __future__ import annotations

import json
import subprocess
from functools import partial
from pathlib import Path

import pytest
from eip_agent import __version__

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.scenario import ONE_MOVE, scenario
from tests.deploy.releases import build_from, clone_working_tree
from tests.support.ansible import PROGRAMS_BY_AGE
from tests.support.real_cluster.migration import join
from tests.support.real_cluster.terraform_and_ansible import (
    NEXT_VERSION,
    TRIAL,
    Workstation,
    expect_version,
)
from tests.support.real_cluster.upgrade import run_cli
from tools.lab.deployment import CLUSTER_ID

pytestmark = pytest.mark.timeout(1800)

RESTORED = "have been restored"
DAEMON = "node_agent/src/eip_agent/daemon/main.py"
FIRST_STATEMENT = "    signal.signal(signal.SIGINT, signal.SIG_DFL)\n"


def activate(cluster: Cluster, home: Path, ansible: str) -> Workstation:
    workstation = Workstation(cluster, home, ansible)
    workstation.edit("site.yml", "trial", "active")
    workstation.follow(TRIAL)
    cluster.has_arbiter = True
    cluster.wait_until_ready()
    return workstation


def is_confirmed(cluster: Cluster, node: str) -> bool:
    status = json.loads(cluster.run("eip-agent status --json || true", node))
    return any(each["is_location_current"] for each in status.get("resources", {}).values())


def expect_undo(cluster: Cluster, output: str) -> None:
    assert RESTORED in output
    assert output.count("fatal:") <= 1, "Ansible has continued with the next node"
    assert all(is_confirmed(cluster, node) for node in cluster.nodes)


def make_daemon_crash(checkout: Path) -> None:
    source = (checkout / DAEMON).read_text()
    assert FIRST_STATEMENT in source
    (checkout / DAEMON).write_text(source.replace(FIRST_STATEMENT, "    raise RuntimeError\n"))


@pytest.mark.parametrize("ansible", PROGRAMS_BY_AGE)
@scenario("hardened", migrates_from="awseip", downtime_seconds=25, **ONE_MOVE)
def test_failed_plays_leave_a_cluster_that_fails_over(
    cluster: Cluster, tmp_path: Path, ansible: str
) -> None:
    workstation = activate(cluster, tmp_path, ansible)
    settings = {"endpoint_url": cluster.aws.endpoint_url, "proxy": "http://127.0.0.1:3128"}
    dead_proxy = json.dumps({"eip_agent_settings": settings})
    with cluster.expect_no_gap():
        for _ in range(2):
            expect_undo(cluster, workstation.run(f"! ansible-playbook site.yml -e '{dead_proxy}'"))

        settings = {"endpoint_url": cluster.aws.endpoint_url, "resources": "nginx"}
        no_ip = json.dumps({"eip_agent_settings": settings})
        expect_undo(cluster, workstation.run(f"! ansible-playbook site.yml -e '{no_ip}'"))

        make_daemon_crash(tmp_path / "repository")
        workstation.publish_next_version()
        workstation.pin(__version__, NEXT_VERSION)
        workstation.run("ansible-galaxy collection install --force -r requirements.yml")
        expect_undo(cluster, workstation.run("! ansible-playbook site.yml"))
        expect_version(cluster, __version__)
    cluster.stop_corosync(cluster.active)
    cluster.wait_until_served(cluster.standby)


@pytest.mark.parametrize("ansible", PROGRAMS_BY_AGE)
@scenario("hardened", migrates_from="awseip")
def test_play_starts_a_stopped_agent_although_another_node_cannot_reach_aws(
    cluster: Cluster, tmp_path: Path, ansible: str
) -> None:
    """The standby node is the first host, so the play meets the silent node first."""
    workstation = activate(cluster, tmp_path, ansible)
    cluster.block_aws(cluster.standby)
    cluster.run("systemctl stop eip-agent", cluster.active)
    output = workstation.run("! ansible-playbook site.yml --forks=1")
    assert is_confirmed(cluster, cluster.active)
    assert "the arbiter has confirmed no report" in output
    assert "is_location_current" not in output
    cluster.restore_aws()
    cluster.wait_until_ready()


def set_up(cluster: Cluster) -> None:
    join(cluster)
    cluster.run_setup(cluster.active)
    cluster.wait_until_ready()


@scenario("hardened", migrates_from="awseip")
def test_join_fails_after_the_installer_has_undone_a_crashing_release(
    cluster: Cluster, tmp_path: Path
) -> None:
    def run_on_node(node: str, script: str) -> subprocess.CompletedProcess[str]:
        return cluster.machines.node(node).run(["sh", "-c", script], check=False, seconds=240)

    set_up(cluster)
    for name, node in cluster.world.nodes.items():
        cluster.aws.ssm.shells[node.instance_id] = partial(run_on_node, name)
    checkout = clone_working_tree(tmp_path / "checkout")
    make_daemon_crash(checkout)
    expect_undo(cluster, run_cli(cluster, checkout, f"! eip-arbiter join {CLUSTER_ID}"))
    cluster.wait_until_ready()


@scenario("hardened", "hardened-auto-assigned", migrates_from="awseip")
def test_healthy_upgrades_are_never_undone(cluster: Cluster, tmp_path: Path) -> None:
    set_up(cluster)
    checkout = clone_working_tree(tmp_path / "checkout")
    for number in range(10):
        with (checkout / DAEMON).open("a") as file:
            file.write(f"# Release {number}\n")
        (tmp_path / "installer").write_bytes(build_from(checkout, f"99.0.{number}"))
        cluster.machines.install("/usr/local/eip-agent.sh", tmp_path / "installer")
        for node in cluster.nodes:
            output = cluster.run("sh /usr/local/eip-agent.sh", node)
            assert "The arbiter confirms the agent's reports." in output
    cluster.wait_until_ready()
