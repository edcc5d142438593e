"""Whether another node could take over, as Pacemaker's real scheduler has it, not the CIB."""

from __future__ import annotations

import pytest
from support.agent.cibs import ran
from support.agent.doctor_cibs import DEFAULTS, HERE_NOT, IN_GROUP, UNMANAGED, dummy, ours, whole
from support.agent.doctor_runner import Doctored, lines

pytestmark = pytest.mark.long


@pytest.mark.parametrize("node", ["n1", "n2"])
def test_a_cluster_as_documented_has_nothing_to_do(doctored: Doctored, node: str) -> None:
    found = doctored.finds(whole(options="no-quorum-policy=ignore"), node)
    assert "Pacemaker" not in lines(found)
    assert "eip" not in lines(found).replace("eip-arbiter", "")
    levels = {f.check: f.level for f in found}
    assert (levels["Failover of eip"], levels["Resource eip"]) == ("ok", "ok")
    assert levels["Pacemaker fencing"] == "note"


BY_TIME = (
    "<rsc_location id='by-rule' rsc='eip'><rule id='r' score='-INFINITY' boolean-op='and'>"
    "<expression id='e' attribute='#uname' operation='eq' value='n2'/>"
    "<date_expression id='d' operation='{}' {}='2001-01-01'/></rule></rsc_location>"
)
WITH_DB = "<rsc_colocation id='co' rsc='eip' with-rsc='db' score='INFINITY'/>"

CANNOT = {
    "a ban by hand": (whole(constraints=HERE_NOT.format("cli-ban-eip-on-n2", "eip")), "cli-ban"),
    "a location that avoids it": (whole(constraints=HERE_NOT.format("avoid", "eip")), "avoid"),
    "a ban by a rule in force": (whole(constraints=BY_TIME.format("gt", "start")), "constraint r "),
    "a ban of another member": (
        whole(
            IN_GROUP,
            constraints=HERE_NOT.format("cli-ban-app-on-n2", "app"),
            nodes={"n1": ran("eip") + ran("app"), "n2": ""},
        ),
        "cli-ban-app",
    ),
    "a ban of what it goes with": (
        whole(ours() + dummy("db"), constraints=HERE_NOT.format("no-db", "db") + WITH_DB),
        "",
    ),
    "an opt-in cluster": (
        whole(
            options="symmetric-cluster=false",
            constraints="<rsc_location id='l' rsc='eip' node='n1' score='100'/>",
        ),
        "",
    ),
    "a failed start": (
        whole(
            nodes={"n1": ran("eip"), "n2": ran("eip", task="stop")},
            transient={"n2": "fail-count-eip#start_0=INFINITY"},
        ),
        "has failed",
    ),
    "a failed member": (
        whole(
            f"<group id='web'>{ours()}{dummy('app', 'migration-threshold=1')}</group>",
            nodes={"n1": ran("eip") + ran("app"), "n2": ran("app", task="stop")},
            transient={"n2": "fail-count-app#start_0=INFINITY"},
        ),
        "app has failed",
    ),
    "standby": (whole(attributes={"n2": "standby=on"}), "standby"),
    "a red node": (
        whole(options="node-health-strategy=migrate-on-red", transient={"n2": "#health-disk=red"}),
        "health is red",
    ),
}


@pytest.mark.parametrize("case", CANNOT)
def test_what_pacemakers_scheduler_would_not_run_here_is_a_failure(
    doctored: Doctored, case: str
) -> None:
    text, reason = CANNOT[case]
    said = [f for f in doctored.finds(text) if f.level == "failure"]
    assert "n2 cannot take eip over" in "".join(f.found for f in said)
    assert reason in "".join(f.found for f in said)
    if "member" not in case:  # the first of a group would start there, without the rest
        holders = lines(doctored.finds(text, "n1"))
        assert "failure: Failover of eip: no node would take eip over now" in holders


CAN = {
    "a ban that is over": whole(constraints=BY_TIME.format("lt", "end")),
    "a ban of another resource": whole(
        ours() + dummy("eip2"), constraints=HERE_NOT.format("cli-ban-eip2-on-n2", "eip2")
    ),
    "a failed start of a name that begins alike": whole(
        ours() + dummy("eip_app"), nodes={"n1": ran("eip"), "n2": ran("eip_app", rc=1)}
    ),
    "a red node without a strategy": whole(transient={"n2": "#health-disk=red"}),
    "a mere preference": whole(
        constraints="<rsc_location id='likes' rsc='eip' node='n1' score='100'/>"
    ),
}


@pytest.mark.parametrize("case", CAN)
def test_what_pacemakers_scheduler_would_run_here_is_well(doctored: Doctored, case: str) -> None:
    found = {f.check: f.level for f in doctored.finds(CAN[case])}
    assert found["Failover of eip"] == "ok"
    assert "Pacemaker constraints" not in found or case == "a mere preference"


@pytest.mark.parametrize("watched", ["eip", "web"])
@pytest.mark.parametrize(("count", "level"), [(1, "ok"), (2, "failure")])
def test_an_old_failure_is_a_note_and_the_scheduler_says_whether_it_counts(
    doctored: Doctored, watched: str, count: int, level: str
) -> None:
    text = whole(
        f"<group id='web'>{ours()}{dummy('app', 'migration-threshold=2')}</group>{dummy('db')}",
        nodes={
            "n1": ran("eip") + ran("app"),
            "n2": ran("app", rc=1, task="monitor") + ran("db", rc=1, task="monitor"),
        },
        transient={"n2": f"fail-count-app#monitor_0={count}"},
    )
    found = doctored.finds(text, resources=watched)
    (failed,) = [f for f in found if "has failed on this node" in f.found]
    assert (failed.level, failed.todo.endswith("--cleanup --resource app")) == ("note", True)
    assert [f.level for f in found if f.check == f"Failover of {watched}"] == [level]


def test_where_the_scheduler_cannot_be_asked_nothing_is_called_well(doctored: Doctored) -> None:
    doctored.commands.hide("crm_simulate")
    found = doctored.finds(whole())
    said = lines(found)
    assert "warning: Failover of eip: nobody knows whether n2 could take eip over" in said
    assert "warning: Resource eip: not all of it could be checked: crm_simulate: cannot" in said


NODE_OFF = {"n1": "maintenance=true"}
META = "<meta_attributes id='of-web'><nvpair id='of-web-1' name='{}' value='{}'/></meta_attributes>"


@pytest.mark.parametrize(
    ("text", "says", "todo"),
    [
        (whole(ours("maintenance=true")), "does not manage it", "--delete-parameter maintenance"),
        (whole(ours("is-managed=false")), "does not manage it", "--delete-parameter is-managed"),
        (
            whole().replace(DEFAULTS, UNMANAGED),
            "does not manage it",
            "pcs resource defaults update maintenance=",
        ),
        (whole(attributes=NODE_OFF), "does not manage it", "end the maintenance"),
        (
            whole(options="maintenance-mode=true"),
            "maintenance-mode is on",
            "maintenance-mode=false",
        ),
        (whole(options="stop-all-resources=true"), "runs nothing", "stop-all-resources=false"),
        (whole(ours("target-role=Stopped")), "target-role is Stopped", "pcs resource enable eip"),
        (
            whole(f"<group id='web'>{META.format('target-role', 'Stopped')}{ours()}</group>"),
            "target-role is Stopped",
            "pcs resource enable web",
        ),
    ],
)
def test_what_pacemaker_is_told_to_leave_alone(
    doctored: Doctored, text: str, says: str, todo: str
) -> None:
    found = [f for f in doctored.finds(text) if says in f.found]
    assert found
    assert found[0].level == "failure"
    assert todo in found[0].todo


def test_of_a_cluster_that_is_too_large_it_says_what_was_not_looked_at(doctored: Doctored) -> None:
    members = "".join(dummy(f"d{number}") for number in range(400))
    text = whole(f"<group id='web'>{ours()}{members}</group>")
    said = lines(doctored.finds(text))
    why = "the cluster is too large to ask Pacemaker's scheduler: 401 resources bear on each other"
    assert f"nobody knows whether n2 could take eip over: {why}, 150 may -> prove it" in said
    assert f"warning: Resource eip: not all of it could be checked: {why}" in said
    assert "as root" not in "".join(line for line in said.splitlines() if why in line)
