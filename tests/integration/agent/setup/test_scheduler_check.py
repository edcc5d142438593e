"""Maintenance mode ends only if Pacemaker's real scheduler would leave the service alone."""

from __future__ import annotations

import shutil
import subprocess
from argparse import Namespace
from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.system import CommandError
from eip_agent.tools.setup.main import Setup
from needs import needed

CIB = """<cib validate-with="pacemaker-3.0" admin_epoch="0" epoch="1" num_updates="0"
have-quorum="1"><configuration><crm_config><cluster_property_set id="options">
<nvpair id="fencing" name="stonith-enabled" value="false"/>
<nvpair id="paused" name="maintenance-mode" value="false"/></cluster_property_set></crm_config>
<nodes><node id="1" uname="n1"/></nodes>
<resources><primitive id="app" class="ocf" provider="heartbeat" type="Dummy"/></resources>
<constraints/></configuration><status/></cib>"""
BAN = '<constraints><rsc_location id="ban" rsc="app" node="n1" score="-INFINITY"/></constraints>'


def test_a_stop_that_maintenance_mode_holds_back_is_seen(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needed("crm_simulate", there=shutil.which("crm_simulate") is not None)
    file = tmp_path / "live.xml"
    file.write_text(CIB)
    start = ["crm_simulate", "--simulate", "--node-up=n1", "-x", str(file), "-O", str(file)]
    subprocess.run(start, check=True, capture_output=True, timeout=60)
    running = file.read_text().replace('mode" value="false"', 'mode" value="true"')
    monkeypatch.setenv("CIB_file", str(file))
    asked = Namespace(shell="pcs", leave=None)  # noqa: S604 - the option --shell
    setup = Setup(Settings(), asked, str(tmp_path))
    file.write_text(running)
    setup._at_rest([])  # noqa: SLF001 - the rest of a setup needs a live cluster
    file.write_text(running.replace("<constraints/>", BAN))
    with pytest.raises(CommandError, match="would stop app on n1"):
        setup._at_rest([])  # noqa: SLF001
