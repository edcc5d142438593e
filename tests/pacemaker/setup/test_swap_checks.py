"""`setup` refuses a layout in which the change of an agent would restart or move the service."""

from __future__ import annotations

import subprocess

import pytest

from tests.support.agent.setup_cluster import IP, build_primitive
from tests.support.agent.setup_examples import (
    AWSEIP,
    DATABASE,
    WEB,
    assert_refused,
    cluster,  # noqa: F401
    follow_database,
    group,
)

# ruff: noqa: F811 - the tests' parameter is the imported fixture


def add_default(cluster, provider, agent):
    section = f"""<meta_attributes id="by-agent" score="5"><rule id="rule" score="INFINITY">
      <rsc_expression id="type" class="ocf" provider="{provider}" type="{agent}"/></rule>
      <nvpair id="value" name="resource-stickiness" value="500"/></meta_attributes>"""
    text = cluster.path.read_text().replace("</rsc_defaults>", f"{section}</rsc_defaults>")
    cluster.path.write_text(text)


def test_cluster_without_probes_is_refused(cluster, capsys):
    cluster.start(group(AWSEIP, WEB), properties={"enable-startup-probes": "false"})
    assert_refused(cluster, capsys, "enable-startup-probes=false")
    cluster.node = "n2"
    assert_refused(cluster, capsys, "Run: crm_attribute --name enable-startup-probes --delete")
    delete = "crm_attribute", "--name=enable-startup-probes", "--delete", "--node=n1"
    subprocess.run([*delete, "--type=crm_config"], check=True)
    cluster.settle()
    cluster.node = "n1"
    assert cluster.run_setup() == 0


@pytest.mark.parametrize(("node", "score", "is_refused"), [("n1", "5", True), ("n2", "-5", False)])
def test_resource_must_be_probed_on_its_own_node(cluster, capsys, node, score, is_refused):
    values = f'id="hidden" rsc="service" node="{node}" score="{score}" resource-discovery="never"'
    cluster.start(group(AWSEIP, WEB), f"<rsc_location {values}/>")
    if is_refused:
        assert_refused(cluster, capsys, "resource-discovery=never in hidden")
    else:
        assert (cluster.run_setup(), cluster.actions) == (0, [])


@pytest.mark.parametrize("agent", ["heartbeat:awseip", "eip-agent:Dummy"])
def test_default_that_selects_the_old_or_the_new_agent_is_refused(cluster, capsys, agent):
    cluster.start(group(AWSEIP, WEB), defaults={"resource-stickiness": "1"})
    add_default(cluster, *agent.split(":"))
    assert_refused(cluster, capsys, "by-agent selects resources by their agent")


def test_default_for_another_agent_is_no_obstacle(cluster):
    cluster.start(group(AWSEIP, WEB), defaults={"resource-stickiness": "1"})
    add_default(cluster, "heartbeat", "nginx")
    assert (cluster.run_setup(), cluster.actions) == (0, [])


def test_leaving_has_the_same_check(cluster, capsys):
    cluster.start(group(AWSEIP, WEB), defaults={"resource-stickiness": "1"})
    assert cluster.run_setup() == 0
    add_default(cluster, "heartbeat", "awseip")
    assert_refused(cluster, capsys, "by-agent selects resources by their agent", leave=True)


def test_one_run_names_three_independent_obstacles(cluster, capsys):
    rival = build_primitive("rival", "custom:move-ip", address=IP)
    cluster.start(group(AWSEIP, WEB) + rival + DATABASE, follow_database("service"))
    add_default(cluster, "heartbeat", "awseip")
    assert cluster.run_setup() == 1
    heading, *lines = capsys.readouterr().err.splitlines()
    obstacles = [line for line in lines if line.startswith("  - ")]
    assert (heading, len(obstacles)) == ("Setup has found 3 obstacles:", 3)
    for text, line in zip(("rival seems to move", "by-agent", "db"), obstacles, strict=True):
        assert text in line
    assert cluster.changes == []


def test_one_run_of_leaving_names_all_obstacles(cluster, capsys):
    cluster.start(group(AWSEIP, WEB))
    assert cluster.run_setup() == 0
    add_default(cluster, "heartbeat", "awseip")
    cluster.broken_agents.add("awseip")
    cluster.changes.clear()
    assert cluster.run_setup(leave=True) == 1
    error = capsys.readouterr().err
    assert all(each in error for each in ("2 obstacles", "by-agent", "does not find the IP"))
    assert cluster.changes == []
