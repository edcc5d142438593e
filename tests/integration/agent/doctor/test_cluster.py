"""What the doctor says of Corosync, by real outputs of its tools, and of tools that fail."""

from __future__ import annotations

import pytest
from eip_agent.tools.doctor import cluster
from support.agent.doctor_runner import Doctored, lines
from support.agent.doctor_samples import CMAP, QUORUM, bad, edited, only
from support.agent.offline_cluster import votes


def test_a_cluster_set_up_as_documented_has_nothing_to_do() -> None:
    assert bad(cluster.check_corosync(CMAP, QUORUM)) == []


@pytest.mark.parametrize(
    ("old", "new", "level", "says"),
    [
        (
            "config.totem.token (u32) = 1000",
            "config.totem.token (u32) = 9000",
            "warning",
            "10.2 to 11.2 s",
        ),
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
            "there are 3 nodes: each of them alone is quorate",
        ),
    ],
)
def test_corosyncs_settings(old: str, new: str, level: str, says: str) -> None:
    found = only(cluster.check_corosync(edited(CMAP, old, new), QUORUM))
    assert found[0] == level
    assert says in found[1]


@pytest.mark.parametrize(
    ("quorum", "policy", "level", "says"),
    [
        (votes(1, 1, quorum=2), "stop", "failure", "quorate, but not without node 1 or 2"),
        (votes(1, 1, quorum=2), "", "failure", "not without node 1 or 2"),
        (votes(1, 1, quorum=2), "ignore", "note", "no-quorum-policy is ignore"),
        (votes(1, 2, quorum=2), "stop", "warning", "quorate, but not without node 2"),
        (votes(1, 1, quorum=2, flags="Quorate AutoTieBreaker"), "stop", "note", "for Corosync"),
        (votes(1, 1, quorum=2, flags="Quorate Qdevice", device=1), "stop", "ok", "a quorum device"),
        (
            votes(1, 1, quorum=2, flags="Quorate Qdevice", device=0),
            "stop",
            "failure",
            "not without node 1 or 2",
        ),
        (votes(1, 1, quorum=1), "stop", "ok", "quorate"),
        (votes(1, quorum=1), "stop", "ok", "quorate"),
    ],
)
def test_two_nodes_without_two_node_are_judged_by_their_votes(
    quorum: str, policy: str, level: str, says: str
) -> None:
    text = edited(CMAP, "\nquorum.two_node (u8) = 1\n", "\n")
    *_, found = cluster.check_corosync(text, quorum, policy)
    assert (found.check, found.level) == ("Corosync quorum", level)
    assert says in found.found


def test_debians_default_token_is_only_worth_a_note() -> None:
    text = edited(CMAP, "config.totem.token (u32) = 1000", "config.totem.token (u32) = 3000")
    text = edited(text, "totem.consensus (u32) = 1200", "totem.consensus (u32) = 3600")
    token = next(cluster.check_corosync(text, QUORUM))
    assert token.level == "note"
    assert "after 6.6 to 7.6 s" in token.found


def test_a_quorum_device_makes_two_nodes_without_two_node_well() -> None:
    text = edited(CMAP, "\nquorum.two_node (u8) = 1\n", "\n")
    quorum = votes(1, 1, quorum=2, flags="Quorate Qdevice", device=1)
    assert bad(cluster.check_corosync(text, quorum)) == []
    lost = edited(QUORUM, "Quorate:          Yes", "Quorate:          No")
    assert "not quorate now" in only(cluster.check_corosync(CMAP, lost))[1]


@pytest.mark.parametrize("text", ["", "Failed to initialize the cmap API. Error CS_ERR_LIBRARY"])
def test_tools_that_say_nothing_are_a_failure(text: str) -> None:
    assert only(cluster.check_corosync(text, ""))[0] == "failure"


@pytest.mark.parametrize("cibadmin", ["true", "false"])
def test_a_cib_that_cannot_be_read_is_a_failure(doctored: Doctored, cibadmin: str) -> None:
    doctored.commands.install("cibadmin", cibadmin)
    said = lines(doctored.finds(""))
    assert "failure: Pacemaker: its configuration cannot be read" in said
