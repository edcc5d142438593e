"""Tests for the check that setup makes with the real scheduler before maintenance mode ends."""

from __future__ import annotations

import subprocess
from argparse import Namespace
from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.system import CommandError
from eip_agent.tools.setup.procedure import Setup

CIB = """<cib validate-with="pacemaker-3.0" admin_epoch="0" epoch="1" num_updates="0"
have-quorum="1"><configuration><crm_config><cluster_property_set id="options">
<nvpair id="fencing" name="stonith-enabled" value="false"/>
<nvpair id="maintenance" name="maintenance-mode" value="false"/></cluster_property_set></crm_config>
<nodes><node id="1" uname="n1"/></nodes>
<resources><primitive id="app" class="ocf" provider="heartbeat" type="Dummy"/></resources>
<constraints/></configuration><status/></cib>"""
BAN = '<constraints><rsc_location id="ban" rsc="app" node="n1" score="-INFINITY"/></constraints>'


def test_check_detects_stop_that_maintenance_mode_defers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cib_file = tmp_path / "live.xml"
    cib_file.write_text(CIB)
    start_app = [
        "crm_simulate",
        "--simulate",
        "--node-up=n1",
        "-x",
        str(cib_file),
        "-O",
        str(cib_file),
    ]
    subprocess.run(start_app, check=True, capture_output=True, timeout=60)
    in_maintenance = cib_file.read_text().replace('mode" value="false"', 'mode" value="true"')
    monkeypatch.setenv("CIB_file", str(cib_file))
    arguments = Namespace(shell="pcs", leave=None)  # noqa: S604 - this is the --shell option
    setup = Setup(Settings(), arguments, str(tmp_path))
    cib_file.write_text(in_maintenance)
    setup._check_no_disruption([])  # noqa: SLF001 - a full run needs a live cluster
    cib_file.write_text(in_maintenance.replace("<constraints/>", BAN))
    with pytest.raises(CommandError, match="would stop app on n1"):
        setup._check_no_disruption([])  # noqa: SLF001
