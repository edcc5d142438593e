"""Lets Ansible and Terraform fetch this project from Git, and lets Ansible reach containers."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from tests import ROOT
from tests.deploy.releases import clone_working_tree, read_output, run_git
from tests.support.prerequisites import require

PROGRAMS_BY_AGE = {"oldest": Path("/usr/bin"), "current": ROOT / ".venv-e2e/bin"}
"""The folder of each Ansible that the tests run. Debian 12 has the same version as RHEL 9."""
OLDEST_VERSION = "2.14"
GIT_ADDRESS = "https://git.example.com/eip-arbiter.git"
"""The documentation's placeholder, which Git redirects to a local repository."""

# The last two arguments are the host and the command.
_FAKE_SSH = """#!/bin/bash
exec env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin HOME=/root LANG=C.UTF-8 \\
    nsenter -t "$(cat "$HOME/${@: -2:1}.pid")" -m -u -i -n -p -r -w -- sh -c "${@: -1}"
"""


def write_program(path: Path, script: str) -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text(script)
    path.chmod(0o755)


def find_programs(age: str) -> Path:
    """Return a folder in `PROGRAMS_BY_AGE`, after checking that it has the right Ansible."""
    folder = PROGRAMS_BY_AGE[age]
    require(f"{folder}/ansible (.ci/run installs it)", available=(folder / "ansible").exists())
    is_oldest = f"[core {OLDEST_VERSION}." in read_output(folder / "ansible-galaxy", "--version")
    require(f"the {age} ansible-core in {folder}", available=is_oldest == (age == "oldest"))
    return folder


def prepare_control_node(home: Path, init_pids: Mapping[str, int], age: str) -> dict[str, str]:
    """Fill a home directory, and return the environment variables for Ansible and Git.

    `home/repository` has the working tree as the branch `main`. The inventory has the
    group `web`, with a host for each entry of `init_pids`. `home/bin` is first on the PATH.
    `age` is a key of `PROGRAMS_BY_AGE`.
    """
    programs = find_programs(age)
    repository = clone_working_tree(home / "repository")
    run_git("checkout", "--quiet", "-B", "main", cwd=repository)
    (home / ".gitconfig").write_text(f'[url "{repository}"]\ninsteadOf = {GIT_ADDRESS}\n')
    (home / "inventory").write_text("\n".join(("[web]", *init_pids)))
    (home / "tmp").mkdir()
    for name, pid in init_pids.items():
        (home / f"{name}.pid").write_text(str(pid))
    write_program(home / "bin/ssh", _FAKE_SSH)
    return {
        "HOME": str(home),
        "TMPDIR": str(home / "tmp"),
        "PATH": f"{home}/bin:{programs}:/usr/bin",
        "LANG": "C.UTF-8",
        "ANSIBLE_GATHERING": "explicit",
        "ANSIBLE_INVENTORY": str(home / "inventory"),
        "ANSIBLE_PIPELINING": "1",
        "ANSIBLE_PYTHON_INTERPRETER": "/usr/bin/python3",
        "ANSIBLE_REMOTE_USER": "root",
        "ANSIBLE_SSH_TRANSFER_METHOD": "piped",
        "ANSIBLE_SSH_USETTY": "0",
    }
