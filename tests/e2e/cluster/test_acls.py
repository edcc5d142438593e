"""What hides Pacemaker from the agent: its ACLs, and a machine that is called otherwise."""

from __future__ import annotations

import json
import os
import shlex
import signal
from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest

from tools.lab.environment import Environment, install, real_cluster, start_agent

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(240)]

ROLE = (
    "acl role create eip-agent-role read xpath /cib write xpath /cib/configuration/constraints"
    " write xpath /cib/status"
)
"""As docs/nodes.md has it."""

CONFIG = "/etc/eip-agent/eip-agent.conf"


@pytest.fixture(scope="module")
def place() -> Iterator[Environment]:
    with real_cluster() as made:
        install(made)
        made.cluster.wait_until(lambda: bool(made.cluster.started_on("eip")), "it is started", 150)
        yield made


def doctor(place: Environment, node: str) -> dict[str, dict[str, str]]:
    """Each check's last finding."""
    done = place.cluster.run(node, ["eip-agent", "doctor", "--json"], check=False)
    return {finding["check"]: finding for finding in json.loads(done.stdout)["findings"]}


def status(place: Environment, node: str) -> dict[str, Any]:
    done = place.cluster.run(node, ["eip-agent", "status", "--json"])
    answer: dict[str, Any] = json.loads(done.stdout)
    return answer


def sees(place: Environment, node: str) -> bool:
    return bool(status(place, node)["cluster_polls"] == "ok")


def has_ended(place: Environment, node: str) -> bool:
    return not place.cluster.node(node).pids("eip-agent")


def as_agent(place: Environment, node: str, command: str) -> str:
    """Runs a command as the agent's user; its output and status."""
    user = int(place.cluster.run(node, ["id", "-u", "eip-agent"]).stdout)
    done = place.cluster.run(node, shlex.split(command), user=user, check=False)
    return f"{done.returncode}: {done.stdout}{done.stderr}"


def test_without_a_role_the_reason_is_in_the_log_the_status_and_the_doctor(
    place: Environment,
) -> None:
    place.cluster.pcs("n1", "acl", "enable")
    place.cluster.wait_until(
        lambda: status(place, "n1")["cluster_polls"] != "ok", "the agent is blind"
    )
    assert "ACLs may hide them" in status(place, "n1")["cluster_polls"]
    assert (
        "ACLs may hide them"
        in (place.cluster.node("n1").home / "log" / "eip-agent.log").read_text()
    )
    found = doctor(place, "n1")
    assert found["Pacemaker ACLs"]["level"] == "failure"
    assert f"pcs {ROLE}" in found["Pacemaker ACLs"]["remediation"]
    assert found["Agent view"]["level"] == "failure"


def test_the_agent_repairs_what_its_denied_attribute_did_to_the_cib(place: Environment) -> None:
    """A join does it only now and then. Here the node's section is empty on purpose."""
    cluster, section = place.cluster, "//node_state[@uname='n2']/transient_attributes"

    def shown(xpath: str) -> bool:
        return not cluster.run("n1", ["cibadmin", "-Q", "-A", xpath], check=False).returncode

    cluster.wait_until(lambda: not sees(place, "n2"), "the agent is blind")
    cluster.run("n1", ["cibadmin", "--delete", "--xpath", section])
    as_agent(place, "n2", "attrd_updater --name eip-arbiter-instance --update denied")
    cluster.wait_until(partial(shown, f"{section}[not(@id)]"), "Pacemaker damages the section")
    cluster.pcs("n1", "acl", "disable")
    cluster.wait_until(lambda: not shown(f"{section}[not(@id)]"), "the agent repairs it")
    cluster.wait_until(
        lambda: "eip-arbiter-instance" in cluster.run("n1", ["crm_mon", "-1A", "--node=n2"]).stdout,
        "Pacemaker shows the node's attributes again",
    )
    cluster.pcs("n1", "acl", "enable")


def test_with_the_documented_role_the_agent_goes_on(place: Environment) -> None:
    place.cluster.pcs("n1", *shlex.split(ROLE))
    place.cluster.pcs("n1", "acl", "user", "create", "eip-agent", "eip-agent-role")
    for node in place.cluster.nodes:
        place.cluster.wait_until(partial(sees, place, node), "it sees again")
        found = doctor(place, node)
        assert found["Pacemaker ACLs"]["level"] == found["Agent view"]["level"] == "ok"
    (holder,) = place.cluster.started_on("eip")
    (other,) = set(place.cluster.nodes) - {holder}
    place.cluster.pcs(holder, "node", "standby", holder)
    place.cluster.wait_started("eip", other)
    place.cluster.wait_until(lambda: place.world.holder() == other, "the address follows")
    place.cluster.pcs(holder, "node", "unstandby", holder)
    ban = f"crm_resource --ban --resource eip --node {other} --lifetime PT5M"
    assert as_agent(place, other, ban).startswith("0:"), "as an order of an operator asks for"
    place.cluster.wait_started("eip", holder)
    assert as_agent(place, other, "crm_resource --clear --resource eip").startswith("0:")


def test_with_the_documented_role_a_failure_can_be_forgotten(place: Environment) -> None:
    def remembered() -> bool:
        shown = place.cluster.run("n1", ["crm_mon", "-1", "-f"]).stdout
        return "fail-count" in shown or "Failed Resource Actions" in shown

    (holder,) = place.cluster.started_on("eip")
    (other,) = set(place.cluster.nodes) - {holder}
    place.cluster.run(holder, shlex.split(f"crm_resource --fail --resource eip --node {holder}"))
    place.cluster.wait_started("eip", other)
    assert remembered()
    cleanup = f"crm_resource --cleanup --resource eip --node {holder}"
    # It ends with 0 even where the ACLs kept Pacemaker from forgetting anything.
    assert as_agent(place, holder, cleanup).startswith("0:")
    place.cluster.wait_until(lambda: not remembered(), "it is forgotten")


def test_a_machine_that_is_called_otherwise_reports_under_pacemakers_name(
    place: Environment,
) -> None:
    cluster = place.cluster
    for node in cluster.nodes:
        config = cluster.node(node).path(CONFIG).read_text().replace(f"node_name = {node}\n", "")
        cluster.node(node).install(CONFIG, config)
        cluster.run(node, ["hostname", f"ip-10-0-{node}"])
        for pid in cluster.node(node).pids("eip-agent"):
            os.kill(pid, signal.SIGTERM)
        cluster.wait_until(partial(has_ended, place, node), "it has ended")
        start_agent(cluster, node)
    for node in cluster.nodes:
        cluster.wait_until(partial(answers, place, node), "the agent answers")
        assert status(place, node)["report"]["node_name"] == node
        found = doctor(place, node)
        assert (
            found["Node name"]["message"] == f"Pacemaker calls this node {node}, not ip-10-0-{node}"
        )
        assert found["This node"]["level"] == found["Agent view"]["level"] == "ok"
    (holder,) = cluster.started_on("eip")
    (other,) = set(cluster.nodes) - {holder}
    cluster.pcs(holder, "node", "standby", holder)
    cluster.wait_started("eip", other)
    cluster.wait_until(lambda: place.world.holder() == other, "the address follows")


def answers(place: Environment, node: str) -> bool:
    done = place.cluster.run(node, ["eip-agent", "status", "--json"], check=False)
    return done.returncode == 0 and bool(json.loads(done.stdout)["report"])
