"""Whether Pacemaker's alerts reach the agent."""

from __future__ import annotations

import pytest
from support.agent.doctor_cibs import ALERT, whole
from support.agent.doctor_runner import Doctored

pytestmark = pytest.mark.long

RECIPIENT = "<recipient id='r{2}' value='{0}'>{1}</recipient>"
OFF = "<meta_attributes id='off'><nvpair id='o' name='enabled' value='false'/></meta_attributes>"
SOCKET = "/run/eip-agent/agent.sock"


@pytest.mark.parametrize(
    ("alert", "says", "todo"),
    [
        ("", "no alert tells the agent", "pcs alert create"),
        (
            ALERT.format(RECIPIENT.format("ops@example.com", "", 1)),
            "recipient 'ops@example.com', which is taken for the agent's socket",
            "pcs alert recipient remove r1",
        ),
        (ALERT.format(RECIPIENT.format("/run/x", "", 1)), "'/run/x'", "recipient remove"),
        (ALERT.format(RECIPIENT.format(SOCKET, OFF, 2)), "switched off", "recipient update"),
        (ALERT.format(OFF), "is switched off", "meta enabled=true"),
        (ALERT.format("<select><select_nodes/></select>"), "alerts of resources", "cibadmin"),
        (ALERT.format("<select><select_fencing/></select>"), "nodes and resources", "cibadmin"),
        ("<alert id='x' path='/opt/eip-agent-alert'/>", "cannot be run", "pcs alert update x path"),
    ],
)
def test_an_alert_that_does_not_reach_the_agent(
    doctored: Doctored, alert: str, says: str, todo: str
) -> None:
    found = [f for f in doctored.finds(whole(alerts=alert)) if f.check == "Pacemaker alert"]
    assert [f.level for f in found] == ["warning"]
    assert says in found[0].found
    assert todo in found[0].todo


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
def test_an_alert_that_reaches_the_agent(doctored: Doctored, alert: str) -> None:
    found = {f.check: f.level for f in doctored.finds(whole(alerts=alert))}
    assert found["Pacemaker alert"] == "ok"
