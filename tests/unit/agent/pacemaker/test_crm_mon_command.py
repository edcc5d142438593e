"""By which name a node looks for itself at Pacemaker, and what a look that fails says."""

from __future__ import annotations

from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.pacemaker.monitor import CrmMonCommand
from eip_agent.state import ClusterView
from support.agent.fake_commands import FakeCommands
from support.agent.log import capture_log

HEALTHY = (Path(__file__).parents[3] / "support/agent/samples/healthy.n1.xml").read_text()
NOT_CONNECTED = "<r><status code='102' message='Not connected'/></r>"
DENIED = (
    "<r><status code='4' message='Insufficient privileges'><errors>"
    "<error>crm_mon: Permission denied</error></errors></status></r>"
)


class Pacemaker:
    """Stand-ins of `crm_mon` and `crm_node`, which print what a test says."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self._commands = FakeCommands(folder, monkeypatch)
        self.folder, self.said = folder, capture_log()
        self.shows(HEALTHY)
        self.calls_it("n1")
        self.cluster_polls = CrmMonCommand(Settings())

    def shows(self, text: str, status: int = 0) -> None:
        (self.folder / "shown").write_text(text)
        self._commands.install("crm_mon", f"cat {self.folder}/shown; exit {status}")

    def calls_it(self, name: str, status: int = 0) -> None:
        noted = f"echo asked >> {self.folder}/asked"
        self._commands.install("crm_node", f"{noted}; echo {name}; exit {status}")

    @property
    def asked(self) -> int:
        path = self.folder / "asked"
        return len(path.read_text().splitlines()) if path.exists() else 0

    def poll(self, name: str) -> ClusterView:
        return self.cluster_polls.poll(name)[0]


@pytest.fixture
def pacemaker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Pacemaker:
    return Pacemaker(tmp_path, monkeypatch)


def test_pacemakers_own_name_counts_where_the_machine_has_another(pacemaker: Pacemaker) -> None:
    view = pacemaker.poll("ip-10-0-1-11")
    assert (view.state, view.node_name) == ("online", "n1")
    assert "node name from Pacemaker" in pacemaker.said[0]
    assert pacemaker.poll("n1").node_name == "n1"
    assert (len(pacemaker.said), pacemaker.asked) == (1, 1), "asked once, and said once"


def test_a_machine_that_is_called_as_another_node_is_not_taken_for_it(pacemaker: Pacemaker) -> None:
    view = pacemaker.poll("n2")
    assert (view.node_name, view.resources.roles) == ("n1", {"eip": "started"})


def test_the_name_is_asked_again_after_pacemaker_was_away(pacemaker: Pacemaker) -> None:
    pacemaker.poll("n1")
    pacemaker.shows(NOT_CONNECTED, 102)
    assert pacemaker.poll("n1").state == "offline"
    pacemaker.shows(HEALTHY)
    pacemaker.calls_it("n2")
    assert pacemaker.poll("n1").node_name == "n2"


def test_without_an_answer_the_settings_name_counts_and_the_reason_is_said(
    pacemaker: Pacemaker,
) -> None:
    pacemaker.calls_it("no", status=102)
    assert pacemaker.poll("n1").state == "online"
    assert "exit status 102" in pacemaker.said[0]
    view = pacemaker.poll("ip-10-0-1-11")
    assert view.state == "unknown"
    assert view.error == "Pacemaker has no node ip-10-0-1-11; its nodes are n1, n2"
    pacemaker.calls_it("n2")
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
def test_a_look_that_fails_says_why(
    pacemaker: Pacemaker, text: str, status: int, reason: str
) -> None:
    pacemaker.shows(text, status)
    assert pacemaker.poll("n1").error.startswith(reason)
