"""`setup` never leaves a cluster without failover, in either direction."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

from tests.cluster.harness.procedures import add_cluster, expect_starts, migrate
from tests.cluster.harness.scenario import ONE_MOVE, scenario

IN_MAINTENANCE = "cibadmin --query --scope crm_config | grep -q maintenance-mode"


def assert_not_in_maintenance(cluster):
    assert cluster.run(f"{IN_MAINTENANCE} || echo no").strip() == "no"


def lose_node_in_swap(cluster, options, node, agent):
    """Run `setup` on n1, and power off a node as soon as the CIB has the new resource agent."""
    command = ["sh", "-c", f"eip-agent setup {options} --yes"]
    wait = f"until cibadmin --query --scope resources | grep -q '{agent}'; do :; done"
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(cluster.machines.run, "n1", command, check=False, seconds=300)
        cluster.machines.run("n2", ["sh", "-c", wait], seconds=200)
        cluster.power_off(node)
        return result.result()


@scenario("web", migrates_from="awseip", downtime_seconds=40, **ONE_MOVE)
def test_dropped_ssh_session_ends_maintenance_mode(cluster):
    add_cluster(cluster)
    with expect_starts(cluster, 0, gap_seconds=0):
        output = cluster.run(
            "env --default-signal eip-agent setup --yes 2>&1 & "
            f"until {IN_MAINTENANCE}; do :; done; kill -s HUP $!; ! wait $!",
            "n1",
        )
    assert "run this command again" in output
    assert_not_in_maintenance(cluster)
    cluster.power_off("n1")
    cluster.wait_until_served("n2")
    cluster.run("eip-agent setup --yes", "n2")


@scenario("web", migrates_from="awseip", downtime_seconds=40, **ONE_MOVE)
def test_cluster_fails_over_if_the_active_node_dies_in_setup(cluster):
    add_cluster(cluster)
    lose_node_in_swap(cluster, "", "n1", 'provider="eip-agent"')
    cluster.wait_until_served("n2")
    assert_not_in_maintenance(cluster)
    cluster.run("eip-agent setup --yes", "n2")


@scenario("web", migrates_from="awseip", downtime_seconds=50, **ONE_MOVE)
def test_cluster_fails_over_if_the_active_node_dies_while_it_leaves(cluster):
    migrate(cluster)
    cluster.has_arbiter = False
    lose_node_in_swap(cluster, "--leave", "n1", 'type="awseip"')
    cluster.wait_until_served("n2")
    assert_not_in_maintenance(cluster)
    cluster.run("eip-agent setup --leave --yes", "n2")


@scenario("web", migrates_from="awseip")
def test_setup_ends_maintenance_mode_if_a_standby_node_dies(cluster):
    add_cluster(cluster)
    result = lose_node_in_swap(cluster, "", "n2", 'provider="eip-agent"')
    assert "Waiting: The cluster has lost contact" not in result.stdout
    assert_not_in_maintenance(cluster)
    cluster.run("eip-agent setup --yes", "n1")
    cluster.has_arbiter = True
    cluster.rejoin()
    cluster.wait_until_ready()


@scenario("three-web", migrates_from="awseip", downtime_seconds=25, **ONE_MOVE)
def test_spare_node_that_is_shut_down_does_not_prevent_setup(cluster):
    (spare,) = set(cluster.nodes) - {cluster.active, cluster.standby}
    add_cluster(cluster)
    with expect_starts(cluster, 0, gap_seconds=0):
        cluster.stop_corosync(spare)
        cluster.run("eip-agent setup --yes", cluster.active)
        cluster.has_arbiter = True
        cluster.machines.start(spare)
        cluster.wait_until_ready()
    assert cluster.request_move(to=spare).returncode == 0
