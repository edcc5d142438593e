"""Runs the demo commands of the documentation, as written, in a fresh clone."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests import ROOT
from tests.docs.pages import RUN, RUN_UNTIL, Block, read_blocks
from tests.support.prerequisites import require
from tools.lab.cluster.sandbox import set_session_priority

pytestmark = pytest.mark.timeout(900)

TIMEOUT_SECONDS = 600
FAKE_PIPX = f"""#!/bin/sh -e
[ "$1" != ensurepath ] || exit 0
[ "$1" = install ] && [ -f "$2/pyproject.toml" ]
mkdir -p ~/.local/bin
cat > ~/.local/bin/eip-arbiter << end
#!/bin/sh
export PYTHONPATH=$(realpath "$2")/src:$(realpath "$2")/../layers/contract/python
exec {shlex.quote(sys.executable)} -m eip_arbiter_cli "\\$@"
end
chmod +x ~/.local/bin/eip-arbiter
"""
"""Replaces pipx, which needs network access. Like pipx, it installs the CLI outside the PATH."""


def can_isolate_network() -> bool:
    """Return True if this process can create and enter network namespaces."""
    if os.geteuid() != 0 or not shutil.which("unshare") or not shutil.which("nsenter"):
        return False
    return subprocess.run(["unshare", "--net", "true"], check=False).returncode == 0


class Shell:
    """Runs commands in a clone of the repository."""

    def __init__(self, clone: Path, environment: dict[str, str]) -> None:
        self._clone = clone
        self._environment = environment
        self._enter_namespace: list[str] = []

    def run(self, script: str) -> str:
        """Run a script, assert that all its commands succeed, and return its output."""
        result = subprocess.run(
            [*self._enter_namespace, "bash", "-eo", "pipefail", "-c", script],
            cwd=self._clone, env=self._environment, capture_output=True, text=True, check=False,
            timeout=TIMEOUT_SECONDS,
        )  # fmt: skip
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    @contextlib.contextmanager
    def run_in_background(self, block: Block, log: Path) -> Iterator[None]:
        """Start a server, wait until it is ready, and stop it with Ctrl-C on exit.

        The documented ports may be in use on this machine. If possible, the server therefore gets
        its own network namespace, which `run` also uses while the server is running.
        """
        is_isolated = can_isolate_network()
        command = ["bash", "-c", block.text]
        if is_isolated:
            command = ["unshare", "--net", "bash", "-c", f"ip link set lo up; {block.text}"]
        with log.open("wb") as output:
            server = subprocess.Popen(
                command, cwd=self._clone, env=self._environment, stdout=output, stderr=output,
                start_new_session=True,
            )  # fmt: skip
        # The real clusters of other tests would otherwise starve the server's AWS emulator.
        set_session_priority(pid=server.pid)
        try:
            deadline = time.monotonic() + TIMEOUT_SECONDS
            while block.mark.removeprefix(RUN_UNTIL) not in log.read_text():
                assert server.poll() is None, log.read_text()
                assert time.monotonic() < deadline, log.read_text()
                time.sleep(0.2)
            if is_isolated:
                self._enter_namespace = ["nsenter", "-t", str(server.pid), "-n", "--"]
            yield
        finally:
            self._enter_namespace = []
            stop_process_group(server)


def stop_process_group(leader: subprocess.Popen[bytes]) -> None:
    """Send Ctrl-C to a process group, wait for its leader, and kill any remaining processes."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(leader.pid, signal.SIGINT)
        try:
            leader.wait(20)
        finally:
            os.killpg(leader.pid, signal.SIGKILL)


@pytest.fixture
def environment(tmp_path: Path) -> dict[str, str]:
    """Return a new user's environment, without AWS settings or this test's Python settings."""
    pipx = tmp_path / "bin/pipx"
    pipx.parent.mkdir()
    pipx.write_text(FAKE_PIPX)
    pipx.chmod(0o755)
    excluded = ("AWS_", "PYTHONPATH", "VIRTUAL_ENV", "PYTEST")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(excluded)}
    return inherited | {"PATH": f"{pipx.parent}:{inherited['PATH']}", "HOME": str(tmp_path)}


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """Clone the repository, and copy the unstaged changes of the working tree into the clone."""
    require("git", available=shutil.which("git") is not None)
    directory = tmp_path / "clone"
    subprocess.run(["git", "clone", "--quiet", ROOT, directory], check=True, timeout=60)
    list_changes = ["git", "ls-files", "-z", "--modified", "--others", "--exclude-standard"]
    changed_files = subprocess.check_output(list_changes, cwd=ROOT, text=True, timeout=60)
    for name in filter(None, changed_files.split("\0")):
        if (ROOT / name).exists():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, directory / name)
        else:
            (directory / name).unlink(missing_ok=True)
    return directory


def test_documented_commands_start_the_demo_and_perform_a_switchover(
    clone: Path, environment: dict[str, str], tmp_path: Path
) -> None:
    (install_cli,) = (block for block in read_blocks("getting-started.md") if block.mark == RUN)
    start_demo, switch_over = read_blocks("demo.md", "Cause failures in a browser")
    shell, log = Shell(clone, environment), tmp_path / "demo.log"
    # Install the dependencies first, because the demo's network namespace has no internet access.
    shell.run("make --silent .venv/.lab")
    git_status = shell.run("git status --porcelain")

    with shell.run_in_background(start_demo, log):
        output = shell.run(install_cli.text + switch_over.text)

    before, _, after = output.partition("\nserved by n2 ")
    assert before.startswith("web is ok: eip runs on n1"), output
    assert re.search(r"\nn1 .* active +[0-9.]+ +running: ", before), output
    assert re.search(r"^ok +address +n2 has ", after, re.MULTILINE), output
    assert "docs/network.md" not in after, "doctor must not warn about the demo's network"
    assert "an operator requested it" in after, "the history must show why the IP moved"
    assert "pipx install /" in log.read_text(), "the demo must explain how to install the CLI"
    assert "Traceback" not in log.read_text()
    assert shell.run("git status --porcelain") == git_status, "the demo must not change the clone"
