"""The doctor's checks of fencing and the quorum policy, using Pacemaker's real tools."""

from __future__ import annotations

import shutil

import pytest
from eip_agent.tools.doctor.findings import get_worst_level

from tests.support.agent.doctor_cibs import build_cib, build_eip
from tests.support.agent.doctor_runner import DoctorRunner, format_problems


def add_property_sets(cib: str, *sets: str) -> str:
    """Add property sets to a CIB. Each set has the form "ID SCORE NAME=VALUE..."."""
    xml = ""
    for line in sets:
        name, score, *pairs = line.split()
        inner = "".join(
            f"<nvpair id='{name}-{i}' name='{p.split('=')[0]}' value='{p.split('=')[1]}'/>"
            for i, p in enumerate(pairs)
        )
        xml += f"<cluster_property_set id='{name}' score='{score}'>{inner}</cluster_property_set>"
    return cib.replace("<crm_config>", f"<crm_config>{xml}")


DEVICE = "<primitive id='fence' template='ft'/>"
DISABLED = (
    "<primitive id='fence' class='stonith' type='fence_dummy'><meta_attributes id='fm'>"
    "<nvpair id='fm1' name='target-role' value='Stopped'/></meta_attributes></primitive>"
)
DEVICES = "<template id='ft' class='stonith' type='fence_dummy'/>" + DEVICE

FENCING = {
    "none": (build_cib(), "note"),
    "unrelated property set comes first": (
        add_property_sets(build_cib(), "repl 0 db_REPL_INFO=n1"),
        "note",
    ),
    "enabled in a lower-ranked set": (
        add_property_sets(build_cib(), "low -1 stonith-enabled=true"),
        "note",
    ),
    "no device": (build_cib(options="stonith-enabled=true"), "failure"),
    "by default, no device": (
        build_cib().replace("name='stonith-enabled' value='false'", "name='x' value='y'"),
        "failure",
    ),
    "fencing-enabled on an older Pacemaker": (
        build_cib(options="stonith-enabled=true fencing-enabled=false"),
        "failure",
    ),
    "watchdog only": (
        build_cib(options="stonith-enabled=true have-watchdog=true stonith-watchdog-timeout=10"),
        "ok",
    ),
    "device from a template": (
        build_cib(build_eip() + DEVICES, options="stonith-enabled=true"),
        "ok",
    ),
    "a device that is disabled": (
        build_cib(build_eip() + DISABLED, options="stonith-enabled=true"),
        "failure",
    ),
}


@pytest.mark.parametrize("case", FENCING)
def test_fencing_check_uses_the_effective_configuration(doctor: DoctorRunner, case: str) -> None:
    cib, level = FENCING[case]
    findings = [finding for finding in doctor.run(cib) if finding.check == "Pacemaker fencing"]
    assert [finding.level for finding in findings] == [level]
    if case == "a device that is disabled":
        assert findings[0].message.startswith("nothing could fence n1: no fencing device would run")
    elif level == "failure":
        assert "Pacemaker will not start resources" in findings[0].message


AFFECTED_CHECKS = ("Pacemaker fencing", "Failover of eip")


@pytest.mark.parametrize(
    ("devices", "level", "failover"), [("fence", "ok", "ok"), ("", "failure", "failure")]
)
def test_checks_fail_when_no_device_can_fence_a_node(
    doctor: DoctorRunner, devices: str, level: str, failover: str
) -> None:
    """Pacemaker accepts such a device, but would wait indefinitely for a lost node's fencing."""
    doctor.set_fence_devices(devices)
    cib = build_cib(build_eip() + DEVICES, options="stonith-enabled=true")
    findings = doctor.run(cib)
    levels = {
        check: get_worst_level(finding for finding in findings if finding.check == check)
        for check in AFFECTED_CHECKS
    }
    assert levels == {AFFECTED_CHECKS[0]: level, AFFECTED_CHECKS[1]: failover}


def test_fencing_check_warns_when_stonith_admin_is_missing(doctor: DoctorRunner) -> None:
    cib = build_cib(build_eip() + DEVICES, options="stonith-enabled=true")
    doctor.commands.hide("stonith_admin")
    output = format_problems(doctor.run(cib))
    assert "warning: Pacemaker fencing: whether n1 can be fenced is not known" in output


def test_fencing_enabled_takes_precedence_over_stonith_enabled(doctor: DoctorRunner) -> None:
    """Pacemaker 3.0.2 and later print both options."""
    sed_script = 's/stonith-enabled="true"/fencing-enabled="false" &/'
    doctor.commands.install("crm_mon", f"{shutil.which('crm_mon')} \"$@\" | sed '{sed_script}'")
    cib = build_cib(options="stonith-enabled=true fencing-enabled=false")
    findings = [finding for finding in doctor.run(cib) if finding.check == "Pacemaker fencing"]
    assert [finding.level for finding in findings] == ["note"]


def test_doctor_reports_the_effective_quorum_policy(doctor: DoctorRunner) -> None:
    cib = add_property_sets(
        build_cib(options="no-quorum-policy=ignore"), "a 9 no-quorum-policy=freeze"
    )
    output = {finding.check: finding.message for finding in doctor.run(cib)}
    assert output["Pacemaker quorum policy"] == "no-quorum-policy is ignore"
    cib = add_property_sets(build_cib(), "a 1 no-quorum-policy=stop", "b 9 no-quorum-policy=freeze")
    output = {finding.check: finding.message for finding in doctor.run(cib)}
    assert output["Pacemaker quorum policy"] == "no-quorum-policy is freeze"
