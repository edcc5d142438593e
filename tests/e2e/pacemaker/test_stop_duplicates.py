"""Tests the commands that `eip-agent stop-duplicates` plans, using Pacemaker's real tools."""

from __future__ import annotations

from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.pacemaker.cib import Cib, parse_xml
from eip_agent.tools.stop_duplicates import RefusedError, plan_commands

from tests.support.agent.cibs import group, op_history
from tests.support.agent.doctor_cibs import build_cib, build_dummy, build_eip

NGINX = "<primitive id='app' class='systemd' type='nginx'/>"
RESOURCES = group(build_dummy("disk"), build_eip(), NGINX) + build_dummy("unrelated")
RUNNING = "".join(map(op_history, ("eip", "disk", "app", "unrelated")))


def plan_on_n1(folder: Path, xml: str, keep: str = "n2") -> list[str]:
    cib = Cib(Settings(), str(folder), "cib", parse_xml(xml, "cibadmin"))
    return [" ".join(command) for command in plan_commands(cib, "eip", "n1", keep)]


def test_service_stops_in_reverse_order_with_the_ip_last(tmp_path: Path) -> None:
    ban, *steps = plan_on_n1(tmp_path, build_cib(RESOURCES, nodes={"n1": RUNNING, "n2": RUNNING}))
    assert "eip-arbiter-merge-eip-on-n1" in ban
    assert steps == [
        "systemctl stop -- nginx",
        "crm_resource --force-stop --resource disk --timeout=3600s",
        "crm_resource --refresh --force --resource app --node n1",
        "crm_resource --refresh --force --resource disk --node n1",
        "crm_resource --force-stop --resource eip --timeout=3600s",
        "crm_resource --refresh --force --resource eip --node n1",
        "crm_resource --wait --timeout=120s",
        "crm_resource --cleanup --force --resource app --node n1",
        "crm_resource --cleanup --force --resource eip --node n1",
        "crm_resource --cleanup --force --resource disk --node n1",
    ]


def test_service_that_is_colocated_with_the_ip_stops_too(tmp_path: Path) -> None:
    colocation = "<rsc_colocation id='c' rsc='app' with-rsc='eip' score='INFINITY'/>"
    nodes = {"n1": RUNNING, "n2": RUNNING}
    xml = build_cib(build_eip() + NGINX, nodes=nodes, constraints=colocation)
    assert "systemctl stop -- nginx" in plan_on_n1(tmp_path, xml)


def test_only_instance_is_not_stopped(tmp_path: Path) -> None:
    assert plan_on_n1(tmp_path, build_cib(RESOURCES, nodes={"n1": RUNNING, "n2": ""})) == []


@pytest.mark.parametrize(
    ("keep", "on_n2"),
    [
        ("n1", RUNNING),
        ("NODE", RUNNING),
        ("n2", op_history("app")),
        ("n2", op_history("eip", rc=1)),
    ],
    ids=["this node", "unknown node", "IP is stopped there", "IP has failed there"],
)
def test_node_to_keep_must_be_a_peer_that_runs_the_ip(
    tmp_path: Path, keep: str, on_n2: str
) -> None:
    with pytest.raises(RefusedError):
        plan_on_n1(tmp_path, build_cib(RESOURCES, nodes={"n1": RUNNING, "n2": on_n2}), keep)
