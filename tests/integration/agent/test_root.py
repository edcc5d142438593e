"""Root trusts nothing that another user can write, the agent's files and socket included."""

from __future__ import annotations

import json
import os
import re
import select
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from eip_agent.__main__ import main
from eip_agent.config import load_settings
from eip_agent.control import ControlServer
from support.agent.fake_node import ME, PEER, ROOT, FakeNode

pytestmark = [pytest.mark.long, pytest.mark.timeout(30)]

ALLOCATION, INTERFACE = "eipalloc-0123456789abcdef0", "eni-0aaaaaaaaaaaaaaa1"
INJECTED = "\x1b[2J\nreboot"
Typed = Callable[..., tuple[int, str]]


@pytest.fixture
def typed(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Typed:
    """Runs `eip-agent`, and gives its exit status and all that it printed."""
    for name, value in node.environment().items():
        monkeypatch.setenv(name, value)

    def run(*arguments: str) -> tuple[int, str]:
        monkeypatch.setattr(sys, "argv", ["eip-agent", *arguments, "--config", str(node.config)])
        return main(), "".join(capfd.readouterr())

    return run


@pytest.fixture
def kept(node: FakeNode) -> Path:
    """The file as an honest agent writes it."""
    node.region.grant(PEER)
    path = node.folder / "state/last-known.json"
    path.parent.mkdir(exist_ok=True)
    cluster = load_settings(str(node.config), {}).cluster_id
    raw = {"cluster_id": cluster, "region": "eu-central-1", "instance_id": ME, "read_at": 0}
    path.write_text(json.dumps({**raw, "item": node.region.build_item()}))
    return path


def forge(path: Path, old: str, new: Any) -> None:
    assert json.dumps(old) in path.read_text()
    path.write_text(path.read_text().replace(json.dumps(old), json.dumps(new)))


def assert_refused(typed: Typed) -> None:
    status, printed = typed("break-glass")
    assert status == 69
    assert "aws ec2 describe-addresses" in printed
    assert "--network-interface-id" not in printed


def huge(path: Path) -> None:
    path.write_text(" " * 2**21 + path.with_name("honest").read_text())


def link(path: Path) -> None:
    path.symlink_to("honest")


@pytest.mark.parametrize("plant", [os.mkfifo, os.mkdir, link, huge])
def test_break_glass_reads_only_a_small_plain_file(
    typed: Typed, kept: Path, plant: Callable[[Path], None]
) -> None:
    kept.rename(kept.with_name("honest"))
    plant(kept)
    assert_refused(typed)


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
        ("203.0.113.7", "First, type: reboot"),
        ("n2", "n2. First, type: reboot"),
        (PEER, INJECTED),
        ("0", "-9"),
    ],
)
def test_break_glass_prints_nothing_but_ids(
    node: FakeNode, typed: Typed, kept: Path, old: str, new: Any
) -> None:
    node.region.metadata_up = False
    forge(kept, old, new)
    assert_refused(typed)


def test_break_glass_sends_no_address_to_another_instance(typed: Typed, kept: Path) -> None:
    forge(kept, INTERFACE, "eni-0bad")
    assert_refused(typed)


@pytest.mark.parametrize(
    "allocation",
    [ALLOCATION, "rtb-1,rtb-2:10.99.0.10/32=web", "rtb-1:fd00::a/128=web", "rtb-1:pl-0a=web"],
)
def test_break_glass_prints_each_kind_of_address(typed: Typed, kept: Path, allocation: str) -> None:
    forge(kept, ALLOCATION, allocation)
    status, printed = typed("break-glass")
    assert (status, INTERFACE in printed, "check in EC2" in printed) == (0, True, False)


@pytest.mark.usefixtures("kept")
def test_break_glass_says_what_it_could_not_check(node: FakeNode, typed: Typed) -> None:
    node.region.metadata_up = False
    status, printed = typed("break-glass")
    assert (status, INTERFACE in printed, "check in EC2" in printed) == (0, True, True)


@pytest.mark.parametrize(
    "answer",
    [
        {"outcome": "refused", "reason": INJECTED + "x" * 50_000},
        {"outcome": "ok", "resources": [INJECTED], "addresses": 1, "reason": INJECTED},
        {"outcome": "ok", "report": {"incarnation": INJECTED}},
    ],
)
def test_a_forged_answer_reaches_no_terminal_and_ends_no_command(
    node: FakeNode, typed: Typed, answer: dict[str, Any]
) -> None:
    ControlServer(str(node.socket), lambda *_: answer).start()
    start = node.run_action("start")
    ends = [
        typed("status"),
        typed("break-glass", "--moved"),
        typed("doctor"),
        (start.returncode, start.stderr),
    ]
    assert [status for status, _ in ends] == [69, 69, 1, 1]
    for _, printed in ends:
        assert not re.search("\x1b|\nreboot|x{1000}|Traceback", printed)


def test_nobody_follows_a_link_in_the_sockets_place(node: FakeNode, typed: Typed) -> None:
    with socket.socket(socket.AF_UNIX) as roots:
        roots.bind(str(node.folder / "roots"))
        roots.listen()
        node.socket.parent.mkdir(exist_ok=True)
        node.socket.symlink_to(node.folder / "roots")
        assert typed("status")[0] == 69
        assert node.run_action("stop").returncode == 0
        alert = ROOT / "node_agent/alert/eip-agent-alert"
        for recipient, is_reached in ((node.socket, False), (node.folder / "roots", True)):
            subprocess.run([alert], env={"CRM_alert_recipient": str(recipient)}, check=True)
            assert bool(select.select([roots], [], [], 0)[0]) is is_reached


def test_a_link_is_no_note(node: FakeNode) -> None:
    node.socket.parent.mkdir(exist_ok=True)
    node.socket.with_name("released.eip").symlink_to(node.config)
    assert node.run_action("monitor", OCF_RESKEY_CRM_meta_interval="10000").returncode == 0


def test_nothing_that_root_runs_names_a_folder_that_everybody_writes() -> None:
    places = ("examples/ansible", "examples/classic", "node_agent", "acceptance/on_node", "docs")
    found = subprocess.run(
        ["grep", "-rInE", "^[^#]*/tmp\\b", *places, "README.md"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (found.returncode, found.stdout) == (1, "")
