"""A temporary container that boots a real systemd, with only the requested units enabled.

Its file system is an overlay on the host's root or on another root directory. It has its own
devices, processes, control groups and network. The network drops all packets, so requests to the
instance metadata service and to DNS time out.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Self

SYSTEMD = Path("/lib/systemd/systemd")
_BOOT_SECONDS = 90
_NAMESPACES = ("net", "mount", "pid", "uts", "ipc", "cgroup")
_BOOT_SCRIPT = """
set -e
work=$1
mount -t tmpfs tmpfs "$work"
mkdir "$work/upper" "$work/work" "$work/root"
mount -t overlay overlay -o "lowerdir=$2,upperdir=$work/upper,workdir=$work/work" "$work/root"
if mountpoint -q "$2/usr"; then # An overlay omits the mounts in its lower directory.
    mkdir "$work/usr" "$work/usr.work"
    mount -t overlay overlay -o "lowerdir=$2/usr,upperdir=$work/usr,workdir=$work/usr.work" \
        "$work/root/usr"
fi
cd "$work/root"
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
[ -z "$3" ] || mount --bind --mkdir "$3" ".$3"
mount -t tmpfs -o mode=1777 tmpfs tmp
cp -r "$work.input" srv/input
rm -rf etc/systemd/system/*.wants etc/machine-id
: > etc/machine-id
ip link add uplink type veth peer name sink
ip address add 10.99.0.1/24 dev uplink
ip link set sink up
ip link set uplink up
ip neighbour add 10.99.0.2 lladdr 02:00:00:00:00:02 dev uplink
ip route add default via 10.99.0.2
ip -6 address add 2600:1f18::5/64 dev uplink nodad
ip -6 neighbour add fe80::2 lladdr 02:00:00:00:00:02 dev uplink
ip -6 route add default via fe80::2 dev uplink
rm -f etc/resolv.conf
printf 'search corp.example\nnameserver 10.99.0.2\nnameserver 10.99.0.2\n' > etc/resolv.conf
chroot . sh -e /srv/input/prepare
mkdir old
pivot_root . old
cd /
umount -l /old
exec env -i container=lab PATH=/usr/sbin:/usr/bin:/sbin:/bin "$0"
"""


class ContainerError(Exception):
    """The container did not boot, or a command in the container failed."""


def run_in_container(
    enter: Sequence[str], command: Sequence[str | Path], *, check: bool, seconds: float = 60
) -> subprocess.CompletedProcess[str]:
    """Run a command after the prefix `enter`, such as nsenter, and capture its output.

    Raises:
        ContainerError: The command failed and `check` is set.
    """
    result = subprocess.run(
        [*enter, *map(str, command)],
        env={"PATH": os.defpath + ":/usr/sbin:/sbin", "LANG": "C.UTF-8"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=seconds,
        check=False,
    )
    if check and result.returncode:
        raise ContainerError(f"{command}: {result.stdout}{result.stderr}")
    return result


def build_install_script(package: Path) -> str:
    """Return a script that installs the agent's package from /srv/input and enables its units."""
    return f"""
dpkg --no-triggers --install /srv/input/{package.name}
cat > /etc/eip-agent/eip-agent.conf <<CONF
[agent]
cluster_id = web
bus = bus
table = table
CONF
systemctl enable eip-agent eip-metadata-guard
"""


class SystemdContainer:
    """A context manager that boots the container on entry and destroys it on exit.

    Args:
        folder: A working directory, which must not exist yet.
        files: Files to copy to /srv/input in the container.
        prepare: A shell script that runs in the container before systemd starts.
        system: The root directory on which the container is based.
        shared: A directory in /run that the container sees under the same path.
    """

    def __init__(
        self,
        folder: Path,
        files: Sequence[Path],
        prepare: str,
        system: Path = Path("/"),
        shared: Path | None = None,
    ) -> None:
        self._system, self._shared = system, shared
        self._folder = folder
        # A process ID is not unique enough, because each sandbox has its own.
        self._cgroup = _find_cgroup2_mount() / f"eip-booted-{secrets.token_hex(4)}"
        folder.mkdir()
        inputs = Path(f"{folder}.input")
        inputs.mkdir()
        for file in files:
            (inputs / file.name).write_bytes(file.read_bytes())
        (inputs / "prepare").write_text(prepare)
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        self._cgroup.mkdir()
        join = f'echo $$ > {self._cgroup}/cgroup.procs && exec "$@"'
        flags = [f"--{namespace}" for namespace in _NAMESPACES]
        unshare = ["unshare", *flags, "--fork", "--kill-child", "--"]
        paths = SYSTEMD, self._folder, self._system, self._shared or ""
        boot = ["sh", "-c", _BOOT_SCRIPT, *map(str, paths)]
        log = Path(f"{self._folder}.log")
        with log.open("wb") as output:
            self._process = subprocess.Popen(
                ["sh", "-c", join, "sh", *unshare, *boot], stdout=output, stderr=output
            )
        try:
            self._await_boot()
        except (ContainerError, OSError, subprocess.SubprocessError) as error:
            self._destroy()
            raise ContainerError(
                f"The container did not boot: {log.read_text()[-2000:]}"
            ) from error
        return self

    def __exit__(self, *_: object) -> None:
        self._destroy()

    def _destroy(self) -> None:
        process = self._get_process()
        process.kill()
        process.wait(20)
        for _ in range(100):  # A control group cannot be removed until its processes have exited.
            with contextlib.suppress(OSError):
                for folder in sorted(self._cgroup.rglob("*/"), reverse=True):
                    folder.rmdir()
                self._cgroup.rmdir()
                return
            time.sleep(0.1)
        raise ContainerError(f"{self._cgroup} is still in use")

    def _await_boot(self) -> None:
        """Wait until systemd has finished starting all units."""
        deadline = time.monotonic() + _BOOT_SECONDS
        while time.monotonic() < deadline and self._get_process().poll() is None:
            comm = Path(f"/proc/{self.find_init_pid()}/comm")
            if self.find_init_pid() and comm.read_text().strip() == SYSTEMD.name:
                state = self.run("systemctl", "is-system-running", "--wait", check=False)
                if state.stdout.strip() in ("running", "degraded"):
                    return
            time.sleep(0.1)
        raise ContainerError(f"systemd did not finish booting within {_BOOT_SECONDS} s")

    def run(
        self, *command: str | Path, check: bool = True, seconds: float = 60
    ) -> subprocess.CompletedProcess[str]:
        """Run a command as root in the container, and capture its output."""
        enter = ["nsenter", "-t", str(self.find_init_pid()), "-a", "-r", "-w", "--"]
        return run_in_container(enter, command, check=check, seconds=seconds)

    def path(self, path: str) -> Path:
        """Return the host path of a file in the container."""
        return Path(f"/proc/{self.find_init_pid()}/root{path}")

    def _get_process(self) -> subprocess.Popen[bytes]:
        if self._process is None:
            raise ContainerError("The container has not been started")
        return self._process

    def find_init_pid(self) -> int:
        """Return the host PID of the container's init process, or 0 if it has not started yet."""
        process = self._get_process()
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children")
        return int((children.read_text().split() or ["0"])[0])


def _find_cgroup2_mount() -> Path:
    """Return the host's cgroup v2 mount point.

    Raises:
        FileNotFoundError: cgroup v2 is not mounted.
    """
    for line in Path("/proc/mounts").read_text().splitlines():
        _, mount_point, kind, *_ = line.split()
        if kind == "cgroup2":
            return Path(mount_point)
    raise FileNotFoundError("cgroup2")
