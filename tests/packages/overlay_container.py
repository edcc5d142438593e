"""A temporary container, without an init system, in which tests can install packages.

Its file system is an overlay on the host's root, so all changes are discarded. /run starts empty,
and there is no network. An overlay does not show the host's other mounts, such as a separate /tmp,
so the tests' temporary files are mounted in addition.
"""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Self

from tools.lab.systemd_container import run_in_container

_UNSHARE = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child")
_SETUP_SCRIPT = """
set -e
mount -t tmpfs tmpfs "$1"
mkdir "$1/upper" "$1/work" "$1/root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" "$1/root"
mount -t tmpfs tmpfs "$1/root/run"
mount -t proc proc "$1/root/proc"
mkdir -p "$1/root$2"
mount --bind -o ro "$2" "$1/root$2"
mount --bind /dev "$1/root/dev"
echo ready
exec sleep infinity
"""
_SYSTEMCTL = '#!/bin/sh\necho "$@" >> /run/systemctl.calls\n[ "$1" != is-active ]\n'


class OverlayContainer:
    """A context manager that creates the container on entry and destroys it on exit.

    Args:
        folder: A working directory, which must not exist yet.
        shared: A directory of the host that the container can read at the same path.
    """

    def __init__(self, folder: Path, shared: Path) -> None:
        self._shared = shared
        self._folder = folder
        self._process: subprocess.Popen[str] | None = None

    def __enter__(self) -> Self:
        self._folder.mkdir()
        self._process = subprocess.Popen(
            [*_UNSHARE, "--", "sh", "-c", _SETUP_SCRIPT, "sh", self._folder, self._shared],
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self._process.stdout is not None
        assert self._process.stdout.readline() == "ready\n"
        return self

    def __exit__(self, *_: object) -> None:
        assert self._process is not None
        self._process.kill()
        self._process.communicate()

    def run(self, *command: str | Path, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Run a command as root in the container, and capture its output."""
        assert self._process is not None
        root = str(self._folder / "root")
        enter = [
            "nsenter",
            "-t",
            str(self._find_init_pid()),
            "-n",
            "-m",
            "-p",
            "--",
            "chroot",
            root,
        ]
        return run_in_container(enter, command, check=check)

    def fake_systemd(self) -> None:
        """Make systemd appear to run, with a `systemctl` that records calls but starts nothing."""
        self.path("/run/systemd/system").mkdir(parents=True)
        self.path("/usr/bin/systemctl").unlink(missing_ok=True)
        self.path("/usr/bin/systemctl").write_text(_SYSTEMCTL)
        self.path("/usr/bin/systemctl").chmod(0o755)

    def pop_systemctl_calls(self) -> list[str]:
        """Return the recorded `systemctl` calls, and clear the record."""
        calls = self.path("/run/systemctl.calls")
        lines = calls.read_text().splitlines() if calls.exists() else []
        calls.unlink(missing_ok=True)
        return lines

    def path(self, path: str) -> Path:
        """Return the host path of a file in the container."""
        return Path(f"/proc/{self._find_init_pid()}/root{self._folder}/root{path}")

    def list_written_files(self) -> set[str]:
        """Return the files that were created or modified in the container."""
        upper = Path(f"/proc/{self._find_init_pid()}/root{self._folder}/upper")
        return {
            f"/{path.relative_to(upper)}"
            for path in upper.rglob("*")
            if path.is_symlink() or path.is_file()
        }

    def _find_init_pid(self) -> int:
        assert self._process is not None
        children = Path(f"/proc/{self._process.pid}/task/{self._process.pid}/children")
        return int(children.read_text().split()[0])


def write_fake_program(machine: OverlayContainer, name: str, script: str) -> None:
    """Replace the program at a path in the container with a shell script."""
    machine.path(name).unlink(missing_ok=True)
    machine.path(name).write_text(f"#!/bin/sh\n{script}\n")
    machine.path(name).chmod(0o755)
