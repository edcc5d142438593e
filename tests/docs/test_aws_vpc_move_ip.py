"""Tests the documentation's claims about `aws-vpc-move-ip`, by running it with a fake AWS CLI."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.prerequisites import require

RESOURCE_AGENTS = Path("/usr/lib/ocf/resource.d/heartbeat")
OCF_SUCCESS, OCF_ERR_GENERIC, OCF_NOT_RUNNING = 0, 1, 7
FAKE_AWS_CLI = """#!/bin/sh
echo "$*" >> calls
case "$*" in *replace-route*rtb-2*) exit 255 ;; *replace-route*) exit 0 ;; esac
[ -e api-is-down ] && exit 255
echo i-other
"""
"""Logs each call, fails to change rtb-2, and reports that all routes point to another instance."""
CREATE_INTERFACE = """
ip link add eth0 type veth peer name other
ip link set eth0 up
ip link set other up
"""


@pytest.fixture
def work_dir(tmp_path: Path) -> Path:
    """Create a directory with fake `aws` and `curl` commands."""
    require("root", available=os.geteuid() == 0)
    require("Debian's resource-agents", available=(RESOURCE_AGENTS / "aws-vpc-move-ip").exists())
    require("unshare", available=shutil.which("unshare") is not None)
    for name, script in {"aws": FAKE_AWS_CLI, "curl": "#!/bin/sh\necho i-this\n"}.items():
        (tmp_path / name).write_text(script)
        (tmp_path / name).chmod(0o755)
    return tmp_path


def run_action(work_dir: Path, agent: str, action: str, *, has_ip: bool, **overrides: str) -> int:
    """Run a resource agent's action in a new network namespace, and return its exit status."""
    parameters = {
        "ip": "10.99.0.10",
        "routing_table": "rtb-1,rtb-2,rtb-3",
        "interface": "eth0",
        "awscli": str(work_dir / "aws"),
        "nic": "eth0",
        "cidr_netmask": "32",
    }
    environment = {
        "PATH": f"{work_dir}:{os.environ['PATH']}",
        "OCF_ROOT": "/usr/lib/ocf",
        "OCF_RESOURCE_INSTANCE": "vip",
        "OCF_RESKEY_CRM_meta_interval": "60000",
        "HA_RSCTMP": str(work_dir),
        **{f"OCF_RESKEY_{name}": value for name, value in (parameters | overrides).items()},
    }
    add_ip = "ip addr add 10.99.0.10/32 dev eth0\n" if has_ip else ""
    script = f"{CREATE_INTERFACE}{add_ip}exec {RESOURCE_AGENTS / agent} {action}"
    command = ["unshare", "--net", "sh", "-ec", script]
    result = subprocess.run(command, cwd=work_dir, env=environment, check=False, timeout=60)
    return result.returncode


def test_monitor_ignores_the_routes_by_default(work_dir: Path) -> None:
    assert run_action(work_dir, "aws-vpc-move-ip", "monitor", has_ip=True) == OCF_SUCCESS
    assert not (work_dir / "calls").exists()


def test_monitor_with_monapi_reports_an_api_error_as_not_running(work_dir: Path) -> None:
    (work_dir / "api-is-down").touch()
    status = run_action(work_dir, "aws-vpc-move-ip", "monitor", has_ip=True, monapi="true")
    assert status == OCF_NOT_RUNNING


def test_start_aborts_at_the_first_route_table_that_fails(work_dir: Path) -> None:
    assert run_action(work_dir, "aws-vpc-move-ip", "start", has_ip=False) == OCF_ERR_GENERIC
    calls = (work_dir / "calls").read_text()
    assert re.findall(r"replace-route --route-table-id (rtb-\d)", calls) == ["rtb-1", "rtb-2"]


def test_ipaddr2_detects_an_existing_ip_so_migration_needs_no_restart(work_dir: Path) -> None:
    assert run_action(work_dir, "IPaddr2", "monitor", has_ip=False) == OCF_NOT_RUNNING
    assert run_action(work_dir, "IPaddr2", "monitor", has_ip=True) == OCF_SUCCESS
