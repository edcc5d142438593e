"""A cluster node: nested namespaces in the sandbox, with a copy-on-write disk and processes."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING

from tools.lab.cluster import network
from tools.lab.cluster.processes import (
    NodeProcess,
    find_processes,
    get_pid_namespace,
    wait_for_exit,
)
from tools.lab.cluster.protocol import ClusterError
from tools.lab.cluster.sandbox import STATE

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
CLEAN_ENVIRONMENT: Mapping[str, str] = {"PATH": PATH, "LANG": "C.UTF-8"}
"""The default environment of a systemd unit. A node inherits no variables from the caller."""

SHARED = STATE / "shared"
"""A directory that every node sees under the same path, even a node with systemd."""
BASE_IMAGE = SHARED / "image"
"""If this directory exists, its contents are copied to the disk of each new node."""

_COPY_ON_WRITE = ("/etc", "/tmp", "/usr", "/var")  # noqa: S108
# These directories hide the host's contents, because the host may belong to a cluster itself.
_EMPTY_DIRECTORIES = {
    "/var/lib/corosync": ("root", "root", 0o755),
    "/var/lib/pacemaker": ("hacluster", "haclient", 0o750),
    "/var/lib/pcsd": ("root", "root", 0o700),
    "/var/log/corosync": ("root", "root", 0o755),
    "/var/log/pacemaker": ("hacluster", "haclient", 0o770),
}
_INIT_SCRIPT = Path(__file__).with_name("node_init.sh")
_PACEMAKER_ENVIRONMENT = {
    "PCMK_logfile": "/var/log/pacemaker/pacemaker.log",
    "PCMK_logfacility": "none",
}
_BOOT_TIMEOUT_SECONDS = 30.0
_RESPAWN_SECONDS = 10.0
_DAEMON_TIMEOUT_SECONDS = 60.0
_SHUTDOWN_TIMEOUT_SECONDS = 180.0
"""Pacemaker may not exit until the node's resources have started on another node."""


class Node:
    """One machine of a real cluster.

    Attributes:
        name: The host name, which is also the Pacemaker node name.
        number: The Corosync node ID, which is also the last byte of the node's IP addresses.
        home: The directory in the sandbox that holds the node's disk and logs.
        disk: The directory that holds the files that the node has written.
        power_off_times: The `time.monotonic()` of each power loss, which a node cannot log itself.
        can_reboot: False if a power loss destroys the node's disk.
    """

    can_reboot = True

    def __init__(self, name: str, number: int) -> None:
        self.name = name
        self.number = number
        self.home = STATE / "nodes" / name
        self.disk = self.home / "disk"
        self.power_off_times: list[float] = []
        self._pid: int | None = None
        self._namespace = ""
        self._unshare: subprocess.Popen[bytes] | None = None
        self._spawned: list[NodeProcess] = []
        self._commands: set[subprocess.Popen[str]] = set()

    def create_disk(self, corosync_conf: str, cib: str) -> None:
        """Create a new disk that contains the cluster configuration but no cluster state."""
        for path in _list_overlay_roots():
            for kind in ("disk", "work"):
                (self.home / f"{kind}{path}").mkdir(parents=True)
            _copy_permissions(Path(path), self.home / f"disk{path}")
        for path, (user, group, mode) in _EMPTY_DIRECTORIES.items():
            directory = self.disk / path.lstrip("/")
            for parent in (directory.parent, directory):
                parent.mkdir(exist_ok=True)
            os.setxattr(directory, "trusted.overlay.opaque", b"y")
            directory.chmod(mode)
            shutil.chown(directory, user, group)
        if BASE_IMAGE.exists():
            shutil.copytree(BASE_IMAGE, self.disk, dirs_exist_ok=True)
        for name in ("run", "log"):
            (self.home / name).mkdir()
        for name in ("blackbox", "cib", "cores", "pengine"):
            self._create_pacemaker_folder(name)
        self.install("/etc/corosync/corosync.conf", corosync_conf)
        self.install("/etc/hostname", f"{self.name}\n")
        self.install("/var/lib/pacemaker/cib/cib.xml", cib, mode=0o600)
        shutil.chown(self.disk / "var/lib/pacemaker/cib/cib.xml", "hacluster", "haclient")

    def _create_pacemaker_folder(self, name: str) -> None:
        folder = self.disk / "var/lib/pacemaker" / name
        folder.mkdir(mode=0o750)
        shutil.chown(folder, "hacluster", "haclient")

    def install(self, path: str, content: Path | str, mode: int | None = None) -> None:
        """Write a file or copy a directory to the node's disk, owned by root.

        Args:
            path: The destination, which must be under `/etc`, `/tmp`, `/usr` or `/var`.
            content: The file or directory to copy, or the text to write.
            mode: The permissions. By default, a copy keeps its permissions and text gets 0644.
        """
        if not path.startswith(tuple(f"{root}/" for root in _COPY_ON_WRITE)):
            raise ValueError(f"{path} is not on a node's own disk")
        root = Path(f"/proc/{self._pid}/root") if self.is_powered_on else self.disk
        target = root / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, str):
            target.write_text(content)
            target.chmod(0o644)
        elif content.is_dir():
            shutil.copytree(content, target, dirs_exist_ok=True)
        else:
            shutil.copy(content, target)
        if mode is not None:
            target.chmod(mode)

    @property
    def is_powered_on(self) -> bool:
        """True while the node's init process is running."""
        return self._unshare is not None and self._unshare.poll() is None

    def boot(self) -> None:
        """Create the node's namespaces and network links, without starting any services."""
        if self.is_powered_on:
            raise ClusterError(f"{self.name} is already powered on")
        pid_file = self.home / "pid"
        pid_file.unlink(missing_ok=True)
        namespaces = ("--net", "--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child")
        with (self.home / "log" / "init.log").open("ab") as log:
            self._unshare = subprocess.Popen(
                [
                    "unshare",
                    *namespaces,
                    "--",
                    "sh",
                    str(_INIT_SCRIPT),
                    str(STATE),
                    self.name,
                    *_list_overlay_roots(),
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=dict(CLEAN_ENVIRONMENT),
                start_new_session=True,
            )
        deadline = time.monotonic() + _BOOT_TIMEOUT_SECONDS
        while not pid_file.exists():
            if not self.is_powered_on or time.monotonic() > deadline:
                raise ClusterError(f"{self.name}: {(self.home / 'log/init.log').read_text()}")
            time.sleep(0.005)
        self._pid = int(pid_file.read_text())
        self._namespace = get_pid_namespace(self._pid) or ""
        network.connect_node(self.number, self._pid)

    def power_off(self) -> None:
        """Disconnect the node and kill its init process, so that the kernel kills all the rest."""
        network.disconnect_node(self.number)
        os.kill(self.pid, signal.SIGKILL)
        self.power_off_times.append(time.monotonic())
        if self._unshare is not None:
            self._unshare.wait()
        self._pid = None
        self._spawned.clear()

    def run(
        self,
        argv: Sequence[str],
        *,
        env: Mapping[str, str] | None = None,
        user: int | None = None,
        check: bool = True,
        seconds: float = 60.0,
    ) -> subprocess.CompletedProcess[str]:
        """Run a command on the node, wait for it to exit, and capture its output as text.

        Args:
            argv: The program and its arguments.
            env: Environment variables to set in addition to PATH and LANG.
            user: The user ID to run as, with haclient as the only group. The default is root.
            check: Whether to raise an error if the command fails.
            seconds: The timeout.

        Raises:
            ClusterError: The command failed and `check` is set. The message includes the output.
        """
        with subprocess.Popen(
            self._wrap_command(argv, user),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env={**CLEAN_ENVIRONMENT, **(env or {})},
        ) as process:
            self._commands.add(process)
            try:
                output, errors = process.communicate(timeout=seconds)
            except subprocess.TimeoutExpired:
                # Only `nsenter` can reap the command, and a zombie would block the power-off.
                command = NodeProcess(process)
                command.send_signal(signal.SIGKILL)
                command.resume_wrapper()
                raise
            finally:
                self._commands.discard(process)
        status = process.returncode
        if check and status != 0:
            text = f"{output.strip()} {errors.strip()}"
            raise ClusterError(f"{self.name}: {' '.join(argv)} exited with code {status}: {text}")
        return subprocess.CompletedProcess(list(argv), status, output, errors)

    def spawn(
        self,
        argv: Sequence[str],
        *,
        log: str,
        env: Mapping[str, str] | None = None,
        user: int | None = None,
    ) -> NodeProcess:
        """Start a process on the node, which runs until it exits or the node loses power.

        Args:
            argv: The program and its arguments.
            log: The name of the file in `home/log` that receives the output.
            env: Environment variables to set in addition to PATH and LANG.
            user: The user ID to run as, with haclient as the only group. The default is root.
        """
        with (self.home / "log" / log).open("ab") as output:
            wrapper = subprocess.Popen(
                self._wrap_command(argv, user),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env={**CLEAN_ENVIRONMENT, **(env or {})},
                start_new_session=True,
            )
        process = NodeProcess(wrapper)
        self._spawned = [p for p in self._spawned if p.is_running] + [process]
        return process

    def _wrap_command(self, argv: Sequence[str], user: int | None) -> list[str]:
        nsenter = ["nsenter", "-t", str(self.pid), "-m", "-u", "-i", "-n", "-p", "-r", "-w"]
        as_user = (
            ["setpriv", f"--reuid={user}", "--regid=haclient", "--clear-groups", "--"]
            if user is not None
            else []
        )
        return [*nsenter, "--", *as_user, *argv]

    @property
    def pid(self) -> int:
        """The PID of the node's init process, as seen from the sandbox.

        Raises:
            ClusterError: The node is powered off.
        """
        if self._pid is None or not self.is_powered_on:
            raise ClusterError(f"{self.name} is powered off")
        return self._pid

    def path(self, path: str) -> Path:
        """Translate a path on the running node to a path that the sandbox can open."""
        return Path(f"/proc/{self.pid}/root") / path.lstrip("/")

    def pids(self, name_prefix: str = "") -> list[int]:
        """Return the sandbox PIDs of the node's processes whose names start with the prefix."""
        return find_processes(self._namespace, name_prefix) if self.is_powered_on else []

    def kill(self, name_prefix: str, number: int = signal.SIGKILL) -> None:
        """Signal the processes whose names start with the prefix, and wait for them to exit."""
        self._send_signal(name_prefix, number)
        wait_for_exit(self._namespace, name_prefix, _DAEMON_TIMEOUT_SECONDS)

    def _send_signal(self, name_prefix: str, number: int) -> None:
        for pid in self.pids(name_prefix):
            with contextlib.suppress(ProcessLookupError):  # The process may have just exited.
                os.kill(pid, number)

    def start_stack(self) -> None:
        """Start Corosync, wait until it responds, and start Pacemaker. Skip a running daemon."""
        if not self.pids("corosync"):
            self.spawn(["corosync", "-f"], log="corosync.out")
            started_at = spawned_at = time.monotonic()
            while self.run(["corosync-cfgtool", "-s"], check=False).returncode != 0:
                if time.monotonic() - started_at > _DAEMON_TIMEOUT_SECONDS:
                    raise ClusterError(f"{self.name}: Corosync did not respond in time")
                # Corosync can exit immediately if its previous instance has just been killed.
                if time.monotonic() - spawned_at > _RESPAWN_SECONDS and not self.pids("corosync"):
                    self.spawn(["corosync", "-f"], log="corosync.out")
                    spawned_at = time.monotonic()
                time.sleep(0.2)
        if not self.pids("pacemakerd"):
            self.spawn(["pacemakerd"], log="pacemaker.out", env=_PACEMAKER_ENVIRONMENT)

    def stop_stack(self) -> None:
        """Stop Pacemaker and then Corosync, using the same methods as their systemd units."""
        self._send_signal("pacemakerd", signal.SIGTERM)
        if not wait_for_exit(self._namespace, "pacemaker", _SHUTDOWN_TIMEOUT_SECONDS):
            raise ClusterError(f"{self.name}: Pacemaker did not stop in time")
        if self.pids("corosync"):
            self.run(["corosync-cfgtool", "-H", "--force"], check=False)
        if not wait_for_exit(self._namespace, "corosync", _DAEMON_TIMEOUT_SECONDS):
            raise ClusterError(f"{self.name}: Corosync did not stop in time")

    def freeze(self) -> None:
        """Suspend all processes of the node atomically, except for its init process."""
        self.run(["sh", "-c", "kill -STOP -1"])

    def thaw(self) -> None:
        """Resume all processes of the node."""
        self.run(["sh", "-c", "kill -CONT -1"])
        self.resume_wrappers()

    def resume_wrappers(self) -> None:
        """Resume the `nsenter` wrappers, which suspend themselves when their child is suspended."""
        for process in self._spawned:
            process.resume_wrapper()
        for command in list(self._commands):
            command.send_signal(signal.SIGCONT)


def _list_overlay_roots() -> list[str]:
    """Return the directories that are copy-on-write on a node.

    These are the system directories, and any private directory that contains this interpreter or
    this repository. A home directory with mode 0700 would block the node's unprivileged processes.
    The overlay lets them traverse the directory without changing its permissions on the host.
    """
    needed = (Path(sys.executable).resolve(), Path(sys.executable), Path(__file__).resolve())
    private = {
        str(parent)
        for path in needed
        for parent in path.parents
        if not parent.stat().st_mode & 0o001
    }
    return [*_COPY_ON_WRITE, *sorted(private)]


def _copy_permissions(original: Path, copy: Path) -> None:
    status = original.stat()
    os.chown(copy, status.st_uid, status.st_gid)
    private = str(original) not in _COPY_ON_WRITE
    copy.chmod((status.st_mode & 0o7777) | (0o011 if private else 0))
