"""Tests of boot, restart, upgrade and removal of the agent under a real systemd.

The tests share one container and run in file order.
"""

from __future__ import annotations

import json
import os
import shutil
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from eip_agent.rules.snapshot import Task
from eip_arbiter_cli.provision import installer

from tests import ROOT
from tests.packages.conftest import Packages
from tests.support.agent import inspecting_proxy
from tests.support.agent.packages import CONFIG
from tests.support.prerequisites import require
from tools.lab.systemd_container import SYSTEMD, SystemdContainer, build_install_script

pytestmark = pytest.mark.timeout(600)

TABLE_TASK = Task.DYNAMODB.value
LOCAL_TASKS = (Task.METADATA.value, Task.LINKS.value)
"""The tasks that must work without AWS and without a cluster."""
INSTANCE_METADATA = {
    "instance_id": "i-0aaaaaaaaaaaaaaa1",
    "account_id": "123456789012",
    "region": "eu-central-1",
    "availability_zone": "eu-central-1a",
    "local_ipv4": "10.0.0.10",
    "private_ips": ["10.0.0.10"],
    "mac": "02:00:00:00:00:01",
    "interface_id": "eni-1",
    "role": "node",
    "access_key_id": "AK",
    "secret_access_key": "SK",
    "public_ips": {},
}


@pytest.fixture(scope="module")
def machine(
    tmp_path_factory: pytest.TempPathFactory, packages: Packages, newer_packages: Packages
) -> Iterator[SystemdContainer]:
    require("root", available=os.geteuid() == 0)
    require("systemd", available=SYSTEMD.exists())
    folder = tmp_path_factory.mktemp("systemd")
    metadata = folder / "metadata.json"
    metadata.write_text(json.dumps(INSTANCE_METADATA))
    plain = folder / "plain.sh"
    plain.write_bytes(installer.build_installer({}))
    files = [
        packages.deb,
        newer_packages.deb,
        plain,
        metadata,
        ROOT / "tools/lab/emulator/imds.py",
    ]
    with SystemdContainer(
        folder / "container", files, build_install_script(packages.deb)
    ) as container:
        yield container


def get_unit_property(machine: SystemdContainer, name: str, unit: str = "eip-agent") -> str:
    return machine.run("systemctl", "show", "--value", "-p", name, unit).stdout.strip()


def wait_for_status(
    machine: SystemdContainer, condition: Callable[[dict[str, Any]], object]
) -> dict[str, Any]:
    """Return the output of `eip-agent status --json` as soon as it meets a condition."""
    deadline = time.monotonic() + 120
    while True:
        output = machine.run("eip-agent", "status", "--json", check=False).stdout
        status: dict[str, Any] = json.loads(output)
        if condition(status):
            return status
        assert time.monotonic() < deadline, status
        time.sleep(0.2)


def test_boot_does_not_wait_for_unreachable_metadata_service(
    machine: SystemdContainer,
) -> None:
    assert get_unit_property(machine, "ActiveState", "multi-user.target") == "active"
    assert get_unit_property(machine, "ActiveState") == "active"
    wait_for_status(machine, lambda status: "identity" in " ".join(status.get("problems", ())))
    assert get_unit_property(machine, "ActiveState", "eip-metadata-guard") == "active"
    assert "skuid" in machine.run("nft", "list", "ruleset").stdout


def test_agent_can_read_the_kernels_settings(machine: SystemdContainer) -> None:
    """OpenSSL needs /proc/sys/crypto/fips_enabled, but not every kernel has that file."""
    machine.run("test", "-d", f"/proc/{get_unit_property(machine, 'MainPID')}/root/proc/sys")


def test_restart_does_not_wait_for_unreachable_metadata_service(machine: SystemdContainer) -> None:
    before, started_at = get_unit_property(machine, "MainPID"), time.monotonic()
    machine.run("systemctl", "restart", "eip-agent")
    assert time.monotonic() - started_at < 15, "the restart must not wait for network timeouts"
    assert get_unit_property(machine, "MainPID") not in (before, "0")
    assert machine.run("pgrep", "-x", "eip-agent").stdout.strip() == get_unit_property(
        machine, "MainPID"
    )


@pytest.mark.parametrize("remove_ipc", [False, True])
def test_pacemaker_shared_memory_survives_agent_restart(
    machine: SystemdContainer, remove_ipc: bool
) -> None:
    """The case with `RemoveIPC` proves that this test can detect the loss of the memory."""
    memory = "/dev/shm/qb-1-2-3-cib-data"  # noqa: S108 - libqb uses this path
    machine.run("install", "-o", "hacluster", "-g", "haclient", "-m", "660", "/dev/null", memory)
    drop_in = "/run/systemd/system/eip-agent.service.d"
    if remove_ipc:
        machine.run("mkdir", "-p", drop_in)
        machine.run("sh", "-c", f"printf '[Service]\\nRemoveIPC=yes\\n' > {drop_in}/x.conf")
    machine.run("systemctl", "daemon-reload")
    machine.run("systemctl", "restart", "eip-agent")
    machine.run("systemctl", "restart", "eip-agent")
    result = machine.run("test", "-e", memory, check=False)
    machine.run("rm", "-rf", drop_in, memory)
    assert (result.returncode == 0) is not remove_ipc


def test_failures_are_logged_to_journal_with_warning_priority(machine: SystemdContainer) -> None:
    for _ in range(100):
        warnings = machine.run("journalctl", "-u", "eip-agent", "-p", "warning", "-o", "cat").stdout
        if "identity" in warnings:
            break
        time.sleep(0.2)
    assert "Cannot read the instance's identity" in warnings
    assert "<4>" not in warnings


def test_metadata_guard_is_restored_after_firewall_changes(machine: SystemdContainer) -> None:
    for action in ("start", "reload", "stop", *["restart"] * 6):
        # Reset the start rate limit of nftables.service.
        machine.run("systemctl", "reset-failed", "nftables", check=False)
        machine.run("systemctl", action, "nftables")
        for _ in range(50):
            if "skuid" in machine.run("nft", "list", "ruleset").stdout:
                break
            time.sleep(0.2)
        assert "skuid" in machine.run("nft", "list", "ruleset").stdout, action


def test_agent_reports_within_the_unit_sandbox(machine: SystemdContainer) -> None:
    """Without DNS, the first table read outlasts the watchdog, which must not kill the agent."""
    machine.run("ip", "address", "add", "169.254.169.254/32", "dev", "lo")
    serve = ["python3", "/srv/input/imds.py", "--metadata", "/srv/input/metadata.json"]
    machine.run("systemd-run", "--unit=metadata", *serve)
    status = wait_for_status(
        machine,
        lambda status: any(each.startswith(TABLE_TASK) for each in status.get("problems", ())),
    )
    assert get_unit_property(machine, "NRestarts") == "0"
    assert status["instance_id"] == INSTANCE_METADATA["instance_id"]
    assert not any(each.startswith(LOCAL_TASKS) for each in status["problems"]), status
    log = machine.run("journalctl", "-u", "eip-agent", "-o", "cat").stdout
    assert "Reporting a change" in log
    assert "Traceback" not in log


@pytest.mark.parametrize(
    ("source", "path", "expected"),
    [
        ("file", "/etc/eip-agent/ca.pem", "InspectedException"),
        ("variable", "/etc/eip-agent/ca.pem", "InspectedException"),
        ("variable", "/root/ca.pem", "cannot read ca_bundle /root/ca.pem"),
    ],
)
def test_ca_bundle_reaches_the_agent_within_the_unit_sandbox(
    machine: SystemdContainer, source: str, path: str, expected: str
) -> None:
    """This test needs the metadata service that an earlier test in this file starts."""
    folder = machine.path("/srv/input")
    inspecting_proxy.create_certificates(folder)
    shutil.copy(inspecting_proxy.__file__, folder)
    machine.run("install", "-m", "644", "/srv/input/ca.pem", path)
    machine.run("systemd-run", "--unit=proxy", "python3", "/srv/input/inspecting_proxy.py", "3128")
    config = machine.path(CONFIG)
    drop_in = machine.path("/run/systemd/system/eip-agent.service.d/ca.conf")
    original = config.read_text()
    lines = "proxy = http://127.0.0.1:3128\nendpoint_url = https://localhost\n"
    config.write_text(original + lines + (f"ca_bundle = {path}\n" if source == "file" else ""))
    drop_in.parent.mkdir(exist_ok=True)
    drop_in.write_text(f"[Service]\nEnvironment=AWS_CA_BUNDLE={path}\n" * (source == "variable"))
    restart = "sh", "-c", "systemctl daemon-reload; systemctl restart eip-agent"
    try:
        machine.run(*restart)
        status = wait_for_status(machine, lambda s: expected in " ".join(s.get("problems", ())))
        assert status["instance_id"] == INSTANCE_METADATA["instance_id"]
        variables = [f"AWS_CA_BUNDLE={path}"] * (source == "variable")
        command = "env", *variables, "RES_OPTIONS=timeout:1 attempts:1", "eip-agent", "doctor"
        doctor = machine.run(*command, "--json", check=False, seconds=300)
        findings = {each["check"]: each for each in json.loads(doctor.stdout)["findings"]}
        assert "InspectedException" in findings["Arbiter"]["message"]
    finally:
        config.write_text(original)
        drop_in.unlink()
        machine.run("systemctl", "stop", "proxy")
        machine.run(*restart)


def test_alert_agent_can_write_to_the_pipe_which_survives_a_restart(
    machine: SystemdContainer,
) -> None:
    pipe, as_pacemaker = "/run/eip-agent/alerts", ("runuser", "-u", "hacluster", "-g", "haclient")
    before = machine.run("stat", "--format=%F %i", pipe).stdout
    assert before.startswith("fifo")
    machine.run("systemctl", "stop", "eip-agent")
    assert machine.run("stat", "--format=%F %i", pipe).stdout == before
    for _ in range(2):  # The alert agent must also finish while nothing reads the pipe.
        machine.run(*as_pacemaker, "--", "test", "-w", pipe)
        assert machine.run(*as_pacemaker, "--", "/usr/lib/eip-agent/eip-agent-alert").stderr == ""
        machine.run("systemctl", "start", "eip-agent")


def test_state_directory_is_private_and_writable_within_the_unit_sandbox(
    machine: SystemdContainer,
) -> None:
    folder = "/var/lib/eip-agent"
    assert machine.run("stat", "--format=%U %a", folder).stdout == "eip-agent 700\n"
    in_sandbox = ("nsenter", "--mount", "--target", get_unit_property(machine, "MainPID"))
    machine.run(*in_sandbox, "touch", f"{folder}/probe")
    assert machine.run(*in_sandbox, "touch", "/var/lib/probe", check=False).returncode != 0


def test_doctor_warns_if_the_agent_would_not_start_at_boot(machine: SystemdContainer) -> None:
    for action, level in (("disable", "warning"), ("enable", "ok")):
        machine.run("systemctl", action, "eip-agent")
        doctor = ("env", "RES_OPTIONS=timeout:1 attempts:1", "eip-agent", "doctor", "--json")
        output = machine.run(*doctor, check=False, seconds=300).stdout
        levels = {each["check"]: each["level"] for each in json.loads(output)["findings"]}
        assert levels["Start at boot"] == level


def test_upgrade_restarts_agent_and_purge_stops_it(machine: SystemdContainer) -> None:
    before, started_at = get_unit_property(machine, "MainPID"), time.monotonic()
    machine.run("dpkg", "--no-triggers", "--install", "/srv/input/eip-agent_1.0.1_all.deb")
    assert time.monotonic() - started_at < 30, "dpkg must not hold its lock during network timeouts"
    assert get_unit_property(machine, "MainPID") not in (before, "0")
    machine.run("dpkg", "--no-triggers", "--purge", "eip-agent")
    assert get_unit_property(machine, "LoadState") == "not-found"
    assert "skuid" not in machine.run("nft", "list", "ruleset").stdout


def test_installer_starts_agent_and_restarts_it_only_after_a_change(
    machine: SystemdContainer,
) -> None:
    """The previous test purged the agent."""
    install = ("sh", "/srv/input/plain.sh", "cluster_id=web", "bus=bus", "table=table")
    pids = []
    for command in (install, install, (*install, "resources=vip")):
        # The agent cannot reach AWS here, so the installer waits up to a minute for the arbiter.
        result = machine.run(*command, seconds=180)
        assert "the arbiter has not confirmed its reports" in result.stdout
        assert (
            get_unit_property(machine, "ActiveState"),
            get_unit_property(machine, "UnitFileState"),
        ) == (
            "active",
            "enabled",
        )
        pids.append(get_unit_property(machine, "MainPID"))
    assert pids[0] == pids[1] != pids[2]
    machine.run("/usr/lib/eip-agent/uninstall")
    assert (get_unit_property(machine, "LoadState"), get_unit_property(machine, "MainPID")) == (
        "not-found",
        "0",
    )
