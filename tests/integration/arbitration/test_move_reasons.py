"""Tests that the cause of a move gets from `crm_mon` to the notification and the history."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest
from eip_agent.node_state import Placement, Service
from eip_agent.pacemaker.crm_mon import parse_crm_mon
from eip_agent.pacemaker.reasons import find_stop_reasons
from eip_agent.report_rules import describe_resource, list_health_failures
from eip_contract.report import ResourceState

from tests.support.agent.builders import ME, build_node_state, status
from tests.support.agent.records import with_fields
from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter

CRM_MON = """<pacemaker-result>
<nodes><node name="n1" id="1" online="true" {}/></nodes>
<resources><resource id="eip"/><resource id="nginx"/><resource id="backup"/></resources>
{}</pacemaker-result>"""
FAILURE = """<node_history><node name="n1">
<resource_history id="{}" fail-count="1" migration-threshold="{}"/></node></node_history>"""
BAN = '<bans><ban id="cli-ban-{0}-on-n1" resource="{0}" node="n1"/></bans>'
UNEXPLAINED = "n1 is not running the resource"


@pytest.mark.parametrize(
    ("attribute", "section", "reason"),
    [
        pytest.param("", FAILURE.format("nginx", 1), "nginx has failed", id="crash"),
        pytest.param("", BAN.format("nginx"), "cli-ban-nginx-on-n1 bans nginx", id="ban"),
        pytest.param('standby="true"', "", "n1 is in standby mode", id="standby mode"),
        pytest.param('health="red"', "", "Pacemaker node health is red", id="node health"),
        pytest.param('shutdown="true"', "", "n1 is shutting down Pacemaker", id="shutdown"),
        pytest.param("", '<status code="102"/>', "n1 is not running Corosync", id="Corosync"),
        pytest.param("", FAILURE.format("nginx", 3), UNEXPLAINED, id="recovered failure"),
        pytest.param("", FAILURE.format("backup", 1), UNEXPLAINED, id="unrelated failure"),
        pytest.param("", BAN.format("backup"), UNEXPLAINED, id="unrelated ban"),
    ],
)
def test_move_names_its_cause_although_the_forecast_predates_the_stop(
    cluster: Cluster, local: LocalArbiter, attribute: str, section: str, reason: str
) -> None:
    xml = CRM_MON.format(attribute, section)
    agent = build_node_state(
        pacemaker=parse_crm_mon(xml, "n1", ["eip"]),
        arbiter__status=status(ME),
        forecast__placements={"eip": Placement(True, "n2")},
        services__by_resource={"eip": Service(("eip", "nginx"))},
        forecast__checked_at=99.0,
    )
    agent = with_fields(agent, poll__stop_reasons=find_stop_reasons(agent, xml))
    local.settle_on_n1(cluster)
    notifier = Mock()
    local.arbiter = replace(local.arbiter, notifier=notifier)

    resources = {"eip": describe_resource(agent, "eip", ResourceState("stopped", 0))}
    release = cluster.report("n1", resources=resources, health_failures=list_health_failures(agent))
    local.deliver(with_fields(release, pacemaker__state=agent.pacemaker.state))
    local.deliver(cluster.claims("n2", lost=()))

    assert reason in notifier.enqueue.call_args.args[0].detail["details"]
    assert reason in local.query("history", cluster)["entries"][0]["message"]
