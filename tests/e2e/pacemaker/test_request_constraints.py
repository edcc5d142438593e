"""Tests the ban of a failover request with Pacemaker's real tools and a CIB file."""

from __future__ import annotations

import subprocess
import time
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.node_state import ClusterView, MoveBan
from eip_agent.pacemaker.actions.cib_writer import CibWriter
from eip_agent.pacemaker.actions.move_bans import Move, MoveBans
from eip_agent.pacemaker.crm_mon import find_unpromoted, parse_crm_mon
from eip_agent.pacemaker.forecast.updater import predict_live
from eip_agent.system import REAL_SYSTEM

from tests.support.agent.builders import build_node_state
from tests.support.agent.cibs import cib, clone, group, op_history, primitive
from tests.support.agent.fake_commands import FakeCommands

NODES = dict.fromkeys(("n1", "n2", "n3"), "")
STICKY_IP = primitive("eip", "resource-stickiness=INFINITY")
DATABASE = primitive("db", "container-attribute-target=host", "Stateful")
CLONE = clone(primitive("db", kind="Stateful"), "promotable=true resource-stickiness=INFINITY")
BUNDLE = (
    "<bundle id='c'><docker image='x' replicas='3' promoted-max='1'/>"
    f"<network control-port='3121'/>{DATABASE}</bundle>"
)


class CibFile:
    """A CIB file that all Pacemaker tools use in place of a live cluster."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.bans = MoveBans(CibWriter(REAL_SYSTEM, build_node_state), REAL_SYSTEM)

    def read_status(self) -> str:
        return subprocess.check_output(["crm_mon", "-1", "--output-as=xml"], text=True)

    def settle(self) -> ClusterView:
        """Run Pacemaker's transitions, and return the resulting view."""
        files = f"--xml-file={self.path}", f"--save-output={self.path}"
        for _ in range(2):
            subprocess.check_output(["crm_simulate", "--simulate", *files])
        return parse_crm_mon(self.read_status(), "n2", ("eip", "c"))

    def move(self, resource: str, target: str, request_id: str = "1.a") -> ClusterView:
        status = self.settle().resources
        move = Move(
            request_id, target, [resource], status.promotable, {"db": "c"}, status.bundle_nodes
        )
        assert self.bans.create("test", move).error == ""
        return self.settle()

    def end(self, request_id: str) -> list[str]:
        """End a request, and return the IDs of the remaining constraints."""
        self.bans.release(request_id)
        view = self.settle()
        self.bans.step(build_node_state(now=0.0, pacemaker=view, poll__read_at=time.monotonic()))
        return [each.attrib["id"] for each in ET.parse(self.path).iter("rsc_location")]  # noqa: S314


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> CibFile:
    monkeypatch.setenv("CIB_file", str(tmp_path / "live.xml"))
    monkeypatch.setenv("CIB_shadow_dir", str(tmp_path))
    return CibFile(tmp_path / "live.xml")


def test_move_replaces_a_manual_move_and_keeps_a_manual_ban(file: CibFile) -> None:
    constraints = (
        "<rsc_location id='cli-prefer-eip' rsc='eip' node='n1' score='INFINITY'/>"
        "<rsc_location id='cli-ban-eip-on-n3' rsc='eip' node='n3' score='-INFINITY'/>"
    )
    file.path.write_text(cib(STICKY_IP, nodes=NODES, constraints=constraints))
    status = file.move("eip", "n2").resources
    assert status.running_on["eip"] == {"n2"}
    assert status.move_bans == {"1.a": MoveBan(frozenset({"eip"}), frozenset({"n1", "n3"}))}
    assert file.end("1.a") == ["cli-ban-eip-on-n3"]


def test_end_of_a_replaced_request_keeps_the_newer_ban(file: CibFile) -> None:
    file.path.write_text(cib(STICKY_IP, nodes=NODES))
    file.move("eip", "n3", "1")
    assert file.move("eip", "n2", "1.1").resources.running_on["eip"] == {"n2"}
    assert file.end("1") == ["eip-arbiter-move-eip"]


@pytest.mark.parametrize(
    ("resource", "schema"),
    [(CLONE, "3.7"), (CLONE, "3.2"), (BUNDLE, "3.7")],
    ids=["clone", "old schema", "bundle"],
)
def test_only_the_promoted_role_moves(file: CibFile, resource: str, schema: str) -> None:
    scores = {"n1": "master-db=10", "n2": "master-db=5", "n3": "master-db=7"}
    file.path.write_text(
        cib(resource, nodes=NODES, attributes=scores).replace("-3.7", f"-{schema}")
    )
    assert file.settle().resources.running_on["c"] == {"n1"}
    status = file.move("c", "n2").resources
    assert status.running_on["c"] == {"n2"}
    assert list(status.move_bans) == ["1.a"]
    assert len(find_unpromoted(ET.fromstring(file.read_status()))) == 2  # noqa: S314


@pytest.mark.parametrize(("failed_in_seconds", "promoted"), [(-300, {"n2"}), (300, set())])
def test_ban_prevents_the_retry_of_a_promotion_that_failed_during_the_move(
    file: CibFile, failed_in_seconds: int, promoted: set[str]
) -> None:
    scores = {"n1": "master-db=10", "n2": "master-db=5"}
    failure = f"last-failure-db#promote_0={int(time.time()) + failed_in_seconds}"
    file.path.write_text(cib(CLONE, nodes=NODES, attributes=scores, transient={"n2": failure}))
    assert file.move("c", "n2").resources.running_on["c"] == promoted
    assert file.end("1.a") == []


def test_old_node_can_take_over_despite_the_ban(file: CibFile, commands: FakeCommands) -> None:
    commands.install("corosync-quorumtool", "exit 1")
    file.path.write_text(cib(STICKY_IP))
    file.move("eip", "n2")
    settings = Settings(node_name="n1", socket=str(file.path.with_name("agent.sock")))
    assert predict_live(settings, {"eip": "n2"})["eip"].could_run


@pytest.mark.parametrize(
    ("meta", "names"), [("", {"app", "web"}), ("target-role=Stopped", {"app"})]
)
def test_failed_start_counts_for_the_group_unless_the_member_is_disabled(
    file: CibFile, meta: str, names: set[str]
) -> None:
    file.path.write_text(
        cib(
            group(STICKY_IP, primitive("app", meta)),
            nodes={"n1": op_history("eip"), "n2": op_history("app", rc=1)},
            transient={"n2": "fail-count-app#start_0=INFINITY"},
        )
    )
    status = parse_crm_mon(file.read_status(), "n1", ("eip",)).resources
    assert status.failed_starts == {(name, "n2") for name in names}
