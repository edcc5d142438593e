"""The Ansible role under a real systemd, by the real Ansible; a second run changes nothing.

The cluster is a file: Pacemaker's tools, `pcs` and `crm` all work on one. So what they are told is
tried here, and what Pacemaker then does is the real cluster's tests' to try. The tests go on from
each other.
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
from xml.etree import ElementTree as ET

import pytest
import yaml
from needs import needed
from packages.conftest import ROOT, Built
from packages.distributions import FORCE, database

from lab.booted import SYSTEMD, Booted

pytestmark = pytest.mark.timeout(300)

ENVIRONMENT = ROOT / ".venv-ways-in"
EXAMPLE = ROOT / "examples/ansible"
CIB = "/srv/cib.xml"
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
    "eip_agent_settings": {"calm_seconds": 9},
}
PREPARE = f"""
mv /usr/sbin/pcs /usr/sbin/pcs.real
printf '#!/bin/sh\\nexec /usr/sbin/pcs.real -f "${{CIB_file:-{CIB}}}" "$@"\\n' > /usr/sbin/pcs
chmod 755 /usr/sbin/pcs
rm -r /var/lib/apt/lists  # some machines read these anew for each question, which takes seconds
"""
CONNECT = """
- hosts: all
  gather_facts: false
  serial: "{{ batch | default(9) }}"
  environment: {CIB_file: "{{ cib }}"}
  tasks:
    - ansible.builtin.command: "{{ before | default('true') }}"
    - ansible.builtin.include_role: {name: eip_agent, tasks_from: pacemaker}
"""
"""Only what the role does after the agent runs, on hosts that are all this machine."""


@pytest.fixture(scope="module")
def ansible() -> Path:
    """The interpreter that has Ansible."""
    python = ENVIRONMENT / "bin/python"
    needed(".venv-ways-in (make .venv-ways-in/.ok)", there=python.exists())
    return python


@pytest.fixture(scope="module")
def machine(
    tmp_path_factory: pytest.TempPathFactory, built: Built, ansible: Path
) -> Iterator[Booted]:
    """A machine with Pacemaker, without the agent, and with Ansible in /srv."""
    needed("root", there=os.geteuid() == 0)
    needed("systemd", there=SYSTEMD.exists())
    for tool in ("pcs", "crm"):
        needed(tool, there=shutil.which(tool, path=f"{os.defpath}:/usr/sbin") is not None)
    folder = tmp_path_factory.mktemp("booted")
    with Booted(folder / "box", [built.deb], PREPARE) as made:
        (packages,) = ansible.parents[1].glob("lib/python*/site-packages")
        ignored = shutil.ignore_patterns(*NOT_NEEDED)
        shutil.copytree(packages, made.path("/srv/ansible"), ignore=ignored)
        shutil.copytree(EXAMPLE, made.path("/srv/example"))
        made.path("/srv/example/connect.yml").write_text(CONNECT)
        made.path("/etc/resolv.conf").write_text("")  # its DNS is silent, and would be waited for
        start_anew(made, "n1")
        yield made


def start_anew(machine: Booted, *nodes: str, cib: str = CIB) -> None:
    """A cluster that knows nothing but its nodes, and that it has no fencing, as `crm` wants."""
    listed = "".join(f'<node id="{n}" uname="{node}"/>' for n, node in enumerate(nodes, 1))
    empty = machine.run("cibadmin", "--empty").stdout
    assert "<nodes/>" in empty
    machine.path(cib).write_text(empty.replace("<nodes/>", f"<nodes>{listed}</nodes>"))
    pcs(machine, "property", "set", "stonith-enabled=false", cib=cib)


def pcs(machine: Booted, *arguments: str, cib: str = CIB) -> None:
    machine.run("env", f"CIB_file={cib}", "pcs", *arguments)


def run(
    machine: Booted, ansible: Path, *arguments: str, status: int = 0, settings: dict[str, Any]
) -> str:
    """What `ansible-playbook` prints, against the machine itself."""
    environment = ["HOME=/root", "LANG=C.UTF-8", "PYTHONPATH=/srv/ansible", f"CIB_file={CIB}"]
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
    machine: Booted, ansible: Path, *options: str, status: int = 0, **settings: Any
) -> tuple[int, str]:
    """Runs the example's playbook: how much it changed, and what it printed."""
    book = ("/srv/example/site.yml", "--inventory", "/srv/example/inventory.yml", "--limit", "n1")
    printed = run(machine, ansible, *book, *options, status=status, settings=SETTINGS | settings)
    (changed,) = re.findall(r"changed=(\d+)", printed)
    return int(changed), printed


def connect(
    machine: Booted,
    ansible: Path,
    *options: str,
    hosts: dict[str, dict[str, str]] | None = None,
    status: int = 0,
    **settings: str,
) -> str:
    """Connects Pacemaker with the agent, as the role does at its end; by default on n1 and n2."""
    own = hosts or {"n1": {}, "n2": {}}
    known = {"cib": CIB, "eip_agent_cluster_id": "web", "eip_agent_shell": "pcs"}
    inventory = {"all": {"hosts": {name: known | values for name, values in own.items()}}}
    machine.path("/srv/hosts.json").write_text(json.dumps(inventory))
    book = ("/srv/example/connect.yml", "--inventory", "/srv/hosts.json")
    return run(machine, ansible, *book, *options, status=status, settings=settings)


def configured(machine: Booted, cib: str = CIB) -> ET.Element:
    return ET.fromstring(machine.path(cib).read_text())  # noqa: S314 - Pacemaker wrote it


def names(machine: Booted) -> list[str]:
    """The resources that Pacemaker has, in their order."""
    return [found.attrib["id"] for found in configured(machine).iter("primitive")]


def test_check_mode_passes_on_a_fresh_machine_and_says_what_it_skips(
    machine: Booted, ansible: Path
) -> None:
    _, printed = play(machine, ansible, "--check")
    assert "does not test the installation of eip-agent_1.0.0_all.deb" in printed
    assert "does not test the start of its services" in printed
    assert "Create the resources" in printed
    assert not machine.path("/etc/eip-agent").exists()
    assert names(machine) == []


def test_it_installs_and_configures_all_and_the_second_run_changes_nothing(
    machine: Booted, ansible: Path
) -> None:
    assert play(machine, ansible)[0] >= 6
    assert play(machine, ansible)[0] == 0
    assert machine.run("systemctl", "is-active", "eip-agent").stdout == "active\n"
    assert machine.run("systemctl", "is-enabled", "eip-agent").stdout == "enabled\n"
    settings = machine.run("cat", "/etc/eip-agent/eip-agent.conf").stdout
    assert "cluster_id = web\n" in settings
    assert "calm_seconds = 9\n" in settings
    (alert,) = configured(machine).iter("alert")
    machine.run("test", "-x", alert.attrib["path"])
    (resource,) = configured(machine).iter("primitive")
    assert resource.attrib == {
        "id": "eip", "class": "ocf", "provider": "eip-arbiter", "type": "eip",
    }  # fmt: skip


def test_no_user_can_swap_the_package_that_root_installs(machine: Booted) -> None:
    found = machine.run("find", "/var", "-name", "eip-agent_1.0.0_all.deb").stdout
    (copy,) = map(Path, found.split())
    for path in (copy, *copy.parents):
        owner, mode = machine.run("stat", "--format=%u %a", str(path)).stdout.split()
        assert (owner, int(mode, 8) & 0o022) == ("0", 0), path


def test_the_metadata_service_is_closed_only_if_asked(machine: Booted, ansible: Path) -> None:
    """The test before did not ask: programs of the user's may use the instance's role."""
    guard = "eip-metadata-guard"
    assert machine.run("systemctl", "is-active", guard, check=False).stdout == "inactive\n"
    play(machine, ansible, eip_agent_guard=True, eip_agent_guard_users=["backup"])
    assert machine.run("systemctl", "is-active", guard).stdout == "active\n"
    assert machine.run("systemctl", "is-enabled", guard).stdout == "enabled\n"
    allowed = machine.run("nft", "list", "ruleset").stdout.partition("skuid")[2]
    assert f" {machine.run('id', '-u', 'backup').stdout.strip()}" in allowed


@pytest.mark.parametrize(
    ("options", "hosts", "status"),
    [(["--limit", "n1"], {}, 0), ([], {"n2": {"before": "false"}}, 2)],
    ids=["a limit", "a host that failed"],
)
def test_nothing_is_created_while_a_node_has_no_agent(
    machine: Booted, ansible: Path, options: list[str], hosts: dict[str, Any], status: int
) -> None:
    """Pacemaker would bar that node from the resource."""
    start_anew(machine, "n1", "n2")
    hosts = {"n1": {}, "n2": {}} | hosts
    printed = connect(machine, ansible, *options, hosts=hosts, status=status)
    assert "It has the nodes n1, n2, and this run has set up the agent only on n1." in printed
    assert names(machine) == []
    assert not list(configured(machine).iter("alert"))


def test_host_after_host_the_last_one_creates_all(machine: Booted, ansible: Path) -> None:
    start_anew(machine, "n1", "n2")
    assert "only on n1." in connect(machine, ansible, batch="1")
    assert names(machine) == ["eip"]


def test_it_does_not_separate_the_address_from_a_service(machine: Booted, ansible: Path) -> None:
    start_anew(machine, "n1", "n2")
    pcs(machine, "resource", "create", "app", "ocf:heartbeat:Dummy", "--group", "web")
    assert "Pacemaker already has app, and could start eip on another node." in connect(
        machine, ansible, status=2
    )
    assert "Pacemaker has no group wbe." in connect(
        machine, ansible, status=2, eip_agent_group="wbe"
    )
    assert names(machine) == ["app"]
    connect(machine, ansible, eip_agent_group="none")
    assert names(machine) == ["app", "eip"]


@pytest.mark.parametrize("shell", ["pcs", "crm"])
def test_the_address_comes_first_in_the_services_group(
    machine: Booted, ansible: Path, shell: str
) -> None:
    start_anew(machine, "n1", "n2")
    for name in ("app", "page"):
        pcs(machine, "resource", "create", name, "ocf:heartbeat:Dummy", "--group", "web")
    connect(machine, ansible, eip_agent_group="web", eip_agent_shell=shell)
    (group,) = configured(machine).iter("group")
    assert [member.attrib["id"] for member in group.iter("primitive")] == ["eip", "app", "page"]


def facts(resource: ET.Element) -> set[tuple[str, ...]]:
    """What a resource is told, whatever ids its parts have."""
    told = {
        ("op", part.attrib["name"], part.attrib["interval"], part.attrib.get("timeout", ""))
        for part in resource.iter("op")
        if part.attrib["name"] in {"start", "monitor"}
    }
    return told | {("meta", p.attrib["name"], p.attrib["value"]) for p in resource.iter("nvpair")}


def test_each_cluster_of_a_play_gets_the_same_by_either_shell(
    machine: Booted, ansible: Path
) -> None:
    """`crm` is what SUSE has."""
    hosts, made = {}, {}
    for shell in ("pcs", "crm"):
        cib = f"/srv/{shell}.xml"
        start_anew(machine, shell, cib=cib)
        hosts[shell] = {"eip_agent_cluster_id": shell, "eip_agent_shell": shell, "cib": cib}
    connect(machine, ansible, hosts=hosts)
    for shell in hosts:
        (resource,) = configured(machine, hosts[shell]["cib"]).iter("primitive")
        (alert,) = configured(machine, hosts[shell]["cib"]).iter("alert")
        made[shell] = facts(resource) | {("alert", *alert.attrib.values())}
    assert ("op", "start", "0s", "60s") in made["pcs"]
    assert ("meta", "multiple-active", "block") in made["pcs"]
    assert {tuple(w.removesuffix("s") for w in fact) for fact in made["crm"]} == {
        tuple(w.removesuffix("s") for w in fact) for fact in made["pcs"]
    }


@pytest.fixture
def red_hat(machine: Booted, tmp_path: Path) -> Booted:
    """The machine as Ansible takes it for RHEL 9, with the packages that RHEL has."""
    for tool in ("dnf", "rpmbuild", "rpmsign", "gpg"):
        needed(tool, there=shutil.which(tool) is not None)
    machine.path("/etc/redhat-release").write_text("Red Hat Enterprise Linux release 9.5 (Plow)\n")
    books = machine.run("env", "HOME=/root", "rpm", "--eval", "%_dbpath").stdout.strip()
    shutil.copytree(database(tmp_path, "RHEL 9"), machine.path(books), dirs_exist_ok=True)
    return machine


def test_dnf_installs_an_rpm_and_checks_its_signature_if_it_has_the_key(
    red_hat: Booted, ansible: Path, tmp_path_factory: pytest.TempPathFactory, built: Built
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
        return play(red_hat, ansible, status=status, eip_agent_pacemaker=False, **given)

    assert "plain.rpm is not signed" in install("plain.rpm", "/srv/key.asc", status=2)[1]
    install("signed.rpm", "/srv/key.asc")
    erase = ("rpm", *FORCE, "--erase", "--justdb", "--noscripts", "eip-agent")
    red_hat.run("env", "HOME=/root", *erase)
    install("plain.rpm", "")
    red_hat.run("env", "HOME=/root", "rpm", "--query", "eip-agent")


def test_pcs_is_told_what_the_real_cluster_is_told() -> None:
    """`tests/cluster/test_classic.py` runs the bootstrap's commands on a real Pacemaker."""
    role = yaml.safe_load((EXAMPLE / "roles/eip_agent/vars/main.yml").read_text())
    bootstrap = (ROOT / "examples/classic/bootstrap.sh").read_text().replace("\\\n", " ")
    typed = {" ".join(line.split()) for line in bootstrap.splitlines()}
    commands = role["eip_agent_commands"]["pcs"]
    alone = commands["resource"].partition(" {%")[0]
    assert alone.replace("NAME", "eip") in typed
    assert commands["alert"].replace("{{ eip_agent_alert }}", role["eip_agent_alert"]) in typed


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
