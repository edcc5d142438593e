"""The Ansible role under a real systemd, by the real Ansible; a second run changes nothing.

No cluster runs here. What `eip-agent setup` does is tried on real ones; here a fake of it shows how
the role calls it and reads its answer. The tests go on from each other.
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

from tests.e2e.packages.conftest import ROOT, Built
from tests.e2e.packages.distributions import FORCE, database
from tests.support.prerequisites import require
from tools.lab.systemd_container import SYSTEMD, SystemdContainer

pytestmark = pytest.mark.timeout(300)

ENVIRONMENT = ROOT / ".venv-e2e"
EXAMPLE = ROOT / "examples/ansible"
NOT_NEEDED = (
    "ansible_test",
    "ansiblelint",
    "black*",
    "blib2to3",
    "cloudrail*",
    "pip",
    "setuptools",
)
SETTINGS = {
    "eip_agent_package": "/srv/given/eip-agent_1.0.0_all.deb",
    "eip_agent_cluster_id": "web",
    "eip_agent_bus": "bus",
    "eip_agent_table": "table",
    "eip_agent_function_url": "none",
    "eip_agent_settings": {"report_seconds": 9},
    "eip_agent_pacemaker": False,
}
PREPARE = """
rm -r /var/lib/apt/lists  # some machines read these anew for each question, which takes seconds
"""
CONNECT = """
- hosts: all
  gather_facts: false
  environment: {PATH: "/srv/fake:/usr/bin", SAYS: "{{ says }}", STATUS: "{{ status }}"}
  tasks:
    - ansible.builtin.include_role: {name: eip_agent, tasks_from: pacemaker}
"""
"""Only what the role does after the agent runs, on hosts that are all this machine."""
FAKE_SETUP = """#!/bin/sh
echo "called: $*"; echo "$SAYS"
[ "$2" != --yes ] || exit 0
exit "$STATUS"
"""


@pytest.fixture(scope="module")
def ansible() -> Path:
    """The interpreter that has Ansible."""
    python = ENVIRONMENT / "bin/python"
    require(".venv-e2e (make .venv-e2e/.ok)", available=python.exists())
    return python


@pytest.fixture(scope="module")
def machine(
    tmp_path_factory: pytest.TempPathFactory, built: Built, ansible: Path
) -> Iterator[SystemdContainer]:
    """A machine with Pacemaker, without the agent, and with Ansible in /srv."""
    require("root", available=os.geteuid() == 0)
    require("systemd", available=SYSTEMD.exists())
    folder = tmp_path_factory.mktemp("booted")
    with SystemdContainer(folder / "box", [built.deb], PREPARE) as made:
        (packages,) = ansible.parents[1].glob("lib/python*/site-packages")
        ignored = shutil.ignore_patterns(*NOT_NEEDED)
        shutil.copytree(packages, made.path("/srv/ansible"), ignore=ignored)
        shutil.copytree(EXAMPLE, made.path("/srv/example"))
        made.path("/srv/example/connect.yml").write_text(CONNECT)
        made.path("/etc/resolv.conf").write_text("")  # its DNS is silent, and would be waited for
        made.path("/srv/fake").mkdir()
        made.path("/srv/fake/eip-agent").write_text(FAKE_SETUP)
        made.path("/srv/fake/eip-agent").chmod(0o755)
        yield made


def run(
    machine: SystemdContainer,
    ansible: Path,
    *arguments: str,
    status: int = 0,
    settings: dict[str, Any],
) -> str:
    """What `ansible-playbook` prints, against the machine itself."""
    environment = ["HOME=/root", "LANG=C.UTF-8", "PYTHONPATH=/srv/ansible"]
    environment += ["ANSIBLE_PIPELINING=1", "ANSIBLE_FORKS=1"]
    given = {**settings, "ansible_python_interpreter": "/usr/bin/python3"}
    done = machine.run(
        *("env", *environment, str(ansible.resolve()), "-W", "ignore", "-m", "ansible"),
        *("playbook", "--connection", "local", "--extra-vars", json.dumps(given), *arguments),
        check=False,
        seconds=150,
    )
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout


def play(
    machine: SystemdContainer, ansible: Path, *options: str, status: int = 0, **settings: Any
) -> tuple[int, str]:
    """Runs the example's playbook: how much it changed, and what it printed."""
    book = ("/srv/example/site.yml", "--inventory", "/srv/example/inventory.yml", "--limit", "n1")
    printed = run(machine, ansible, *book, *options, status=status, settings=SETTINGS | settings)
    (changed,) = re.findall(r"changed=(\d+)", printed)
    return int(changed), printed


def test_check_mode_passes_on_a_fresh_machine_and_says_what_it_skips(
    machine: SystemdContainer, ansible: Path
) -> None:
    _, printed = play(machine, ansible, "--check", eip_agent_pacemaker=True)
    assert "does not test the installation of eip-agent_1.0.0_all.deb" in printed
    assert "does not test the start of its services" in printed
    assert not machine.path("/etc/eip-agent").exists()


def test_it_installs_and_configures_all_and_the_second_run_changes_nothing(
    machine: SystemdContainer, ansible: Path
) -> None:
    assert play(machine, ansible)[0] >= 4
    assert play(machine, ansible)[0] == 0
    assert machine.run("systemctl", "is-active", "eip-agent").stdout == "active\n"
    assert machine.run("systemctl", "is-enabled", "eip-agent").stdout == "enabled\n"
    settings = machine.run("cat", "/etc/eip-agent/eip-agent.conf").stdout
    assert "cluster_id = web\n" in settings
    assert "report_seconds = 9\n" in settings


def test_no_user_can_swap_the_package_that_root_installs(machine: SystemdContainer) -> None:
    found = machine.run("find", "/var", "-name", "eip-agent_1.0.0_all.deb").stdout
    (copy,) = map(Path, found.split())
    for path in (copy, *copy.parents):
        owner, mode = machine.run("stat", "--format=%u %a", str(path)).stdout.split()
        assert (owner, int(mode, 8) & 0o022) == ("0", 0), path


def test_the_metadata_service_is_closed_only_if_asked(
    machine: SystemdContainer, ansible: Path
) -> None:
    """The test before did not ask: programs of the user's may use the instance's role."""
    guard = "eip-metadata-guard"
    assert machine.run("systemctl", "is-active", guard, check=False).stdout == "inactive\n"
    play(machine, ansible, eip_agent_guard=True, eip_agent_guard_users=["backup"])
    assert machine.run("systemctl", "is-active", guard).stdout == "active\n"
    assert machine.run("systemctl", "is-enabled", guard).stdout == "enabled\n"
    allowed = machine.run("nft", "list", "ruleset").stdout.partition("skuid")[2]
    assert f" {machine.run('id', '-u', 'backup').stdout.strip()}" in allowed


@pytest.mark.parametrize("check", [False, True], ids=["run", "check mode"])
def test_what_the_role_makes_of_each_answer_of_the_setup(
    machine: SystemdContainer, ansible: Path, check: bool
) -> None:
    answers = {
        "active": (2, "pcs resource create"),
        "done": (0, "Any message."),
        "standby": (75, "Run it on n1."),
        "refused": (1, "n2 has no agent."),
    }
    hosts = {name: {"status": status, "says": says} for name, (status, says) in answers.items()}
    machine.path("/srv/hosts.json").write_text(json.dumps({"all": {"hosts": hosts}}))
    book = ["/srv/example/connect.yml", "--inventory", "/srv/hosts.json", *["--check"] * check]
    printed = run(machine, ansible, *book, status=2, settings={"eip_agent_with": "web"})
    recap = re.findall(r"^(\w+) +: .*changed=(\d).*failed=(\d)", printed, re.MULTILINE)
    assert {name for name, changed, _ in recap if changed != "0"} == {"active"}
    assert {name for name, _, failed in recap if failed != "0"} == {"refused"}
    called = "setup --with web" if check else "setup --yes --with web"
    assert set(re.findall(r"called: ([\w -]+)", printed)) == {"setup --with web", called}
    assert all(says in printed for _, says in answers.values())
    real = machine.run("runuser", "-u", "nobody", "--", "eip-agent", *called.split(), check=False)
    assert "Only root" in real.stderr, "the real one takes these options"


@pytest.fixture
def red_hat(machine: SystemdContainer, tmp_path: Path) -> SystemdContainer:
    """The machine as Ansible takes it for RHEL 9, with the packages that RHEL has."""
    for tool in ("dnf", "rpmbuild", "rpmsign", "gpg"):
        require(tool, available=shutil.which(tool) is not None)
    machine.path("/etc/redhat-release").write_text("Red Hat Enterprise Linux release 9.5 (Plow)\n")
    books = machine.run("env", "HOME=/root", "rpm", "--eval", "%_dbpath").stdout.strip()
    shutil.copytree(database(tmp_path, "RHEL 9"), machine.path(books), dirs_exist_ok=True)
    return machine


def test_dnf_installs_an_rpm_and_checks_its_signature_if_it_has_the_key(
    red_hat: SystemdContainer, ansible: Path, tmp_path_factory: pytest.TempPathFactory, built: Built
) -> None:
    folder = tmp_path_factory.mktemp("g")  # short: gpg-agent listens there
    folder.chmod(0o700)
    key, user = folder / "key.asc", "builder@eip-arbiter.invalid"
    build = (sys.executable, ROOT / "node_agent/packaging/build.py", "--version", "1.0.0")
    commands: tuple[tuple[str | Path, ...], ...] = (
        ("gpg", "--batch", "--passphrase", "", "--quick-gen-key", user, "rsa3072", "sign", "1d"),
        ("gpg", "--armor", "--output", key, "--export", user),
        (*build, "--only", "rpm", "--sign", user, folder / "signed"),
        ("gpgconf", "--kill", "gpg-agent"),
    )
    for command in commands:
        environment = {"PATH": os.environ["PATH"], "GNUPGHOME": str(folder), "HOME": str(folder)}
        subprocess.run(command, env=environment, check=True, capture_output=True, timeout=60)
    (signed,) = folder.glob("signed/*.rpm")
    for name, file in {"plain.rpm": built.rpm, "signed.rpm": signed, "key.asc": key}.items():
        red_hat.path(f"/srv/{name}").write_bytes(file.read_bytes())

    def install(name: str, key: str, status: int = 0) -> tuple[int, str]:
        given = {"eip_agent_package": f"/srv/{name}", "eip_agent_package_key": key}
        return play(red_hat, ansible, status=status, **given)

    assert "plain.rpm is not signed" in install("plain.rpm", "/srv/key.asc", status=2)[1]
    install("signed.rpm", "/srv/key.asc")
    erase = ("rpm", *FORCE, "--erase", "--justdb", "--noscripts", "eip-agent")
    red_hat.run("env", "HOME=/root", *erase)
    install("plain.rpm", "")
    red_hat.run("env", "HOME=/root", "rpm", "--query", "eip-agent")


def test_ansibles_own_linter_finds_nothing(ansible: Path, tmp_path: Path) -> None:
    done = subprocess.run(
        [ansible.with_name("ansible-lint"), "--offline", "--profile", "production"],
        cwd=shutil.copytree(EXAMPLE, tmp_path / "example"),
        env={"PATH": f"{ansible.parent}:{os.environ['PATH']}", "HOME": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
        timeout=100,
    )
    assert done.returncode == 0, done.stdout + done.stderr
