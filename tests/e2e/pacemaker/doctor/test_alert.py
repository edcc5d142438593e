"""The doctor's check of the Pacemaker alert that notifies the agent."""

from __future__ import annotations

import pytest

from tests.support.agent.doctor_cibs import ALERT, build_cib
from tests.support.agent.doctor_runner import DoctorRunner

RECIPIENT = "<recipient id='r{2}' value='{0}'>{1}</recipient>"
DISABLED = (
    "<meta_attributes id='off'><nvpair id='o' name='enabled' value='false'/></meta_attributes>"
)
SOCKET = "/run/eip-agent/agent.sock"


@pytest.mark.parametrize(
    ("alert", "expected", "remediation"),
    [
        ("", "no alert notifies the agent", "pcs alert create"),
        (
            ALERT.format(RECIPIENT.format("ops@example.com", "", 1)),
            "recipient 'ops@example.com', which is not the agent's socket",
            "pcs alert recipient remove r1",
        ),
        (ALERT.format(RECIPIENT.format("/run/x", "", 1)), "'/run/x'", "recipient remove"),
        (ALERT.format(RECIPIENT.format(SOCKET, DISABLED, 2)), "disabled", "recipient update"),
        (ALERT.format(DISABLED), "is disabled", "meta enabled=true"),
        (ALERT.format("<select><select_nodes/></select>"), "events for resources", "cibadmin"),
        (ALERT.format("<select><select_fencing/></select>"), "nodes and resources", "cibadmin"),
        (
            "<alert id='x' path='/opt/eip-agent-alert'/>",
            "not executable",
            "pcs alert update x path",
        ),
    ],
)
def test_alert_check_warns_when_no_alert_reaches_the_agent(
    doctor: DoctorRunner, alert: str, expected: str, remediation: str
) -> None:
    findings = [
        finding
        for finding in doctor.run(build_cib(alerts=alert))
        if finding.check == "Pacemaker alert"
    ]
    assert [finding.level for finding in findings] == ["warning"]
    assert expected in findings[0].message
    assert remediation in findings[0].remediation


@pytest.mark.parametrize(
    "alert",
    [
        ALERT.format(RECIPIENT.format(SOCKET, "", 2)),
        ALERT.format(RECIPIENT.format(SOCKET, "", 2) + RECIPIENT.format("x", "", 1)),
        ALERT.format("<select><select_nodes/><select_resources/></select>"),
        ALERT.format(RECIPIENT.format("x", "", 1))
        + ALERT.format("").replace("eip-agent'", "b'", 1),
    ],
)
def test_alert_check_passes_when_one_alert_reaches_the_agent(
    doctor: DoctorRunner, alert: str
) -> None:
    findings = {finding.check: finding.level for finding in doctor.run(build_cib(alerts=alert))}
    assert findings["Pacemaker alert"] == "ok"
