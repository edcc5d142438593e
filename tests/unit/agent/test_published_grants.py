"""Tests the grants that agents publish for each other, and the decisions that need no arbiter."""

from __future__ import annotations

from typing import Any

import pytest
from eip_agent.config import Settings
from eip_agent.node_state import ClusterView, Grant, ImdsObservation, LastAction, NodeState, Service
from eip_agent.ownership import decide_monitor, decide_start, find_uncontested
from eip_agent.pacemaker.actions.node_attribute import NodeAttribute
from eip_agent.pacemaker.crm_mon import parse_crm_mon
from eip_contract.state import NO_PRIVATE_IP

from tests.support.agent.builders import (
    ME,
    PEER,
    FakePacemaker,
    build_node_state,
    status,
    with_view,
)
from tests.support.agent.records import with_fields

Changes = dict[str, Any]
IP = "203.0.113.7"
ON_PEER = {"eip": frozenset({"n2"})}
MANUAL_START = {"eip": LastAction("started", 90.0, term=3, unconfirmed=True)}
NEWER_GRANT: Changes = {"pacemaker__membership__grants": {("eip", "n2"): Grant("", 4)}}
PEER_RESTARTS: Changes = {
    "pacemaker__resources__running_on": {},
    "pacemaker__resources__merge_bans": frozenset({("eip", "n1")}),
}


def parse_attribute(value: str) -> ClusterView:
    xml = f"""<result><nodes><node name="n1" id="1" online="true"/></nodes>
        <resources><resource id="eip" resource_agent="ocf:eip-arbiter:eip"/></resources>
        <node_attributes><node name="n1"><attribute name="eip-arbiter-instance" value="{value}"/>
        </node></node_attributes></result>"""
    return parse_crm_mon(xml, "n1", ["eip"])


def test_grant_is_published_once_after_the_move_has_completed() -> None:
    pacemaker, view = FakePacemaker(), parse_attribute(f"{ME}@1-unheard")
    attribute = NodeAttribute(Settings(), pacemaker.writer)
    for current in (status(PEER), status(ME, phase="moving")):
        attribute.step(build_node_state(pacemaker=view, arbiter__status=current))
    assert not pacemaker.calls
    attribute.step(build_node_state(pacemaker=view, arbiter__status=status(ME)))
    value = pacemaker.calls.pop().split()[-1]
    assert value == f"{ME}@100,eip::3-unheard"
    view = parse_attribute(value)
    assert view.membership.grants == {("eip", "n1"): Grant("", 3)}
    for current in (status(ME), status(PEER, term=4)):
        attribute.step(build_node_state(now=999.0, pacemaker=view, arbiter__status=current))
    assert not pacemaker.calls


def test_manual_failover_is_published_as_the_next_term_until_it_ends() -> None:
    pacemaker = FakePacemaker()
    attribute = NodeAttribute(Settings(), pacemaker.writer)
    running = build_node_state(
        pacemaker=parse_attribute(f"{ME}@1-unheard"), history__uncontested=MANUAL_START
    )
    attribute.step(with_fields(running, arbiter__status=status(PEER, phase="moving")))
    assert not pacemaker.calls
    attribute.step(with_fields(running, arbiter__status=status(PEER)))
    value = pacemaker.calls.pop().split()[-1]
    assert value == f"{ME}@100,eip::4-unheard"
    attribute.step(build_node_state(pacemaker=parse_attribute(value), arbiter__status=status(PEER)))
    assert pacemaker.calls.pop().endswith(f"{ME}@100-unheard")


def started(**changes: Any) -> Changes:
    action = LastAction("started", 90.0, term=3, public_ip=IP)
    return {"last_actions": {"eip": with_fields(action, **changes)}}


@pytest.mark.parametrize(
    ("changes", "is_lost"),
    [
        pytest.param({}, True, id="Elastic IP"),
        pytest.param(started(public_ip="") | {"imds__public_ips": None}, True, id="overlay IP"),
        pytest.param({"imds__public_ips": (IP,)}, False, id="operator moved the IP back"),
        pytest.param({"imds__public_ips": None}, False, id="IMDS does not respond"),
        pytest.param(started(unconfirmed=True), False, id="break-glass start"),
        pytest.param(started(term=4), False, id="same term"),
        pytest.param(started(term=5), False, id="peer has an older grant"),
        pytest.param(started(term=None), False, id="no term"),
        pytest.param(started(table_id="new"), False, id="other table"),
        pytest.param({"pacemaker__resources__running_on": {}}, False, id="peer is stopped"),
        pytest.param(PEER_RESTARTS, True, id="peer restarts during the probe"),
        pytest.param(PEER_RESTARTS | started(term=5), False, id="banned with the newest grant"),
        pytest.param({"errors__cluster_poll": "timed out"}, False, id="failed poll"),
    ],
)
def test_monitor_yields_to_a_peer_with_a_newer_grant(changes: Changes, is_lost: bool) -> None:
    snapshot = build_node_state(
        pacemaker__resources__running_on=ON_PEER, imds__public_ips=(), **NEWER_GRANT, **started()
    )
    decision = decide_monitor(with_fields(snapshot, **changes), "eip")
    assert (decision.outcome == "lost") is is_lost


@pytest.mark.parametrize(
    ("changes", "is_lost"),
    [
        pytest.param({}, True, id="ungrouped service"),
        pytest.param({"pacemaker__resources__blocked": {"eip", "app"}}, False, id="blocked group"),
        pytest.param({"pacemaker__resources__blocked": {"eip", "other"}}, True, id="other block"),
        pytest.param({"arbiter__status": status(ME)}, False, id="move has completed"),
        pytest.param(started(granted_at=95.0), False, id="move has just begun"),
        pytest.param({"now": 104.0}, False, id="arbiter is not working"),
        pytest.param({"imds__public_ips": (IP,)}, False, id="IP has arrived"),
        pytest.param({"imds__public_ips": None}, False, id="IMDS does not respond"),
        pytest.param({"pacemaker__resources__running_on": {}}, False, id="peer is stopped"),
        pytest.param({"pacemaker__membership__lost": {"n2"}}, False, id="peer is unreachable"),
    ],
)
def test_monitor_yields_to_the_previous_holder_if_the_move_is_stuck(
    changes: Changes, is_lost: bool
) -> None:
    snapshot = build_node_state(
        arbiter__status=status(ME, phase="moving"),
        arbiter__read_at=99.0,
        arbiter__report_seen_at={ME: 99.0},
        imds__public_ips=(),
        pacemaker__resources__running_on=ON_PEER,
        services__by_resource={"eip": Service(("eip", "app"))},
        pacemaker__resources__blocked={"eip"},
        **started(public_ip=""),
    )
    decision = decide_monitor(with_fields(snapshot, **changes), "eip")
    assert (decision.outcome == "lost") is is_lost


ELASTIC_RESTART = build_node_state(
    last_actions={"eip": LastAction("starting", 96.0, claim=(1, 20))},
    arbiter__status=status(ME),
    imds__public_ips=(IP,),
    imds__observations={"eip": ImdsObservation(True, 97.0, 99.0)},
)
OVERLAY_RESTART = build_node_state(
    last_actions=ELASTIC_RESTART.last_actions,
    arbiter__status=status(ME, private_ip_index=NO_PRIVATE_IP),
    history__uncontested=started(public_ip="")["last_actions"],
)


@pytest.mark.parametrize("restart", [ELASTIC_RESTART, OVERLAY_RESTART], ids=["elastic", "overlay"])
def test_restart_reuses_the_last_grant_only_if_no_peer_can_have_the_ip(restart: NodeState) -> None:
    decision = decide_start(restart, "eip")
    assert (decision.outcome, decision.term, decision.unconfirmed) == ("granted", 3, False)
    insufficient_evidence: list[Changes] = [
        {"poll__read_at": 98.9},
        {"arbiter__status": status(PEER)},
        {"arbiter__status": status(ME, phase="moving")},
        {"errors__cluster_poll": "timed out"},
        {"corosync__links": {2: False}},
        {"pacemaker__membership__members": ("n1",)},
        {"pacemaker__resources__running_on": ON_PEER},
        {"pacemaker__resources__starting_on": ON_PEER},
        NEWER_GRANT,
        {"history__uncontested": {}, "imds__public_ips": None},
        {"history__uncontested": {}, "imds__observations": {}},
    ]
    for changes in insufficient_evidence:
        outcome = decide_start(with_fields(restart, **changes), "eip").outcome
        assert outcome == "waiting", changes


def test_restart_reuses_a_manual_failover_unless_the_arbiter_has_moved_the_ip_since() -> None:
    for term, expected in ((3, ("granted", True)), (4, ("waiting", False))):
        known = status(PEER, term=term, private_ip_index=NO_PRIVATE_IP)
        restart = with_fields(
            OVERLAY_RESTART, history__uncontested=MANUAL_START, arbiter__status=known
        )
        decision = decide_start(restart, "eip")
        assert (decision.outcome, decision.unconfirmed) == expected


def test_start_after_a_merge_is_abandoned_only_for_a_holder_that_can_restart() -> None:
    stalled = build_node_state(
        last_actions={"eip": LastAction("starting", 90.0)},
        arbiter__status=status(PEER, term=4),
        history__joined_at=41.0,
        pacemaker__membership__online=frozenset({"n1", "n2"}),
        **NEWER_GRANT,
    )
    assert decide_start(stalled, "eip").outcome == "abandoned"
    reasons_to_wait: list[Changes] = [
        {"now": 99.9},
        {"history__joined_at": 39.0},
        {"history__joined_at": 97.0},
        {"arbiter__read_at": 89.0},
        {"arbiter__status": status(ME, term=5, phase="moving")},
        {"arbiter__status": status(PEER, term=4, private_ip_index=NO_PRIVATE_IP)},
        {"imds__public_ips": (IP,)},
        {"pacemaker__membership__online": frozenset({"n1"})},
        {"pacemaker__resources__running_on": ON_PEER},
    ]
    for changes in reasons_to_wait:
        outcome = decide_start(with_fields(stalled, **changes), "eip").outcome
        assert outcome == "waiting", changes


def test_resource_is_uncontested_from_its_stop_until_a_peer_may_have_claimed_it() -> None:
    quiet, partitioned = with_view(), with_view(membership__members=("n1",))
    assert find_uncontested(build_node_state(**started()), partitioned).keys() == {"eip"}
    assert find_uncontested(OVERLAY_RESTART, quiet).keys() == {"eip"}
    assert not find_uncontested(OVERLAY_RESTART, partitioned)
    assert not find_uncontested(OVERLAY_RESTART, with_view(resources__starting_on=ON_PEER))
    assert not find_uncontested(with_fields(OVERLAY_RESTART, errors__cluster_poll="x"), quiet)
    assert not find_uncontested(with_fields(OVERLAY_RESTART, history__uncontested={}), quiet)
