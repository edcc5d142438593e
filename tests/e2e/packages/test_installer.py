"""The single file on a throwaway copy of this machine, whose `systemctl` is a fake."""

from __future__ import annotations

import fcntl
import io
import runpy
import subprocess
import zipfile
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path
from unittest import mock

import pytest
from eip_arbiter_cli import __version__, installer

from tests.e2e.packages.conftest import ROOT, Built
from tests.e2e.packages.distributions import database
from tests.e2e.packages.test_lifecycle import BOOKS, CONFIG, install
from tests.e2e.packages.throwaway import Throwaway

WEB = {"cluster_id": "web", "bus": "bus", "table": "table"}
WORDS = [f"{name}={value}" for name, value in WEB.items()]
RESTART = "restart eip-agent.service"
PRIVATE, UNINSTALL = "/usr/lib/eip-agent/", "/usr/lib/eip-agent/uninstall"
GONE = (f"{PRIVATE}eip_agent/gone.py", "/usr/lib/systemd/system/eip-gone.service")
KILLER = """
import os, runpy, sys
left = int(sys.argv.pop(1))
def step(event, about):
    global left
    # Before each change, but for most of those in the folder that is not in use.
    if event in ("os.rename", "os.remove", "subprocess.Popen", "shutil.rmtree", "os.chmod"):
        name = str(about[0])
        if event == "shutil.rmtree" or "config.py" in name or name.endswith((
            ".eip.new", "/eip", ".eip-agent.conf.new", "gone.service", "systemctl", "sh"
        )):
            left -= 1
            if left == 0:
                os.kill(os.getpid(), 9)
sys.addaudithook(step)
del sys.argv[0]
runpy.run_path(sys.argv[0], run_name="__main__")
"""


@pytest.fixture(scope="module")
def older() -> bytes:
    """Version 0.1.0, in which every file differs, and which has two more."""
    build_installer = runpy.run_path(str(ROOT / "node_agent/packaging/layout.py"))[
        "build_installer"
    ]
    now = build_installer.__globals__["collect_files"]()
    files = {name: (content + b"# older\n", mode) for name, (content, mode) in now.items()}
    files.update({name[1:]: (b"", 0o644) for name in GONE})
    with mock.patch.dict(build_installer.__globals__, collect_files=lambda: files):
        return bytes(build_installer("0.1.0"))


def sh(machine: Throwaway, file: bytes, *words: str) -> subprocess.CompletedProcess[str]:
    machine.path("/run/eip-agent.sh").write_bytes(file)
    shell = 'umask 077; cd /run; exec sh eip-agent.sh "$@"'
    return machine.run("sh", "-c", shell, "sh", *words, check=False)


def done(machine: Throwaway, file: bytes, *words: str) -> str:
    ended = sh(machine, file, *words)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout


def refused(machine: Throwaway, file: bytes, *words: str) -> str:
    """Why it refuses; it must not have changed or restarted anything."""
    before = stamps(machine)
    machine.asked_of_systemd()
    ended = sh(machine, file, *words)
    assert (ended.returncode != 0, stamps(machine)) == (True, before), ended.stdout
    assert "Traceback" not in ended.stderr
    assert RESTART not in machine.asked_of_systemd()
    return ended.stderr


def stamps(machine: Throwaway) -> dict[str, int]:
    names = (name for name in machine.written() if "rpm" not in name and "/var/log" not in name)
    return {name: machine.path(name).lstat().st_ctime_ns for name in names}


def agent(machine: Throwaway) -> dict[str, tuple[bytes, int]]:
    """The agent's files that are in use, with content and mode."""
    names = (n for n in machine.written() if not n.startswith(BOOKS) and "/." not in n)
    paths = {name: machine.path(name) for name in names}
    return {name: (path.read_bytes(), path.stat().st_mode) for name, path in paths.items()}


def fake(machine: Throwaway, name: str, script: str) -> None:
    machine.path(name).unlink(missing_ok=True)
    machine.path(name).write_text(f"#!/bin/sh\n{script}\n")
    machine.path(name).chmod(0o755)


def as_rhel(machine: Throwaway, tmp_path: Path) -> None:
    """No dpkg, and an rpm database with the names of RHEL 9's packages. The rpm is Debian's."""
    machine.run("rm", "/etc/debian_version", "/usr/bin/dpkg-query")
    known = database(tmp_path, "RHEL 9")
    machine.path("/run/rpmdb").mkdir()
    for file in known.iterdir():
        machine.path(f"/run/rpmdb/{file.name}").write_bytes(file.read_bytes())
    machine.run("mv", "/usr/bin/rpm", "/run/rpm")
    fake(machine, "/usr/bin/rpm", 'exec /run/rpm --dbpath /run/rpmdb "$@"')


def test_it_installs_and_starts_the_agent_and_a_repeat_changes_nothing(machine: Throwaway) -> None:
    machine.boot_systemd()
    fake(machine, "/usr/bin/restorecon", 'echo "$@" > /run/labeled')
    said = done(machine, installer.build_installer(WEB))
    assert said.splitlines()[-1].endswith("on the active node, run: eip-agent setup")
    assert machine.asked_of_systemd()[-2:] == ["enable eip-agent.service", RESTART]
    assert "/usr/lib/ocf/resource.d/eip-arbiter/eip" in machine.path("/run/labeled").read_text()
    status = machine.run("runuser", "-u", "eip-agent", "eip-agent", "status", check=False)
    assert "cannot query the agent" in status.stderr, "its user can read the code and the settings"
    assert machine.run("id", "-Gn", "eip-agent").stdout.split() == ["eip-agent", "haclient"]
    assert ".TH EIP-AGENT 8" in machine.run("zcat", "/usr/share/man/man8/eip-agent.8.gz").stdout
    before = stamps(machine)
    done(machine, installer.build_installer(WEB))
    assert stamps(machine) == before
    assert RESTART not in machine.asked_of_systemd()


def test_equal_settings_give_equal_bytes() -> None:
    assert installer.build_installer(WEB) == installer.build_installer(dict(reversed(WEB.items())))


def test_without_systemd_it_says_what_to_start(machine: Throwaway) -> None:
    assert "eip-agent run" in done(machine, installer.build_installer(WEB))


def test_without_settings_it_enables_nothing(machine: Throwaway) -> None:
    machine.boot_systemd()
    assert "systemctl enable --now eip-agent" in done(machine, installer.build_installer({}))
    assert machine.asked_of_systemd() == ["daemon-reload", f"try-{RESTART}"]
    assert "cluster_id =\n" in machine.path(CONFIG).read_text()


def test_it_finds_a_python_of_another_name_or_says_which_to_install(machine: Throwaway) -> None:
    fake(machine, "/usr/bin/python3", "exit 1")
    done(machine, installer.build_installer(WEB))
    machine.run("sh", "-c", "rm /usr/bin/python3.*")
    assert "RHEL 8: python39" in refused(machine, installer.build_installer(WEB))


def test_the_operators_lines_stay(machine: Throwaway) -> None:
    machine.boot_systemd()
    done(machine, installer.build_installer(WEB))
    mine = "# mine\n[agent]\ncluster_id=web\nTable: table\n{}\n; why\nreport_seconds = 7\n{}"
    machine.path(CONFIG).write_text(mine.format("resources = a\n  b", "bus = old"))
    machine.run("sh", "-c", f"chgrp haclient {CONFIG}; chmod 640 {CONFIG}")
    machine.asked_of_systemd()
    done(machine, installer.build_installer({**WEB, "resources": "eip"}))
    assert machine.path(CONFIG).read_text() == mine.format("resources = eip", "bus = bus")
    assert machine.run("stat", "-c", "%G %a", CONFIG).stdout == "haclient 640\n"
    assert RESTART in machine.asked_of_systemd()


def test_a_wrong_or_hostile_setting_changes_nothing(machine: Throwaway) -> None:
    for wrong, why in (
        ({"bus": "b\nunreachable_command = /bin/evil"}, "on one line"),
        ({"bus": "'; touch /evil; '$(touch /evil)"}, "is not the name or the ARN"),
        ({"[other]": "x"}, "on one line"),
        ({"colour": "red"}, "no such setting"),
        ({"table": ""}, "table: required"),
    ):
        assert why in refused(machine, installer.build_installer({**WEB, **wrong}))


def test_a_node_of_another_arbiter_is_taken_only_once_it_has_left(machine: Throwaway) -> None:
    machine.boot_systemd()
    done(machine, installer.build_installer(WEB))
    for name in ("cluster_id", "table"):
        why = refused(machine, installer.build_installer({**WEB, name: "other"}))
        assert f"has {name} {WEB[name]}, not other" in why
    fake(machine, "/usr/bin/systemctl", "echo disabled")
    assert "table -> other" in done(machine, installer.build_installer({**WEB, "table": "other"}))


def test_a_downgrade_has_to_be_asked_for(machine: Throwaway, older: bytes) -> None:
    done(machine, installer.build_installer(WEB))
    assert f"has {__version__}, which is newer than 0.1.0" in refused(machine, older)
    done(machine, older, "--downgrade")
    assert agent(machine).keys() >= set(GONE)


def test_an_update_that_is_killed_leaves_a_whole_version_and_is_finished_later(
    machine: Throwaway, older: bytes
) -> None:
    machine.boot_systemd()
    update = installer.build_installer(WEB)
    done(machine, update)
    new = agent(machine)
    machine.path("/run/update").write_bytes(update)
    seen = set()
    for step in count(1):
        done(machine, older, "--downgrade", "resources=old")
        old = agent(machine)
        machine.asked_of_systemd()
        killer = ("/usr/bin/python3", "-BISc", KILLER, str(step), "/run/update", "resources=new")
        if machine.run(*killer, check=False).returncode == 0:
            break
        now = agent(machine)
        folders = [{n: f for n, f in v.items() if n.startswith(PRIVATE)} for v in (now, old, new)]
        assert folders[0] in folders[1:], step
        seen.add(folders[0] == folders[1])
        assert [name for name in new if now.get(name) not in (old[name], new[name])] == [], step
        assert "cluster_id = web" in machine.path(CONFIG).read_text()
        done(machine, update, "resources=new")
        assert agent(machine) == new, step
        assert not any(name.endswith(".new") or ".new/" in name for name in machine.written())
        assert RESTART in machine.asked_of_systemd(), step
    assert seen == {True, False}, "it was killed before and after the exchange"


@pytest.mark.parametrize("manager", ["deb", "rpm"])
def test_a_package_takes_over_from_the_single_file(
    machine: Throwaway, built: Built, older: bytes, manager: str
) -> None:
    machine.boot_systemd()
    done(machine, older, *WORDS)
    machine.asked_of_systemd()
    install(machine, manager, built)
    assert f"try-{RESTART}" in machine.asked_of_systemd()
    assert "cluster_id = web" in machine.path(CONFIG).read_text()
    assert not {UNINSTALL, GONE[0]} & machine.written()
    assert not any(content.endswith(b"# older\n") for content, _ in agent(machine).values())


@pytest.mark.parametrize("manager", ["deb", "rpm"])
def test_a_release_installs_and_updates_by_the_nodes_package_manager(
    machine: Throwaway, built: Built, newer: Built, manager: str, tmp_path: Path
) -> None:
    ask = ("dpkg-query", "--show", "eip-agent")
    if manager == "rpm":
        as_rhel(machine, tmp_path)
        ask = ("rpm", "--query", "eip-agent")
    machine.boot_systemd()
    for release, version in ((built, "1.0.0"), (newer, "1.0.1")):
        done(machine, release.single.read_bytes(), *WORDS)
        assert version in machine.run(*ask).stdout
        assert RESTART in machine.asked_of_systemd()
    assert "already installed" in done(machine, newer.single.read_bytes(), *WORDS)
    assert RESTART not in machine.asked_of_systemd()
    assert "newer than 1.0.0" in refused(machine, built.single.read_bytes())


def test_it_waits_for_dpkgs_lock_but_not_for_ever(machine: Throwaway, built: Built) -> None:
    machine.path("/run/release").write_bytes(built.single.read_bytes())
    fake(machine, "/bin/counted", 'echo >> /run/tries; exec /usr/bin/dpkg.real "$@"')
    machine.run("sh", "-c", "mv /usr/bin/dpkg /usr/bin/dpkg.real; mv /bin/counted /usr/bin/dpkg")
    with machine.path("/var/lib/dpkg/lock-frontend").open("w") as lock, ThreadPoolExecutor() as at:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        hasty = machine.run("env", "EIP_INSTALL_LOCK_SECONDS=1", "sh", "/run/release", check=False)
        assert (hasty.returncode, "lock" in hasty.stderr) == (1, True)
        machine.path("/run/tries").write_text("")
        patient = at.submit(machine.run, "sh", "/run/release")
        machine.run("sh", "-c", "until [ $(wc -l < /run/tries) -gt 1 ]; do sleep 0.1; done")
        fcntl.lockf(lock, fcntl.LOCK_UN)
        assert "Installed the package" in patient.result().stdout


def test_a_missing_dependency_is_named_before_dpkg_unpacks(
    machine: Throwaway, built: Built
) -> None:
    machine.run("dpkg", "--no-triggers", "--force-depends", "--remove", "pacemaker-cli-utils")
    assert "apt-get install pacemaker-cli-utils" in refused(machine, built.single.read_bytes())


def test_without_a_package_of_its_own_it_leaves_an_installed_one_alone(
    machine: Throwaway, built: Built
) -> None:
    install(machine, "deb", built)
    build_installer = runpy.run_path(str(ROOT / "node_agent/packaging/layout.py"))[
        "build_installer"
    ]
    assert "make agent-packages" in refused(machine, build_installer("1.0.1"), *WORDS)
    assert "newer than 1.0.0~dev5" in refused(machine, build_installer("1.0.0.dev5"), *WORDS)
    before = agent(machine)
    done(machine, build_installer("1.0.0"), *WORDS)
    assert agent(machine) == before
    assert "cluster_id = web" in machine.path(CONFIG).read_text()


def test_it_has_the_files_of_the_packages(built: Built) -> None:
    listed = subprocess.run(["rpm", "-qpl", built.rpm], capture_output=True, text=True, check=True)
    names = zipfile.ZipFile(io.BytesIO(installer.build_installer({}))).namelist()
    carries = {name.removeprefix("tree") for name in names if name.startswith("tree/")}
    assert carries - set(listed.stdout.split()) == {UNINSTALL}


def test_uninstall_refuses_while_the_resource_runs_and_leaves_the_settings(
    machine: Throwaway,
) -> None:
    machine.boot_systemd()
    done(machine, installer.build_installer(WEB))
    before = agent(machine)
    mark = machine.path("/run/resource-agents/eip-arbiter-eip.state")
    mark.parent.mkdir()
    mark.touch()
    ended = machine.run(UNINSTALL, check=False)
    assert (ended.returncode, agent(machine)) == (1, before)
    assert "Move the resource to another node first" in ended.stderr
    mark.unlink()
    machine.run(UNINSTALL)
    assert agent(machine) == {}
    assert "disable --now eip-agent.service" in " ".join(machine.asked_of_systemd())
    assert "cluster_id = web" in machine.path(CONFIG).read_text()
