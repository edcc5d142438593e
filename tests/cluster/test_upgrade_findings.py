"""The findings page nobody in an upgrade from 0.10.0, and a rollback follows a rename."""

# ruff: noqa: F811 - the tests' parameters are the imported fixtures

from eip_agent import __version__

from tests import ROOT
from tests.cluster.harness.procedures import Procedure
from tests.cluster.harness.renames import NEW_NAME, rename_followed_resource
from tests.cluster.harness.scenario import scenario
from tests.cluster.harness.verdicts import expect_risk
from tests.support.real_cluster.footprint import (
    IDLE_MINUTES,
    MAX_RESIDENT_MB,
    WARM_UP_SECONDS,
    Meter,
)
from tests.support.real_cluster.rename_overlay_agent import (
    previous,  # noqa: F401
    upgrade,
)
from tests.support.real_cluster.upgrade import (
    cluster,  # noqa: F401
    deploy,
    fail_over,
    find_upgrade_command,
    install_agent,
    roll_back_agents,
    set_up_previous_release,
)
from tests.support.real_cluster.upgrade_replacements import expect_no_effect
from tools.lab.deployment import CLUSTER_ID


@scenario("reference", migrates_from="awseip")
def test_cluster_that_manages_only_the_ip_is_never_paged(cluster, previous):
    set_up_previous_release(cluster, previous)
    with expect_no_effect(cluster):
        upgrade(cluster)
        cluster.wait(lambda: cluster.read_status()["state"] == "not_set_up", "setup is due")
        for _ in range(4):  # This outlasts the grace period.
            cluster.run_reconciler()
            cluster.observe(28)
        assert "Accept this risk" in cluster.run("eip-agent setup --yes", cluster.active)
        assert cluster.read_status()["state"] == "ok"
    with expect_risk(cluster, cluster.active, "Resource", "No application is tied to eip"):
        cluster.run("crm_resource -r eip --meta --delete-parameter eip-agent-accept-no-application")
    Procedure(cluster, "runbook.md", "Finding").run_on_node(
        cluster.active, "crm_resource --resource"
    )
    cluster.wait_until_ready()


@scenario("web", migrates_from="awseip", downtime_seconds=90, moves=1, restarts=2)
def test_rollback_after_a_rename_keeps_failover(cluster, previous):
    set_up_previous_release(cluster, previous)
    with expect_no_effect(cluster):
        upgrade(cluster)
        cluster.run("eip-agent setup --yes", cluster.active)
    rename_followed_resource(cluster)
    assert not cluster.run_cli("join", CLUSTER_ID, f"--resource={NEW_NAME}", "--yes").returncode
    with expect_no_effect(cluster):
        roll_back_agents(cluster, previous)
    fail_over(cluster)


@scenario("three-web", migrates_from="awseip", needs_idle_machine=True)
def test_idle_agent_costs_about_as_much_as_that_of_the_previous_release(cluster, previous):
    """Two standby nodes of one cluster run the two releases at the same time."""
    set_up_previous_release(cluster, previous)
    deploy(cluster, ROOT)
    install_agent(cluster, "n3", find_upgrade_command(cluster), __version__)
    cluster.observe(WARM_UP_SECONDS)
    meters = Meter(cluster, "n2"), Meter(cluster, "n3")
    for _ in range(IDLE_MINUTES):
        cluster.observe(60)
    old, new = (each.measure() for each in meters)
    print(old, new)  # noqa: T201 - `pytest -rP` shows the figures.
    assert new["resident_mb"] < MAX_RESIDENT_MB
    assert new["cpu_percent"] <= 1.2 * old["cpu_percent"]
