"""Local health: what makes a node red, what makes it green again, and what Pacemaker is told."""

from __future__ import annotations

import contextlib
import logging
import socket
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from eip_agent.config import Settings
from eip_agent.health import HealthMonitor, Hysteresis, answers, connects
from eip_agent.log import NOTICE
from eip_agent.pacemaker.actions import HealthAttribute
from support.agent.fake_commands import FakeCommands
from support.agent.fake_node import FakeNode, wait_until
from support.agent.log import capture_log, get_fields


@pytest.mark.parametrize(
    ("outcomes", "red"),
    [
        ("bb", False),
        ("bbb", True),
        ("bbgbb", False),
        ("bbbg", True),
        ("bbbgg", False),
        ("bbbgbg", True),
        ("bbbggbb", False),
    ],
)
def test_only_outcomes_in_a_row_change_a_judgement(outcomes: str, red: bool) -> None:
    judged = Hysteresis(3, 2, red=False)
    changes = [judged.take(good=letter == "g") for letter in outcomes]
    assert judged.red is red
    assert sum(changes) % 2 == int(red)


class Pacemaker:
    """A folder with programs that stand in for Pacemaker's and systemd's."""

    def __init__(self, folder: Path, commands: FakeCommands) -> None:
        self.folder, self.commands = folder, commands
        self.said = capture_log(get_fields)
        self.write(
            "attrd_updater",
            f'echo "$@" >> {folder}/calls; [ ! -e {folder}/known ] || cat {folder}/known',
        )
        self.write("systemctl", f"[ -e {folder}/up ] || exit 3")
        (folder / "up").touch()

    def write(self, name: str, text: str) -> None:
        self.commands.install(name, text)

    def calls(self) -> list[str]:
        """What attrd_updater was asked for since the last question."""
        path = self.folder / "calls"
        calls = path.read_text().splitlines() if path.exists() else []
        path.unlink(missing_ok=True)
        return calls

    def health(self, **changes: Any) -> HealthMonitor:
        settings = Settings(
            health_failures=2,
            health_successes=2,
            **changes,
        )
        return HealthMonitor(settings, HealthAttribute())


@pytest.fixture
def pacemaker(tmp_path: Path, commands: FakeCommands) -> Pacemaker:
    return Pacemaker(tmp_path, commands)


QUERY = "--name #health-eip-agent --query"
SET_RED, SET_GREEN = (
    f"--name #health-eip-agent --update {value} --delay 0" for value in ("red", "green")
)


def test_a_failing_unit_makes_the_node_red_and_a_working_one_green_again(
    pacemaker: Pacemaker,
) -> None:
    health = pacemaker.health(health_units=("web.service",))
    assert health.step() == 5.0
    assert pacemaker.calls() == [QUERY, SET_GREEN]
    (pacemaker.folder / "up").unlink()
    health.step()
    assert (pacemaker.calls(), health.failing) == ([], [])
    health.step()
    assert (pacemaker.calls(), health.failing) == ([SET_RED], ["unit web.service"])
    (pacemaker.folder / "up").touch()
    health.step()
    assert pacemaker.calls() == []
    health.step()
    assert pacemaker.calls() == [SET_GREEN]
    assert pacemaker.said == [
        {"level": logging.WARNING, "check": "unit web.service", "healthy": False},
        {"level": NOTICE, "check": "unit web.service", "healthy": True},
    ]


@pytest.mark.parametrize(
    "systemctl",
    ["echo Failed to connect to bus >&2; exit 1", "exec sleep 5", "kill -9 $$", None],
    ids=["no bus", "hangs", "dies", "is not there"],
)
def test_what_could_not_be_asked_is_no_bad_health(
    pacemaker: Pacemaker, systemctl: str | None
) -> None:
    health = pacemaker.health(health_units=("web.service",), health_timeout_seconds=0.1)
    if systemctl is None:
        pacemaker.commands.hide("systemctl")
    else:
        pacemaker.write("systemctl", systemctl)
    for _ in range(4):
        health.step()
    assert health.failing == []
    assert pacemaker.said == [{"level": logging.WARNING, "check": "unit web.service"}], (
        "it says so, once"
    )
    pacemaker.write("systemctl", "exit 4")
    health.step()
    health.step()
    assert health.failing == ["unit web.service"]


def test_the_unit_is_asked_for_by_its_name_alone(pacemaker: Pacemaker) -> None:
    pacemaker.write("systemctl", f'echo "$@" > {pacemaker.folder}/asked')
    pacemaker.health(health_units=("web.service",)).step()
    asked = (pacemaker.folder / "asked").read_text()
    assert asked == "is-active --quiet -- web.service\n"


def test_a_restarted_agent_goes_on_from_red(pacemaker: Pacemaker) -> None:
    (pacemaker.folder / "known").write_text('name="#health-eip-agent" host="n1" value="red"\n')
    health = pacemaker.health(health_units=("web.service",))
    health.step()
    assert pacemaker.calls() == [QUERY, SET_RED]
    health.step()
    assert pacemaker.calls() == [SET_GREEN]


@pytest.mark.parametrize(("known", "deleted"), [("red", True), ("green", True), ("", False)])
def test_without_checks_an_earlier_agents_word_is_taken_back(
    pacemaker: Pacemaker, known: str, deleted: bool
) -> None:
    text = f'name="#health-eip-agent" host="n1" value="{known}"\n'
    (pacemaker.folder / "known").write_text(text)
    health = pacemaker.health()
    health.step()
    health.step()
    assert pacemaker.calls() == [QUERY] + ["--name #health-eip-agent --delete"] * deleted


@pytest.mark.parametrize("status", [1, 102, 105, 124])
def test_a_node_is_not_called_well_before_pacemaker_said_what_it_was(
    pacemaker: Pacemaker, status: int
) -> None:
    failure = f"echo 'Could not connect to attribute manager' >&2; exit {status}"
    pacemaker.write("attrd_updater", f'echo "$@" >> {pacemaker.folder}/calls; {failure}')
    health = pacemaker.health(health_units=("web.service",))
    health.step()
    health.step()
    assert pacemaker.calls() == [QUERY, QUERY]
    assert len(pacemaker.said) == 1
    pacemaker.write("attrd_updater", f'echo "$@" >> {pacemaker.folder}/calls; echo \'value="red"\'')
    health.step()
    assert pacemaker.calls() == [QUERY, "--name #health-eip-agent --update red --delay 0"]


@pytest.mark.parametrize("status", [78, 105])
def test_pacemaker_is_told_again_when_it_did_not_listen(pacemaker: Pacemaker, status: int) -> None:
    answer = f"echo 'Could not query value of x: attribute does not exist' >&2; exit {status}"
    no_value = f'case "$*" in *--query) {answer};; esac'
    pacemaker.write("attrd_updater", f'echo "$@" >> {pacemaker.folder}/calls; {no_value}; exit 1')
    health = pacemaker.health(health_units=("web.service",))
    health.step()
    health.step()
    assert pacemaker.calls() == [QUERY, SET_GREEN, SET_GREEN]


def test_pacemaker_is_told_again_after_a_while(
    pacemaker: Pacemaker, monkeypatch: pytest.MonkeyPatch
) -> None:
    health = pacemaker.health(health_units=("web.service",))
    now = time.monotonic()
    health.step()
    health.step()
    assert pacemaker.calls() == [QUERY, SET_GREEN]
    monkeypatch.setattr("eip_agent.health.time.monotonic", lambda: now + 61.0)
    health.step()
    assert pacemaker.calls() == [SET_GREEN]


@pytest.fixture
def port() -> Iterator[tuple[int, list[bytes]]]:
    """A server that sends the list's parts, then nothing more, and keeps the connection."""
    parts: list[bytes] = []
    listener = socket.create_server(("127.0.0.1", 0))
    kept = []

    def serve() -> None:
        while True:
            try:
                channel, _ = listener.accept()
            except OSError:
                return
            kept.append(channel)
            with contextlib.suppress(OSError):
                for part in parts:
                    channel.sendall(part)
                    time.sleep(0.05)

    threading.Thread(target=serve, daemon=True).start()
    yield listener.getsockname()[1], parts
    listener.shutdown(socket.SHUT_RDWR)
    listener.close()


@pytest.mark.parametrize(
    ("parts", "good"),
    [
        ([b"HTTP/1.1 200 OK\r\n"], True),
        ([b"HTTP/1.0 302 Found\r\n"], True),
        ([b"HTT", b"P/1.1 20", b"4 None"], True),
        ([b"HTTP/1.1 503 No\r\n"], False),
        ([b"HTTP/1.1 404 No\r\n"], False),
        ([b"SSH-2.0-OpenSSH\r\n"], False),
        ([], False),
        ([b"H"] * 40, False),
    ],
)
def test_an_http_answer_counts_by_its_status_and_within_its_time(
    port: tuple[int, list[bytes]], parts: list[bytes], good: bool
) -> None:
    number, to_send = port
    to_send.extend(parts)
    began = time.monotonic()
    assert answers("127.0.0.1", number, b"GET / HTTP/1.0\r\n\r\n", 0.4) is good
    assert time.monotonic() - began < 0.8


def test_a_connection_counts_and_a_closed_port_does_not(port: tuple[int, list[bytes]]) -> None:
    assert connects("127.0.0.1", port[0], 0.5)
    with socket.create_server(("127.0.0.1", 0)) as closing:
        closed = closing.getsockname()[1]
    assert not connects("127.0.0.1", closed, 0.5)
    assert not answers("127.0.0.1", closed, b"x", 0.5)


def test_a_running_agent_tells_pacemaker_of_its_checks(
    tmp_path: Path, port: tuple[int, list[bytes]]
) -> None:
    number, to_send = port
    to_send.append(b"HTTP/1.1 503 Later\r\n")
    node = FakeNode(tmp_path)
    try:
        node.write_config(
            health_http=f"http://127.0.0.1:{number}/up?now=1",
            health_tcp=f"127.0.0.1:{number}",
            health_seconds=0.1,
            health_timeout_seconds=0.5,
        )
        node.start()

        def health() -> list[str]:
            return [call for call in node.calls("attrd_updater") if "#health" in call]

        wait_until(lambda: SET_RED in node.calls("attrd_updater"), "the node is red")
        assert f"check=http://127.0.0.1:{number}/up?now=1  healthy=False" in node.log()
        to_send[0] = b"HTTP/1.1 200 OK\r\n"
        wait_until(lambda: health()[-1] == SET_GREEN, "it is green again")
        told = health()
        assert node.stop() == 0
        assert health() == told, "its end changes nothing"
    finally:
        node.close()
