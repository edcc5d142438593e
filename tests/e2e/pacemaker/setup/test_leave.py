"""Tests that `setup --leave` undoes `setup`, by running both plans on a CIB file.

The plans use pcs, because crmsh is slow without a cluster.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import xml.etree.ElementTree as ET
from argparse import Namespace
from pathlib import Path
from typing import Any

import pytest
from eip_agent.pacemaker.cib import parse_xml
from eip_agent.system import check_command
from eip_agent.tools.setup.configuration import Configuration
from eip_agent.tools.setup.plan import Plan, Planner

OVERLAY_IP = {"address": "10.9.0.1", "allocation_id": "rtb-1,rtb-2:10.9.0.1/32", "active_node": ""}
CRM_MON = """<crm_mon><resources><resource id="vip" role="Started"><node name="n1"/></resource>
<resource id="app" role="Started"><node name="n1"/></resource></resources></crm_mon>"""
OPT_IN = """<nvpair id="opt-in" name="symmetric-cluster" value="false"/>
<nvpair id="mode" name="maintenance-mode" value="off"/>"""
DUMMY = 'class="ocf" provider="heartbeat" type="Dummy"'
SUSE_AGENT = 'class="ocf" provider="suse" type="aws-vpc-move-ip"'
PARAMETERS = """<instance_attributes id="p"><nvpair id="tables" name="routing_table"
value="rtb-2, rtb-1"/><nvpair id="ip" name="ip" value="10.9.0.1"/></instance_attributes>"""
APP = f'<primitive id="app" {DUMMY}/>'
GROUP = f"""<group id="web"><primitive id="vip" {SUSE_AGENT} description="Web">{PARAMETERS}
<meta_attributes id="m"><nvpair id="migrate" name="allow-migrate" value="true"/>
<nvpair id="priority" name="priority" value="1"/></meta_attributes><operations>
<op id="check" name="monitor" interval="60s" timeout="60s"/></operations></primitive>{APP}
<primitive id="log" {DUMMY}/><primitive id="disk" {DUMMY}><meta_attributes id="empty"/></primitive>
<primitive id="db" {DUMMY}><meta_attributes id="db-meta">
<nvpair id="own" name="multiple-active" value="stop_unexpected"/></meta_attributes></primitive>
</group>"""
TEMPLATED = f"""<template id="base" {SUSE_AGENT}>{PARAMETERS}<meta_attributes id="m">
<nvpair id="priority" name="priority" value="1"/></meta_attributes></template>
<primitive id="vip" template="base"/>"""
OWN_LOCAL = f"""{APP}<primitive id="vip-local" class="ocf" provider="heartbeat" type="IPaddr2">
<instance_attributes id="p"><nvpair id="ip" name="ip" value="10.9.0.1"/></instance_attributes>
</primitive>"""


class CibFile:
    """A configuration in a file, which Pacemaker's tools and pcs can change."""

    def __init__(self, path: Path, resources: str, options: str = "") -> None:
        self.path = path
        path.write_text(
            f"""<cib validate-with="pacemaker-3.7" admin_epoch="0" epoch="1" num_updates="0"
            crm_feature_set="3.7.0">
            <configuration><crm_config><cluster_property_set id="cib-bootstrap-options">{options}
            <nvpair id="version" name="dc-version" value="2.1.5"/>
            <nvpair id="fencing" name="stonith-enabled" value="false"/></cluster_property_set>
            </crm_config><nodes><node id="1" uname="n1"/></nodes><resources>{resources}</resources>
            <constraints/></configuration><status/></cib>"""
        )

    def read(self) -> ET.Element:
        return parse_xml(self.path.read_text(), "cibadmin")

    def read_configuration(self) -> list[str]:
        """Return the configuration in a canonical form, with one tag in each item."""
        return ET.canonicalize(ET.tostring(self.read()[0]), strip_text=True).split("><")

    def run(self, program: str, *arguments: str) -> None:
        options = ["-f", str(self.path)] if program == "pcs" else []
        if arguments[:2] == ("resource", "create"):
            options.append("--force")  # The arbiter's resource agent is not installed.
        environment = {**os.environ, "CIB_file": str(self.path)}
        command = [program, *options, *arguments]
        subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, check=True, timeout=120)

    def query_multiple_active(self, resource: str) -> str:
        """Return the effective value according to Pacemaker, or "" if it is not set."""
        query = "crm_resource", "--resource", resource, "--meta", "-g", "multiple-active"
        environment = {"CIB_file": str(self.path)}
        return check_command(*query, environment=environment, timeout_seconds=120).output.strip()

    def create_plan(self, leave: str | None = None) -> Plan:
        config = Configuration(self.read(), ["vip"], {"vip": OVERLAY_IP}, "pcs", "eth0")
        arguments = Namespace(service=None, leave=leave, yes=True)
        status: dict[str, Any] = {"node_names": {}}
        planner = Planner(config, parse_xml(CRM_MON, "crm_mon"), status, "n1", 1, arguments)
        return planner.plan_join() if leave is None else planner.plan_leave([])

    def plan(self, leave: str | None = None) -> list[list[str]]:
        plan = self.create_plan(leave)
        # Starting and probing need a running cluster.
        return [command for command in plan.commands if command[0] != "crm_resource"]

    def run_setup(self, leave: str | None = None) -> None:
        for command in self.plan(leave):
            self.run(*command)


@pytest.mark.parametrize(
    ("resources", "options", "leave"),
    [
        pytest.param(TEMPLATED, OPT_IN, "", id="template in an opt-in cluster"),
        pytest.param("", "", "nothing", id="new group"),
        pytest.param(OWN_LOCAL, "", "nothing", id="local resource of the operator"),
    ],
)
def test_leave_restores_the_configuration(
    tmp_path: Path, resources: str, options: str, leave: str
) -> None:
    cib = CibFile(tmp_path / "cib.xml", resources, options)
    before = cib.read_configuration()
    cib.run_setup()
    assert cib.read().find(".//primitive[@provider='eip-arbiter']") is not None
    ban = '<rsc_location id="eip-arbiter-merge-vip-on-n2" rsc="vip" node="n2" score="-INFINITY"/>'
    cib.run("cibadmin", "--create", "--scope", "constraints", "--xml-text", ban)
    cib.run_setup(leave)
    assert cib.read_configuration() == before


def test_leave_deletes_the_orders_that_setup_repeated(tmp_path: Path) -> None:
    cib = CibFile(tmp_path / "cib.xml", TEMPLATED + APP)
    cib.run("pcs", "constraint", "order", "app", "then", "vip")
    before = cib.read_configuration()
    cib.run_setup()
    assert cib.read().findall(".//rsc_order[@first='app'][@then='vip-local']")
    cib.run_setup("")
    assert cib.read_configuration() == before


def test_leave_lists_the_exports_that_the_address_no_longer_waits_for(tmp_path: Path) -> None:
    export = '<primitive id="app" class="ocf" provider="heartbeat" type="exportfs"/>'
    cib = CibFile(tmp_path / "cib.xml", export)
    cib.run_setup()
    (difference,) = cib.create_plan("aws-vpc-move-ip").differences
    assert "vip: the address no longer waits for app" in difference
    assert not cib.create_plan("nothing").differences


def test_leave_keeps_the_changes_of_the_operator(tmp_path: Path) -> None:
    cib, expected = (CibFile(tmp_path / name, GROUP) for name in ("cib.xml", "expected.xml"))
    cib.run_setup()
    for change in (
        "crm_resource -r vip --meta -d priority",
        "pcs resource meta vip multiple-active=stop_only",
        "crm_resource -r vip --utilization -p cpu -v 1",
        """cibadmin -C -o constraints -X '<rsc_location id="l" rsc="vip" node="n1" score="5"/>'""",
    ):
        cib.run(*shlex.split(change))
        expected.run(*shlex.split(change))
    for file, op_id in ((cib, "vip-monitor-interval-10s"), (expected, "check")):
        file.run("cibadmin", "--modify", "--xml-text", f'<op id="{op_id}" on-fail="block"/>')
    cib.run("pcs", "resource", "meta", "disk", "multiple-active=block")
    cib.run("pcs", "resource", "meta", "app", "priority=2")
    cib.run_setup("")
    # These two changes are in elements that setup created, so their IDs cannot be compared.
    for name, value, element in (("disk", "block", "*/nvpair"), ("app", "2", "meta_attributes")):
        xpath = f"//primitive[@id='{name}']"
        assert [pair.get("value") for pair in cib.read().iterfind(f".{xpath}//nvpair")] == [value]
        cib.run("cibadmin", "--delete", "--xpath", f"{xpath}/{element}")
    assert cib.read_configuration() == expected.read_configuration()


def build_meta(set_id: str, value: str, rule: str = "") -> str:
    nvpair = f'<nvpair id="{set_id}-value" name="multiple-active" value="{value}"/>'
    return f'<meta_attributes id="{set_id}">{rule}{nvpair}</meta_attributes>'


def build_app(content: str) -> str:
    return f'<primitive id="app" {DUMMY}>{content}</primitive>'


def add_default(value: str, rule: str = "") -> dict[str, str]:
    defaults = f"<rsc_defaults>{build_meta('default', value, rule)}</rsc_defaults>"
    return {"<constraints/>": f"<constraints/>{defaults}"}


WEB = f'<group id="web"><primitive id="vip" {SUSE_AGENT}>{PARAMETERS}</primitive>{APP}</group>'
EXPIRED = """<rule id="rule" score="0">
<date_expression id="date" operation="lt" end="2000-01-01"/></rule>"""
WITH_TEMPLATE = {
    APP: '<primitive id="app" template="base"/>',
    "<resources>": f'<resources><template id="base" {DUMMY}>{build_meta("m", "stop_only")}'
    "</template>",
}
WITH_SHARED_SET = {
    APP: build_app('<meta_attributes id-ref="shared"/>'),
    "</group>": '<meta_attributes id="shared"/></group>',
}
# Each case has its replacements in the CIB's text, and the resulting values of `web` and `app`.
BLOCKING_CASES = {
    "no settings": ({}, "block", "stop_unexpected"),
    "fencing": ({'value="false"': 'value="true"'}, "", "stop_unexpected"),
    "old Pacemaker": ({"2.1.5": "2.1.2"}, "block", "stop_start"),
    "default": (add_default("stop_only"), "block", "stop_only"),
    "default with a rule": (add_default("stop_only", EXPIRED), "", ""),
    "member with a rule": ({APP: build_app(build_meta("m", "stop_only", EXPIRED))}, "", ""),
    "template": (WITH_TEMPLATE, "block", "stop_only"),
    "shared set": (WITH_SHARED_SET, "block", "stop_unexpected"),
    "group value": ({APP: APP + build_meta("m", "stop_only")}, "stop_only", "stop_unexpected"),
    "cloned group": ({WEB: f'<clone id="all">{WEB}</clone>'}, "", "stop_unexpected"),
}


@pytest.mark.parametrize("case", BLOCKING_CASES)
def test_setup_blocks_a_group_only_if_no_member_inherits_that(tmp_path: Path, case: str) -> None:
    replacements, *expected = BLOCKING_CASES[case]
    cib = CibFile(tmp_path / "cib.xml", WEB)
    for old, new in replacements.items():
        cib.path.write_text(cib.path.read_text().replace(old, new))
    before = cib.read_configuration()
    cib.run_setup()
    assert [cib.query_multiple_active(name) for name in ("web", "app")] == expected
    assert cib.query_multiple_active("vip-local") != "block"
    assert cib.plan() == []
    cib.run_setup("")
    assert cib.read_configuration() == before


def test_no_member_inherits_block_at_any_step_of_setup_or_leave(tmp_path: Path) -> None:
    cib = CibFile(tmp_path / "cib.xml", WEB)
    for leave in (None, ""):
        for command in cib.plan(leave):
            cib.run(*command)
            assert cib.query_multiple_active("app") != "block", command


def test_order_of_the_local_resource_is_split_only_without_fencing(tmp_path: Path) -> None:
    cib = CibFile(tmp_path / "cib.xml", TEMPLATED)
    for fencing, expected in (("true", [None]), ("false", ["false", "false"])):
        cib.run("crm_attribute", "--name", "stonith-enabled", "--update", fencing)
        cib.run_setup()
        assert [order.get("symmetrical") for order in cib.read().iter("rsc_order")] == expected
        assert cib.plan() == []


def test_setup_unblocks_the_group_after_fencing_is_enabled(tmp_path: Path) -> None:
    cib = CibFile(tmp_path / "cib.xml", WEB)
    cib.run_setup()
    cib.run("crm_attribute", "--name", "stonith-enabled", "--update", "true")
    cib.run_setup()
    assert cib.query_multiple_active("web") == ""
