"""`setup` and `doctor` refuse a cluster whose nodes a report cannot list."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from pathlib import Path

import pytest
from eip_agent.finding import Level

from tests.support.agent.doctor_checks import assert_only, load, run_checks
from tests.support.agent.offline_cluster import OfflineCluster
from tests.support.agent.setup_cluster import IP, FakeCluster
from tests.support.agent.setup_examples import AWSEIP, WEB, assert_refused, group, kill_setup

AT_THE_LIMITS = [f"{number:x>64}" for number in range(14)]
PAST_A_LIMIT = pytest.mark.parametrize(
    ("names", "cause"),
    [
        ([*AT_THE_LIMITS, "n17"], "Pacemaker has 17 nodes, but the limit is 16"),
        (["x" * 66], "has 66 characters, but the limit is 64"),
    ],
    ids=["nodes", "name"],
)


def add_offline_nodes(path: Path, names: list[str], node_type: str = "member") -> None:
    cib = ET.fromstring(path.read_text())  # noqa: S314 - the test has written the file
    (nodes,) = cib.iterfind("configuration/nodes")
    for name in names:
        node_id = str(len(nodes) + 1) if node_type == "member" else name
        ET.SubElement(nodes, "node", id=node_id, uname=name, type=node_type)
    path.write_text(ET.tostring(cib, "unicode"))


@pytest.fixture
def new(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeCluster:
    cluster = FakeCluster(tmp_path, monkeypatch)
    cluster.start(group(AWSEIP, WEB))
    return cluster


def test_setup_accepts_16_nodes_with_the_longest_names_and_a_remote_node(new: FakeCluster) -> None:
    new.start(WEB)  # The swap of a resource agent would need all nodes online.
    new.resources, new.ips = ("web",), {"web": IP}
    add_offline_nodes(new.path, AT_THE_LIMITS)
    add_offline_nodes(new.path, ["r" * 66], "remote")
    assert new.run_setup() == 0
    assert new.changes


@PAST_A_LIMIT
@pytest.mark.parametrize("dry_run", [False, True])
def test_setup_refuses_before_any_change(
    new: FakeCluster,
    capsys: pytest.CaptureFixture[str],
    names: list[str],
    cause: str,
    dry_run: bool,
) -> None:
    add_offline_nodes(new.path, names)
    assert_refused(new, capsys, cause, dry_run=dry_run)


def test_interrupted_setup_is_finished_although_the_cluster_has_grown(new: FakeCluster) -> None:
    kill_setup(new, 1)
    add_offline_nodes(new.path, ["x" * 66])
    assert new.run_setup() == 0


def test_cluster_that_has_grown_past_a_limit_can_leave(new: FakeCluster) -> None:
    assert new.run_setup() == 0
    add_offline_nodes(new.path, [*AT_THE_LIMITS, "x" * 66])
    new.enabled_agents.clear()
    assert new.run_setup(leave=True) == 0


@PAST_A_LIMIT
def test_doctor_names_the_limit(cluster: OfflineCluster, names: list[str], cause: str) -> None:
    load(cluster)
    add_offline_nodes(cluster.path, names)
    assert_only(run_checks(), Level.FAILURE, "Limits", cause)
