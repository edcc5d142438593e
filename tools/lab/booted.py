"""A machine that a real systemd has booted, with nothing enabled but what is wanted there.

It is a copy of this one, or of another system that lies in a folder.

It has devices, processes, control groups and a network of its own, and none of the machine's. All
that it sends is lost: neither the metadata service nor DNS answers or refuses there.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Self

SYSTEMD = Path("/lib/systemd/systemd")
_BOOT_SECONDS = 90
_SPACES = ("net", "mount", "pid", "uts", "ipc", "cgroup")
_BOOT = """
set -e
box=$1
mount -t tmpfs tmpfs "$box"
mkdir "$box/upper" "$box/work" "$box/root"
mount -t overlay overlay -o "lowerdir=$2,upperdir=$box/upper,workdir=$box/work" "$box/root"
cd "$box/root"
mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
for device in null zero full random urandom tty; do cp -a "/dev/$device" dev/; done
mkdir dev/shm dev/pts
mount -t tmpfs -o mode=1777 tmpfs dev/shm
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=1777 tmpfs tmp
cp -r "$box.given" srv/given
rm -rf etc/systemd/system/*.wants etc/machine-id
: > etc/machine-id
ip link add nowhere type veth peer name silent
ip address add 10.99.0.1/24 dev nowhere
ip link set silent up
ip link set nowhere up
ip neighbour add 10.99.0.2 lladdr 02:00:00:00:00:02 dev nowhere
ip route add default via 10.99.0.2
ip -6 address add 2600:1f18::5/64 dev nowhere nodad
ip -6 neighbour add fe80::2 lladdr 02:00:00:00:00:02 dev nowhere
ip -6 route add default via fe80::2 dev nowhere
rm -f etc/resolv.conf
printf 'search corp.example\nnameserver 10.99.0.2\nnameserver 10.99.0.2\n' > etc/resolv.conf
chroot . sh -e /srv/given/prepare
mkdir old
pivot_root . old
cd /
umount -l /old
exec env -i container=box PATH=/usr/sbin:/usr/bin:/sbin:/bin "$0"
"""


class BootError(Exception):
    """The machine did not boot, or a command in it failed."""


def run_within(
    enter: Sequence[str], command: Sequence[str | Path], *, check: bool, seconds: float = 60
) -> subprocess.CompletedProcess[str]:
    """Runs a command to its end behind what enters a machine; output is captured as text.

    Raises:
        BootError: it failed, and `check` is set.
    """
    done = subprocess.run(
        [*enter, *map(str, command)],
        env={"PATH": os.defpath + ":/usr/sbin:/sbin", "LANG": "C.UTF-8"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=seconds,
        check=False,
    )
    if check and done.returncode:
        raise BootError(f"{command}: {done.stdout}{done.stderr}")
    return done


def with_agent(package: Path) -> str:
    """Shell commands that install the agent's package among what is given, and enable its units."""
    return f"""
dpkg --no-triggers --install /srv/given/{package.name}
cat > /etc/eip-agent/eip-agent.conf <<CONF
[agent]
cluster_id = web
bus = bus
table = table
CONF
systemctl enable eip-agent eip-metadata-guard
"""


class Booted:
    """The copy, as of when systemd has it; commands in it run as root.

    Args:
        folder: does not exist yet.
        given: files that lie in `/srv/given` there.
        prepare: shell commands that run in it before systemd does.
        system: the folder that is copied.
    """

    def __init__(
        self, folder: Path, given: Sequence[Path], prepare: str, system: Path = Path("/")
    ) -> None:
        self._system = system
        self._folder, self._cgroup = folder, _cgroup2() / f"eip-booted-{os.getpid()}"
        folder.mkdir()
        lies = Path(f"{folder}.given")
        lies.mkdir()
        for file in given:
            (lies / file.name).write_bytes(file.read_bytes())
        (lies / "prepare").write_text(prepare)
        self._holder: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        self._cgroup.mkdir()
        join = f'echo $$ > {self._cgroup}/cgroup.procs && exec "$@"'
        spaces = [f"--{space}" for space in _SPACES]
        unshare = ["unshare", *spaces, "--fork", "--kill-child", "--"]
        boot = ["sh", "-c", _BOOT, str(SYSTEMD), str(self._folder), str(self._system)]
        log = Path(f"{self._folder}.log")
        with log.open("wb") as output:
            self._holder = subprocess.Popen(
                ["sh", "-c", join, "sh", *unshare, *boot], stdout=output, stderr=output
            )
        try:
            self.booted = self._await_boot()
        except (BootError, OSError, subprocess.SubprocessError) as error:
            self._end()
            raise BootError(f"it did not boot: {log.read_text()[-2000:]}") from error
        return self

    def __exit__(self, *_: object) -> None:
        self._end()

    def _end(self) -> None:
        holder = self._live()
        holder.kill()
        holder.wait(20)
        for _ in range(100):  # its processes end one after the other
            with contextlib.suppress(OSError):
                for folder in sorted(self._cgroup.rglob("*/"), reverse=True):
                    folder.rmdir()
                self._cgroup.rmdir()
                return
            time.sleep(0.1)
        raise BootError(f"{self._cgroup} is still in use")

    def _await_boot(self) -> str:
        """Waits until systemd is there, then until it has started all; its own word on that."""
        deadline = time.monotonic() + _BOOT_SECONDS
        while time.monotonic() < deadline and self._live().poll() is None:
            comm = Path(f"/proc/{self._pid()}/comm")
            if self._pid() and comm.read_text().strip() == SYSTEMD.name:
                found = self.run("systemctl", "is-system-running", "--wait", check=False)
                if found.stdout.strip() in ("running", "degraded"):
                    return found.stdout.strip()
            time.sleep(0.1)
        raise BootError(f"not within {_BOOT_SECONDS} s")

    def run(
        self, *command: str | Path, check: bool = True, seconds: float = 60
    ) -> subprocess.CompletedProcess[str]:
        """Runs a command to its end; output is captured as text."""
        enter = ["nsenter", "-t", str(self._pid()), "-a", "-r", "-w", "--"]
        return run_within(enter, command, check=check, seconds=seconds)

    def path(self, path: str) -> Path:
        """A file in there, as the machine outside can open it."""
        return Path(f"/proc/{self._pid()}/root{path}")

    def _live(self) -> subprocess.Popen[bytes]:
        if self._holder is None:
            raise BootError("it was not entered")
        return self._holder

    def _pid(self) -> int:
        """The machine's number of the systemd in there; 0 before there is one."""
        holder = self._live()
        children = Path(f"/proc/{holder.pid}/task/{holder.pid}/children")
        return int((children.read_text().split() or ["0"])[0])


def _cgroup2() -> Path:
    """Where this machine has its control groups of version 2.

    Raises:
        FileNotFoundError: nowhere.
    """
    for line in Path("/proc/mounts").read_text().splitlines():
        _, place, kind, *_ = line.split()
        if kind == "cgroup2":
            return Path(place)
    raise FileNotFoundError("cgroup2")
