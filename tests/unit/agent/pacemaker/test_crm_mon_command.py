"""Tests how `CrmMonCommand` finds this node's name and describes a failed poll."""

from __future__ import annotations

from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.node_state import ClusterView
from eip_agent.pacemaker.cluster_monitor import CrmMonCommand

from tests.support.agent.fake_commands import FakeCommands
from tests.support.agent.log import capture_log

HEALTHY = (Path(__file__).parents[3] / "support/agent/samples/healthy.n1.xml").read_text()
NOT_CONNECTED = "<r><status code='102' message='Not connected'/></r>"
DENIED = (
    "<r><status code='4' message='Insufficient privileges'><errors>"
    "<error>crm_mon: Permission denied</error></errors></status></r>"
)


class FakePacemaker:
    """Fake `crm_mon` and `crm_node` commands with configurable output."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self._commands = FakeCommands(directory, monkeypatch)
        self.directory, self.log = directory, capture_log()
        self.set_status_output(HEALTHY)
        self.set_node_name("n1")
        self.command = CrmMonCommand(Settings())

    def set_status_output(self, text: str, status: int = 0) -> None:
        (self.directory / "output").write_text(text)
        self._commands.install("crm_mon", f"cat {self.directory}/output; exit {status}")

    def set_node_name(self, name: str, status: int = 0) -> None:
        record_query = f"echo query >> {self.directory}/name_queries"
        self._commands.install("crm_node", f"{record_query}; echo {name}; exit {status}")

    @property
    def name_queries(self) -> int:
        path = self.directory / "name_queries"
        return len(path.read_text().splitlines()) if path.exists() else 0

    def poll(self, name: str) -> ClusterView:
        return self.command.poll(name)[0]


@pytest.fixture
def pacemaker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakePacemaker:
    return FakePacemaker(tmp_path, monkeypatch)


def test_pacemaker_node_name_overrides_host_name(pacemaker: FakePacemaker) -> None:
    view = pacemaker.poll("ip-10-0-1-11")
    assert (view.state, view.node_name) == ("online", "n1")
    assert "node name from Pacemaker" in pacemaker.log[0]
    assert pacemaker.poll("n1").node_name == "n1"
    assert (len(pacemaker.log), pacemaker.name_queries) == (1, 1), (
        "the name is queried and logged once"
    )


def test_node_is_identified_correctly_when_host_name_matches_another_node(
    pacemaker: FakePacemaker,
) -> None:
    view = pacemaker.poll("n2")
    assert (view.node_name, view.resources.roles) == ("n1", {"eip": "started"})


def test_node_name_is_queried_again_after_pacemaker_was_offline(pacemaker: FakePacemaker) -> None:
    pacemaker.poll("n1")
    pacemaker.set_status_output(NOT_CONNECTED, 102)
    assert pacemaker.poll("n1").state == "offline"
    pacemaker.set_status_output(HEALTHY)
    pacemaker.set_node_name("n2")
    assert pacemaker.poll("n1").node_name == "n2"


def test_configured_name_is_used_and_error_is_logged_when_name_query_fails(
    pacemaker: FakePacemaker,
) -> None:
    pacemaker.set_node_name("no", status=102)
    assert pacemaker.poll("n1").state == "online"
    assert "exit status 102" in pacemaker.log[0]
    view = pacemaker.poll("ip-10-0-1-11")
    assert view.state == "unknown"
    assert view.error == "Pacemaker has no node ip-10-0-1-11; its nodes are n1, n2"
    pacemaker.set_node_name("n2")
    assert pacemaker.poll("ip-10-0-1-11").node_name == "n2"


@pytest.mark.parametrize(
    ("text", "status", "reason"),
    [
        (
            DENIED,
            4,
            "crm_mon: exit status 4: crm_mon reported 'Insufficient privileges'; crm_mon: P",
        ),
        ("", 1, "crm_mon: exit status 1: no output"),
        ("", 0, "crm_mon did not return XML"),
    ],
)
def test_failed_poll_returns_the_reason(
    pacemaker: FakePacemaker, text: str, status: int, reason: str
) -> None:
    pacemaker.set_status_output(text, status)
    assert pacemaker.poll("n1").error.startswith(reason)
