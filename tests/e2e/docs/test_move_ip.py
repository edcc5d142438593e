"""What docs/migrate.md says of `aws-vpc-move-ip`: the real agent, with a fake of the AWS CLI."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.prerequisites import require

AGENTS = Path("/usr/lib/ocf/resource.d/heartbeat")
STARTED, NOT_RUNNING, FAILED = 0, 7, 1
FAKE_AWS = """#!/bin/sh
echo "$*" >> calls
case "$*" in *replace-route*rtb-2*) exit 255 ;; *replace-route*) exit 0 ;; esac
[ "$ROUTES" = error ] && exit 255
echo "$ROUTES"
"""
NETWORK = """
ip link add eth0 type veth peer name other
ip link set eth0 up
ip link set other up
"""
HAS_ADDRESS = "ip addr add 10.99.0.10/32 dev eth0\n"


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    require("root", available=os.geteuid() == 0)
    require("Debian's resource-agents", available=(AGENTS / "aws-vpc-move-ip").exists())
    require("unshare", available=shutil.which("unshare") is not None)
    for name, text in {"aws": FAKE_AWS, "curl": "#!/bin/sh\necho i-this\n"}.items():
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    return tmp_path


def run(folder: Path, before: str, agent: str, action: str, **options: str) -> int:
    """The exit status of an agent's action in a network of its own."""
    given = {
        "ip": "10.99.0.10",
        "routing_table": "rtb-1,rtb-2,rtb-3",
        "interface": "eth0",
        "awscli": str(folder / "aws"),
        "nic": "eth0",
        "cidr_netmask": "32",
    }
    environment = {
        "PATH": f"{folder}:{os.environ['PATH']}",
        "OCF_ROOT": "/usr/lib/ocf",
        "OCF_RESOURCE_INSTANCE": "vip",
        "OCF_RESKEY_CRM_meta_interval": "60000",
        "HA_RSCTMP": str(folder),
        "ROUTES": options.pop("routes", "i-other"),
        **{f"OCF_RESKEY_{name}": value for name, value in (given | options).items()},
    }
    script = f"{NETWORK}{before}exec {AGENTS / agent} {action}"
    command = ["unshare", "--net", "sh", "-ec", script]
    done = subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, check=False, timeout=60
    )
    return done.returncode


def test_by_default_its_monitor_does_not_look_at_the_routes(folder: Path) -> None:
    assert run(folder, HAS_ADDRESS, "aws-vpc-move-ip", "monitor", routes="i-other") == STARTED
    assert not (folder / "calls").exists()


def test_with_monapi_an_error_of_the_api_counts_as_not_running(folder: Path) -> None:
    monitored = {"monapi": "true", "routes": "error"}
    assert run(folder, HAS_ADDRESS, "aws-vpc-move-ip", "monitor", **monitored) == NOT_RUNNING


def test_it_gives_up_at_the_first_table_that_fails(folder: Path) -> None:
    assert run(folder, "", "aws-vpc-move-ip", "start") == FAILED
    calls = (folder / "calls").read_text()
    assert re.findall(r"replace-route --route-table-id (rtb-\d)", calls) == ["rtb-1", "rtb-2"]


def test_the_resource_that_replaces_it_finds_the_address_that_it_left(folder: Path) -> None:
    assert run(folder, "", "IPaddr2", "monitor") == NOT_RUNNING
    assert run(folder, HAS_ADDRESS, "IPaddr2", "monitor") == STARTED
