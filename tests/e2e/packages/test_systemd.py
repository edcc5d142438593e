"""The package under a real systemd: what boot, upgrade and removal wait for and touch."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterator

import pytest
from eip_agent.tools.doctor.cluster import QDEVICE_UNIT_PATH
from eip_agent.tools.setup.main import PLACEHOLDER_UNIT
from eip_arbiter_cli import installer

from tests.e2e.packages.conftest import ROOT, Built
from tests.support.prerequisites import require
from tools.lab.systemd_container import SYSTEMD, SystemdContainer, build_install_script

FACTS = {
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

ONE_VOTER = """totem {
  version: 2
  cluster_name: web
}
system {
  sched_rr: no
  move_to_root_cgroup: no
  allow_knet_handle_fallback: yes
}
nodelist {
  node {
    name: n1
    nodeid: 1
    ring0_addr: 10.99.0.1
  }
}
quorum {
  provider: corosync_votequorum
  device {
    model: eip_arbiter
    votes: 1
    sync_timeout: 3000
  }
}
"""


@pytest.fixture(scope="module")
def machine(
    tmp_path_factory: pytest.TempPathFactory, built: Built, newer: Built
) -> Iterator[SystemdContainer]:
    require("root", available=os.geteuid() == 0)
    require("systemd", available=SYSTEMD.exists())
    folder = tmp_path_factory.mktemp("booted")
    facts = folder / "facts.json"
    facts.write_text(json.dumps(FACTS))
    plain = folder / "plain.sh"
    plain.write_bytes(installer.build_installer({}))
    given = [built.deb, newer.deb, newer.single, plain, facts, ROOT / "tools/lab/emulator/imds.py"]
    with SystemdContainer(folder / "box", given, build_install_script(built.deb)) as made:
        yield made


def shown(machine: SystemdContainer, name: str, unit: str = "eip-agent") -> str:
    return machine.run("systemctl", "show", "--value", "-p", name, unit).stdout.strip()


def test_the_boot_does_not_wait_for_a_metadata_service_that_says_nothing(
    machine: SystemdContainer,
) -> None:
    assert shown(machine, "ActiveState", "multi-user.target") == "active"
    assert shown(machine, "ActiveState") == "active"
    assert "reading the instance identity" in shown(machine, "StatusText")
    assert shown(machine, "ActiveState", "eip-metadata-guard") == "active"
    assert "skuid" in machine.run("nft", "list", "ruleset").stdout


def test_a_restart_waits_for_nothing_either(machine: SystemdContainer) -> None:
    before, began = shown(machine, "MainPID"), time.monotonic()
    machine.run("systemctl", "restart", "eip-agent")
    assert time.monotonic() - began < 15, "it would wait for its time-outs"
    assert shown(machine, "MainPID") not in (before, "0")
    assert machine.run("pgrep", "-x", "eip-agent").stdout.strip() == shown(machine, "MainPID")


@pytest.mark.parametrize("removes", [False, True])
def test_pacemakers_shared_memory_outlives_a_restart(
    machine: SystemdContainer, removes: bool
) -> None:
    """Not with `RemoveIPC`, which shows that this can see it."""
    memory = "/dev/shm/qb-1-2-3-cib-data"  # noqa: S108 - where libqb has it
    machine.run("install", "-o", "hacluster", "-g", "haclient", "-m", "660", "/dev/null", memory)
    drop_in = "/run/systemd/system/eip-agent.service.d"
    if removes:
        machine.run("mkdir", "-p", drop_in)
        machine.run("sh", "-c", f"printf '[Service]\\nRemoveIPC=yes\\n' > {drop_in}/x.conf")
    machine.run("systemctl", "daemon-reload")
    machine.run("systemctl", "restart", "eip-agent")
    machine.run("systemctl", "restart", "eip-agent")
    found = machine.run("test", "-e", memory, check=False)
    machine.run("rm", "-rf", drop_in, memory)
    assert (found.returncode == 0) is not removes


def test_the_journal_tells_what_is_wrong_from_what_is_not(machine: SystemdContainer) -> None:
    for _ in range(100):
        wrong = machine.run("journalctl", "-u", "eip-agent", "-p", "warning", "-o", "cat").stdout
        if "read_instance_identity" in wrong:
            break
        time.sleep(0.2)
    assert "Operation failed  operation=read_instance_identity" in wrong
    assert "<4>" not in wrong


def test_the_guard_comes_back_with_the_firewall(machine: SystemdContainer) -> None:
    for verb in ("start", "reload", "stop", *["restart"] * 6):
        machine.run("systemctl", "reset-failed", "nftables", check=False)  # it has a limit itself
        machine.run("systemctl", verb, "nftables")
        for _ in range(50):
            if "skuid" in machine.run("nft", "list", "ruleset").stdout:
                break
            time.sleep(0.2)
        assert "skuid" in machine.run("nft", "list", "ruleset").stdout, verb


def test_the_agent_works_within_all_that_its_unit_denies(machine: SystemdContainer) -> None:
    """While DNS is silent the first look at the table takes longer than the watchdog waits."""
    machine.run("ip", "address", "add", "169.254.169.254/32", "dev", "lo")
    serve = ["python3", "/srv/given/imds.py", "--metadata", "/srv/given/facts.json"]
    machine.run("systemd-run", "--unit=metadata", *serve)
    for _ in range(400):
        if shown(machine, "StatusText").startswith("reporting as"):
            break
        time.sleep(0.2)
    assert shown(machine, "NRestarts") == "0"
    said = json.loads(machine.run("eip-agent", "status", "--json").stdout)
    assert said["metadata"] == "ok"
    assert said["cache_writes"] == "ok"
    assert said["report"]["instance_id"] == FACTS["instance_id"]
    log = machine.run("journalctl", "-u", "eip-agent", "-o", "cat").stdout
    assert "Corosync library unavailable" not in log
    assert "Traceback" not in log


def test_the_third_vote_is_cast_within_all_that_the_unit_denies(machine: SystemdContainer) -> None:
    """The only node of a cluster casts it without an arbiter."""
    machine.run("hostname", "n1")  # Corosync would ask the silent DNS which node this is
    machine.run("sh", "-c", "echo 10.99.0.1 n1 >> /etc/hosts")
    machine.path("/etc/corosync/corosync.conf").write_text(ONE_VOTER)
    for unit in ("pacemaker", "corosync"):
        machine.run("systemctl", "restart", unit)
        for _ in range(150):
            if " A,V," in (quorum := machine.run("corosync-quorumtool", check=False).stdout):
                break
            time.sleep(0.2)
        assert " A,V," in quorum, machine.run("journalctl", "-u", "eip-agent").stdout
    machine.run("systemctl", "stop", "corosync")
    machine.path("/etc/corosync/corosync.conf").unlink()
    assert shown(machine, "NRestarts") == "0"


def test_pcs_starts_and_stops_a_node_that_has_the_third_vote(machine: SystemdContainer) -> None:
    """For any model of a quorum device, it starts corosync-qdevice before Pacemaker."""
    machine.run("hostname", "n1")
    machine.run("sh", "-c", "echo 10.99.0.1 n1 >> /etc/hosts")
    machine.path("/etc/corosync/corosync.conf").write_text(ONE_VOTER)
    assert "corosync-qdevice" in machine.run("pcs", "cluster", "start", check=False).stderr
    machine.path(QDEVICE_UNIT_PATH).write_text(PLACEHOLDER_UNIT)
    for verb in ("enable", "disable", "start"):
        machine.run("pcs", "cluster", verb)
    assert shown(machine, "ActiveState", "pacemaker") == "active"
    machine.run("pcs", "cluster", "stop", "--force")
    assert shown(machine, "ActiveState", "corosync") == "inactive"
    machine.path("/etc/corosync/corosync.conf").unlink()


def test_an_upgrade_restarts_it_and_a_removal_ends_it(machine: SystemdContainer) -> None:
    before, began = shown(machine, "MainPID"), time.monotonic()
    machine.run("dpkg", "--no-triggers", "--install", "/srv/given/eip-agent_1.0.1_all.deb")
    assert time.monotonic() - began < 30, "dpkg would hold its lock"
    assert shown(machine, "MainPID") not in (before, "0")
    machine.run("dpkg", "--no-triggers", "--purge", "eip-agent")
    assert shown(machine, "LoadState") == "not-found"
    assert "skuid" not in machine.run("nft", "list", "ruleset").stdout


def test_the_single_file_starts_it_and_restarts_it_only_for_a_change(
    machine: SystemdContainer,
) -> None:
    """After the purge above: first without a package, and then with one."""
    install = ("sh", "/srv/given/plain.sh", "cluster_id=web", "bus=bus", "table=table")
    pids = []
    for command in (install, install, (*install, "resources=vip")):
        machine.run(*command)
        assert (shown(machine, "ActiveState"), shown(machine, "UnitFileState")) == (
            "active",
            "enabled",
        )
        pids.append(shown(machine, "MainPID"))
    assert pids[0] == pids[1] != pids[2]
    machine.run("/usr/lib/eip-agent/uninstall")
    assert (shown(machine, "LoadState"), shown(machine, "MainPID")) == ("not-found", "0")
    machine.run("sh", "/srv/given/eip-agent.sh", "cluster_id=web")
    assert shown(machine, "ActiveState") == "active"
    machine.run("dpkg", "--status", "eip-agent")
