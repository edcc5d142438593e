"""What Pacemaker's real scheduler says of CIBs in files, as the agent asks it."""

from __future__ import annotations

import pytest
from eip_agent.state import Placement
from eip_contract.report import ReasonCode
from support.agent.cibs import cib, group, primitive, ran
from support.agent.offline_cluster import APP_WITH_DB, EIP, FENCING, NOT_HERE, STOPPED, Files, votes

pytestmark = pytest.mark.long


def location(resource: str, inside: str, more: str = "") -> str:
    return f"<rsc_location id='l-{resource}' rsc='{resource}' {more}>{inside}</rsc_location>"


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
FENCE_RAN = ran("fence", kind="fence_dummy").replace("class='ocf' provider='pacemaker'", STONITH)
TEMPLATE = (
    "<template id='t' class='ocf' provider='pacemaker' type='Dummy'><meta_attributes id='tm'>"
    "<nvpair id='tm1' name='is-managed' value='false'/></meta_attributes></template>"
    "<primitive id='eip' template='t'/>"
)
IN_GROUP = group(EIP, primitive("app", "migration-threshold=1"))
BOTH_RAN = {"n1": ran("eip") + ran("app"), "n2": ""}
FAILED_APP = {"n1": ran("eip") + ran("app"), "n2": ran("app", rc=1)}
FAILED_EIP = {"n1": ran("eip"), "n2": ran("eip", rc=1)}
YES = {
    "nothing special": cib(EIP),
    "a group": cib(IN_GROUP, nodes=BOTH_RAN),
    "a ban elsewhere": cib(EIP, constraints=NOT_HERE.format("eip").replace("n2", "n1")),
    "a rule whose time is over": cib(EIP, constraints=location("eip", ban("-INFINITY", PAST))),
    "fencing with a device": cib(EIP + DEVICE, options=FENCING),
    "fencing with the device on the node that fails": cib(
        EIP + DEVICE, options=FENCING, nodes={"n1": ran("eip") + FENCE_RAN, "n2": ""}
    ),
    "opt-in, and it is let in": cib(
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
NO = {
    "a ban": (cib(EIP, constraints=NOT_HERE.format("eip")), "constraint avoid keeps eip off"),
    "a negative score": (
        cib(EIP, constraints=NOT_HERE.format("eip").replace("-INFINITY", "-100")),
        "constraint avoid keeps eip off",
    ),
    "a rule about a node and the time": (
        cib(EIP, constraints=location("eip", ban("-INFINITY", NOW))),
        "constraint by-time keeps eip off",
    ),
    "a group's ban": (
        cib(IN_GROUP, nodes=BOTH_RAN, constraints=NOT_HERE.format("web")),
        "constraint avoid keeps web off",
    ),
    "opt-in, and it is not let in": (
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
    "to be stopped": (
        cib(primitive("eip", "target-role=Stopped")),
        "target-role of eip is Stopped",
    ),
    "all to be stopped": (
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
            nodes={"n1": ran("eip"), "n2": ran("eip", task="stop")},
            transient={"n2": "fail-count-eip#monitor_10000=2"},
        ),
        "eip has failed (fail count 2)",
    ),
    "red health": (
        cib(
            EIP,
            options="node-health-strategy=migrate-on-red",
            attributes={"n2": "#health-disk=red"},
        ),
        "Pacemaker node health is red",
    ),
    "fencing without a device": (cib(EIP, options="stonith-enabled=true"), STOPPED),
    "beside something that may not run here": (
        cib(
            EIP + primitive("db"),
            nodes={"n1": ran("eip") + ran("db"), "n2": ""},
            constraints=APP_WITH_DB + NOT_HERE.format("db"),
        ),
        STOPPED,
    ),
}


@pytest.mark.parametrize("kind", YES)
def test_pacemaker_would_run_it_on_the_other_node(files: Files, kind: str) -> None:
    assert files.ask(YES[kind]) == Placement(could_run=True, next_node="n2")


@pytest.mark.parametrize("kind", NO)
def test_pacemaker_would_not_run_it_on_the_other_node(files: Files, kind: str) -> None:
    text, why = NO[kind]
    found = files.ask(text)
    assert (found.could_run, found.next_node, found.reason) == (False, "", why)


def test_a_failed_member_keeps_the_rest_of_its_group_from_being_whole(files: Files) -> None:
    failed = {"n2": "fail-count-app#start_0=INFINITY"}
    text = cib(IN_GROUP, nodes=FAILED_APP, transient=failed)
    for_group, for_member = files.ask(text, resource="web"), files.ask(text)
    why = "app has failed (fail count 1000000)"
    assert for_group == Placement(
        could_run=False, next_node="", reason=why, reason_code=ReasonCode.RESOURCE_FAILED
    )
    # Pacemaker would start the first member all the same, and the address would follow it.
    assert for_member == Placement(
        could_run=False, next_node="n2", reason=why, reason_code=ReasonCode.RESOURCE_FAILED
    )


def test_what_is_blocked_is_called_that_though_it_is_not_managed_either(files: Files) -> None:
    stop_failed = {"n1": ran("eip") + ran("app", task="stop", rc=1), "n2": ""}
    text = cib(IN_GROUP, nodes=stop_failed, transient={"n1": "fail-count-app#stop_0=INFINITY"})
    found = files.ask(text, "n1")
    assert (found.could_run, found.reason) == (
        False,
        "app is blocked: it could not be stopped, or runs more than once",
    )


def test_a_disabled_member_would_not_run_though_its_group_does(files: Files) -> None:
    text = cib(group(EIP, primitive("eip2", "target-role=Stopped"), primitive("eip3")))
    assert files.ask(text, resource="eip").could_run is True
    assert files.ask(text, resource="eip2").could_run is False
    assert files.ask(text, resource="eip3").could_run is False


def test_a_failure_that_has_expired_bans_nothing(files: Files) -> None:
    meta = "migration-threshold=1 failure-timeout=60s"
    failed = {"n2": "fail-count-eip#monitor_10000=1 last-failure-eip#monitor_10000=1700000000"}
    text = cib(primitive("eip", meta), transient=failed)
    assert files.ask(text) == Placement(could_run=True, next_node="n2")


def test_the_holder_says_the_same_of_the_next_node(files: Files) -> None:
    assert files.ask(cib(EIP), "n1") == Placement(could_run=True, next_node="n2")
    banned = files.ask(NO["a ban"][0], "n1")
    assert (banned.could_run, banned.next_node) == (True, "")
    assert banned.reason == "Pacemaker's scheduler would leave it stopped"


def test_of_three_nodes_the_scheduler_names_the_one_that_it_prefers(files: Files) -> None:
    nodes = {"n1": ran("eip"), "n2": "", "n3": ""}
    prefers = "<rsc_location id='p' rsc='eip' node='n3' score='5'/>"
    majority = votes(1, 1, 1, quorum=2)
    text = cib(EIP, nodes=nodes, constraints=prefers)
    assert files.ask(text, "n2", quorum=majority) == Placement(could_run=True, next_node="n3")
    assert files.ask(text, "n3", quorum=majority) == Placement(could_run=True, next_node="n3")
