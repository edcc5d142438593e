"""Tests how the agent resolves an IP resource that is active on multiple nodes, without AWS."""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest
from eip_agent.node_state import Grant, LastAction, Service
from eip_agent.pacemaker.actions.cleanup import FailureCleanup
from eip_agent.pacemaker.actions.duplicates import DuplicateCleanup
from eip_agent.pacemaker.actions.merge_bans import MergeBans
from eip_agent.runtime_files import RuntimeFiles

from tests.support.agent.builders import ME, PEER, FakePacemaker, build_node_state, status
from tests.support.agent.requests import BUSY

Changes = dict[str, Any]
BOTH = frozenset({"n1", "n2"})
STARTED: Changes = {"last_actions": {"eip": LastAction("started", -9.0, term=2)}}
STALE: Changes = {**STARTED, "pacemaker__membership__grants": {("eip", "n2"): Grant("", 3)}}
BANNED: Changes = {"pacemaker__resources__merge_bans": frozenset({("eip", "n1")})}
PROMOTABLE: Changes = {"pacemaker__resources__promotable": frozenset({"db-clone"})}
HAS_CONTACT: Changes = {
    "arbiter__status": status(),
    "arbiter__report_seen_at": {ME: 1.0},
    "pacemaker__membership__reporting": BOTH,
}
REMOVE_BAN = "--delete-all --force --xpath //rsc_location[@id='eip-arbiter-merge-eip-on-n1']"


def active(**states: str) -> Changes:
    """Return the changes that make the resource active on the given nodes."""
    running = frozenset(node for node, state in states.items() if state == "started")
    return {
        "pacemaker__resources__duplicates": {"eip": states} if len(states) > 1 else {},
        "pacemaker__resources__running_on": {"eip": running},
    }


class Agent:
    """The agent of n1, which polls Pacemaker once per second."""

    def __init__(self, dc_state: str = "S_IDLE") -> None:
        self.pacemaker = FakePacemaker()
        self.pacemaker.dc_state = dc_state
        self.bans = MergeBans(self.pacemaker.writer, self.pacemaker)
        self.cleanup = DuplicateCleanup(self.pacemaker.writer, self.bans)

    def run(self, times: Iterable[int], changes: Changes) -> tuple[int, list[str]] | None:
        """Return the first of the times at which the agent changes the CIB, with the changes."""
        self.pacemaker.calls = []
        for now in times:
            defaults = {
                "poll__read_at": now,
                "pacemaker__membership__dc": "n1",
                "pacemaker__membership__online": BOTH,
                "pacemaker__resources__ip_resources": frozenset({"eip"}),
            }
            self.pacemaker.snapshot = snapshot = build_node_state(now=now, **(defaults | changes))
            self.cleanup.step(snapshot)
            self.bans.step(snapshot)
            if self.pacemaker.calls:
                return now, list(map(summarize, self.pacemaker.calls))
        return None


def summarize(call: str) -> str:
    if not call.startswith("--patch"):
        return call
    patch = ET.fromstring(call.removeprefix("--patch --xml-text "))  # noqa: S314 - own XML
    return " ".join(["ban", *(each.attrib["value"] for each in patch.iter("expression"))])


def probe(option: str, node: str) -> str:
    return f"--{option} --force --resource eip --node {node}"


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        pytest.param(
            active(n1="failed", n2="started"),
            (2, ["ban n1", probe("cleanup", "n1")]),
            id="failed here",
        ),
        pytest.param(
            active(n1="started", n2="failed"),
            (6, ["ban n2", probe("cleanup", "n2")]),
            id="failed on the peer",
        ),
        pytest.param(
            active(n1="failed", n2="failed"), (2, [probe("cleanup", "n1")]), id="failed everywhere"
        ),
        pytest.param(
            active(n1="failed", n2="started") | STARTED,
            (2, [probe("cleanup", "n1")]),
            id="monitor timed out on the holder",
        ),
        pytest.param(
            active(n1="started", n2="started") | STALE,
            (2, ["ban n1", probe("refresh", "n1")]),
            id="stale according to the peer",
        ),
        pytest.param(
            active(n1="started", n2="starting")
            | STARTED
            | {"arbiter__status": status(PEER), "arbiter__read_at": 0.0},
            (2, ["ban n1", probe("refresh", "n1")]),
            id="stale according to the arbiter",
        ),
        pytest.param(
            active(n1="failed", n2="started")
            | {"pacemaker__membership__members": ("n1", "n2", "n3")},
            (2, ["ban n1 n3", probe("cleanup", "n1")]),
            id="three nodes",
        ),
    ],
)
def test_useless_instance_is_banned_and_then_probed(changes: Changes, expected: object) -> None:
    assert Agent(BUSY).run(range(60), changes) == expected


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param(active(n1="started", n2="started") | STARTED, id="no evidence"),
        pytest.param(active(n1="started", n2="starting") | STALE, id="peer is starting"),
        pytest.param(active(n1="failed"), id="no duplicate"),
        pytest.param({"pacemaker__state": "maintenance"}, id="maintenance mode"),
        pytest.param({"errors__cluster_poll": "timed out"}, id="failed poll"),
        pytest.param({"poll__read_at": 0.0}, id="only one poll"),
        pytest.param({"pacemaker__resources__ip_resources": frozenset()}, id="other agent"),
        pytest.param(PROMOTABLE, id="promotion may be in progress"),
    ],
)
def test_instance_is_left_alone(changes: Changes) -> None:
    assert Agent(BUSY).run(range(60), active(n1="failed", n2="started") | changes) is None


def test_probe_is_repeated_without_a_second_ban() -> None:
    agent, stale = Agent(), active(n1="started", n2="started") | STALE
    assert agent.run(range(3), stale)
    assert agent.run(range(3, 60), stale | BANNED) == (12, [probe("refresh", "n1")])


def test_cleanup_runs_even_if_the_ban_is_denied() -> None:
    agent = Agent()
    agent.pacemaker.error = "Permission denied"
    result = agent.run(range(9), active(n1="failed", n2="started"))
    assert result == (2, ["ban n1", probe("cleanup", "n1")])


@pytest.mark.parametrize(
    ("dc_state", "changes", "expected"),
    [
        pytest.param("S_IDLE", HAS_CONTACT, 1, id="node reaches the arbiter"),
        pytest.param(BUSY, HAS_CONTACT, 120, id="never idle"),
        pytest.param("S_IDLE", active(), 1, id="resource is stopped"),
        pytest.param(BUSY, active(), 120, id="resource is restarting"),
        pytest.param(
            BUSY, active() | {"pacemaker__membership__online": {"n1"}}, 0, id="holder is offline"
        ),
        pytest.param(BUSY, {"pacemaker__membership__members": ("n2",)}, 0, id="node has left"),
    ],
)
def test_ban_is_removed(dc_state: str, changes: Changes, expected: int) -> None:
    result = Agent(dc_state).run(range(200), BANNED | active(n2="started") | changes)
    assert result == (expected, [REMOVE_BAN])


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param({"arbiter__report_seen_at": {ME: -1.0, PEER: 1.0}}, id="no new report"),
        pytest.param({"pacemaker__membership__reporting": {"n2"}}, id="node gets no replies"),
        pytest.param(
            {"arbiter__status": None, "pacemaker__membership__online": {"n1"}},
            id="holder is in maintenance mode",
        ),
        pytest.param(active(n1="started", n2="started"), id="duplicate remains"),
    ],
)
def test_ban_is_renewed_while_it_is_needed(changes: Changes) -> None:
    agent, state = Agent(), BANNED | active(n2="started") | HAS_CONTACT | changes
    assert agent.run(range(999), state) == (300, ["ban n1"])
    assert agent.run(range(301, 999), state) == (600, ["ban n1"])


def test_expired_ban_is_deleted_once() -> None:
    agent = Agent()
    assert agent.run([0], BANNED | active(n2="started")) is None
    assert agent.run([1], active(n2="started")) == (1, [REMOVE_BAN])
    assert agent.run(range(2, 999), active(n2="started")) is None


@pytest.mark.parametrize(
    ("changes", "is_discarded"),
    [
        pytest.param({}, True, id="orphaned"),
        pytest.param({"history__joined_at": 0.0}, False, id="began after the merge"),
        pytest.param({"pacemaker__membership__dc": "n1"}, False, id="this node is the DC"),
        pytest.param({"pacemaker__membership__dc": None}, False, id="no DC"),
        pytest.param(
            {"pacemaker__resources__starting_on": {"eip": frozenset({"n1"})}},
            False,
            id="the DC knows the start",
        ),
        pytest.param(active(), False, id="runs nowhere"),
        pytest.param(PROMOTABLE, False, id="a promotion may be in progress"),
    ],
)
def test_failure_is_discarded_only_for_a_start_that_the_dc_does_not_know(
    changes: Changes, *, is_discarded: bool
) -> None:
    agent = Agent(BUSY)
    merged = active(n2="started") | {"pacemaker__membership__dc": "n2", "history__joined_at": 9.0}
    agent.pacemaker.snapshot = snapshot = build_node_state(now=59.0, **(merged | changes))

    agent.cleanup.discard_orphaned_start(snapshot, "eip", started_at=1.0)

    assert agent.pacemaker.calls == [probe("refresh", "n1")] * is_discarded


def test_ban_includes_the_followed_resources_except_for_promotable_clones() -> None:
    agent = Agent()
    follows = {"services__by_resource": {"eip": Service(follows=("app", "db-clone"))}}

    agent.run(range(9), active(n1="failed", n2="started") | PROMOTABLE | follows)

    assert re.findall('resource_ref id="(.*?)"', agent.pacemaker.calls[0]) == ["eip", "app"]


def test_hidden_fail_count_of_a_discarded_start_is_cleaned_up_once_without_aws(
    tmp_path: Path,
) -> None:
    pacemaker, files = FakePacemaker(), RuntimeFiles(str(tmp_path))
    for flag in ("failed", "discarded"):
        files.set_flag(flag, "eip")
    cleanup = FailureCleanup(files, ("eip",), pacemaker.writer, 0.0)

    for now in range(60):
        pacemaker.snapshot = snapshot = build_node_state(now=now, poll__read_at=now)
        cleanup.step(snapshot)

    assert pacemaker.calls == ["--cleanup --resource eip --node n1"]
    assert not cleanup.resources


def test_node_removes_its_own_ban_if_it_keeps_the_ip_after_all() -> None:
    changes = active(n1="started", n2="started") | STARTED | BANNED
    confirmed = {"arbiter__status": status(ME), "arbiter__read_at": 0.0}

    assert Agent(BUSY).run([1], changes | confirmed) == (1, [REMOVE_BAN])
    assert Agent(BUSY).run([60], changes | confirmed) is None
