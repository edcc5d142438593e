"""The doctor accepts the location constraint that the quorum device needs."""

from __future__ import annotations

from tests.support.agent.doctor_cibs import (
    build_cib,
)
from tests.support.agent.doctor_runner import DoctorRunner, format_problems

CONSTRAINT = (
    "<rsc_location id='eip-arbiter-outvoted' rsc-pattern='.*'><rule id='r' score='-INFINITY'>"
    "<expression id='e' attribute='eip-arbiter-instance' operation='eq' value='outvoted'/>"
    "</rule></rsc_location>"
)


def test_device_constraint_causes_no_warning_and_no_advice_to_delete_it(
    doctor: DoctorRunner,
) -> None:
    baseline = format_problems(doctor.run(build_cib()))
    assert format_problems(doctor.run(build_cib(constraints=CONSTRAINT))) == baseline
    outvoted = build_cib(constraints=CONSTRAINT, transient={"n2": "eip-arbiter-instance=outvoted"})
    assert not [
        finding for finding in doctor.run(outvoted) if "constraint delete" in finding.remediation
    ]
