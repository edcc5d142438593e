"""How `eip-agent setup` treats an interrupt and a forged response from the agent."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from argparse import Namespace
from contextlib import nullcontext
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from eip_agent.config import Settings
from eip_agent.tools.setup import procedure
from eip_agent.tools.setup.configuration import SetupError
from eip_agent.tools.setup.plan import Plan

ADDRESS = {
    "address": "10.99.0.10",
    "allocation_id": "rtb-1,rtb-2:10.99.0.10/32=web",
    "active_node": "i-1",
    "private_ip_index": -1,
}
INJECTION = " --filters file:///etc/shadow"


@pytest.fixture
def leave(tmp_path: Path) -> procedure.Setup:
    arguments = Namespace(shell="pcs", leave="")  # noqa: S604 - the --shell option
    return procedure.Setup(Settings(), arguments, str(tmp_path))


@pytest.mark.parametrize(
    "forged",
    [
        *({"addresses": {"vip": {**ADDRESS, k: f"{v}{INJECTION}"}}} for k, v in ADDRESS.items()),
        {"addresses": {"vip": {}}},
        {"addresses": ["vip"]},
        {"node_names": {"i-1": "n1\nRun: reboot"}},
    ],
)
def test_malformed_agent_status_is_rejected(
    leave: procedure.Setup, monkeypatch: pytest.MonkeyPatch, forged: dict[str, Any]
) -> None:
    status = {"addresses": {"vip": ADDRESS}, "node_names": {"i-1": "n1"}}
    monkeypatch.setattr(procedure, "query_agent", lambda *_: nullcontext(status))
    assert leave._query_agent_status() == status  # noqa: SLF001 - a full run needs root
    status.update(forged)
    with pytest.raises(SetupError, match="invalid IP or ID"):
        leave._query_agent_status()  # noqa: SLF001


def test_interrupt_reports_that_maintenance_mode_is_still_on(
    leave: procedure.Setup, monkeypatch: pytest.MonkeyPatch
) -> None:
    options = '<crm_config><nvpair name="maintenance-mode" value="true"/></crm_config>'
    cib = ET.fromstring(f"<cib><configuration>{options}</configuration></cib>")  # noqa: S314
    monkeypatch.setattr(leave, "_read_cib", lambda: Mock(root=cib))
    monkeypatch.setattr(procedure, "run_command", Mock(side_effect=KeyboardInterrupt))
    with pytest.raises((SetupError, KeyboardInterrupt), match=r"interrupted.\n.*still in mainten"):
        leave._apply(Plan([["pcs"]]), 0)  # noqa: SLF001
