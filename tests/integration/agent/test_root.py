"""Programs that run as root must not trust files or sockets that another user can write."""

from __future__ import annotations

import json
import os
import re
import select
import socket
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from eip_agent.__main__ import main
from eip_agent.config import load_settings
from eip_agent.control import ControlServer

from tests.support.agent.fake_node import ME, PEER, ROOT, FakeNode

pytestmark = pytest.mark.timeout(30)

ALLOCATION, INTERFACE = "eipalloc-0123456789abcdef0", "eni-0aaaaaaaaaaaaaaa1"
INJECTED = "\x1b[2J\nreboot"
CliRunner = Callable[..., tuple[int, str]]


@pytest.fixture
def run_cli(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> CliRunner:
    """Return a function that runs `eip-agent` and returns its exit status and output."""
    for name, value in node.environment().items():
        monkeypatch.setenv(name, value)

    def run(*arguments: str) -> tuple[int, str]:
        status = main([*arguments, "--config", str(node.config)])
        return status, "".join(capfd.readouterr())

    return run


@pytest.fixture
def cache_file(node: FakeNode) -> Path:
    """Write a valid cache file and return its path."""
    node.region.grant(PEER)
    path = node.folder / "state/last-known.json"
    path.parent.mkdir(exist_ok=True)
    cluster = load_settings(str(node.config), {}).cluster_id
    header = {"cluster_id": cluster, "region": "eu-central-1", "instance_id": ME, "read_at": 0}
    path.write_text(json.dumps({**header, "item": node.region.build_item()}))
    return path


def replace_value(path: Path, old: str, new: Any) -> None:
    """Replace a value in the cache file, as a compromised agent could."""
    assert json.dumps(old) in path.read_text()
    path.write_text(path.read_text().replace(json.dumps(old), json.dumps(new)))


def assert_cache_is_rejected(run_cli: CliRunner) -> None:
    status, output = run_cli("break-glass")
    assert status == 69
    assert "aws ec2 describe-addresses" in output
    assert "--network-interface-id" not in output


def create_oversized_file(path: Path) -> None:
    path.write_text(" " * 2**21 + path.with_name("valid").read_text())


def create_symlink(path: Path) -> None:
    path.symlink_to("valid")


@pytest.mark.parametrize("create", [os.mkfifo, os.mkdir, create_symlink, create_oversized_file])
def test_break_glass_rejects_a_cache_that_is_not_a_small_regular_file(
    run_cli: CliRunner, cache_file: Path, create: Callable[[Path], None]
) -> None:
    cache_file.rename(cache_file.with_name("valid"))
    create(cache_file)
    assert_cache_is_rejected(run_cli)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (INTERFACE, "eni-0evil"),
        (ALLOCATION, "file:///root/.aws/credentials"),
        (ALLOCATION, f"{ALLOCATION}\n"),
        (ALLOCATION, "rtb-1:0.0.0.0/0=web"),
        (ALLOCATION, "rtb-1:2600::/32=web"),
        ("eu-central-1", "--endpoint-url=http://192.0.2.1"),
        ("10.0.0.10", "$(reboot)"),
        ("10.0.0.10", 5),
        ("203.0.113.7", "First, run: reboot"),
        ("n2", "n2. First, run: reboot"),
        (PEER, INJECTED),
        ("0", "-9"),
    ],
)
def test_break_glass_rejects_malformed_cached_values(
    node: FakeNode, run_cli: CliRunner, cache_file: Path, old: str, new: Any
) -> None:
    node.region.metadata_up = False
    replace_value(cache_file, old, new)
    assert_cache_is_rejected(run_cli)


def test_break_glass_rejects_the_interface_of_another_instance(
    run_cli: CliRunner, cache_file: Path
) -> None:
    replace_value(cache_file, INTERFACE, "eni-0bad")
    assert_cache_is_rejected(run_cli)


@pytest.mark.parametrize(
    "allocation",
    [ALLOCATION, "rtb-1,rtb-2:10.99.0.10/32=web", "rtb-1:fd00::a/128=web", "rtb-1:pl-0a=web"],
)
def test_break_glass_accepts_each_kind_of_floating_ip(
    run_cli: CliRunner, cache_file: Path, allocation: str
) -> None:
    replace_value(cache_file, ALLOCATION, allocation)
    status, output = run_cli("break-glass")
    assert (status, INTERFACE in output, "check in EC2" in output) == (0, True, False)


@pytest.mark.usefixtures("cache_file")
def test_break_glass_warns_when_it_cannot_verify_the_interface(
    node: FakeNode, run_cli: CliRunner
) -> None:
    node.region.metadata_up = False
    status, output = run_cli("break-glass")
    assert (status, INTERFACE in output, "check in EC2" in output) == (0, True, True)


@pytest.mark.parametrize(
    "response",
    [
        {"outcome": "refused", "reason": INJECTED + "x" * 50_000},
        {"outcome": "ok", "resources": [INJECTED], "addresses": 1, "reason": INJECTED},
        {"outcome": "ok", "report": {"incarnation": INJECTED}},
    ],
)
def test_forged_response_cannot_control_the_terminal_or_crash_a_client(
    node: FakeNode, run_cli: CliRunner, response: dict[str, Any]
) -> None:
    ControlServer(str(node.socket), lambda *_: response).start()
    start = node.run_action("start")
    results = [
        run_cli("status"),
        run_cli("break-glass", "--moved"),
        run_cli("doctor"),
        (start.returncode, start.stderr),
    ]
    assert [status for status, _ in results] == [69, 69, 1, 1]
    for _, output in results:
        assert not re.search("\x1b|\nreboot|x{1000}|Traceback", output)


def test_clients_do_not_follow_a_symlink_at_the_socket_path(
    node: FakeNode, run_cli: CliRunner
) -> None:
    with socket.socket(socket.AF_UNIX) as root_socket:
        root_socket.bind(str(node.folder / "root.sock"))
        root_socket.listen()
        node.socket.parent.mkdir(exist_ok=True)
        node.socket.symlink_to(node.folder / "root.sock")
        assert run_cli("status")[0] == 69
        assert node.run_action("stop").returncode == 0
        alert = ROOT / "node_agent/alert/eip-agent-alert"
        for recipient, is_reached in ((node.socket, False), (node.folder / "root.sock", True)):
            subprocess.run([alert], env={"CRM_alert_recipient": str(recipient)}, check=True)
            assert bool(select.select([root_socket], [], [], 0)[0]) is is_reached


def test_resource_agent_ignores_a_released_flag_that_is_a_symlink(node: FakeNode) -> None:
    node.socket.parent.mkdir(exist_ok=True)
    node.socket.with_name("released.eip").symlink_to(node.config)
    assert node.run_action("monitor", OCF_RESKEY_CRM_meta_interval="10000").returncode == 0


def test_scripts_and_docs_do_not_use_the_shared_temporary_directory() -> None:
    directories = (
        "examples/ansible",
        "examples/cluster",
        "node_agent",
        "tools/acceptance/on_node",
        "docs",
    )
    result = subprocess.run(
        ["grep", "-rInE", "^[^#]*/tmp\\b", *directories, "README.md"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (result.returncode, result.stdout) == (1, "")
