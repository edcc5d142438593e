"""The doctor's checks of Corosync, using recorded output, and its handling of failed commands."""

from __future__ import annotations

import pytest
from eip_agent.tools.doctor import cluster

from tests.support.agent.doctor_samples import (
    CMAP,
    QUORUM,
    get_only_problem,
    list_problems,
    replace_once,
)
from tests.support.agent.offline_cluster import votes


def test_recommended_corosync_configuration_passes() -> None:
    assert list_problems(cluster.check_corosync(CMAP, QUORUM)) == []


@pytest.mark.parametrize(
    ("old", "new", "level", "expected"),
    [
        (
            "config.totem.token (u32) = 1000",
            "config.totem.token (u32) = 300",
            "warning",
            "token 300 ms",
        ),
        ("nodelist.node.1.nodeid (u32) = 2\n", "", "failure", "no other node"),
        (
            "nodelist.node.1.nodeid (u32) = 2\n",
            "nodelist.node.1.nodeid (u32) = 2\nnodelist.node.2.nodeid (u32) = 3\n",
            "failure",
            "with 3 nodes, so each node has quorum on its own",
        ),
    ],
)
def test_unsafe_token_or_node_count_is_reported(
    old: str, new: str, level: str, expected: str
) -> None:
    finding = get_only_problem(cluster.check_corosync(replace_once(CMAP, old, new), QUORUM))
    assert finding[0] == level
    assert expected in finding[1]


@pytest.mark.parametrize(
    ("quorum", "policy", "level", "expected"),
    [
        (
            votes(1, 1, quorum=2),
            "stop",
            "failure",
            "quorate, but would lose quorum without node 1 or 2",
        ),
        (votes(1, 1, quorum=2), "", "failure", "would lose quorum without node 1 or 2"),
        (votes(1, 1, quorum=2), "ignore", "note", "no-quorum-policy is ignore"),
        (votes(1, 2, quorum=2), "stop", "warning", "quorate, but would lose quorum without node 2"),
        (
            votes(1, 1, quorum=2, flags="Quorate AutoTieBreaker"),
            "stop",
            "note",
            "cannot be predicted",
        ),
        (votes(1, 1, quorum=2, flags="Quorate Qdevice", device=1), "stop", "ok", "a quorum device"),
        (
            votes(1, 1, quorum=2, flags="Quorate Qdevice", device=0),
            "stop",
            "failure",
            "would lose quorum without node 1 or 2",
        ),
        (votes(1, 1, quorum=1), "stop", "ok", "quorate"),
        (votes(1, quorum=1), "stop", "ok", "quorate"),
    ],
)
def test_quorum_check_counts_votes_when_two_node_is_not_set(
    quorum: str, policy: str, level: str, expected: str
) -> None:
    cmap = replace_once(CMAP, "\nquorum.two_node (u8) = 1\n", "\n")
    *_, finding = cluster.check_corosync(cmap, quorum, policy)
    assert (finding.check, finding.level) == ("Corosync quorum", level)
    assert expected in finding.message


@pytest.mark.parametrize("token_ms", [3000, 9000, 30000])
@pytest.mark.parametrize("may_fence", [True, False])
def test_long_token_is_a_note_and_a_fenced_cluster_keeps_it(token_ms: int, may_fence: bool) -> None:
    cmap = replace_once(
        CMAP, "config.totem.token (u32) = 1000", f"config.totem.token (u32) = {token_ms}"
    )
    token = next(cluster.check_corosync(cmap, QUORUM, may_fence=may_fence))
    assert token.level == "note"
    assert token.remediation.startswith("Keep this value") is may_fence


def test_debian_default_token_is_only_a_note() -> None:
    cmap = replace_once(CMAP, "config.totem.token (u32) = 1000", "config.totem.token (u32) = 3000")
    cmap = replace_once(cmap, "totem.consensus (u32) = 1200", "totem.consensus (u32) = 3600")
    token = next(cluster.check_corosync(cmap, QUORUM))
    assert token.level == "note"
    assert "after 6.6 to 7.6 s" in token.message


def test_quorum_check_accepts_a_quorum_device_and_warns_without_quorum() -> None:
    cmap = replace_once(CMAP, "\nquorum.two_node (u8) = 1\n", "\n")
    quorum = votes(1, 1, quorum=2, flags="Quorate Qdevice", device=1)
    assert list_problems(cluster.check_corosync(cmap, quorum)) == []
    inquorate = replace_once(QUORUM, "Quorate:          Yes", "Quorate:          No")
    assert "has no quorum" in get_only_problem(cluster.check_corosync(CMAP, inquorate))[1]


@pytest.mark.parametrize("cmap", ["", "Failed to initialize the cmap API. Error CS_ERR_LIBRARY"])
def test_corosync_check_fails_when_cmapctl_prints_no_settings(cmap: str) -> None:
    assert get_only_problem(cluster.check_corosync(cmap, ""))[0] == "failure"
