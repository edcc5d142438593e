"""The doctor's checks of the constraints in a cluster with the quorum device."""

from __future__ import annotations

from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.pacemaker.cib import Cib, parse_xml
from eip_agent.tools.doctor.resource_checks import check_resource

from tests.support.agent.cibs import op_history
from tests.support.agent.doctor_cibs import build_cib, build_dummy, build_eip
from tests.support.agent.doctor_runner import DoctorRunner, format_problems

CONSTRAINT = (
    "<rsc_location id='eip-arbiter-outvoted' rsc-pattern='.*'><rule id='r' score='-INFINITY'>"
    "<expression id='e' attribute='eip-arbiter-instance' operation='eq' value='outvoted'/>"
    "</rule></rsc_location>"
)
EIP, DB = build_eip(), build_dummy("db")
ORDER = "<rsc_order id='o' first='db' then='eip'/>"
ORDERED_SET = (
    "<rsc_order id='o'><resource_set id='s'><resource_ref id='db'/><resource_ref id='eip'/>"
    "</resource_set></rsc_order>"
)
EMPTY_PARAMETERS_DIGEST = "f2317cad3d54cec5d7d7aa7d0bf35cf8"


def load_cib(directory: Path, xml: str) -> Cib:
    """Return the CIB, with the digests without which Pacemaker would restart every resource."""
    root = parse_xml(xml, "test")
    for operation in root.iter("lrm_rsc_op"):
        operation.set("op-digest", EMPTY_PARAMETERS_DIGEST)
    return Cib(Settings(), str(directory), "cib", root)


def has_order_warning(cib: Cib) -> bool:
    return "eip must start after" in format_problems(list(check_resource(cib, "eip", ())))


def test_device_constraint_causes_no_warning_and_no_advice_to_delete_it(
    doctor: DoctorRunner,
) -> None:
    baseline = format_problems(doctor.run(build_cib()))
    assert format_problems(doctor.run(build_cib(constraints=CONSTRAINT))) == baseline
    outvoted = build_cib(constraints=CONSTRAINT, transient={"n2": "eip-arbiter-instance=outvoted"})
    assert not [
        finding for finding in doctor.run(outvoted) if "constraint delete" in finding.remediation
    ]


@pytest.mark.parametrize(
    ("resources", "order", "restarts"),
    [
        pytest.param(EIP + DB, ORDER, True, id="mandatory"),
        pytest.param(EIP + DB, ORDERED_SET, True, id="set"),
        pytest.param(f"<group id='g'>{DB}{EIP}</group>", "", True, id="last in group"),
        pytest.param(f"<group id='g'>{EIP}{DB}</group>", "", False, id="first in group"),
        pytest.param(EIP + DB, ORDER.replace("/", " kind='Optional'/"), False, id="optional"),
        pytest.param(EIP + DB, ORDER.replace("/", " symmetrical='false'/"), False, id="one-way"),
        pytest.param(
            f"{EIP}<clone id='c'>{DB}</clone>", ORDER.replace("db", "c"), False, id="clone"
        ),
    ],
)
def test_doctor_warns_about_an_order_if_a_second_database_would_restart_the_ip(
    tmp_path: Path, resources: str, order: str, restarts: bool
) -> None:
    nodes = {"n1": op_history("eip") + op_history("db"), "n2": op_history("db")}
    cib = load_cib(tmp_path, build_cib(resources, constraints=CONSTRAINT + order, nodes=nodes))
    stop = cib.run_transition("next").read_graph().find(".//rsc_op[@operation_key='eip_stop_0']")
    assert (stop is not None, has_order_warning(cib)) == (restarts, restarts)


@pytest.mark.parametrize(
    "xml",
    [
        build_cib(EIP + DB, constraints=ORDER),
        build_cib(EIP + DB, constraints=CONSTRAINT + ORDER, options="stonith-enabled=true"),
        build_cib(EIP + DB.replace("Dummy", "IPaddr2"), constraints=CONSTRAINT + ORDER),
    ],
    ids=["no quorum device", "fencing", "local address"],
)
def test_order_causes_no_warning_in_an_exempt_configuration(tmp_path: Path, xml: str) -> None:
    assert not has_order_warning(load_cib(tmp_path, xml))
