"""The doctor's checks of the watched resources, using Pacemaker's real tools."""

from __future__ import annotations

import xml.etree.ElementTree as ET

import pytest
from eip_agent.tools.doctor.cluster import check_pacemaker

from tests.support.agent.doctor_cibs import (
    BAN_FROM_N2,
    DEFAULTS,
    EIP_TYPE,
    IN_GROUP,
    MONITOR,
    START,
    UNMANAGED,
    build_cib,
    build_dummy,
    build_eip,
    build_meta,
)
from tests.support.agent.doctor_runner import DoctorRunner, format_problems

OP_DEFAULTS = (
    "<op_defaults><meta_attributes id='{0}'><rule id='{0}-r' boolean-op='and' score='INFINITY'>"
    "<op_expression id='{0}-e' name='{1}'/></rule><nvpair id='{0}-t' name='timeout' value='{2}'/>"
    "</meta_attributes></op_defaults>"
)
NO_TIMEOUT = START.replace(" timeout='60s'", "") + MONITOR


@pytest.mark.parametrize(
    ("operations", "defaults", "level", "expected"),
    [
        (NO_TIMEOUT, OP_DEFAULTS.format("o", "monitor", "5s"), "warning", "timeout is 20s"),
        (NO_TIMEOUT, OP_DEFAULTS.format("o", "start", "5s"), "failure", "timeout is 5s"),
        (NO_TIMEOUT, OP_DEFAULTS.format("o", "start", "2min"), "ok", "timeout is 120s"),
        (MONITOR, "", "warning", "timeout is 20s"),
        (START.replace("60s", "1min") + MONITOR, "", "ok", "timeout is 60s"),
        (START.replace("60s", "PT1M") + MONITOR, "", "warning", "timeout is 20s"),
        (START.replace("60s", "19000ms") + MONITOR, "", "failure", "timeout is 19s"),
        (START, "", "warning", "monitor interval is not set"),
        (START + MONITOR.replace("10s", "5min"), "", "warning", "interval is 300s"),
    ],
)
def test_operation_checks_use_the_effective_timeout_and_interval(
    doctor: DoctorRunner, operations: str, defaults: str, level: str, expected: str
) -> None:
    findings = doctor.run(build_cib(build_eip(operations=operations), defaults=defaults))
    assert level in [
        finding.level
        for finding in findings
        if finding.check == "Resource eip" and expected in finding.message
    ]


def test_start_timeout_is_checked_when_the_start_waits_for_another_resource(
    doctor: DoctorRunner,
) -> None:
    order = "<rsc_order id='o' first='db' then='eip'/>"
    findings = doctor.run(
        build_cib(build_eip() + build_dummy("db"), constraints=order, nodes={"n1": "", "n2": ""})
    )
    assert [
        finding
        for finding in findings
        if finding.check == "Resource eip" and "start timeout is 60s" in finding.message
    ]


def test_doctor_warns_when_start_failures_are_not_fatal(doctor: DoctorRunner) -> None:
    output = format_problems(doctor.run(build_cib(options="start-failure-is-fatal=false")))
    assert "retried indefinitely" in output


CLONE = "<clone id='web-clone'>{}{}</clone>"
BUNDLE = (
    "<bundle id='b'><docker image='x' replicas='{}' {}/><network control-port='3121'/>"
    "<primitive id='web' class='ocf' provider='pacemaker' type='Dummy'/></bundle>"
)


@pytest.mark.parametrize(
    ("resources", "watched", "warned"),
    [
        (CLONE.format("", build_dummy("web")), "web", True),
        (CLONE.format("", build_dummy("web")), "web-clone", True),
        (
            CLONE.format("", f"<group id='g'>{build_dummy('web')}{build_dummy('x')}</group>"),
            "g",
            True,
        ),
        (CLONE.format(build_meta("c", "clone-max=2"), build_dummy("web")), "web", True),
        (CLONE.format(build_meta("c", "globally-unique=true"), build_dummy("web")), "web", True),
        (
            CLONE.format(build_meta("c", "promotable=true promoted-max=2"), build_dummy("web")),
            "web",
            True,
        ),
        (CLONE.format(build_meta("c", "promotable=true"), build_dummy("web")), "web", False),
        (CLONE.format(build_meta("c", "clone-max=1"), build_dummy("web")), "web", False),
        (BUNDLE.format(2, ""), "b", True),
        (BUNDLE.format(2, ""), "web", True),
        (BUNDLE.format(1, ""), "b", False),
        (BUNDLE.format(2, "promoted-max='1'"), "web", False),
    ],
)
def test_doctor_warns_when_a_watched_resource_runs_on_multiple_nodes(
    doctor: DoctorRunner, resources: str, watched: str, warned: bool
) -> None:
    findings = doctor.run(build_cib(resources, nodes={"n1": "", "n2": ""}), resources=watched)
    matches = [finding for finding in findings if "runs on multiple nodes" in finding.message]
    assert [finding.level for finding in matches] == ["warning"] * warned


AWSEIP = "class='ocf' provider='heartbeat' type='awseip'"
OTHER_IP_AGENTS = {
    "from a template": f"<template id='t' {AWSEIP}/><primitive id='old' template='t'/>",
    "plain": f"<primitive id='old' {AWSEIP}/>",
    "in a clone": f"<clone id='c'><group id='g'><primitive id='old' {AWSEIP}/></group></clone>",
}


@pytest.mark.parametrize("case", OTHER_IP_AGENTS)
def test_another_ip_resource_agent_is_a_failure(doctor: DoctorRunner, case: str) -> None:
    output = format_problems(doctor.run(build_cib(build_eip() + OTHER_IP_AGENTS[case])))
    assert "failure: Other agents: old uses ocf:heartbeat:awseip" in output
    assert "resource delete" not in output
    unused = f"<template id='t' {AWSEIP}/>"
    assert "Other agents" not in format_problems(doctor.run(build_cib(build_eip() + unused)))


@pytest.mark.parametrize(
    ("resources", "holder", "needs_setup"),
    [(f"<primitive id='eip' {AWSEIP}/>", "n1", True), ("", "", True), ("", "n1", False)],
    ids=["old agent", "not created", "deleted"],
)
def test_doctor_fails_only_for_the_missing_setup_unless_the_resource_was_deleted(
    doctor: DoctorRunner,
    monkeypatch: pytest.MonkeyPatch,
    resources: str,
    holder: str,
    needs_setup: bool,
) -> None:
    monkeypatch.setattr(
        "eip_agent.tools.doctor.cluster.check_pacemaker",
        lambda cib, view, *_: check_pacemaker(cib, view, {"eip": holder}),
    )
    xml = build_cib(resources or build_dummy("app"), nodes={"n1": "", "n2": ""})
    # The test host has no AWS endpoints.
    findings = [each for each in doctor.run(xml) if not each.check.endswith(" endpoint")]
    assert any(each.remediation == "Run: eip-agent setup" for each in findings) is needs_setup, (
        format_problems(findings)
    )
    failed = {each.check for each in findings if each.level == "failure"}
    assert failed
    assert (failed == {"Setup"}) is needs_setup, format_problems(findings)


def test_ip_resource_from_a_template_is_recognized(doctor: DoctorRunner) -> None:
    template = (
        build_eip()
        .replace("<primitive id='eip'", "<template id='t'")
        .replace("primitive>", "template>")
    )
    findings = doctor.run(build_cib(template + "<primitive id='eip' template='t'/>"))
    assert [finding.level for finding in findings if finding.check == "Resource eip"] == ["ok"]


def test_inherited_live_migration_is_reported_unless_overridden(doctor: DoctorRunner) -> None:
    group = f"<group id='web'>{build_meta('web', 'allow-migrate=Yes')}{{}}</group>"
    inherited = build_cib(group.format(build_eip()))
    assert "eip cannot migrate" in format_problems(doctor.run(inherited))
    as_set_up = build_cib(group.format(build_eip("allow-migrate=false resource-stickiness=1")))
    problems = format_problems(doctor.run(as_set_up.replace(DEFAULTS, "")))
    assert "migrate" not in problems
    assert "stickiness" not in problems


def test_stickiness_check_uses_inherited_values(doctor: DoctorRunner) -> None:
    group = f"<group id='web'>{build_meta('web', 'resource-stickiness=100')}{build_eip()}</group>"
    for watched in ("eip", "web"):
        cib = build_cib(group).replace(DEFAULTS, "")
        assert "stickiness" not in format_problems(doctor.run(cib, resources=watched))
    assert "stickiness is 0" in format_problems(doctor.run(build_cib().replace(DEFAULTS, "")))
    two_sets = UNMANAGED.replace("maintenance", "failure-timeout").replace("true", "60s")
    assert "stickiness" not in format_problems(doctor.run(build_cib().replace(DEFAULTS, two_sets)))


def test_doctor_warns_when_a_group_member_lacks_stop_unexpected(doctor: DoctorRunner) -> None:
    cib = build_cib(f"<group id='web'>{build_eip()}{build_dummy('app', 'x=y')}</group>")
    for watched in ("eip", "web"):
        output = format_problems(doctor.run(cib, resources=watched))
        assert "warning: Resource app: if a node rejoins while still running app" in output
    assert "restarts the healthy instance" not in format_problems(doctor.run(build_cib(IN_GROUP)))
    by_default = IN_GROUP.replace("stop_unexpected", "stop_start")
    for version, warned in (("2.1.3-x", True), ("2.1.2-x", False)):
        findings = format_problems(
            doctor.run(build_cib(by_default, options=f"dc-version={version}"))
        )
        assert ("restarts the healthy instance" in findings) is warned, (
            "stop_unexpected requires 2.1.3"
        )


def test_missing_watched_resource_is_a_failure(doctor: DoctorRunner) -> None:
    output = format_problems(doctor.run(build_cib(), resources="web"))
    assert (
        "failure: Resource web: the `resources` setting lists web, but Pacemaker has no" in output
    )


@pytest.mark.parametrize("is_banned", [False, True])
def test_not_installed_probe_on_another_node_fails_unless_that_node_is_banned(
    doctor: DoctorRunner, is_banned: bool
) -> None:
    xml = build_cib(constraints=BAN_FROM_N2.format("b", "eip") if is_banned else "")
    cib = ET.fromstring(xml)  # noqa: S314 - built by the test
    key = f"1:1:7:{'a' * 36}"
    probe = (
        f"<lrm_resource id='eip' {EIP_TYPE}><lrm_rsc_op id='eip_last_0' operation='monitor'"
        " operation_key='eip_monitor_0' interval='0' call-id='5' rc-code='5' op-status='7'"
        f" transition-key='{key}' transition-magic='7:5;{key}'/></lrm_resource>"
    )
    (history,) = cib.findall(".//node_state[@uname='n2']//lrm_resources")
    history.append(ET.fromstring(probe))  # noqa: S314 - built by the test
    findings = doctor.run(ET.tostring(cib, encoding="unicode"), node="n1")
    message = "n2 cannot take over: Pacemaker has recorded eip as not installed"
    levels = [finding.level for finding in findings if finding.message == message]
    assert levels == ([] if is_banned else ["failure"])
