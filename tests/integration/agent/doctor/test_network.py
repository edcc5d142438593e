"""The network services of cloud images, which remove an overlay address from its interface."""

from __future__ import annotations

import dataclasses
import subprocess
from pathlib import Path

import pytest
from eip_agent.tools.doctor.aws import judge_addresses, judge_network_services
from eip_contract.state import NO_PRIVATE_IP
from integration.agent.doctor.test_node import known
from support.agent.doctor_samples import SETTINGS
from support.agent.fake_commands import FakeCommands
from support.agent.fake_node import ME

PAGE = (Path(__file__).parents[4] / "docs/overlay.md").read_text()


def set_active_unit(commands: FakeCommands, unit: str) -> None:
    """Install a fake `systemctl` that reports only `unit` as active."""
    commands.install("systemctl", f'[ "$1 $2" = "is-active {unit}" ] || exit 3')


@pytest.mark.parametrize(
    ("name", "file", "line"),
    [
        ("cloud-netconfig", "network/ifcfg-eth0", "CLOUD_NETCONFIG_MANAGE='yes'"),
        ("ec2-net-utils", "network-scripts/ifcfg-eth1", "EC2SYNC=yes"),
    ],
)
def test_a_service_that_a_file_switches_on_is_found_until_its_command_is_run(
    commands: FakeCommands, tmp_path: Path, name: str, file: str, line: str
) -> None:
    path = tmp_path / "sysconfig" / file
    path.parent.mkdir(parents=True)
    path.write_text(f"BOOTPROTO=dhcp\n# {line}\n{line}\n")
    set_active_unit(commands, "none")
    (found,) = judge_network_services(str(tmp_path))
    assert (found.level, found.found.split()[0]) == ("warning", name)
    assert found.todo.removesuffix(str(path)) in PAGE
    subprocess.run(["sh", "-ec", found.todo], check=True)
    assert not list(judge_network_services(str(tmp_path)))
    assert path.read_text().startswith("BOOTPROTO=dhcp\n")


@pytest.mark.parametrize(
    ("name", "timer"),
    [
        ("nm-cloud-setup", "nm-cloud-setup.timer"),
        ("amazon-ec2-net-utils", "refresh-policy-routes@*.timer"),
    ],
)
def test_a_service_that_a_timer_runs_is_found(
    commands: FakeCommands, tmp_path: Path, name: str, timer: str
) -> None:
    set_active_unit(commands, timer)
    (found,) = judge_network_services(str(tmp_path))
    assert (found.level, found.found.split()[0]) == ("warning", name)
    assert found.todo.startswith(f"systemctl stop '{timer}'; systemctl mask ")
    assert found.todo.replace("; ", "\n") in PAGE


def test_they_are_a_problem_only_for_an_overlay_address(commands: FakeCommands) -> None:
    set_active_unit(commands, "nm-cloud-setup.timer")
    overlay = dataclasses.replace(known().addresses["eip"], private_ip_index=NO_PRIVATE_IP)
    for status, warned in ((known(), False), (known(addresses={"eip": overlay}), True)):
        checks = {finding.check for finding in judge_addresses(status, SETTINGS, ME)}
        assert ("Network service" in checks) is warned
