"""What ACLs let the agent read and write, and whether Pacemaker acts on the health it writes."""

from __future__ import annotations

import pytest
from support.agent.doctor_cibs import HERE_NOT, whole
from support.agent.doctor_runner import Doctored, lines

pytestmark = pytest.mark.long


@pytest.mark.parametrize(
    ("more", "noticed"),
    [
        ("node-health-strategy=only-green", True),
        ("node-health-strategy=none", False),
        ("", False),
    ],
)
def test_health_checks_that_pacemaker_takes_notice_of(
    doctored: Doctored, more: str, noticed: bool
) -> None:
    text = whole(options=more, transient={"n2": "#health-eip-agent=green"})
    said = lines(doctored.finds(text, health_units="nginx.service"))
    assert ("takes no notice" not in said) == noticed


ACLS = (
    "<acls><acl_target id='eip-agent'>{}</acl_target><acl_role id='eip-role'>"
    "<acl_permission id='r' kind='read' xpath='/cib'/>{}</acl_role></acls></configuration>"
)
ROLE = "<role id='eip-role'/>"
WRITES = (
    "<acl_permission id='w1' kind='write' xpath='/cib/configuration/constraints'/>"
    "<acl_permission id='w2' kind='write' xpath='/cib/status'/>"
)


DENY = "<acl_permission id='d' kind='deny' xpath=\"{}\"/>"
SECTIONS = "".join(
    f"<acl_permission id='s{number}' kind='{kind}' xpath='//{name}'/>"
    for number, (kind, name) in enumerate(
        [
            *(("read", name) for name in ("crm_config", "nodes", "resources")),
            *(("write", name) for name in ("constraints", "status")),
        ]
    )
)


def test_a_part_that_acls_hide_is_found_though_all_sections_are_shown(doctored: Doctored) -> None:
    acls = ACLS.format(ROLE, SECTIONS).replace("kind='read' xpath='/cib'", "kind='read' xpath='/x'")
    text = whole(options="enable-acl=true").replace("</configuration>", acls)
    found = [f for f in doctored.finds(text) if f.check == "Pacemaker ACLs"]
    assert [f.level for f in found] == ["failure"]


@pytest.mark.parametrize(
    ("role", "permissions", "level", "says"),
    [
        (ROLE, WRITES, "ok", "read and write what it has to"),
        (ROLE, "", "failure", "but not write configuration/constraints and status"),
        (ROLE, WRITES.split("/>", 1)[0] + "/>", "failure", "but not write status"),
        (ROLE, "<acl_permission id='d' kind='deny' xpath='//nodes'/>", "failure", "hide nodes"),
        (
            ROLE,
            WRITES + DENY.format("//nvpair[@name='multiple-active']"),
            "failure",
            "hide nvpair from the user eip-agent, so the agent may misjudge a failover",
        ),
        (ROLE, WRITES + DENY.format("//rsc_location"), "failure", "hide rsc_location"),
        (ROLE, WRITES + DENY.format("//constraints"), "failure", "hide constraints"),
        ("", "", "failure", "hide cib from the user eip-agent"),
    ],
)
def test_what_acls_let_the_agent_do(
    doctored: Doctored, role: str, permissions: str, level: str, says: str
) -> None:
    acls = ACLS.format(role, permissions)
    avoids = HERE_NOT.format("avoid", "eip")
    text = whole(options="enable-acl=true", constraints=avoids)
    text = text.replace("</configuration>", acls)
    found = [f for f in doctored.finds(text) if f.check == "Pacemaker ACLs"]
    assert [f.level for f in found] == [level]
    assert says in found[0].found
    off = whole().replace("</configuration>", acls)
    assert not [f for f in doctored.finds(off) if f.check == "Pacemaker ACLs"]
