"""Tests that run the Ansible role in a container with a real systemd.

No cluster runs here. tests/cluster covers `eip-agent setup`, and a fake shows how the role
calls that command and handles its results. The tests share the container and run in file order.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests import ROOT
from tests.e2e.packages.conftest import Packages
from tests.e2e.packages.distributions import FORCE_DEBIAN, create_rpm_database
from tests.e2e.signing import KEY, create_gnupg_home
from tests.support.prerequisites import require
from tools.lab.systemd_container import SYSTEMD, SystemdContainer

pytestmark = pytest.mark.timeout(600)

ENVIRONMENT = ROOT / ".venv-e2e"
EXAMPLE = ROOT / "examples/ansible"
UNNEEDED_PACKAGES = (
    "ansible_test",
    "ansiblelint",
    "black*",
    "blib2to3",
    "awscli",
    "boto*",
    "ministack*",
    "samtranslator",
    "pip",
    "setuptools",
)
SETTINGS = {
    "eip_agent_package": "/srv/input/eip-agent_1.0.0_all.deb",
    "eip_agent_cluster_id": "web",
    "eip_agent_bus": "bus",
    "eip_agent_table": "table",
    "eip_agent_function_url": "none",
    "eip_agent_settings": {"endpoints": "ipv4"},
    "eip_agent_pacemaker": False,
}
PREPARE = """
rm -r /var/lib/apt/lists  # On some hosts, apt takes seconds to reread these for every query.
"""
PACEMAKER_PLAYBOOK = """
- hosts: all
  gather_facts: false
  environment: {PATH: "/srv/fake:/usr/bin", MESSAGE: "{{ message }}", STATUS: "{{ status }}"}
  tasks:
    - ansible.builtin.include_role: {name: eip_agent, tasks_from: pacemaker}
"""
"""A playbook with only the role's Pacemaker tasks. All of its hosts are the same container."""
INSTALL_PLAYBOOK = """
- hosts: all
  gather_subset: ["!all", "!min", distribution, pkg_mgr]
  vars: {eip_agent_install_skipped: true}
  tasks:
    - ansible.builtin.include_role: {name: eip_agent, tasks_from: install}
"""
"""A playbook with only the role's installation tasks, which does not restart the agent."""
FAKE_SETUP = """#!/bin/sh
echo "called: $*"; echo "$MESSAGE"
[ "$2" != --yes ] || exit 0
exit "$STATUS"
"""


@pytest.fixture(scope="module")
def ansible() -> Path:
    """Return the Python interpreter for which Ansible is installed."""
    python = ENVIRONMENT / "bin/python"
    require(".venv-e2e (make .venv-e2e/.ok)", available=python.exists())
    return python


@pytest.fixture(scope="module")
def machine(
    tmp_path_factory: pytest.TempPathFactory, packages: Packages, ansible: Path
) -> Iterator[SystemdContainer]:
    """Boot a container that has Pacemaker and Ansible, but not the agent."""
    require("root", available=os.geteuid() == 0)
    require("systemd", available=SYSTEMD.exists())
    folder = tmp_path_factory.mktemp("systemd")
    with SystemdContainer(folder / "container", [packages.deb], PREPARE) as container:
        # The container cannot see a Python that is installed in /tmp or on another file system.
        python = ansible.resolve()
        if not container.path(str(python)).exists():
            prefix = python.parents[1]
            shutil.copytree(prefix, container.path(str(prefix)), symlinks=True, dirs_exist_ok=True)
        (site_packages,) = ansible.parents[1].glob("lib/python*/site-packages")
        ignored = shutil.ignore_patterns(*UNNEEDED_PACKAGES)
        shutil.copytree(site_packages, container.path("/srv/ansible"), ignore=ignored)
        shutil.copytree(EXAMPLE, container.path("/srv/example"))
        container.path("/srv/example/connect.yml").write_text(PACEMAKER_PLAYBOOK)
        container.path("/srv/example/install.yml").write_text(INSTALL_PLAYBOOK)
        container.path("/etc/resolv.conf").write_text("")  # Avoid waiting for DNS timeouts.
        container.path("/srv/fake").mkdir()
        container.path("/srv/fake/eip-agent").write_text(FAKE_SETUP)
        container.path("/srv/fake/eip-agent").chmod(0o755)
        yield container


def run_ansible(
    machine: SystemdContainer,
    ansible: Path,
    *arguments: str,
    status: int = 0,
    settings: dict[str, Any],
) -> str:
    """Run `ansible-playbook` against the container itself, and return its output."""
    environment = ["HOME=/root", "LANG=C.UTF-8", "PYTHONPATH=/srv/ansible"]
    environment += ["ANSIBLE_PIPELINING=1", "ANSIBLE_FORKS=1"]
    variables = {**settings, "ansible_python_interpreter": "/usr/bin/python3"}
    result = machine.run(
        *("env", *environment, str(ansible.resolve()), "-W", "ignore", "-m", "ansible"),
        *("playbook", "--connection", "local", "--extra-vars", json.dumps(variables), *arguments),
        check=False,
        seconds=400,
    )
    assert result.returncode == status, result.stdout + result.stderr
    return result.stdout


def run_playbook(
    machine: SystemdContainer,
    ansible: Path,
    *options: str,
    playbook: str = "site.yml",
    status: int = 0,
    **settings: Any,
) -> tuple[int, str]:
    """Run a playbook with the example inventory, and return the change count and the output."""
    arguments = (
        f"/srv/example/{playbook}",
        "--inventory",
        "/srv/example/inventory.yml",
        "--limit",
        "n1",
    )
    output = run_ansible(
        machine, ansible, *arguments, *options, status=status, settings=SETTINGS | settings
    )
    (changed,) = re.findall(r"changed=(\d+)", output)
    return int(changed), output


def test_check_mode_passes_on_new_node_and_reports_skipped_steps(
    machine: SystemdContainer, ansible: Path
) -> None:
    _, output = run_playbook(machine, ansible, "--check", eip_agent_pacemaker=True)
    assert "does not test the installation of eip-agent_1.0.0_all.deb" in output
    assert "does not test the start of its services" in output
    assert not machine.path("/etc/eip-agent").exists()


def test_role_installs_agent_and_second_run_changes_nothing(
    machine: SystemdContainer, ansible: Path
) -> None:
    assert run_playbook(machine, ansible)[0] >= 4
    assert run_playbook(machine, ansible)[0] == 0
    assert machine.run("systemctl", "is-active", "eip-agent").stdout == "active\n"
    assert machine.run("systemctl", "is-enabled", "eip-agent").stdout == "enabled\n"
    settings = machine.run("cat", "/etc/eip-agent/eip-agent.conf").stdout
    assert "cluster_id = web\n" in settings
    assert "endpoints = ipv4\n" in settings


def test_copied_package_is_writable_only_by_root(machine: SystemdContainer) -> None:
    found = machine.run("find", "/var", "-name", "eip-agent_1.0.0_all.deb").stdout
    # The container also sees the host's files, including the original if TMPDIR is in /var.
    (copy,) = (path for path in map(Path, found.splitlines()) if not path.exists())
    for path in (copy, *copy.parents):
        owner, mode = machine.run("stat", "--format=%u %a", str(path)).stdout.split()
        assert (owner, int(mode, 8) & 0o022) == ("0", 0), path


def test_metadata_guard_is_enabled_only_on_request(
    machine: SystemdContainer, ansible: Path
) -> None:
    """The guard is off by default, because the user's programs may need the instance role."""
    guard = "eip-metadata-guard"
    assert machine.run("systemctl", "is-active", guard, check=False).stdout == "inactive\n"
    run_playbook(machine, ansible, eip_agent_guard=True, eip_agent_guard_users=["backup"])
    assert machine.run("systemctl", "is-active", guard).stdout == "active\n"
    assert machine.run("systemctl", "is-enabled", guard).stdout == "enabled\n"
    allowed = machine.run("nft", "list", "ruleset").stdout.partition("skuid")[2]
    assert f" {machine.run('id', '-u', 'backup').stdout.strip()}" in allowed


@pytest.mark.parametrize("check", [False, True], ids=["run", "check mode"])
def test_role_handles_each_exit_status_of_setup(
    machine: SystemdContainer, ansible: Path, check: bool
) -> None:
    setup_results = {
        "active": (2, "Add the alert eip-agent."),
        "done": (0, "Any message."),
        "standby": (75, "Run it on n1."),
        "refused": (1, "n2 has no agent."),
    }
    hosts = {
        name: {"status": status, "message": message}
        for name, (status, message) in setup_results.items()
    }
    machine.path("/srv/hosts.json").write_text(json.dumps({"all": {"hosts": hosts}}))
    arguments = ["/srv/example/connect.yml", "--inventory", "/srv/hosts.json", *["--check"] * check]
    settings = {"eip_agent_allow_dummy": True}
    output = run_ansible(machine, ansible, *arguments, status=2, settings=settings)
    recap = re.findall(r"^(\w+) +: .*changed=(\d).*failed=(\d)", output, re.MULTILINE)
    assert {name for name, changed, _ in recap if changed != "0"} == {"active"}
    assert {name for name, _, failed in recap if failed != "0"} == {"refused"}
    called = "setup --allow-dummy" if check else "setup --yes --allow-dummy"
    assert set(re.findall(r"called: ([\w -]+)", output)) == {"setup --allow-dummy", called}
    assert all(message in output for _, message in setup_results.values())
    real = machine.run("runuser", "-u", "nobody", "--", "eip-agent", *called.split(), check=False)
    assert "Only root" in real.stderr, "the real command must accept these options"


@pytest.fixture
def red_hat(machine: SystemdContainer, tmp_path: Path) -> SystemdContainer:
    """Make the container appear to Ansible as RHEL 9, with RHEL's packages installed."""
    for tool in ("dnf", "rpmbuild", "rpmsign", "gpg"):
        require(tool, available=shutil.which(tool) is not None)
    machine.path("/etc/redhat-release").write_text("Red Hat Enterprise Linux release 9.5 (Plow)\n")
    db_path = machine.run("env", "HOME=/root", "rpm", "--eval", "%_dbpath").stdout.strip()
    shutil.copytree(
        create_rpm_database(tmp_path, "RHEL 9"), machine.path(db_path), dirs_exist_ok=True
    )
    return machine


@pytest.fixture
def signed_rpm(tmp_path: Path) -> tuple[Path, Path]:
    """Build an .rpm that is signed with a temporary key, and return it and the public key."""
    folder = tmp_path / "signed"
    build = [sys.executable, str(ROOT / "node_agent/packaging/build.py"), "--only", "rpm"]
    key = folder / "key.asc"
    with create_gnupg_home() as home:
        environment = {"PATH": os.environ["PATH"], "GNUPGHOME": str(home), "HOME": str(home)}
        subprocess.run([*build, "--sign", KEY, folder], env=environment, check=True, timeout=300)
        export = ["gpg", "--armor", "--export", KEY]
        key.write_bytes(subprocess.check_output(export, env=environment, timeout=60))
    (rpm,) = folder.glob("*.rpm")
    return rpm, key


def test_dnf_installs_rpm_and_checks_signature_if_key_is_set(
    red_hat: SystemdContainer, ansible: Path, signed_rpm: tuple[Path, Path], packages: Packages
) -> None:
    signed, key = signed_rpm
    for name, file in {"unsigned.rpm": packages.rpm, "signed.rpm": signed, "key.asc": key}.items():
        red_hat.path(f"/srv/{name}").write_bytes(file.read_bytes())

    def install(name: str, key: str, status: int = 0) -> tuple[int, str]:
        variables = {"eip_agent_package": f"/srv/{name}", "eip_agent_package_key": key}
        return run_playbook(red_hat, ansible, playbook="install.yml", status=status, **variables)

    assert "unsigned.rpm is not signed" in install("unsigned.rpm", "/srv/key.asc", status=2)[1]
    install("signed.rpm", "/srv/key.asc")
    erase = ("rpm", *FORCE_DEBIAN, "--erase", "--justdb", "--noscripts", "eip-agent")
    red_hat.run("env", "HOME=/root", *erase)
    install("unsigned.rpm", "")
    red_hat.run("env", "HOME=/root", "rpm", "--query", "eip-agent")


def test_example_passes_ansible_lint(ansible: Path, tmp_path: Path) -> None:
    result = subprocess.run(
        [ansible.with_name("ansible-lint"), "--offline", "--profile", "production"],
        cwd=shutil.copytree(EXAMPLE, tmp_path / "example"),
        env={"PATH": f"{ansible.parent}:{os.environ['PATH']}", "HOME": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
        timeout=400,
    )
    assert result.returncode == 0, result.stdout + result.stderr
