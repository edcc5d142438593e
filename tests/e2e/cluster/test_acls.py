"""Tests the agent with Pacemaker ACLs, and with a host name that differs from the node name.

The tests share a cluster and run in order.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest

from tests.e2e.cluster.helpers import AGENT_CONFIG, get_active_and_standby, stop_agent
from tools.lab.environment import Environment, install, real_cluster, start_agent

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(240)]

ROLE = (
    "acl role create eip-agent-role read xpath /cib write xpath /cib/configuration/constraints"
    " write xpath /cib/status"
)
"""The ACL role that docs/nodes.md recommends."""


@pytest.fixture(scope="module")
def env() -> Iterator[Environment]:
    with real_cluster() as env:
        install(env)
        env.cluster.wait_until(lambda: bool(env.cluster.started_on("eip")), "eip starts", 150)
        yield env


def run_doctor(env: Environment, node: str) -> dict[str, dict[str, str]]:
    """Run the doctor, and return the last finding of each check."""
    result = env.cluster.run(node, ["eip-agent", "doctor", "--json"], check=False)
    return {finding["check"]: finding for finding in json.loads(result.stdout)["findings"]}


def get_agent_status(env: Environment, node: str) -> dict[str, Any]:
    result = env.cluster.run(node, ["eip-agent", "status", "--json"])
    response: dict[str, Any] = json.loads(result.stdout)
    return response


def can_read_cib(env: Environment, node: str) -> bool:
    return bool(get_agent_status(env, node)["cluster_polls"] == "ok")


def run_as_agent(env: Environment, node: str, command: str) -> str:
    """Run a command as the agent's user, and return "EXIT_CODE: OUTPUT"."""
    user = int(env.cluster.run(node, ["id", "-u", "eip-agent"]).stdout)
    result = env.cluster.run(node, shlex.split(command), user=user, check=False)
    return f"{result.returncode}: {result.stdout}{result.stderr}"


def test_missing_acl_role_is_reported_by_log_status_and_doctor(
    env: Environment,
) -> None:
    env.cluster.pcs("n1", "acl", "enable")
    env.cluster.wait_until(
        lambda: get_agent_status(env, "n1")["cluster_polls"] != "ok", "the ACLs block the agent"
    )
    assert "run: eip-agent doctor" in get_agent_status(env, "n1")["cluster_polls"]
    assert (
        "run: eip-agent doctor"
        in (env.cluster.node("n1").home / "log" / "eip-agent.log").read_text()
    )
    findings = run_doctor(env, "n1")
    assert findings["Pacemaker ACLs"]["level"] == "failure"
    assert f"pcs {ROLE}" in findings["Pacemaker ACLs"]["remediation"]
    assert findings["Agent view"]["level"] == "failure"


def test_agent_repairs_the_cib_section_that_a_denied_update_damaged(env: Environment) -> None:
    """The damage needs an empty section. A join rarely causes that, so the test deletes it."""
    cluster, section = env.cluster, "//node_state[@uname='n2']/transient_attributes"

    def is_in_cib(xpath: str) -> bool:
        return not cluster.run("n1", ["cibadmin", "-Q", "-A", xpath], check=False).returncode

    cluster.wait_until(lambda: not can_read_cib(env, "n2"), "the ACLs block the agent")
    cluster.run("n1", ["cibadmin", "--delete", "--xpath", section])
    run_as_agent(env, "n2", "attrd_updater --name eip-arbiter-instance --update denied")
    cluster.wait_until(partial(is_in_cib, f"{section}[not(@id)]"), "Pacemaker damages the section")
    cluster.pcs("n1", "acl", "disable")
    cluster.wait_until(
        lambda: not is_in_cib(f"{section}[not(@id)]"), "the agent repairs the section"
    )
    cluster.wait_until(
        lambda: "eip-arbiter-instance" in cluster.run("n1", ["crm_mon", "-1A", "--node=n2"]).stdout,
        "Pacemaker shows the node's attributes again",
    )
    cluster.pcs("n1", "acl", "enable")


def test_documented_role_allows_failovers_and_bans(env: Environment) -> None:
    env.cluster.pcs("n1", *shlex.split(ROLE))
    env.cluster.pcs("n1", "acl", "user", "create", "eip-agent", "eip-agent-role")
    for node in env.cluster.nodes:
        env.cluster.wait_until(partial(can_read_cib, env, node), "the agent can read the CIB")
        findings = run_doctor(env, node)
        assert findings["Pacemaker ACLs"]["level"] == findings["Agent view"]["level"] == "ok"
    active, standby = get_active_and_standby(env.cluster)
    env.cluster.pcs(active, "node", "standby", active)
    env.cluster.wait_started("eip", standby)
    env.cluster.wait_until(lambda: env.world.holder() == standby, "the IP moves")
    env.cluster.pcs(active, "node", "unstandby", active)
    ban = f"crm_resource --ban --resource eip --node {standby} --lifetime PT5M"
    assert run_as_agent(env, standby, ban).startswith("0:"), "failover requests need bans"
    env.cluster.wait_started("eip", active)
    assert run_as_agent(env, standby, "crm_resource --clear --resource eip").startswith("0:")


def test_documented_role_allows_cleaning_up_a_failure(env: Environment) -> None:
    def has_failure() -> bool:
        output = env.cluster.run("n1", ["crm_mon", "-1", "-f"]).stdout
        return "fail-count" in output or "Failed Resource Actions" in output

    active, standby = get_active_and_standby(env.cluster)
    env.cluster.run(active, shlex.split(f"crm_resource --fail --resource eip --node {active}"))
    env.cluster.wait_started("eip", standby)
    assert has_failure()
    cleanup = f"crm_resource --cleanup --resource eip --node {active}"
    # The command exits with 0 even if the ACLs prevented the cleanup, so also check the effect.
    assert run_as_agent(env, active, cleanup).startswith("0:")
    env.cluster.wait_until(lambda: not has_failure(), "the failure is cleared")


def test_agent_reports_the_pacemaker_node_name_if_the_host_name_differs(
    env: Environment,
) -> None:
    cluster = env.cluster
    for node in cluster.nodes:
        config = (
            cluster.node(node).path(AGENT_CONFIG).read_text().replace(f"node_name = {node}\n", "")
        )
        cluster.node(node).install(AGENT_CONFIG, config)
        cluster.run(node, ["hostname", f"ip-10-0-{node}"])
        stop_agent(cluster, node)
        start_agent(cluster, node)
    for node in cluster.nodes:
        cluster.wait_until(partial(has_report, env, node), "the agent responds")
        assert get_agent_status(env, node)["report"]["node_name"] == node
        findings = run_doctor(env, node)
        assert (
            findings["Node name"]["message"]
            == f"Pacemaker calls this node {node}, not ip-10-0-{node}"
        )
        assert findings["This node"]["level"] == findings["Agent view"]["level"] == "ok"
    active, standby = get_active_and_standby(cluster)
    cluster.pcs(active, "node", "standby", active)
    cluster.wait_started("eip", standby)
    cluster.wait_until(lambda: env.world.holder() == standby, "the IP moves")


def has_report(env: Environment, node: str) -> bool:
    result = env.cluster.run(node, ["eip-agent", "status", "--json"], check=False)
    return result.returncode == 0 and bool(json.loads(result.stdout)["report"])
