"""Tests the constraints of a failover request with the real `crm_resource` and a CIB file."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

from eip_agent.pacemaker.actions import FailoverRequests

from tests.support.agent.builders import (
    ME,
    status,
)
from tests.support.agent.records import with_fields
from tests.support.prerequisites import require
from tests.unit.agent.pacemaker.test_failover_requests import RUNNING_ON_PEER, state_with_request

CIB = """<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" admin_epoch="0" epoch="1"
 num_updates="0" have-quorum="1"><configuration><crm_config/><nodes>
 <node id="1" uname="n1"/><node id="2" uname="n2"/><node id="3" uname="n3"/></nodes>
 <resources><primitive id="eip" class="ocf" provider="heartbeat" type="Dummy"/></resources>
 <constraints/></configuration><status>
 <node_state id="2" uname="n2" in_ccm="true" crmd="online" join="member" expected="member"><lrm
 id="2"><lrm_resources><lrm_resource id="eip" type="Dummy" class="ocf" provider="heartbeat">
 <lrm_rsc_op id="eip_last_0" operation_key="eip_start_0" operation="start" call-id="5"
 rc-code="0" op-status="0" interval="0" transition-key="1:1:0:00000000-0000-0000-0000-000000000000"
 transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" on_node="n2"/></lrm_resource>
 </lrm_resources></lrm></node_state>
 <node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member"/>
 <node_state id="3" uname="n3" in_ccm="true" crmd="online" join="member" expected="member"/>
 </status></cib>"""


def test_operator_ban_remains_after_request_ends(tmp_path: Path) -> None:
    require("Pacemaker's crm_resource", available=shutil.which("crm_resource") is not None)
    cib = tmp_path / "cib.xml"
    cib.write_text(CIB)

    def run(arguments: list[str]) -> str:
        environment = {**os.environ, "CIB_file": str(cib)}
        done = subprocess.run(
            ["crm_resource", *arguments], env=environment, capture_output=True, check=False
        )
        return done.stderr.decode() if done.returncode else ""

    assert not run(["--ban", "--resource", "eip", "--node", "n3"])
    requests, view = (
        FailoverRequests(run, run),
        with_fields(RUNNING_ON_PEER, resources__top_level={}),
    )
    for now in (0, 5):
        requests.step(state_with_request(now, pacemaker=view), 1_000)
        assert "cli-ban-eip-on-n2" in cib.read_text()
    requests.step(state_with_request(6, arbiter__status=status(ME)), 1_000)
    remaining = re.findall(r'id="(cli-[a-z]+-eip[a-z0-9-]*)"', cib.read_text())
    assert remaining == ["cli-ban-eip-on-n3"]
