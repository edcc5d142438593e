"""Tests the prediction of which node takes over if the floating IP's holder fails."""

from __future__ import annotations

from collections.abc import Mapping

import pytest
from eip_agent.node_state import Placement

from tests.support.agent.cibs import cib, clone, group, op_history, primitive
from tests.support.agent.offline_cluster import EIP, OfflineCluster, start_all_resources, votes

MAJORITY = votes(1, 1, 1, quorum=2)
PREFERS = "".join(
    f"<rsc_location id='l{node}' rsc='eip' node='{node}' score='{score}'/>"
    for node, score in (("n1", 300), ("n3", 200), ("n2", 100))
)


def pending_start(name: str) -> str:
    """Return the history entry of a start that is in progress."""
    text = op_history(name, rc=193).replace("transition-magic='0:193", "transition-magic='-1:193")
    return text.replace("op-status='0'", "op-status='-1'").replace("call-id='5'", "call-id='-1'")


@pytest.mark.parametrize("node", ["n1", "n2", "n3"])
def test_node_with_pending_start_is_simulated_as_failed(cluster: OfflineCluster, node: str) -> None:
    nodes = {"n1": pending_start("eip"), "n2": "", "n3": ""}
    text = cib(EIP, constraints=PREFERS, nodes=nodes)
    assert cluster.predict(text, node, quorum=MAJORITY).next_node == "n3"
    assert cluster.predict(text, node, quorum=MAJORITY, holder="n1").next_node == "n3"


def test_node_with_blocked_resource_is_simulated_as_failed(cluster: OfflineCluster) -> None:
    stop_failed = {"n1": op_history("eip", task="stop", rc=1), "n2": ""}
    text = cib(EIP, nodes=stop_failed, transient={"n1": "fail-count-eip#stop_0=INFINITY"})
    assert cluster.predict(text) == Placement(could_run=True, next_node="n2")


BOTH = {"n1": op_history("eip"), "n2": op_history("eip")}
ON_BOTH = {
    "blocked": cib(primitive("eip", "multiple-active=block"), nodes=BOTH),
    "a clone": cib(clone(EIP), nodes=BOTH),
}


@pytest.mark.parametrize("kind", ON_BOTH)
def test_only_holder_fails_if_resource_is_active_on_both_nodes(
    cluster: OfflineCluster, kind: str
) -> None:
    for holder, other in (("n1", "n2"), ("n2", "n1")):
        for node in ("n1", "n2"):
            assert cluster.predict(ON_BOTH[kind], node, holder=holder).next_node == other
    unknown = cluster.predict(ON_BOTH[kind])
    assert unknown.next_node is None
    if unknown.could_run:
        reason = "the resource is active on n1 and n2, and the IP's location is unknown"
        assert unknown.reason == reason


def test_holder_fails_even_if_resource_runs_elsewhere(cluster: OfflineCluster) -> None:
    three_nodes: Mapping[str, str] = {"n1": op_history("eip"), "n2": "", "n3": ""}
    text = cib(EIP, constraints=PREFERS, nodes=three_nodes)
    assert cluster.predict(text, quorum=MAJORITY, holder="n3").next_node == "n1"
    # No failure is simulated for a holder that is unknown to Pacemaker or already lost.
    assert cluster.predict(text, quorum=MAJORITY, holder="i-0123").next_node == "n3"
    lost = text.replace("in_ccm='true' crmd='online'", "in_ccm='false' crmd='offline'", 1)
    placement = cluster.predict(lost, quorum=votes(1, 1, quorum=2, first=2), holder="n1")
    assert placement.next_node == "n3"


CONNECTION = (
    "<primitive id='r1' class='ocf' provider='pacemaker' type='remote'>"
    "<instance_attributes id='ri'><nvpair id='ri1' name='server' value='10.0.0.9'/>"
    "</instance_attributes></primitive>"
)
MACHINE = (
    "<primitive id='vm' class='ocf' provider='heartbeat' type='VirtualDomain'>"
    "<meta_attributes id='vmm'><nvpair id='vmm1' name='remote-node' value='r1'/></meta_attributes>"
    "</primitive>"
)


def with_remote(
    nodes: Mapping[str, str], *, on: str, resource: str = EIP, constraints: str = ""
) -> str:
    """Return a CIB with the remote node r1, whose connection resource runs on the node `on`."""
    connected = {**nodes, on: nodes[on] + op_history("r1", kind="remote")}
    text = cib(resource + CONNECTION, nodes=connected, constraints=constraints)
    state = (
        "<node_state id='r1' uname='r1' remote_node='true' in_ccm='true' crmd='online'"
        " join='member' node_fenced='0'><lrm id='r1'><lrm_resources/></lrm></node_state>"
    )
    text = text.replace("</nodes>", "<node id='r1' uname='r1' type='remote'/></nodes>")
    return text.replace("</status>", f"{state}</status>")


BAN_ON_REMOTE = "<rsc_location id='nr' rsc='eip' node='r1' score='-INFINITY'/>"
TWO_NODES = {"n1": op_history("eip"), "n2": ""}


@pytest.mark.parametrize("on", ["n1", "n2"])
def test_remote_node_is_next_node_unless_banned(cluster: OfflineCluster, on: str) -> None:
    text = with_remote(TWO_NODES, on=on)
    assert cluster.predict(text) == Placement(could_run=True, next_node="r1")
    banned = with_remote(TWO_NODES, on=on, constraints=BAN_ON_REMOTE)
    assert cluster.predict(banned) == Placement(could_run=True, next_node="n2")


def test_remote_node_does_not_affect_local_eligibility(cluster: OfflineCluster) -> None:
    three_nodes = {"n1": op_history("eip"), "n2": "", "n3": ""}
    for node in ("n2", "n3"):
        placement = cluster.predict(with_remote(three_nodes, on="n3"), node, quorum=MAJORITY)
        assert placement == Placement(could_run=True, next_node="n2")


def test_guest_node_can_be_next_node(cluster: OfflineCluster) -> None:
    machine = op_history("vm", kind="VirtualDomain").replace("'pacemaker'", "'heartbeat'")
    nodes = {"n1": op_history("eip") + machine, "n2": ""}
    placement = cluster.predict(cib(EIP + MACHINE, nodes=nodes))
    assert (placement.could_run, placement.next_node) == (True, "r1")


def test_bundle_fails_over_to_cluster_node(cluster: OfflineCluster) -> None:
    """Replicas are guest nodes, but the simulation must not put them in standby mode."""
    bundle = (
        "<bundle id='b'><docker image='x' replicas='1'/>"
        "<network control-port='3121' ip-range-start='10.0.0.50'/>"
        "<primitive id='web' class='ocf' provider='pacemaker' type='Dummy'/></bundle>"
    )
    text = start_all_resources(cluster, cib(bundle, nodes={"n1": "", "n2": ""}))
    assert "uname='b-0'" in text or 'uname="b-0"' in text
    for resource in ("b", "web"):
        placement = cluster.predict(text, resource=resource)
        assert placement == Placement(could_run=True, next_node="n2")


def test_partially_started_group_fails_over(cluster: OfflineCluster) -> None:
    text = cib(
        group(EIP, primitive("app")),
        nodes={"n1": op_history("eip") + pending_start("app"), "n2": ""},
    )
    assert cluster.predict(text, resource="web").next_node == "n2"


def test_anti_colocated_resource_can_run_if_failover_leaves_two_nodes(
    cluster: OfflineCluster,
) -> None:
    """No node could run both alone, but a failover leaves two nodes."""
    anti_colocation = "<rsc_colocation id='c' rsc='eip' with-rsc='app' score='-INFINITY'/>"
    app_on_n2 = "<rsc_location id='l' rsc='app' node='n2' score='INFINITY'/>"
    nodes = {"n1": op_history("eip"), "n2": op_history("app"), "n3": ""}
    text = cib(EIP + primitive("app"), nodes=nodes, constraints=anti_colocation + app_on_n2)
    could_run = [
        cluster.predict(text, node, quorum=MAJORITY, holder="n1").could_run for node in nodes
    ]
    assert could_run == [True, False, True]
