"""`setup --quorum-device` with Pacemaker's real tools on a file, and a fake Corosync."""

from __future__ import annotations

import os
import shutil
import stat
from argparse import Namespace
from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.tools.setup import main as command
from eip_agent.tools.setup import main as vote
from needs import needed
from support.agent.cibs import cib, primitive

CONF = """totem {
\tconfig_version: 7
}
quorum {
\t# two_node: 0
\tprovider: corosync_votequorum
\ttwo_node: 1
\twait_for_all: 0
}
nodelist {
\tnode {
\t\tquorum_votes: 1
\t}
\tnode {
\t}
}
"""
HEARD = {"n1": "eip-arbiter-instance=i-1", "n2": "eip-arbiter-instance=i-2"}
FAKES = {
    "corosync": "test ! -e invalid",
    "corosync-cfgtool": "cp corosync.conf loaded",
    "corosync-cmapctl": "cat loaded",
    "corosync-quorumtool": "cat quorum",
    "pcs": "true",
    "systemctl": "true",
}


class FakeNode:
    """Its `pcs` says that it has copied the file, and its agents vote as a test says."""

    def __init__(self, folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.folder, self.conf, self._capsys = folder, folder / "corosync.conf", capsys
        self.conf.write_text(CONF)
        self.pacemaker()
        self.corosync("A,V,NMW", "A,V,NMW")

    def pacemaker(self, options: str = "", heard: dict[str, str] = HEARD) -> None:
        text = cib(primitive("eip"), options=f"no-quorum-policy=ignore {options}", transient=heard)
        (self.folder / "cib.xml").write_text(text)

    def corosync(self, *devices: str, flags: str = "Quorate") -> None:
        rows = (f"{n:10} {1:10} {device:>10} n{n}\n" for n, device in enumerate(devices, 1))
        (self.folder / "quorum").write_text(f"Flags: {flags}\n{''.join(rows)}")

    def setup(self, policy: str = "freeze") -> tuple[int, str]:
        asked = Namespace(shell="pcs", leave=None, yes=True, quorum_device=policy)  # noqa: S604
        status = command.setup(vote.QuorumDeviceSetup, Settings(), asked)
        return status, "".join(self._capsys.readouterr())

    def has(self, text: str) -> bool:
        return text in (self.folder / "cib.xml").read_text()


@pytest.fixture
def node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> FakeNode:
    needed("cibadmin", there=shutil.which("cibadmin") is not None)
    for name, script in FAKES.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("CIB_file", str(tmp_path / "cib.xml"))
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(vote, "COROSYNC_CONF", str(tmp_path / "corosync.conf"))
    monkeypatch.setattr(vote, "UNIT", str(tmp_path / "qdevice.service"))
    monkeypatch.setattr(command, "_LOCK", str(tmp_path / "lock"))
    monkeypatch.setattr(command, "_take", lambda _: None)  # a run holds it until its process ends
    monkeypatch.setattr(command.until, "__defaults__", (0.0,))
    monkeypatch.setattr(command.Setup, "_status", lambda _: {"addresses": {"eip": {}}})
    return FakeNode(tmp_path, capsys)


def test_on_and_off_again_gives_back_the_file_and_the_first_policy(node: FakeNode) -> None:
    node.conf.chmod(0o600)
    assert node.setup()[0] == 0
    assert (node.has('"freeze"'), node.has("rsc-pattern")) == (True, True)
    assert stat.S_IMODE(node.conf.stat().st_mode) == 0o644
    assert "config_version: 7" in node.conf.read_text()
    assert node.setup() == (0, "Nothing to change.\n")
    assert (node.setup("stop")[0], node.has('"stop"')) == (0, True)
    assert node.setup("off")[0] == 0
    assert (node.has('"ignore"'), node.has("rsc-pattern")) == (True, False)
    assert (node.folder / "loaded").read_text() == CONF


@pytest.mark.parametrize(
    "line", ["expected_votes: 2", "auto_tie_breaker: 0", "last_man_standing: 0"]
)
def test_what_corosync_would_refuse_is_taken_out(node: FakeNode, line: str) -> None:
    node.conf.write_text(CONF.replace("two_node: 1", line))
    assert node.setup()[0] == 0
    assert line not in node.conf.read_text()


@pytest.mark.parametrize(
    ("old", "new", "says"),
    [
        ("two_node: 1", "device {\nmodel: net\nnet {\nhost: q\n}\n}", "another quorum device"),
        ("quorum_votes: 1", "quorum_votes: 10", "quorum_votes is not 1"),
        ("config_version: 7", "key: secret", "a secret key"),
        ("nodelist {", "nodelist {\nnode {\n}", "only two nodes, and there are 3"),
    ],
)
def test_such_a_file_is_refused_and_off_leaves_it_alone(
    node: FakeNode, old: str, new: str, says: str
) -> None:
    node.conf.write_text(CONF.replace(old, new))
    status, said = node.setup()
    assert (status, says in said) == (1, True), said
    assert node.setup("off") == (0, "Nothing to change.\n")
    assert node.conf.read_text() == CONF.replace(old, new)


def test_such_a_cluster_is_refused(node: FakeNode) -> None:
    node.corosync("", "", flags="Quorate AutoTieBreaker")
    assert "which no reload ends" in node.setup()[1]
    node.corosync("")
    assert "not whole" in node.setup()[1]
    node.corosync("", "")
    node.pacemaker(heard={"n1": HEARD["n1"]})
    assert "does not hear an agent on n2" in node.setup()[1]
    assert node.conf.read_text() == CONF


def test_a_file_that_corosync_rejects_replaces_nothing(node: FakeNode) -> None:
    (node.folder / "invalid").touch()
    assert (node.setup()[0], node.conf.read_text()) == (1, CONF)


def test_nothing_counts_on_the_vote_before_both_nodes_cast_it(node: FakeNode) -> None:
    node.corosync("A,V,NMW", "A,NV,NMW")
    assert node.setup()[0] == command.NOT_HERE
    quorum = node.folder / "quorum"
    quorum.write_text(quorum.read_text().replace("n2", "n2 (local)"))
    status, said = node.setup()
    assert (status, "n2 (local).\nThat agent or the stack is too old" in said) == (1, True)
    assert not (node.folder / "loaded").exists()
    assert (node.has("freeze"), node.has("rsc-pattern")) == (False, False)
    node.corosync("A,V,NMW", "A,V,NMW")
    assert (node.setup()[0], node.has("freeze")) == (0, True)


def test_pcs_has_a_unit_to_start_for_as_long_as_the_vote_is_on(node: FakeNode) -> None:
    unit = node.folder / "qdevice.service"
    node.setup()
    unit.unlink()  # as on a node that replaces another
    assert (node.setup()[0], unit.read_text()) == (0, vote.IDLE)
    assert (node.setup("off")[0], unit.exists()) == (0, False)
    unit.write_text("somebody else's")
    assert node.setup("off") == (0, "Nothing to change.\n")


def test_a_run_that_ended_before_the_reload_is_finished(node: FakeNode) -> None:
    node.setup()
    node.pacemaker()
    node.conf.write_text(CONF)
    assert node.setup("off")[0] == 0
    assert (node.folder / "loaded").read_text() == CONF


def test_enabling_warns_before_the_first_change_and_disabling_does_not(node: FakeNode) -> None:
    _, output = node.setup()
    assert "WARNING: The quorum device is experimental" in output.partition("\n1/")[0]
    assert "\n1/" in output, "the first command is numbered"
    assert "experimental" not in node.setup("off")[1]


def test_only_a_cluster_with_fencing_hears_that_its_delays_can_go(node: FakeNode) -> None:
    assert "priority-fencing-delay" not in node.setup()[1]
    node.pacemaker("stonith-enabled=true")
    assert "priority-fencing-delay" in node.setup()[1]
