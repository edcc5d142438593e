"""The metadata service closed to other users, by the packet filter that a machine has."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from needs import needed
from support.agent.fake_node import ROOT

pytestmark = pytest.mark.long

GUARD = ROOT / "node_agent/guard/metadata-guard"
UNIT = ROOT / "node_agent/systemd/eip-metadata-guard.service"
NAMESPACE = f"eip-guard-{os.getpid()}"
SERVER = ["python3", "-m", "http.server", "--bind", "169.254.169.254", "80"]


def run(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["ip", "netns", "exec", NAMESPACE, *command],
        capture_output=True,
        text=True,
        check=False,
        timeout=20,
    )


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[None]:
    """A network of its own, in which something answers where the metadata service does."""
    needed("root", there=os.geteuid() == 0)
    for tool in ("nft", "iptables", "curl"):
        needed(tool, there=shutil.which(tool, path="/usr/sbin:/usr/bin:/sbin:/bin") is not None)
    subprocess.run(["ip", "netns", "add", NAMESPACE], check=True, timeout=20)
    server = None
    try:
        run("ip", "link", "set", "lo", "up")
        run("ip", "address", "add", "169.254.169.254/32", "dev", "lo")
        command = ["ip", "netns", "exec", NAMESPACE, *SERVER, "--directory", str(tmp_path)]
        server = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        answered = ["curl", "-s", "--retry", "50", "--retry-connrefused", "--retry-delay", "0"]
        assert run(*answered, "http://169.254.169.254/").returncode == 0
        yield
    finally:
        if server is not None:
            server.kill()
            server.wait(10)
        subprocess.run(["ip", "netns", "delete", NAMESPACE], check=True, timeout=20)


def who_reaches_it() -> set[int]:
    """Of root, daemon and nobody, those who are answered."""
    ask = ["curl", "-s", "-m", "2", "-o", "/dev/null", "http://169.254.169.254/"]
    users = (0, 1, 65534)
    commands = {user: ["setpriv", f"--reuid={user}", "--clear-groups", *ask] for user in users}
    return {user for user, command in commands.items() if run(*command).returncode == 0}


@pytest.mark.usefixtures("machine")
@pytest.mark.parametrize("tool", ["nft", "iptables"])
def test_only_the_named_users_reach_it_until_it_is_stopped(tmp_path: Path, tool: str) -> None:
    script = tmp_path / "guard"
    without = "nft-that-is-not-here" if tool == "iptables" else "nft"
    text = GUARD.read_text().replace("command -v nft ", f"command -v {without} ")
    script.write_text(text)
    assert who_reaches_it() == {0, 1, 65534}
    for _ in range(2):  # as a reload does
        done = run("sh", script, "start", "root", "daemon")
        assert (done.returncode, done.stderr) == (0, "")
        assert who_reaches_it() == {0, 1}
    for _ in range(2):
        assert run("sh", script, "stop").returncode == 0
        assert who_reaches_it() == {0, 1, 65534}


@pytest.mark.usefixtures("machine")
def test_a_user_that_there_is_not_leaves_it_open_to_nobody_else() -> None:
    done = run("sh", GUARD, "start", "root", "no-such-user")
    assert done.returncode == 0
    assert "there is no user no-such-user" in done.stderr
    assert who_reaches_it() == {0}
    assert run("sh", GUARD, "start", "no-such-user").returncode == 1


def test_the_unit_starts_after_the_firewall_that_empties_all_tables() -> None:
    lines = UNIT.read_text().splitlines()
    (after,) = [line for line in lines if line.startswith("After=")]
    assert "nftables.service" in after
    (starts,) = [line for line in lines if line.startswith("ExecStart=")]
    assert starts.endswith("metadata-guard start $USERS")
