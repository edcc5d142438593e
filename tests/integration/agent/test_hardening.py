"""The unit's sandbox, access control on the socket, and protection against shell injection."""

from __future__ import annotations

import ast
import grp
import os
import pwd
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.support.agent.fake_node import ROOT, FakeNode
from tests.support.prerequisites import require

UNIT = ROOT / "node_agent/systemd/eip-agent.service"
ALERT_AGENT = ROOT / "node_agent/alert/eip-agent-alert"
NOBODY = 65534
CLIENT_SCRIPT = (
    "import _socket,sys\nc=_socket.socket(_socket.AF_UNIX)\nc.connect(sys.argv[1])\n"
    'try:\n c.send(b\'{"op":"alert"}\\n\')\nexcept BrokenPipeError: pass\n'
    "print(c.recv(200).decode())"
)


def test_unit_exposure_is_at_most_1_2_and_each_exception_is_explained() -> None:
    require("systemd-analyze", available=shutil.which("systemd-analyze") is not None)
    result = subprocess.run(
        ["systemd-analyze", "security", "--offline=true", "--no-pager", UNIT],
        env={"PATH": os.defpath, "LANG": "C.UTF-8"},
        capture_output=True,
        text=True,
        check=False,
        timeout=30,
    )
    level = re.search(r"exposure level for eip-agent\.service: ([0-9.]+)", result.stdout)
    assert level is not None, result.stdout + result.stderr
    assert float(level[1]) <= 1.2
    comments = "".join(line for line in UNIT.read_text().splitlines() if line.startswith("#"))
    relaxed_settings = re.findall(r"^✗ (\w+)=", result.stdout, re.MULTILINE)
    assert relaxed_settings
    assert [name for name in relaxed_settings if name not in comments] == []


def test_unit_does_not_remove_pacemaker_shared_memory() -> None:
    """With RemoveIPC, systemd deletes the IPC objects of the unit's user and group at each stop.

    Pacemaker's connections use /dev/shm/qb-*, which belong to the unit's group, haclient.
    """
    lines = UNIT.read_text().splitlines()
    assert "Group=haclient" in lines
    assert not [line for line in lines if line.startswith(("RemoveIPC=", "DynamicUser="))]


def get_uid_and_gid(name: str) -> tuple[int, int]:
    entry = pwd.getpwnam(name)
    return entry.pw_uid, entry.pw_gid


def send_alert_as(uid: int, gid: int, groups: Sequence[int]) -> str:
    """Send an alert request as the given user, and return the agent's response.

    The socket is made world-writable first, so that only the agent's own check can deny access.
    """
    with tempfile.TemporaryDirectory() as directory:
        node = FakeNode(Path(directory))
        try:
            node.start()
            mode = node.socket.stat().st_mode & 0o777
            assert mode == 0o660, "the file mode must also deny other users"
            for path, mode in (
                (node.socket, 0o666),
                (node.socket.parent, 0o755),
                (directory, 0o755),
            ):
                Path(path).chmod(mode)
            return subprocess.run(
                ["/usr/bin/python3", "-IS", "-c", CLIENT_SCRIPT, str(node.socket)],
                user=uid,
                group=gid,
                extra_groups=list(groups),
                capture_output=True,
                check=True,
                text=True,
                timeout=20,
            ).stdout
        finally:
            node.close()


def test_socket_accepts_only_root_and_cluster_users() -> None:
    require("root", available=os.geteuid() == 0)
    require("pacemaker", available="haclient" in {group.gr_name for group in grp.getgrall()})
    haclient = grp.getgrnam("haclient").gr_gid
    hacluster, _ = get_uid_and_gid("hacluster")
    for uid, gid, groups, is_allowed in (
        (0, 0, [], True),
        (hacluster, NOBODY, [], True),
        (NOBODY, haclient, [], True),
        (NOBODY, NOBODY, [4, haclient], True),
        (NOBODY, NOBODY, [4], False),
    ):
        response = send_alert_as(uid, gid, groups)
        assert ('"ok"' in response) is is_allowed, (uid, gid, groups, response)


def test_alert_agent_does_not_execute_alert_variables(tmp_path: Path) -> None:
    marker_file = tmp_path / "trap"
    injection = f"$(touch {marker_file});`touch {marker_file}`'\"; touch {marker_file}; #"
    names = ("recipient", "node", "desc", "rsc", "task", "kind")
    result = subprocess.run(
        [ALERT_AGENT],
        env={"PATH": os.defpath} | {f"CRM_alert_{name}": injection for name in names},
        capture_output=True,
        check=False,
        timeout=20,
    )
    assert (result.returncode, result.stderr) == (0, b"")
    assert not marker_file.exists()


def test_agent_code_never_starts_a_shell() -> None:
    calls = []
    files = [*(ROOT / "node_agent/src").rglob("*.py"), ROOT / "node_agent/ocf/eip"]
    for path in files:
        for call in ast.walk(ast.parse(path.read_text())):
            if isinstance(call, ast.Call):
                calls += _find_unsafe_call(call)
    assert len(files) > 20
    assert calls == []


def _find_unsafe_call(call: ast.Call) -> list[Any]:
    """Return the function's name in a list if the call can run a shell or evaluate code."""
    name = ast.unparse(call.func)
    shell_keywords = [keyword for keyword in call.keywords if keyword.arg == "shell"]
    is_unsafe_function = name in ("os.system", "os.popen", "subprocess.getoutput", "eval", "exec")
    return [name] if shell_keywords or is_unsafe_function else []


def test_agent_runs_without_writable_executable_memory(node: FakeNode) -> None:
    """Emulate MemoryDenyWriteExecute with prctl(PR_SET_MDWE), which requires Linux 6.3."""
    wrapper = node.folder / "python"
    deny_code = "import ctypes, os, sys; r = ctypes.CDLL(None).prctl(65, 1, 0, 0, 0)"
    exec_code = (
        f"os.execv({sys.executable!r}, ['python', *sys.argv[1:]]) if r == 0 else sys.exit(77)"
    )
    wrapper.write_text(f'#!/bin/sh\nexec /usr/bin/python3 -c "{deny_code}; {exec_code}" "$@"\n')
    wrapper.chmod(0o755)
    probe = subprocess.run([wrapper, "-c", "import ctypes"], check=False, timeout=20)
    require("a kernel with PR_SET_MDWE", available=probe.returncode == 0)
    node.python = str(wrapper)
    node.write_config(corosync_cfgtool="")
    node.start()
    assert node.run_action("monitor").returncode == 7
    assert "Corosync library unavailable" not in node.log()


def test_agent_starts_when_ctypes_cannot_be_imported(node: FakeNode) -> None:
    """On RHEL 8, an old libffi makes `import ctypes` fail under MemoryDenyWriteExecute."""
    (node.folder / "stubs").mkdir()
    (node.folder / "stubs" / "ctypes.py").write_text("raise MemoryError\n")
    wrapper = node.folder / "python"
    path = f"PYTHONPATH={node.folder}/stubs:$PYTHONPATH"
    wrapper.write_text(f'#!/bin/sh\n{path} exec {sys.executable} "$@"\n')
    wrapper.chmod(0o755)
    node.python = str(wrapper)
    node.start()
    assert node.run_action("monitor").returncode == 7
