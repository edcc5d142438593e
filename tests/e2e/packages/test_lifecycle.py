"""Install, upgrade, remove and purge for real, on a throwaway copy of this machine."""

from __future__ import annotations

import re

import pytest

from tests.e2e.packages.conftest import Built
from tests.e2e.packages.distributions import FORCE
from tests.e2e.packages.throwaway import Throwaway

CONFIG = "/etc/eip-agent/eip-agent.conf"
DPKG = ("dpkg", "--no-triggers", "--force-confold")
RPM = ("rpm", "--nodeps", *FORCE)
BOOKS = (
    "/var/lib/dpkg/",
    "/var/log/",
    "/var/lib/rpm",
    "/root/.rpmdb",
    "/etc/",
    "/usr/bin/systemctl",
)
"""What a package manager, and the making of a user, write for themselves."""


@pytest.fixture(params=["deb", "rpm"])
def manager(request: pytest.FixtureRequest) -> str:
    return str(request.param)


def install(machine: Throwaway, manager: str, packages: Built) -> None:
    if manager == "deb":
        machine.run(*DPKG, "--install", packages.deb)
    else:
        machine.run(*RPM, "--upgrade", packages.rpm)


def remove(machine: Throwaway, manager: str) -> None:
    machine.run(*(DPKG if manager == "deb" else RPM), *_erase(manager))


def _erase(manager: str) -> tuple[str, str]:
    return ("--purge" if manager == "deb" else "--erase", "eip-agent")


def test_an_installed_agent_runs_by_the_distributions_python(
    machine: Throwaway, manager: str, built: Built
) -> None:
    install(machine, manager, built)
    said = machine.run("eip-agent", "status", check=False)
    assert said.returncode == 78, said.stderr
    assert re.search("cluster_id: required.*bus: required.*table: required", said.stderr)
    fill_in = ["-e", "s/^cluster_id =$/& web/", "-e", "s/^bus =$/& b/", "-e", "s/^table =$/& tab/"]
    machine.run("sed", "-i", *fill_in, "/etc/eip-agent/eip-agent.conf")
    said = machine.run("eip-agent", "status", check=False)
    assert said.returncode == 69, said.stderr
    assert "cannot query the agent on /run/eip-agent/agent.sock" in said.stderr
    assert (
        "Run: systemctl enable --now eip-agent"
        in machine.run("eip-agent", "doctor", check=False).stdout
    )
    assert machine.run("/usr/lib/ocf/resource.d/eip-arbiter/eip", "meta-data").stdout
    machine.run("/usr/lib/eip-agent/eip-agent-alert")
    groups = machine.run("id", "-Gn", "eip-agent").stdout.split()
    assert groups == ["eip-agent", "haclient"]
    assert not any("__pycache__" in name for name in machine.written())


def test_an_older_python3_is_passed_over_for_a_newer_one_beside_it(
    machine: Throwaway, built: Built
) -> None:
    install(machine, "deb", built)
    python = machine.path("/usr/bin/python3")
    python.unlink(missing_ok=True)
    python.write_text("#!/bin/sh\nexit 1\n")
    python.chmod(0o755)
    assert machine.run("eip-agent", "--version").stdout.startswith("eip-agent ")
    machine.run("sh", "-c", "rm /usr/bin/python3.*")
    refused = machine.run("eip-agent", "status", check=False)
    assert refused.returncode == 78
    assert "Python 3.9 or newer is required" in refused.stderr


def test_without_systemd_sysusers_the_user_is_made_all_the_same(
    machine: Throwaway, manager: str, built: Built
) -> None:
    machine.path("/usr/bin/systemd-sysusers").unlink(missing_ok=True)
    install(machine, manager, built)
    entry = machine.run("getent", "passwd", "eip-agent").stdout
    assert entry.rstrip().endswith("/nologin")
    assert "haclient" in machine.run("id", "-Gn", "eip-agent").stdout


def test_nothing_is_enabled_and_only_an_upgrade_restarts_what_runs(
    machine: Throwaway, manager: str, built: Built, newer: Built
) -> None:
    machine.boot_systemd()
    install(machine, manager, built)
    assert machine.asked_of_systemd() == ["daemon-reload"]
    install(machine, manager, newer)
    assert machine.asked_of_systemd() == ["daemon-reload", "try-restart eip-agent.service"]
    remove(machine, manager)
    assert machine.asked_of_systemd() == [
        "--quiet is-active eip-metadata-guard.service",
        "disable --now eip-agent.service eip-metadata-guard.service",
        "daemon-reload",
    ]


def test_an_upgrade_keeps_the_operators_settings_and_the_agents_memory(
    machine: Throwaway, manager: str, built: Built, newer: Built
) -> None:
    install(machine, manager, built)
    machine.path(CONFIG).write_text("[agent]\ncluster_id = mine\n")
    machine.path("/var/lib/eip-agent").mkdir()
    machine.path("/var/lib/eip-agent/last-known.json").write_text("7")
    install(machine, manager, newer)
    assert "mine" in machine.path(CONFIG).read_text()
    assert machine.path("/var/lib/eip-agent/last-known.json").read_text() == "7"


def test_a_removal_is_refused_while_pacemaker_runs_the_resource_here(
    machine: Throwaway, manager: str, built: Built
) -> None:
    install(machine, manager, built)
    mark = machine.path("/run/resource-agents/eip-arbiter-eip.state")
    mark.parent.mkdir()
    mark.touch()
    command = (*(DPKG if manager == "deb" else RPM), *_erase(manager))
    refused = machine.run(*command, check=False)
    assert refused.returncode != 0
    assert "Move the resource to another node first" in refused.stderr
    machine.run("eip-agent", "status", "--help")
    mark.unlink()
    machine.run(*command)


def test_a_removal_is_refused_while_corosync_counts_on_the_vote(
    machine: Throwaway, manager: str, built: Built
) -> None:
    install(machine, manager, built)
    conf = machine.path("/etc/corosync/corosync.conf")
    conf.write_text("quorum {\n\tdevice {\n\t\tmodel: eip_arbiter\n\t}\n}\n")
    command = (*(DPKG if manager == "deb" else RPM), *_erase(manager))
    refused = machine.run(*command, check=False)
    assert refused.returncode != 0
    assert "--quorum-device off" in refused.stderr
    conf.write_text("# model: eip_arbiter\n")
    machine.run(*command)


def test_a_purge_leaves_only_the_user(machine: Throwaway, manager: str, built: Built) -> None:
    install(machine, manager, built)
    machine.path("/var/lib/eip-agent").mkdir()
    machine.path("/var/lib/eip-agent/last-known.json").write_text("7")
    machine.path("/run/eip-agent").mkdir()
    machine.run("eip-agent", "status", check=False)
    remove(machine, manager)
    assert not machine.path("/run/eip-agent").exists()
    assert not machine.path("/etc/eip-agent").exists()
    assert {name for name in machine.written() if not name.startswith(BOOKS)} == set()
    machine.run("id", "eip-agent")
    assert "eip-agent" not in machine.run("dpkg", "--audit").stdout


def test_a_debian_removal_without_purge_keeps_settings_and_memory(
    machine: Throwaway, built: Built
) -> None:
    install(machine, "deb", built)
    machine.path("/var/lib/eip-agent").mkdir()
    machine.path("/var/lib/eip-agent/last-known.json").write_text("7")
    machine.run(*DPKG, "--remove", "eip-agent")
    assert machine.path(CONFIG).exists()
    assert machine.path("/var/lib/eip-agent/last-known.json").exists()
    assert not machine.path("/usr/bin/eip-agent").exists()
