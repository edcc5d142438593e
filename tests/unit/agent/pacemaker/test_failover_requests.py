"""How the agent has Pacemaker follow an operator's order."""

from __future__ import annotations

import dataclasses
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from eip_agent.pacemaker.actions import FailoverRequests
from eip_agent.state import NodeState, Placement
from needs import needed
from support.agent.builders import FakeCrmResource
from support.agent.records import with_fields
from unit.agent.test_report_fields import ME, PEER, sight, status, with_view

CIB = """<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" admin_epoch="0" epoch="1"
 num_updates="0" have-quorum="1"><configuration><crm_config/><nodes>
 <node id="1" uname="n1"/><node id="2" uname="n2"/><node id="3" uname="n3"/></nodes>
 <resources><primitive id="eip" class="ocf" provider="heartbeat" type="Dummy"/></resources>
 <constraints/></configuration><status>
 <node_state id="2" uname="n2" in_ccm="true" crmd="online" join="member" expected="member"><lrm
 id="2"><lrm_resources><lrm_resource id="eip" type="Dummy" class="ocf" provider="heartbeat">
 <lrm_rsc_op id="eip_last_0" operation_key="eip_start_0" operation="start" call-id="5"
 rc-code="0" op-status="0" interval="0" transition-key="1:1:0:00000000-0000-0000-0000-000000000000"
 transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" on_node="n2"/></lrm_resource>
 </lrm_resources></lrm></node_state>
 <node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member"/>
 <node_state id="3" uname="n3" in_ccm="true" crmd="online" join="member" expected="member"/>
 </status></cib>"""


MOVE = "--move --resource web --lifetime PT10S --node n1 --force"
CLEARS = ["--clear --resource web --node n2", "--clear --resource web --node n1"]
BANNED, UNKNOWN = {"eip": Placement(False, reason="a ban")}, {"eip": Placement(reason="too slow")}
THERE = with_view(
    membership__quorate=True,
    resources__top_level={"eip": "web"},
    resources__running_on={"eip": frozenset({"n2"})},
)


def ordered(now: float = 0.0, *, force: bool = False, **changes: Any) -> NodeState:
    order = status(
        PEER, request_id="o1", request_target=ME, request_until_ms=5_000, request_force=force
    )
    times = dict.fromkeys(
        ("now", "arbiter__read_at", "poll__read_at", "readiness__checked_at"), now
    )
    base = sight(
        arbiter__status=order,
        pacemaker=THERE,
        readiness__placements={"eip": Placement(True)},
        **times,
    )
    return with_fields(base, **changes)


def followed(*sights: NodeState, error: str = "") -> tuple[list[str], str]:
    """What Pacemaker is asked, and the last progress."""
    pacemaker = FakeCrmResource()
    pacemaker.error = error
    orders = FailoverRequests(pacemaker.run, pacemaker.run)
    for each in sights:
        orders.step(each, 1_000)
    progress = orders.progress
    return pacemaker.calls, f"{progress.state}: {progress.detail}" if progress else ""


def test_the_outermost_resource_is_moved_and_nothing_is_left_when_the_order_is_over() -> None:
    assert followed(ordered(), ordered(1), ordered(2, arbiter__status=status(ME))) == (
        [MOVE, *CLEARS],
        "",
    )


@pytest.mark.parametrize(("unfinished", "state"), [({"web"}, "moving"), (set(), "done")])
def test_it_is_done_only_once_the_whole_group_runs_here(unfinished: set[str], state: str) -> None:
    view = with_fields(THERE, resources__incomplete_groups=frozenset(unfinished))
    started = ordered(1, pacemaker=view, history__last_roles={"eip": "started"})
    assert followed(ordered(), started)[1].startswith(state)


def test_the_lease_is_renewed_for_as_long_as_a_database_stops() -> None:
    stopping = with_fields(THERE, resources__running_on={}, is_in_transition=True)
    later = (
        ordered(now, pacemaker=stopping, readiness__placements=UNKNOWN) for now in range(1, 31)
    )
    asked, progress = followed(ordered(), *later)
    assert asked == [MOVE] + 10 * ["--ban --resource web --lifetime PT10S --node n2", MOVE]
    assert progress.startswith("moving")


def test_a_promoted_copy_is_banned_only_if_a_preference_moves_nothing() -> None:
    idle = with_fields(THERE, resources__promotable=frozenset({"web"}))
    busy, prefer = dataclasses.replace(idle, is_in_transition=True), MOVE.removesuffix(" --force")
    assert followed(*(ordered(now, pacemaker=busy) for now in range(10)))[0] == 4 * [prefer]
    in_vain = [*(ordered(now, pacemaker=idle) for now in range(7)), ordered(9, pacemaker=busy)]
    ban = "--ban --resource web --lifetime PT10S --node n2"
    assert followed(*in_vain)[0] == [prefer, prefer, MOVE, ban, MOVE]
    assert followed(in_vain[0], error="already active")[0][:2] == [prefer, MOVE]


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"readiness__placements": BANNED}, "a ban"),
        ({"readiness__placements": UNKNOWN}, "the move may fail and needs --force: too slow"),
        ({"poll__read_at": -1.0}, "cannot read the Pacemaker status"),
        ({"errors__cluster_poll": "it hangs"}, "cannot read the Pacemaker status"),
        ({"arbiter__read_at": -6.0}, "cannot reach AWS"),
        ({"errors__publish": "throttled"}, "cannot reach AWS"),
    ],
)
def test_nothing_stops_without_the_schedulers_yes(changes: dict[str, Any], why: str) -> None:
    assert followed(*(ordered(now, **changes) for now in range(16))) == ([], f"failed: {why}")


@pytest.mark.parametrize(
    "before",
    [
        {"readiness__checked_at": -1.0},
        {"readiness__checked_at": 0.0, "readiness__placements": UNKNOWN},
    ],
    ids=["asked before the order", "asked while the node joined"],
)
def test_an_order_waits_for_a_slow_scheduler(before: dict[str, Any]) -> None:
    """A question of 9 s, the pause of 10 s, and the question whose answer counts."""
    waiting = (ordered(now, **before) for now in range(28))
    asked, progress = followed(*waiting, ordered(28, readiness__checked_at=19.0))
    assert (asked, progress) == ([MOVE], "moving: waiting for Pacemaker to move the resource")


def test_an_order_ends_after_a_minute_without_the_schedulers_answer() -> None:
    silent = (ordered(now, readiness__checked_at=-1.0) for now in range(61))
    assert followed(*silent) == ([], "failed: Pacemaker's scheduler has not responded")


@pytest.mark.parametrize(
    ("then", "why"),
    [
        (ordered(1, readiness__placements=BANNED), "a ban"),
        (ordered(15), "Pacemaker has been idle for 15 s"),
    ],
)
def test_a_move_in_vain_is_taken_back_and_not_tried_again(then: NodeState, why: str) -> None:
    assert followed(ordered(), then, ordered(20)) == ([MOVE, *CLEARS], f"failed: {why}")


@pytest.mark.parametrize("role", ["stopped", "started"], ids=["lost", "done and undone"])
def test_a_move_that_a_join_took_away_is_asked_for_again(role: str) -> None:
    asked, _ = followed(ordered(), ordered(1, history__last_roles={"eip": role}), ordered(3))
    assert asked.count(MOVE) == 2


def test_pacemaker_is_asked_once_corosync_is_back() -> None:
    gone = ordered(pacemaker=dataclasses.replace(THERE, state="offline"))
    assert followed(gone)[0] == []
    assert followed(gone, ordered(5))[0] == [MOVE]


def test_a_move_that_pacemaker_refuses_is_reported_in_printable_text() -> None:
    assert followed(ordered(), error="no\nway" + 200 * "!")[1] == "failed: no way" + 114 * "!"


def test_force_lifts_once_and_overrules_only_the_schedulers_doubt() -> None:
    view = with_fields(THERE, state="standby", resources__banned_here={"web": frozenset({"app"})})
    still_no = [
        ordered(now, force=True, pacemaker=view, readiness__placements=BANNED) for now in range(3)
    ]
    lifts = [
        "--cleanup --resource web --node n1",
        "--clear --resource app --node n1",
        "--delete --name standby --lifetime forever --node n1",
        "--delete --name standby --lifetime reboot --node n1",
    ]
    assert followed(*still_no)[0] == lifts
    assert followed(*still_no, ordered(3, force=True, readiness__placements=UNKNOWN))[0] == [
        *lifts,
        MOVE,
    ]


@pytest.mark.parametrize(("target", "until_ms"), [(PEER, 5_000), (ME, 999)])
def test_an_order_for_another_node_or_of_the_past_moves_nothing(target: str, until_ms: int) -> None:
    order = status(PEER, request_id="o1", request_target=target, request_until_ms=until_ms)
    assert followed(ordered(arbiter__status=order))[0] == []


def test_of_two_orders_each_is_followed_and_the_one_that_failed_is_reported() -> None:
    eip = ordered().failover_requests["eip"]
    vip = dataclasses.replace(eip, resource="vip", request_id="o2")
    both = dataclasses.replace(status(), addresses={"eip": eip, "vip": vip})
    yes = dict.fromkeys(both.addresses, Placement(True))
    then = ordered(1, arbiter__status=both, readiness__placements={**yes, "vip": BANNED["eip"]})
    asked, progress = followed(ordered(arbiter__status=both, readiness__placements=yes), then)
    assert (asked[:2], progress) == ([MOVE, MOVE.replace("web", "vip")], "failed: a ban")
    calm = (ordered(now, arbiter__status=both, readiness__placements=yes) for now in range(3))
    assert followed(*calm)[0] == asked[:2], "neither makes the other ask again"


def test_an_operators_own_ban_outlives_an_order(tmp_path: Path) -> None:
    """With Pacemaker's own crm_resource, on a CIB in a file."""
    needed("Pacemaker's crm_resource", there=shutil.which("crm_resource") is not None)
    cib = tmp_path / "cib.xml"
    cib.write_text(CIB)

    def run(arguments: list[str]) -> str:
        environment = {**os.environ, "CIB_file": str(cib)}
        done = subprocess.run(
            ["crm_resource", *arguments], env=environment, capture_output=True, check=False
        )
        return done.stderr.decode() if done.returncode else ""

    assert not run(["--ban", "--resource", "eip", "--node", "n3"])
    orders, there = FailoverRequests(run, run), with_fields(THERE, resources__top_level={})
    for now in (0, 5):
        orders.step(ordered(now, pacemaker=there), 1_000)
        assert "cli-ban-eip-on-n2" in cib.read_text()
    orders.step(ordered(6, arbiter__status=status(ME)), 1_000)
    left = re.findall(r'id="(cli-[a-z]+-eip[a-z0-9-]*)"', cib.read_text())
    assert left == ["cli-ban-eip-on-n3"]
