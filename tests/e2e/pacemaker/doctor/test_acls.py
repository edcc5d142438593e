"""The doctor's checks of access to the CIB."""

from __future__ import annotations

import pytest

from tests.support.agent.doctor_cibs import BAN_FROM_N2, build_cib
from tests.support.agent.doctor_runner import DoctorRunner, format_problems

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


def test_acl_check_fails_when_only_individual_sections_are_readable(doctor: DoctorRunner) -> None:
    acls = ACLS.format(ROLE, SECTIONS).replace("kind='read' xpath='/cib'", "kind='read' xpath='/x'")
    cib = build_cib(options="enable-acl=true").replace("</configuration>", acls)
    findings = [finding for finding in doctor.run(cib) if finding.check == "Pacemaker ACLs"]
    assert [finding.level for finding in findings] == ["failure"]


@pytest.mark.parametrize(
    ("role", "permissions", "level", "expected"),
    [
        (ROLE, WRITES, "ok", "has the required access"),
        (ROLE, "", "failure", "but not write configuration/constraints and status"),
        (ROLE, WRITES.split("/>", 1)[0] + "/>", "failure", "but not write status"),
        (ROLE, "<acl_permission id='d' kind='deny' xpath='//nodes'/>", "failure", "hide nodes"),
        (
            ROLE,
            WRITES + DENY.format("//nvpair[@name='multiple-active']"),
            "failure",
            "hide nvpair from the user eip-agent, so the agent may predict a failover incorrectly",
        ),
        (ROLE, WRITES + DENY.format("//rsc_location"), "failure", "hide rsc_location"),
        (ROLE, WRITES + DENY.format("//constraints"), "failure", "hide constraints"),
        ("", "", "failure", "hide cib from the user eip-agent"),
    ],
)
def test_acl_check_reports_missing_read_and_write_access(
    doctor: DoctorRunner, role: str, permissions: str, level: str, expected: str
) -> None:
    acls = ACLS.format(role, permissions)
    ban = BAN_FROM_N2.format("avoid", "eip")
    cib = build_cib(options="enable-acl=true", constraints=ban)
    cib = cib.replace("</configuration>", acls)
    findings = [finding for finding in doctor.run(cib) if finding.check == "Pacemaker ACLs"]
    assert [finding.level for finding in findings] == [level]
    assert expected in findings[0].message
    acls_disabled = build_cib().replace("</configuration>", acls)
    assert not [
        finding for finding in doctor.run(acls_disabled) if finding.check == "Pacemaker ACLs"
    ]


@pytest.mark.parametrize("cibadmin", ["true", "false"])
def test_pacemaker_check_fails_when_the_cib_is_unreadable(
    doctor: DoctorRunner, cibadmin: str
) -> None:
    doctor.commands.install("cibadmin", cibadmin)
    output = format_problems(doctor.run(""))
    assert "failure: Pacemaker: cannot read the CIB" in output
