"""The metadata guard restricts the instance metadata service (IMDS) with nftables or iptables."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.agent.fake_node import ROOT
from tests.support.prerequisites import require

GUARD = ROOT / "node_agent/guard/metadata-guard"
UNIT = ROOT / "node_agent/systemd/eip-metadata-guard.service"
NAMESPACE = f"eip-guard-{os.getpid()}"
SERVER = ["python3", "-m", "http.server", "--bind", "169.254.169.254", "80"]


def run_in_namespace(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["ip", "netns", "exec", NAMESPACE, *command],
        capture_output=True,
        text=True,
        check=False,
        timeout=20,
    )


@pytest.fixture
def fake_imds(tmp_path: Path) -> Iterator[None]:
    """Create a network namespace with an HTTP server on the IMDS address."""
    require("root", available=os.geteuid() == 0)
    for tool in ("nft", "iptables", "curl"):
        require(
            tool, available=shutil.which(tool, path="/usr/sbin:/usr/bin:/sbin:/bin") is not None
        )
    subprocess.run(["ip", "netns", "add", NAMESPACE], check=True, timeout=20)
    server = None
    try:
        run_in_namespace("ip", "link", "set", "lo", "up")
        run_in_namespace("ip", "address", "add", "169.254.169.254/32", "dev", "lo")
        command = ["ip", "netns", "exec", NAMESPACE, *SERVER, "--directory", str(tmp_path)]
        server = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        curl_with_retries = [
            "curl",
            "-s",
            "--retry",
            "50",
            "--retry-connrefused",
            "--retry-delay",
            "0",
        ]
        assert run_in_namespace(*curl_with_retries, "http://169.254.169.254/").returncode == 0
        yield
    finally:
        if server is not None:
            server.kill()
            server.wait(10)
        subprocess.run(["ip", "netns", "delete", NAMESPACE], check=True, timeout=20)


def find_allowed_uids() -> set[int]:
    """Return the UIDs that can reach IMDS, out of 0 (root), 1 (daemon) and 65534 (nobody)."""
    curl = ["curl", "-s", "-m", "2", "-o", "/dev/null", "http://169.254.169.254/"]
    uids = (0, 1, 65534)
    commands = {uid: ["setpriv", f"--reuid={uid}", "--clear-groups", *curl] for uid in uids}
    return {uid for uid, command in commands.items() if run_in_namespace(*command).returncode == 0}


@pytest.mark.usefixtures("fake_imds")
@pytest.mark.parametrize("tool", ["nft", "iptables"])
def test_only_listed_users_reach_imds_until_the_guard_stops(tmp_path: Path, tool: str) -> None:
    script = tmp_path / "guard"
    nft_command = "missing-nft" if tool == "iptables" else "nft"
    text = GUARD.read_text().replace("command -v nft ", f"command -v {nft_command} ")
    script.write_text(text)
    assert find_allowed_uids() == {0, 1, 65534}
    for _ in range(2):  # Reloading the unit runs "start" a second time.
        result = run_in_namespace("sh", script, "start", "root", "daemon")
        assert (result.returncode, result.stderr) == (0, "")
        assert find_allowed_uids() == {0, 1}
    for _ in range(2):
        assert run_in_namespace("sh", script, "stop").returncode == 0
        assert find_allowed_uids() == {0, 1, 65534}


@pytest.mark.usefixtures("fake_imds")
def test_unknown_user_is_skipped_and_imds_is_still_restricted() -> None:
    result = run_in_namespace("sh", GUARD, "start", "root", "no-such-user")
    assert result.returncode == 0
    assert "skipping unknown user no-such-user" in result.stderr
    assert find_allowed_uids() == {0}
    assert run_in_namespace("sh", GUARD, "start", "no-such-user").returncode == 1


def test_unit_starts_after_nftables_flushes_the_ruleset() -> None:
    lines = UNIT.read_text().splitlines()
    (after,) = [line for line in lines if line.startswith("After=")]
    assert "nftables.service" in after
    (exec_start,) = [line for line in lines if line.startswith("ExecStart=")]
    assert exec_start.endswith("metadata-guard start $USERS")
