"""Tests with real Pacemaker tools that a resource counts as stopped only after its probe."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.node_state import ClusterView, LastAction, NodeState
from eip_agent.ownership import SETTLING_SECONDS
from eip_agent.pacemaker.cluster_monitor import CrmMonCommand
from eip_agent.pacemaker.probe_check import PROBE_TIMEOUT_SECONDS, ProbeCheck
from eip_agent.system import System

from tests.support.agent.builders import build_node_state
from tests.support.agent.cibs import cib, group, op_history, primitive
from tests.support.agent.fake_commands import FakeCommands
from tests.support.agent.offline_cluster import EIP

SHOWN_STARTED = build_node_state(
    last_actions={}, history__last_roles={"eip": "started", "web": "started"}
)
RECORDED_STARTED = build_node_state(
    last_actions={"eip": LastAction("started", 10.0)}, history__last_roles={}
)
SETTINGS = replace(Settings(), node_name="n1", resources=("eip",))


class Cluster:
    """A CIB in a file, of a cluster in which n1 ran the resource a moment ago."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.commands = FakeCommands(folder, monkeypatch)
        self._path = folder / "cib.xml"
        monkeypatch.setenv("CIB_file", str(self._path))
        monkeypatch.setenv("CIB_shadow_dir", str(folder))

    def set_history(self, history: str, resources: str = EIP) -> None:
        """Write a CIB with the given operation history for n1."""
        self._path.write_text(cib(resources, nodes={"n1": history, "n2": op_history("eip", rc=7)}))

    def poll_role(
        self,
        before: NodeState = SHOWN_STARTED,
        settings: Settings = SETTINGS,
        probes: ProbeCheck | None = None,
        later_history: str = "",
    ) -> str:
        """Return the verified role on n1. `later_history` takes effect after the first poll."""
        (watched,) = settings.resources
        raw_roles = []

        def poll() -> tuple[ClusterView, str]:
            result = CrmMonCommand(settings).poll("n1")
            raw_roles.append(result[0].resources.roles[watched])
            if later_history:
                self.set_history(later_history)
            return result

        role = (probes or ProbeCheck()).poll_and_verify(poll, before)[0].resources.roles[watched]
        assert raw_roles[0] == "stopped", "crm_mon itself shows the resource as stopped"
        return role


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    return Cluster(tmp_path, monkeypatch)


OUR_RESOURCE = EIP.replace("provider='pacemaker' type='Dummy'", "provider='eip-arbiter' type='eip'")
PROBED = op_history("eip", task="monitor", rc=7)
PENDING = op_history("eip", task="monitor", rc=193).replace("op-status='0'", "op-status='-1'")


@pytest.mark.parametrize(
    "before", [SHOWN_STARTED, RECORDED_STARTED], ids=["shown by Pacemaker", "recorded by the agent"]
)
@pytest.mark.parametrize(
    ("history", "role"),
    [
        ("", "unknown"),
        (PENDING, "unknown"),
        (op_history("other", rc=7), "unknown"),
        (PROBED, "stopped"),
        (op_history("eip", task="stop"), "stopped"),
    ],
)
def test_previously_running_resource_is_unknown_until_probed(
    cluster: Cluster, before: NodeState, history: str, role: str
) -> None:
    cluster.set_history(history)
    assert cluster.poll_role(before) == role


def test_probe_that_finishes_between_two_queries_is_used(cluster: Cluster) -> None:
    cluster.set_history("")
    assert cluster.poll_role(later_history=op_history("eip", task="monitor")) == "started"


def test_group_is_stopped_only_after_all_members_are_probed(cluster: Cluster) -> None:
    web = group(EIP, primitive("app"))
    settings = replace(SETTINGS, resources=("web",))
    cluster.set_history(PROBED, web)
    assert cluster.poll_role(settings=settings) == "unknown"
    cluster.set_history(PROBED + op_history("app", task="monitor", rc=7), web)
    assert cluster.poll_role(settings=settings) == "stopped"


def test_stopped_bundle_is_reported_as_stopped(cluster: Cluster) -> None:
    """The bundled resource has its history on a guest node, which no longer exists."""
    bundle = (
        "<bundle id='web'><docker image='x' replicas='1'/><network control-port='3121'/>"
        "<primitive id='app' class='ocf' provider='pacemaker' type='Dummy'/></bundle>"
    )
    cluster.set_history(op_history("web-docker-0", task="stop"), bundle)
    assert cluster.poll_role(settings=replace(SETTINGS, resources=("web",))) == "stopped"


def test_restarted_agent_waits_for_probe_only_for_other_resource_agents(
    cluster: Cluster,
) -> None:
    """The agent restarted with Pacemaker, and has records only from our resource agent."""
    nothing_known = build_node_state(last_actions={}, history__last_roles={})
    cluster.set_history("")
    assert cluster.poll_role(nothing_known) == "unknown"
    cluster.set_history("", OUR_RESOURCE)
    assert cluster.poll_role(nothing_known) == "stopped"


@pytest.mark.parametrize(
    "before",
    [
        build_node_state(last_actions={}, history__last_roles={"eip": "stopped"}),
        build_node_state(
            last_actions={"eip": LastAction("stopped", 10.0)},
            history__last_roles={"eip": "started"},
        ),
    ],
    ids=["stopped before", "stopped by its resource agent"],
)
def test_cib_is_not_queried_for_a_resource_that_was_not_running(
    cluster: Cluster, before: NodeState
) -> None:
    """A booted node must report "stopped" immediately, because a peer may be waiting to start."""
    cluster.set_history("")
    cluster.commands.hide("cibadmin")
    assert cluster.poll_role(before) == "stopped"


@pytest.mark.parametrize(
    ("has_cibadmin", "timeout_seconds"),
    [(False, SETTLING_SECONDS), (True, PROBE_TIMEOUT_SECONDS)],
    ids=["a CIB that cannot be read", "a cluster that probes nothing"],
)
def test_wait_for_probe_times_out_and_restarts_after_the_next_crash(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, has_cibadmin: bool, timeout_seconds: float
) -> None:
    now = [100.0]
    system = System()
    monkeypatch.setattr(system, "monotonic", lambda: now[0])
    if not has_cibadmin:
        cluster.commands.hide("cibadmin")
    probes = ProbeCheck(system)
    cluster.set_history("")
    for later, role in ((0.0, "unknown"), (timeout_seconds - 1, "unknown"), (1.0, "stopped")):
        now[0] += later
        assert cluster.poll_role(probes=probes) == role
    assert cluster.poll_role(build_node_state(last_actions={}), probes=probes) == "stopped"
    assert cluster.poll_role(probes=probes) == "unknown"
