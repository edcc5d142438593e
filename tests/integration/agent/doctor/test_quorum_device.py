"""What the doctor says of the third vote, by outputs as Corosync 3.1.7 prints them."""

from __future__ import annotations

import pytest
from eip_agent.tools.doctor.cluster import check_corosync
from support.agent.doctor_cibs import whole
from support.agent.doctor_runner import Doctored, lines
from support.agent.doctor_samples import CMAP, QUORUM, bad, edited, only

DEVICE = "quorum.device.model (str) = eip_arbiter\nquorum.device.sync_timeout (u32) = 3000"
VOTING = edited(CMAP, "\nquorum.two_node (u8) = 1\n", f"\n{DEVICE}\n")
CONSTRAINT = (
    "<rsc_location id='eip-arbiter-outvoted' rsc-pattern='.*'><rule id='r' score='-INFINITY'>"
    "<expression id='e' attribute='eip-arbiter-instance' operation='eq' value='outvoted'/>"
    "</rule></rsc_location>"
)


def shown(first: str = "A,V,NMW", second: str = "A,V,NMW") -> str:
    return f"""Quorate:          Yes
Total votes:      2
Quorum:           2
Flags:            Quorate

    Nodeid      Votes    Qdevice Name
         1          1 {first:>10} n1 (local)
         2          1 {second:>10} n2
         0          0            eip_arbiter (votes 1)
"""


def test_a_vote_that_both_nodes_cast_is_well() -> None:
    *_, found = check_corosync(VOTING, shown(), "freeze")
    assert (found.level, found.check) == ("ok", "Third vote")


def test_a_cluster_without_the_vote_hears_nothing_of_it() -> None:
    found = check_corosync(CMAP, QUORUM, "ignore", has_parts=False)
    assert [each.check for each in found] == ["Corosync token", "Corosync quorum"]


@pytest.mark.parametrize(
    ("quorum", "where"),
    [
        (shown(second="A,NV,NMW"), "n2"),
        (shown(second="NA,V,NMW"), "n2"),
        (shown(first="NR"), "n1 (local)"),
        (shown("", ""), "n1 (local) and n2"),
    ],
)
def test_it_says_where_the_vote_is_away_and_does_not_advise_two_node(
    quorum: str, where: str
) -> None:
    found = list(check_corosync(VOTING, quorum, "freeze"))
    assert only(found) == ("failure", f"Do not stop a node now: the third vote is away on {where}")
    assert "two_node" not in lines(found)


@pytest.mark.parametrize(
    ("cmap", "policy", "bans", "command"),
    [
        (VOTING, "ignore", True, "--quorum-device"),
        (VOTING, "freeze", False, "--quorum-device"),
        (edited(VOTING, "timeout (u32) = 3000", "timeout (u32) = 30000"), "stop", True, "-device"),
        (f"{VOTING}\nnodelist.node.2.nodeid (u32) = 3\n", "freeze", True, "--quorum-device off"),
    ],
    ids=["ignore", "no constraint", "sync_timeout", "three nodes"],
)
def test_what_is_set_up_wrongly_is_a_failure(
    cmap: str, policy: str, bans: bool, command: str
) -> None:
    *_, found = check_corosync(cmap, shown(), policy, bans)
    assert found.level == "failure"
    assert found.todo.endswith(command)


def test_two_node_still_counts_while_only_one_node_is_set_up() -> None:
    paused = edited(shown(second="NR"), "  Quorate\n", "  2Node Quorate WaitForAll Qdevice\n")
    assert bad(check_corosync(CMAP, paused, "stop")) == []


def test_a_quorum_that_cannot_be_read_is_not_called_well() -> None:
    found = list(check_corosync(VOTING, "", "freeze"))
    assert bad(found)
    assert ("ok", "Third vote") not in [(each.level, each.check) for each in found]


def test_the_constraint_disturbs_no_check_and_nobody_is_to_delete_it(doctored: Doctored) -> None:
    plain = lines(doctored.finds(whole()))
    assert lines(doctored.finds(whole(constraints=CONSTRAINT))) == plain
    outvoted = whole(constraints=CONSTRAINT, transient={"n2": "eip-arbiter-instance=outvoted"})
    assert not [each for each in doctored.finds(outvoted) if "constraint delete" in each.todo]
