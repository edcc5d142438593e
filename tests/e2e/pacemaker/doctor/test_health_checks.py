"""The doctor fails a health check that is failing, or that only the active node can pass."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from eip_agent.config import Settings
from eip_agent.pacemaker.cib import Cib, parse_xml
from eip_agent.tools.doctor.node import check_health_checks

from tests.support.agent.doctor_cibs import build_cib, build_eip
from tests.support.agent.doctor_runner import DoctorRunner, format_problems
from tests.support.agent.fake_commands import FakeCommands

NGINX = "<primitive id='app' class='systemd' type='nginx'/>"
VIP = (
    "<primitive id='vip' class='ocf' provider='heartbeat' type='IPaddr2'>"
    "<instance_attributes id='a'><nvpair id='b' name='ip' value='127.0.0.1'/></instance_attributes>"
    "</primitive>"
)
MANAGED = "cannot pass on a node where Pacemaker has stopped"


@pytest.fixture
def port() -> Iterator[int]:
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()[1]


def list_failures(folder: Path, resources: str, status: Any = None, **settings: Any) -> list[str]:
    root = parse_xml(build_cib(build_eip() + resources), "cibadmin")
    cib = Cib(Settings(**settings), str(folder), "cib", root)
    return [f.message for f in check_health_checks(cib, status or {}) if f.level == "failure"]


@pytest.mark.parametrize(("node_name", "exit_code"), [("n1", 0), ("n2", 3)])
def test_doctor_fails_check_of_managed_unit_on_either_node(
    doctor: DoctorRunner, node_name: str, exit_code: int
) -> None:
    doctor.commands.install("systemctl", f"exit {exit_code}")
    findings = doctor.run(build_cib(build_eip() + NGINX), node_name, health_units="nginx.service")
    assert f"failure: Health checks: unit nginx.service {MANAGED}" in format_problems(findings)


@pytest.mark.parametrize(
    "resources",
    [
        "<primitive id='app' class='systemd' type='nginx.service'/>",
        "<primitive id='app' class='service' type='nginx'/>",
        "<primitive id='app' class='ocf' provider='heartbeat' type='nginx'/>",
        "<template id='t' class='systemd' type='nginx'/><primitive id='app' template='t'/>",
        f"<group id='g'>{NGINX}</group>",
        f"<clone id='c'>{NGINX}</clone>",
    ],
)
def test_active_unit_fails_only_if_pacemaker_manages_it(
    tmp_path: Path, commands: FakeCommands, resources: str
) -> None:
    commands.install("systemctl", "exit 0")
    units = ("chronyd.service", "nginx.service", "pacemaker.service")
    failures = list_failures(tmp_path, resources, health_units=units)
    assert failures == [f"unit nginx.service {MANAGED} nginx"]


def test_check_of_floating_ip_fails(tmp_path: Path, port: int) -> None:
    endpoint, url = f"127.0.0.1:{port}", "http://203.0.113.10/up"
    failures = list_failures(tmp_path, VIP, health_tcp=(endpoint,))
    assert failures == [f"tcp {endpoint} {MANAGED} 127.0.0.1"]
    status = {"addresses": {"eip": {"address": "203.0.113.10"}}}
    failures = list_failures(tmp_path, "", status, health_http=(url,))
    assert failures == [f"{url} {MANAGED} 203.0.113.10"]


def test_open_port_fails_only_if_pacemaker_manages_its_program(tmp_path: Path, port: int) -> None:
    endpoint, program = f"localhost:{port}", Path("/proc/self/comm").read_text().strip()
    assert list_failures(tmp_path, NGINX, health_tcp=(endpoint,)) == []
    failures = list_failures(tmp_path, NGINX.replace("nginx", program), health_tcp=(endpoint,))
    assert failures == [f"tcp {endpoint} {MANAGED} {program}"]


@pytest.mark.parametrize("unit", ["nginx.service", "pacemaker.service"])
def test_url_fails_if_its_server_runs_in_a_managed_unit(
    tmp_path: Path, commands: FakeCommands, port: int, unit: str
) -> None:
    commands.install("ps", f"echo java {unit}")
    (message,) = list_failures(tmp_path, NGINX, health_http=(f"http://127.0.0.1:{port}/",))
    assert MANAGED in message


def test_check_is_named_if_it_fails_for_the_doctor_or_the_agent(tmp_path: Path, port: int) -> None:
    endpoints = ("127.0.0.1:1", f"127.0.0.1:{port}")
    status = {"failing_checks": [f"tcp {endpoints[1]}"]}
    failures = list_failures(tmp_path, "", status, health_tcp=endpoints)
    assert failures == [f"tcp {endpoint} is failing on this node" for endpoint in endpoints]
