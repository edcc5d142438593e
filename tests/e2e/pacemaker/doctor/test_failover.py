"""The doctor's failover prediction, using Pacemaker's real scheduler."""

from __future__ import annotations

import pytest

from tests.support.agent.cibs import op_history
from tests.support.agent.doctor_cibs import (
    BAN_FROM_N2,
    DEFAULTS,
    IN_GROUP,
    UNMANAGED,
    build_cib,
    build_dummy,
    build_eip,
)
from tests.support.agent.doctor_runner import DoctorRunner, format_problems


@pytest.mark.parametrize("node", ["n1", "n2"])
def test_recommended_pacemaker_configuration_passes(doctor: DoctorRunner, node: str) -> None:
    findings = doctor.run(build_cib(options="no-quorum-policy=ignore"), node)
    assert "Pacemaker" not in format_problems(findings)
    assert "eip" not in format_problems(findings).replace("eip-arbiter", "")
    levels = {finding.check: finding.level for finding in findings}
    assert (levels["Failover of eip"], levels["Resource eip"]) == ("ok", "ok")
    assert levels["Pacemaker fencing"] == "note"


TIMED_BAN = (
    "<rsc_location id='by-rule' rsc='eip'><rule id='r' score='-INFINITY' boolean-op='and'>"
    "<expression id='e' attribute='#uname' operation='eq' value='n2'/>"
    "<date_expression id='d' operation='{}' {}='2001-01-01'/></rule></rsc_location>"
)
WITH_DB = "<rsc_colocation id='co' rsc='eip' with-rsc='db' score='INFINITY'/>"

BLOCKED_CASES = {
    "manual ban": (
        build_cib(constraints=BAN_FROM_N2.format("cli-ban-eip-on-n2", "eip")),
        "cli-ban",
    ),
    "negative location score": (build_cib(constraints=BAN_FROM_N2.format("avoid", "eip")), "avoid"),
    "active rule-based ban": (
        build_cib(constraints=TIMED_BAN.format("gt", "start")),
        "constraint r ",
    ),
    "a ban of another member": (
        build_cib(
            IN_GROUP,
            constraints=BAN_FROM_N2.format("cli-ban-app-on-n2", "app"),
            nodes={"n1": op_history("eip") + op_history("app"), "n2": ""},
        ),
        "cli-ban-app",
    ),
    "ban of a colocated resource": (
        build_cib(
            build_eip() + build_dummy("db"), constraints=BAN_FROM_N2.format("no-db", "db") + WITH_DB
        ),
        "",
    ),
    "an opt-in cluster": (
        build_cib(
            options="symmetric-cluster=false",
            constraints="<rsc_location id='l' rsc='eip' node='n1' score='100'/>",
        ),
        "",
    ),
    "a failed start": (
        build_cib(
            nodes={"n1": op_history("eip"), "n2": op_history("eip", task="stop")},
            transient={"n2": "fail-count-eip#start_0=INFINITY"},
        ),
        "has failed",
    ),
    "a failed member": (
        build_cib(
            f"<group id='web'>{build_eip()}{build_dummy('app', 'migration-threshold=1')}</group>",
            nodes={
                "n1": op_history("eip") + op_history("app"),
                "n2": op_history("app", task="stop"),
            },
            transient={"n2": "fail-count-app#start_0=INFINITY"},
        ),
        "app has failed",
    ),
    "standby": (build_cib(attributes={"n2": "standby=on"}), "standby"),
    "a red node": (
        build_cib(
            options="node-health-strategy=migrate-on-red", transient={"n2": "#health-disk=red"}
        ),
        "health is red",
    ),
}


@pytest.mark.parametrize("case", BLOCKED_CASES)
def test_failover_check_fails_when_the_scheduler_excludes_this_node(
    doctor: DoctorRunner, case: str
) -> None:
    cib, reason = BLOCKED_CASES[case]
    failures = [finding for finding in doctor.run(cib) if finding.level == "failure"]
    assert "n2 cannot take over eip" in "".join(finding.message for finding in failures)
    assert reason in "".join(finding.message for finding in failures)
    if "member" not in case:  # A group's first member would start on n2 without the others.
        active_node_output = format_problems(doctor.run(cib, "n1"))
        assert "failure: Failover of eip: no node would take over eip" in active_node_output


ALLOWED_CASES = {
    "expired ban": build_cib(constraints=TIMED_BAN.format("lt", "end")),
    "a ban of another resource": build_cib(
        build_eip() + build_dummy("eip2"),
        constraints=BAN_FROM_N2.format("cli-ban-eip2-on-n2", "eip2"),
    ),
    "failed start of a resource with the same prefix": build_cib(
        build_eip() + build_dummy("eip_app"),
        nodes={"n1": op_history("eip"), "n2": op_history("eip_app", rc=1)},
    ),
    "a red node without a strategy": build_cib(transient={"n2": "#health-disk=red"}),
    "location preference": build_cib(
        constraints="<rsc_location id='likes' rsc='eip' node='n1' score='100'/>"
    ),
}


@pytest.mark.parametrize("case", ALLOWED_CASES)
def test_failover_check_passes_when_the_scheduler_allows_this_node(
    doctor: DoctorRunner, case: str
) -> None:
    findings = {finding.check: finding.level for finding in doctor.run(ALLOWED_CASES[case])}
    assert findings["Failover of eip"] == "ok"
    assert "Pacemaker constraints" not in findings or case == "location preference"


@pytest.mark.parametrize("watched", ["eip", "web"])
@pytest.mark.parametrize(("count", "level"), [(1, "ok"), (2, "failure")])
def test_past_failure_is_a_note_and_blocks_failover_only_at_the_threshold(
    doctor: DoctorRunner, watched: str, count: int, level: str
) -> None:
    cib = build_cib(
        f"<group id='web'>{build_eip()}{build_dummy('app', 'migration-threshold=2')}</group>"
        + build_dummy("db"),
        nodes={
            "n1": op_history("eip") + op_history("app"),
            "n2": op_history("app", rc=1, task="monitor") + op_history("db", rc=1, task="monitor"),
        },
        transient={"n2": f"fail-count-app#monitor_0={count}"},
    )
    findings = doctor.run(cib, resources=watched)
    (failed,) = [finding for finding in findings if "has failed on this node" in finding.message]
    assert (failed.level, failed.remediation.endswith("--cleanup --resource app")) == ("note", True)
    assert [finding.level for finding in findings if finding.check == f"Failover of {watched}"] == [
        level
    ]


def test_checks_warn_when_crm_simulate_is_missing(doctor: DoctorRunner) -> None:
    doctor.commands.hide("crm_simulate")
    findings = doctor.run(build_cib())
    output = format_problems(findings)
    assert "warning: Failover of eip: cannot determine whether n2 could take over eip" in output
    assert "warning: Resource eip: the check is incomplete: crm_simulate: cannot" in output


N1_IN_MAINTENANCE = {"n1": "maintenance=true"}
META = "<meta_attributes id='of-web'><nvpair id='of-web-1' name='{}' value='{}'/></meta_attributes>"


@pytest.mark.parametrize(
    ("cib", "expected", "remediation"),
    [
        (
            build_cib(build_eip("maintenance=true")),
            "does not manage eip",
            "--delete-parameter maintenance",
        ),
        (
            build_cib(build_eip("is-managed=false")),
            "does not manage eip",
            "--delete-parameter is-managed",
        ),
        (
            build_cib().replace(DEFAULTS, UNMANAGED),
            "does not manage eip",
            "pcs resource defaults update maintenance=",
        ),
        (build_cib(attributes=N1_IN_MAINTENANCE), "does not manage eip", "End maintenance mode"),
        (
            build_cib(options="maintenance-mode=true"),
            "maintenance-mode is enabled",
            "maintenance-mode=false",
        ),
        (
            build_cib(options="stop-all-resources=true"),
            "runs no resources",
            "stop-all-resources=false",
        ),
        (
            build_cib(build_eip("target-role=Stopped")),
            "target-role is Stopped",
            "pcs resource enable eip",
        ),
        (
            build_cib(
                f"<group id='web'>{META.format('target-role', 'Stopped')}{build_eip()}</group>"
            ),
            "target-role is Stopped",
            "pcs resource enable web",
        ),
    ],
)
def test_unmanaged_or_disabled_resource_is_a_failure(
    doctor: DoctorRunner, cib: str, expected: str, remediation: str
) -> None:
    findings = [finding for finding in doctor.run(cib) if expected in finding.message]
    assert findings
    assert findings[0].level == "failure"
    assert remediation in findings[0].remediation


def test_checks_warn_when_the_cluster_is_too_large_to_simulate(doctor: DoctorRunner) -> None:
    members = "".join(build_dummy(f"d{number}") for number in range(400))
    cib = build_cib(f"<group id='web'>{build_eip()}{members}</group>")
    output = format_problems(doctor.run(cib))
    reason = "the cluster is too large to ask Pacemaker's scheduler: 401 resources are related"
    assert (
        f"cannot determine whether n2 could take over eip: {reason}, and the limit is 150 -> Test"
        in output
    )
    assert f"warning: Resource eip: the check is incomplete: {reason}" in output
    assert "as root" not in "".join(line for line in output.splitlines() if reason in line)
