"""The repository as users meet it: apt and dnf take what its key has signed, and nothing else."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.packages.distributions import database
from tests.e2e.packages.throwaway import Throwaway
from tests.support.prerequisites import require

ROOT = Path(__file__).parents[3]
USER = "builder@eip-arbiter.invalid"


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A repository that a fresh key has signed."""
    for tool in ("apt-ftparchive", "createrepo_c", "rpmsign", "gpg", "dnf"):
        require(tool, available=shutil.which(tool) is not None)
    home = tmp_path_factory.mktemp("g")  # short: gpg-agent listens there
    home.chmod(0o700)
    environment = {"PATH": os.environ["PATH"], "GNUPGHOME": str(home), "HOME": str(home)}
    made = tmp_path_factory.mktemp("repository") / "made"
    script = ROOT / "node_agent/packaging/repository.py"
    new_key = [
        "gpg",
        "--batch",
        "--passphrase",
        "",
        "--quick-gen-key",
        USER,
        "rsa3072",
        "sign",
        "1d",
    ]
    for command in (new_key, [sys.executable, str(script), str(made), "--sign", USER]):
        done = subprocess.run(
            command, env=environment, capture_output=True, text=True, check=False, timeout=60
        )
        assert done.returncode == 0, done.stderr
    yield made
    subprocess.run(["gpgconf", "--kill", "gpg-agent"], env=environment, check=False, timeout=20)


def apt(machine: Throwaway, repository: Path) -> tuple[str, ...]:
    """An apt that knows this repository alone, by its own words but for the place."""
    copied = machine.path("/srv/repository")
    shutil.copytree(repository, copied)
    keyring = machine.path("/etc/apt/keyrings")
    keyring.mkdir(exist_ok=True)
    shutil.copy(repository / "eip-arbiter.asc", keyring)
    said = (repository / "eip-arbiter.list").read_text()
    machine.path("/srv/list").write_text(said.replace("https://PLACE", "file:/srv/repository"))
    options = (
        "Dir::Etc::sourcelist=/srv/list",
        "Dir::Etc::sourceparts=-",
        "APT::Sandbox::User=root",
    )
    return ("apt-get", *(f"-o{option}" for option in options))


def test_apt_installs_from_it(machine: Throwaway, repository: Path) -> None:
    command = apt(machine, repository)
    machine.run(*command, "update")
    machine.run(*command, "install", "--yes", "--no-install-recommends", "eip-agent")
    assert machine.run("eip-agent", "--version").stdout.startswith("eip-agent ")


def test_apt_refuses_a_list_that_was_changed(machine: Throwaway, repository: Path) -> None:
    command = apt(machine, repository)
    listed = machine.path("/srv/repository/deb/InRelease")
    listed.write_text(listed.read_text().replace("Date: ", "Date:  "))
    done = machine.run(*command, "update", check=False)
    assert "signature" in done.stdout + done.stderr
    assert machine.run(*command, "install", "--yes", "eip-agent", check=False).returncode != 0


@pytest.mark.parametrize("changed", [False, True])
def test_dnf_downloads_what_is_signed(tmp_path: Path, repository: Path, changed: bool) -> None:
    # An installation is tried as far as the download, beside the packages that RHEL 9 has.
    books = subprocess.run(
        ["rpm", "--eval", "%_dbpath"], capture_output=True, text=True, check=True
    )
    root = tmp_path / "root"
    shutil.copytree(database(tmp_path, "RHEL 9"), f"{root}{books.stdout.strip()}")
    here = tmp_path / "repository"
    shutil.copytree(repository, here)
    if changed:
        listed = here / "rpm/repodata/repomd.xml"
        listed.write_text(listed.read_text() + "\n")
    (tmp_path / "repos").mkdir()
    said = (here / "eip-arbiter.repo").read_text().replace("https://PLACE", f"file://{here}")
    (tmp_path / "repos/eip-arbiter.repo").write_text(said)
    options = {
        "reposdir": tmp_path / "repos",
        "cachedir": tmp_path / "cache",
        "persistdir": tmp_path / "persist",
        "logdir": tmp_path,
        "pluginpath": tmp_path,
    }
    command = ["dnf", "--assumeyes", "--releasever=9", f"--installroot={root}"]
    command += [f"--setopt={name}={value}" for name, value in options.items()]
    command += ["install", "--downloadonly", f"--downloaddir={tmp_path}/got", "eip-agent"]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert (done.returncode == 0) is not changed, done.stdout + done.stderr
    assert ("Bad GPG signature" in done.stdout + done.stderr) is changed
    assert bool(list(tmp_path.glob("got/eip-agent-*.rpm"))) is not changed


def test_a_key_that_gnupg_lacks_is_told_and_the_previous_repository_stays(tmp_path: Path) -> None:
    for tool in ("apt-ftparchive", "createrepo_c", "rpmsign", "gpg"):
        require(tool, available=shutil.which(tool) is not None)
    previous = tmp_path / "made/previous"
    previous.mkdir(parents=True)
    script = ROOT / "node_agent/packaging/repository.py"
    done = subprocess.run(
        [sys.executable, str(script), str(previous.parent), "--sign", "nobody"],
        env={"PATH": os.environ["PATH"], "GNUPGHOME": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )
    assert (done.returncode, "Traceback" in done.stderr) == (1, False), done.stderr
    assert "No secret key" in done.stderr
    assert previous.is_dir()
