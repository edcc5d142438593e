"""Tests placements and their reasons, using Pacemaker's real scheduler on CIB files."""

from __future__ import annotations

import pytest
from eip_agent.node_state import Placement
from eip_contract.report import ReasonCode

from tests.support.agent.cibs import cib, group, op_history, primitive
from tests.support.agent.offline_cluster import (
    BAN_ON_N2,
    EIP,
    EIP_WITH_DB,
    FENCING,
    STOPPED,
    OfflineCluster,
    votes,
)


def location(resource: str, rules: str, attributes: str = "") -> str:
    return f"<rsc_location id='l-{resource}' rsc='{resource}' {attributes}>{rules}</rsc_location>"


def ban(score: str, expression: str) -> str:
    return (
        f"<rule id='by-time' score='{score}' boolean-op='and'>"
        f"<expression id='e0' attribute='#uname' operation='eq' value='n2'/>{expression}</rule>"
    )


PAST = "<date_expression id='d' operation='lt' end='2001-01-01'/>"
NOW = "<date_expression id='d' operation='gt' start='2001-01-01'/>"
STONITH = "class='stonith'"
DEVICE = (
    "<primitive id='fence' class='stonith' type='fence_dummy'><instance_attributes id='fi'>"
    "<nvpair id='fi1' name='pcmk_host_list' value='n1 n2'/></instance_attributes></primitive>"
)
FENCE_RAN = op_history("fence", kind="fence_dummy").replace(
    "class='ocf' provider='pacemaker'", STONITH
)
TEMPLATE = (
    "<template id='t' class='ocf' provider='pacemaker' type='Dummy'><meta_attributes id='tm'>"
    "<nvpair id='tm1' name='is-managed' value='false'/></meta_attributes></template>"
    "<primitive id='eip' template='t'/>"
)
IN_GROUP = group(EIP, primitive("app", "migration-threshold=1"))
BOTH_RAN = {"n1": op_history("eip") + op_history("app"), "n2": ""}
FAILED_APP = {"n1": op_history("eip") + op_history("app"), "n2": op_history("app", rc=1)}
FAILED_EIP = {"n1": op_history("eip"), "n2": op_history("eip", rc=1)}
ELIGIBLE = {
    "nothing special": cib(EIP),
    "a group": cib(IN_GROUP, nodes=BOTH_RAN),
    "a ban elsewhere": cib(EIP, constraints=BAN_ON_N2.format("eip").replace("n2", "n1")),
    "an expired rule": cib(EIP, constraints=location("eip", ban("-INFINITY", PAST))),
    "fencing with a device": cib(EIP + DEVICE, options=FENCING),
    "fencing with the device on the node that fails": cib(
        EIP + DEVICE, options=FENCING, nodes={"n1": op_history("eip") + FENCE_RAN, "n2": ""}
    ),
    "opt-in cluster with n2 allowed": cib(
        EIP,
        options="symmetric-cluster=false",
        constraints=location("eip", "", "node='n1' score='9'")
        + "<rsc_location id='in' rsc='eip' node='n2' score='1'/>",
    ),
    "two property sets": cib(EIP).replace(
        "<crm_config>",
        "<crm_config><cluster_property_set id='mysql'><nvpair id='x' name='y' value='z'/>"
        "</cluster_property_set>",
    ),
}
INELIGIBLE = {
    "a ban": (cib(EIP, constraints=BAN_ON_N2.format("eip")), "constraint avoid bans eip"),
    "a negative score": (
        cib(EIP, constraints=BAN_ON_N2.format("eip").replace("-INFINITY", "-100")),
        "constraint avoid bans eip",
    ),
    "a rule about a node and the time": (
        cib(EIP, constraints=location("eip", ban("-INFINITY", NOW))),
        "constraint by-time bans eip",
    ),
    "a group's ban": (
        cib(IN_GROUP, nodes=BOTH_RAN, constraints=BAN_ON_N2.format("web")),
        "constraint avoid bans web",
    ),
    "opt-in cluster without n2": (
        cib(
            EIP,
            options="symmetric-cluster=false",
            constraints=location("eip", "", "node='n1' score='9'"),
        ),
        STOPPED,
    ),
    "standby": (cib(EIP, attributes={"n2": "standby=on"}), "the node is in standby"),
    "a node in maintenance": (
        cib(EIP, attributes={"n2": "maintenance=true"}),
        "the node is in maintenance",
    ),
    "maintenance mode": (cib(EIP, options="maintenance-mode=true"), "maintenance-mode is true"),
    "a resource in maintenance": (cib(primitive("eip", "maintenance=true")), "eip is not managed"),
    "unmanaged": (cib(primitive("eip", "is-managed=false")), "eip is not managed"),
    "unmanaged by its template": (cib(TEMPLATE), "eip is not managed"),
    "disabled": (
        cib(primitive("eip", "target-role=Stopped")),
        "eip is disabled by target-role",
    ),
    "stop-all-resources": (
        cib(EIP, options="stop-all-resources=true"),
        "stop-all-resources is true",
    ),
    "a failed start": (
        cib(EIP, nodes=FAILED_EIP, transient={"n2": "fail-count-eip#start_0=INFINITY"}),
        "eip has failed (fail count 1000000)",
    ),
    "too many failures": (
        cib(
            primitive("eip", "migration-threshold=2"),
            nodes={"n1": op_history("eip"), "n2": op_history("eip", task="stop")},
            transient={"n2": "fail-count-eip#monitor_10000=2"},
        ),
        "eip has failed (fail count 2)",
    ),
    **{
        f"a ban, {count} failures and no threshold": (
            cib(
                primitive("eip", "migration-threshold=0"),
                nodes={"n1": op_history("eip"), "n2": op_history("eip", task="stop")},
                transient={"n2": f"fail-count-eip#monitor_10000={count}"},
                constraints=BAN_ON_N2.format("eip"),
            ),
            "constraint avoid bans eip",
        )
        for count in (0, 2)
    },
    "red health": (
        cib(
            EIP,
            options="node-health-strategy=migrate-on-red",
            attributes={"n2": "#health-disk=red"},
        ),
        "Pacemaker node health is red",
    ),
    "fencing without a device": (cib(EIP, options="stonith-enabled=true"), STOPPED),
    "colocated with a banned resource": (
        cib(
            EIP + primitive("db"),
            nodes={"n1": op_history("eip") + op_history("db"), "n2": ""},
            constraints=EIP_WITH_DB + BAN_ON_N2.format("db"),
        ),
        "colocated resource db: constraint avoid bans db",
    ),
}


@pytest.mark.parametrize("kind", ELIGIBLE)
def test_eligible_peer_takes_over(cluster: OfflineCluster, kind: str) -> None:
    assert cluster.predict(ELIGIBLE[kind]) == Placement(could_run=True, next_node="n2")


@pytest.mark.parametrize("kind", INELIGIBLE)
def test_ineligible_peer_reports_the_reason(cluster: OfflineCluster, kind: str) -> None:
    text, reason = INELIGIBLE[kind]
    placement = cluster.predict(text)
    assert (placement.could_run, placement.next_node, placement.reason) == (False, "", reason)


def test_failed_group_member_makes_node_ineligible(cluster: OfflineCluster) -> None:
    failed = {"n2": "fail-count-app#start_0=INFINITY"}
    text = cib(IN_GROUP, nodes=FAILED_APP, transient=failed)
    for_group, for_member = cluster.predict(text, resource="web"), cluster.predict(text)
    reason = "app has failed (fail count 1000000)"
    assert for_group == Placement(
        False, "", reason, ReasonCode.RESOURCE_FAILED, reason_subject="app"
    )
    # Pacemaker would still start the first member, and the floating IP would follow it.
    assert for_member == Placement(
        False, "n2", reason, ReasonCode.RESOURCE_FAILED, reason_subject="app"
    )


def test_blocked_resource_is_not_reported_as_unmanaged(cluster: OfflineCluster) -> None:
    stop_failed = {"n1": op_history("eip") + op_history("app", task="stop", rc=1), "n2": ""}
    text = cib(IN_GROUP, nodes=stop_failed, transient={"n1": "fail-count-app#stop_0=INFINITY"})
    placement = cluster.predict(text, "n1")
    assert (placement.could_run, placement.reason) == (
        False,
        "app is blocked: it failed to stop or is active on multiple nodes",
    )


def test_disabled_member_stops_only_itself_and_later_members(cluster: OfflineCluster) -> None:
    text = cib(group(EIP, primitive("eip2", "target-role=Stopped"), primitive("eip3")))
    assert cluster.predict(text, resource="eip").could_run is True
    assert cluster.predict(text, resource="eip2").could_run is False
    assert cluster.predict(text, resource="eip3").could_run is False


def test_expired_monitor_failure_does_not_ban_node(cluster: OfflineCluster) -> None:
    meta = "migration-threshold=1 failure-timeout=60s"
    failed = {"n2": "fail-count-eip#monitor_10000=1 last-failure-eip#monitor_10000=1700000000"}
    text = cib(primitive("eip", meta), transient=failed)
    assert cluster.predict(text) == Placement(could_run=True, next_node="n2")


def test_holder_predicts_same_next_node_as_peer(cluster: OfflineCluster) -> None:
    assert cluster.predict(cib(EIP), "n1") == Placement(could_run=True, next_node="n2")
    banned = cluster.predict(INELIGIBLE["a ban"][0], "n1")
    assert (banned.could_run, banned.next_node) == (True, "")
    assert banned.reason == "Pacemaker's scheduler would leave it stopped"


def test_next_node_follows_location_preference(cluster: OfflineCluster) -> None:
    nodes = {"n1": op_history("eip"), "n2": "", "n3": ""}
    prefers = "<rsc_location id='p' rsc='eip' node='n3' score='5'/>"
    majority = votes(1, 1, 1, quorum=2)
    text = cib(EIP, nodes=nodes, constraints=prefers)
    assert cluster.predict(text, "n2", quorum=majority) == Placement(could_run=True, next_node="n3")
    assert cluster.predict(text, "n3", quorum=majority) == Placement(could_run=True, next_node="n3")
