"""Tests the fencing forecast. Pacemaker starts nothing until the failed node is fenced."""

from __future__ import annotations

import pytest
from eip_agent.node_state import Placement
from eip_contract.report import ReasonCode

from tests.support.agent.cibs import cib, op_history, primitive
from tests.support.agent.offline_cluster import EIP, FENCING, OfflineCluster, votes


def device(hosts: str = "n1 n2", meta: str = "", name: str = "fence") -> str:
    """Return a fencing device. If `hosts` is empty, the device lists its targets dynamically."""
    text = primitive(name, meta).replace("class='ocf' provider='pacemaker'", "class='stonith'")
    parameter = f"<nvpair id='{name}-h' name='pcmk_host_list' value='{hosts}'/>" if hosts else ""
    inside = f"<instance_attributes id='{name}-i'>{parameter}</instance_attributes><operations>"
    return text.replace("type='Dummy'", "type='fence_dummy'").replace("<operations>", inside)


def failed_device_start(name: str = "fence") -> str:
    history = op_history(name, rc=1, kind="fence_dummy")
    return history.replace("class='ocf' provider='pacemaker'", "class='stonith'")


FAILED = dict.fromkeys(("n1", "n2"), "fail-count-fence#start_0=INFINITY")
BANNED = "<rsc_location id='l' rsc='fence' node='n2' score='-INFINITY'/>"
WATCHDOG = f"{FENCING} have-watchdog=true stonith-watchdog-timeout=10"
THREE_NODES = {"n1": op_history("eip"), "n2": "", "n3": ""}
LEVELS = (
    "<fencing-topology><fencing-level id='l1' target='n1' index='1' devices='fence,other'/>"
    "{}</fencing-topology></configuration>"
)

UNFENCEABLE = {
    "the only device is disabled": (
        cib(EIP + device(meta="target-role=Stopped"), options=FENCING),
        "",
    ),
    "the only device is banned from the surviving node": (
        cib(EIP + device(), options=FENCING, constraints=BANNED),
        "",
    ),
    "the device failed on both nodes": (
        cib(
            EIP + device(),
            options=FENCING,
            nodes={"n1": op_history("eip") + failed_device_start(), "n2": failed_device_start()},
            transient=FAILED,
        ),
        "fence",
    ),
    "the device is for the other node only": (cib(EIP + device("n2"), options=FENCING), ""),
    "a part of the only level is missing": (
        cib(EIP + device(), options=FENCING).replace("</configuration>", LEVELS.format("")),
        "fence",
    ),
    "a level selected by pattern is incomplete": (
        cib(EIP + device(), options=FENCING).replace(
            "</configuration>", LEVELS.format("").replace("target='n1'", "target-pattern='^n[0-9]'")
        ),
        "fence",
    ),
    "a level selected by node attribute is incomplete": (
        cib(EIP + device(), options=FENCING, attributes={"n1": "rack=a", "n2": "rack=a"}).replace(
            "</configuration>",
            LEVELS.format("").replace("target='n1'", "target-attribute='rack' target-value='a'"),
        ),
        "fence",
    ),
    "the watchdog timeout is zero": (
        cib(EIP, options=f"{FENCING} have-watchdog=true stonith-watchdog-timeout=0"),
        "",
    ),
}


@pytest.mark.parametrize("kind", UNFENCEABLE)
@pytest.mark.parametrize("node", ["n1", "n2"])
def test_no_node_takes_over_if_holder_cannot_be_fenced(
    cluster: OfflineCluster, kind: str, node: str
) -> None:
    text, fencer_devices = UNFENCEABLE[kind]
    placement = cluster.predict(text, node, fencer_devices=fencer_devices)
    assert placement.next_node == ""


@pytest.mark.parametrize("kind", list(UNFENCEABLE)[:5])
def test_reason_names_the_node_that_cannot_be_fenced(cluster: OfflineCluster, kind: str) -> None:
    text, fencer_devices = UNFENCEABLE[kind]
    assert "could fence n1" in cluster.predict(text, fencer_devices=fencer_devices).reason


FENCEABLE = {
    "the watchdog": (cib(EIP, options=WATCHDOG), ""),
    "the watchdog replaces a disabled device": (
        cib(EIP + device(meta="target-role=Stopped"), options=WATCHDOG),
        "",
    ),
    "all of the second level": (
        cib(EIP + device(), options=FENCING).replace(
            "</configuration>",
            LEVELS.format("<fencing-level id='l2' target='n1' index='2' devices='fence'/>"),
        ),
        "fence",
    ),
}


@pytest.mark.parametrize("kind", FENCEABLE)
def test_peer_takes_over_if_holder_can_be_fenced(cluster: OfflineCluster, kind: str) -> None:
    text, fencer_devices = FENCEABLE[kind]
    assert cluster.predict(text, fencer_devices=fencer_devices) == Placement(
        could_run=True, next_node="n2"
    )


def test_next_node_is_unknown_while_device_start_is_retried(cluster: OfflineCluster) -> None:
    text = cib(
        EIP + device(),
        options=f"{FENCING} start-failure-is-fatal=false",
        nodes={"n1": op_history("eip") + failed_device_start(), "n2": failed_device_start()},
        transient={node: text.replace("=INFINITY", "=57") for node, text in FAILED.items()},
    )
    reason = "a start or promotion of fence failed on n1 (fail count 57) and is being retried"
    assert cluster.predict(text) == Placement(
        could_run=True, next_node=None, reason=reason, reason_code=ReasonCode.START_RETRYING
    )


def test_next_node_is_unknown_if_fencer_query_fails(cluster: OfflineCluster) -> None:
    placement = cluster.predict(cib(EIP + device(), options=FENCING), fencer_devices=None)
    assert (placement.could_run, placement.next_node) == (True, None)
    assert "whether n1 can be fenced is not known: stonith_admin: exit status 1" in placement.reason


def test_fencer_is_not_needed_if_fencing_is_disabled(cluster: OfflineCluster) -> None:
    assert cluster.predict(cib(EIP + device()), fencer_devices=None) == Placement(
        could_run=True, next_node="n2"
    )


def test_holder_uses_host_list_of_device_on_peer(cluster: OfflineCluster) -> None:
    """A device is often banned from its own target, so the target's fencer does not list it."""
    ban = "<rsc_location id='l' rsc='fence' node='n1' score='-INFINITY'/>"
    text = cib(EIP + device(), options=FENCING, constraints=ban)
    assert cluster.predict(text, "n1", fencer_devices="") == Placement(
        could_run=True, next_node="n2"
    )
    without_host_list = cib(EIP + device(""), options=FENCING, constraints=ban)
    placement = cluster.predict(without_host_list, "n1", fencer_devices="")
    assert (placement.next_node, placement.reason) == (
        None,
        "only another node can check whether fence can fence n1",
    )
    assert cluster.predict(without_host_list, "n1", fencer_devices="fence").next_node == "n2"


def test_failover_works_if_third_node_can_fence(cluster: OfflineCluster) -> None:
    ban = "<rsc_location id='l' rsc='fence' node='n2' score='-INFINITY'/>"
    text = cib(EIP + device(), options=FENCING, constraints=ban, nodes=THREE_NODES)
    placement = cluster.predict(text, "n2", fencer_devices="", quorum=votes(1, 1, 1, quorum=2))
    assert placement.next_node in ("n2", "n3")


def test_no_node_takes_over_if_pending_fencing_is_impossible(cluster: OfflineCluster) -> None:
    """The holder is already lost, so the service is down while Pacemaker waits for fencing."""
    text = cib(EIP + device(meta="target-role=Stopped"), options=FENCING)
    lost = text.replace(
        "id='1' uname='n1' in_ccm='true' crmd='online'",
        "id='1' uname='n1' in_ccm='false' crmd='offline'",
    )
    assert lost != text
    placement = cluster.predict(lost, fencer_devices="")
    assert (placement.next_node, "fence n1" in placement.reason) == ("", True)
