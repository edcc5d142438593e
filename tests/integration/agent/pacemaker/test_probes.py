"""A resource that ran here counts as stopped only once Pacemaker has looked, by its real tools."""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.ownership import SETTLING_SECONDS
from eip_agent.pacemaker.monitor import PROBE_TIMEOUT_SECONDS, CrmMonCommand, ProbeCheck
from eip_agent.state import ClusterView, LastAction, NodeState
from eip_agent.system import System
from needs import needed
from support.agent.cibs import cib, group, primitive, ran
from support.agent.fake_commands import FakeCommands
from support.agent.offline_cluster import EIP, TOOLS
from unit.agent.test_report_fields import sight

RAN = sight(last_actions={}, history__last_roles={"eip": "started", "web": "started"})
WORD = sight(last_actions={"eip": LastAction("started", 10.0)}, history__last_roles={})
SETTINGS = replace(Settings(), node_name="n1", resources=("eip",))


class Cluster:
    """A CIB in a file, of a cluster in which n1 ran the resource a moment ago."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        for tool in (*TOOLS, "cibadmin"):
            needed(tool, there=shutil.which(tool) is not None)
        self.commands = FakeCommands(folder, monkeypatch)
        self._path = folder / "cib.xml"
        monkeypatch.setenv("CIB_file", str(self._path))
        monkeypatch.setenv("CIB_shadow_dir", str(folder))

    def remembers(self, history: str, resources: str = EIP) -> None:
        """What the executor on n1 has of its operations."""
        self._path.write_text(cib(resources, nodes={"n1": history, "n2": ran("eip", rc=7)}))

    def role(
        self,
        before: NodeState = RAN,
        settings: Settings = SETTINGS,
        probes: ProbeCheck | None = None,
        between: str = "",
    ) -> str:
        """The role of what the agent watches on n1; `between` is remembered after a first look."""
        (watched,) = settings.resources
        first = []

        def look() -> tuple[ClusterView, str]:
            seen = CrmMonCommand(settings).poll("n1")
            first.append(seen[0].resources.roles[watched])
            if between:
                self.remembers(between)
            return seen

        role = (probes or ProbeCheck()).poll_and_verify(look, before)[0].resources.roles[watched]
        assert first[0] == "stopped", "what crm_mon alone would say"
        return role


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    return Cluster(tmp_path, monkeypatch)


OURS = EIP.replace("provider='pacemaker' type='Dummy'", "provider='eip-arbiter' type='eip'")
LOOKED = ran("eip", task="monitor", rc=7)
PENDING = ran("eip", task="monitor", rc=193).replace("op-status='0'", "op-status='-1'")


@pytest.mark.parametrize("before", [RAN, WORD], ids=["by Pacemaker's word", "by the agent's"])
@pytest.mark.parametrize(
    ("history", "role"),
    [
        ("", "unknown"),
        (PENDING, "unknown"),
        (ran("other", rc=7), "unknown"),
        (LOOKED, "stopped"),
        (ran("eip", task="stop"), "stopped"),
    ],
)
def test_what_ran_here_is_not_stopped_by_a_pacemaker_that_has_yet_to_look(
    cluster: Cluster, before: NodeState, history: str, role: str
) -> None:
    cluster.remembers(history)
    assert cluster.role(before) == role


def test_a_probe_that_ends_between_two_questions_is_believed(cluster: Cluster) -> None:
    cluster.remembers("")
    assert cluster.role(between=ran("eip", task="monitor")) == "started"


def test_a_group_is_stopped_once_all_of_it_was_looked_at(cluster: Cluster) -> None:
    web = group(EIP, primitive("app"))
    settings = replace(SETTINGS, resources=("web",))
    cluster.remembers(LOOKED, web)
    assert cluster.role(settings=settings) == "unknown"
    cluster.remembers(LOOKED + ran("app", task="monitor", rc=7), web)
    assert cluster.role(settings=settings) == "stopped"


def test_a_bundle_that_was_stopped_is_stopped(cluster: Cluster) -> None:
    """What is inside has its history on a node of its own, which is gone."""
    bundle = (
        "<bundle id='web'><docker image='x' replicas='1'/><network control-port='3121'/>"
        "<primitive id='app' class='ocf' provider='pacemaker' type='Dummy'/></bundle>"
    )
    cluster.remembers(ran("web-docker-0", task="stop"), bundle)
    assert cluster.role(settings=replace(SETTINGS, resources=("web",))) == "stopped"


def test_an_agent_that_has_just_started_believes_in_no_stop_of_what_nobody_told_it(
    cluster: Cluster,
) -> None:
    """It was restarted along with Pacemaker. Our resource agent would have told it what runs."""
    nothing_known = sight(last_actions={}, history__last_roles={})
    cluster.remembers("")
    assert cluster.role(nothing_known) == "unknown"
    cluster.remembers("", OURS)
    assert cluster.role(nothing_known) == "stopped"


@pytest.mark.parametrize(
    "before",
    [
        sight(last_actions={}, history__last_roles={"eip": "stopped"}),
        sight(
            last_actions={"eip": LastAction("stopped", 10.0)},
            history__last_roles={"eip": "started"},
        ),
    ],
    ids=["stopped before", "stopped by its resource agent"],
)
def test_nobody_asks_about_what_did_not_run_here(cluster: Cluster, before: NodeState) -> None:
    """A node that has just booted says so at once: a start elsewhere may wait for that word."""
    cluster.remembers("")
    cluster.commands.hide("cibadmin")
    assert cluster.role(before) == "stopped"


@pytest.mark.parametrize(
    ("has_cibadmin", "patience"),
    [(False, SETTLING_SECONDS), (True, PROBE_TIMEOUT_SECONDS)],
    ids=["a CIB that cannot be read", "a cluster that probes nothing"],
)
def test_a_doubt_ends_and_begins_anew_with_the_next_crash(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, has_cibadmin: bool, patience: float
) -> None:
    now = [100.0]
    system = System()
    monkeypatch.setattr(system, "monotonic", lambda: now[0])
    if not has_cibadmin:
        cluster.commands.hide("cibadmin")
    probes = ProbeCheck(system)
    cluster.remembers("")
    for later, role in ((0.0, "unknown"), (patience - 1, "unknown"), (1.0, "stopped")):
        now[0] += later
        assert cluster.role(probes=probes) == role
    assert cluster.role(sight(last_actions={}), probes=probes) == "stopped"
    assert cluster.role(probes=probes) == "unknown"
