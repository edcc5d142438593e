"""Starts the real demo in a sandbox, and removes the sandbox when the user presses Ctrl-C."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from tools.lab.cluster import sandbox
from tools.lab.cluster.processes import get_pid_namespace, wait_for_exit
from tools.lab.cluster.protocol import ClusterError

DEFAULT_VARIANT = "web"
_EXIT_TIMEOUT_SECONDS = 30


def run(variant_name: str) -> int:
    """Run the demo until it is interrupted, and return the exit code.

    Raises:
        ClusterError: The variant does not exist, or this machine cannot run it.
    """
    _check_requirements(variant_name)
    reader, writer = os.pipe()
    # With -B, the imports leave no bytecode in the clone.
    command = [sys.executable, "-B", "-m", "tools.real_demo", variant_name, str(reader)]
    process = sandbox.start(command, pass_fds=[reader])
    try:
        # The demo prints this ID for `nsenter`, but cannot look it up in its own PID namespace.
        while not (pid := _find_init_pid(process)) and process.poll() is None:
            time.sleep(0.01)
        os.write(writer, f"{pid}\n".encode())
        return process.wait()
    except KeyboardInterrupt:
        return 0
    finally:
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        _remove_sandbox(process)
        print("\nStopped. The cluster has been removed.", file=sys.stderr)


def _check_requirements(variant_name: str) -> None:
    # The simulated demo must not depend on the tests.
    from tests.cluster.harness.variants import VARIANTS, find_missing_packages  # noqa: PLC0415

    # A node with systemd needs a control group outside the sandbox, and cannot boot a second time.
    names = [name for name, variant in VARIANTS.items() if not variant.has_systemd]
    if variant_name not in names:
        raise ClusterError(f"unknown variant {variant_name}; choose from {', '.join(names)}")
    packages = [*sandbox.find_missing_packages(), *find_missing_packages(VARIANTS[variant_name])]
    if packages:
        raise ClusterError(
            "this machine lacks Debian packages that the cluster needs. They may start their own "
            "services, which the demo does not use.\n"
            f"Run: sudo apt-get install --no-install-recommends {' '.join(packages)}"
        )
    if os.geteuid() != 0:
        raise ClusterError("a real cluster needs root. Run the same command with sudo.")
    if missing := sandbox.find_missing_requirements():
        raise ClusterError(f"cannot run a real cluster. Missing: {', '.join(missing)}")


def _find_init_pid(process: subprocess.Popen[bytes]) -> int | None:
    """Return the ID of the sandbox's first process, or None if that process is not running."""
    with contextlib.suppress(OSError, ValueError):
        return int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())
    return None


def _remove_sandbox(process: subprocess.Popen[bytes]) -> None:
    """Kill the sandbox, and wait for its first process, which exits only after all the others."""
    pid = _find_init_pid(process)
    namespace = get_pid_namespace(pid) if pid else None
    process.kill()  # The kernel then kills the first process.
    process.wait()
    if namespace:
        wait_for_exit(namespace, "", _EXIT_TIMEOUT_SECONDS)
