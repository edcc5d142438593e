"""Health checks, their hysteresis, and the node attribute that they set in Pacemaker."""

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
from eip_agent.health import HealthMonitor, Hysteresis, check_http, check_tcp
from eip_agent.log import NOTICE
from eip_agent.pacemaker.actions.cib_writer import CibWriter
from eip_agent.pacemaker.actions.node_attribute import HealthAttribute
from eip_agent.system import REAL_SYSTEM

from tests.support.agent.builders import build_node_state, with_view
from tests.support.agent.fake_commands import FakeCommands
from tests.support.agent.fake_node import FakeNode, wait_until
from tests.support.agent.log import capture_log, get_fields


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
def test_state_changes_only_after_consecutive_results(outcomes: str, red: bool) -> None:
    state = Hysteresis(3, 2, red=False)
    changes = [state.record(passed=letter == "g") for letter in outcomes]
    assert state.red is red
    assert sum(changes) % 2 == int(red)


class FakeTools:
    """Fake `attrd_updater` and `systemctl` commands, controlled by files in a directory."""

    def __init__(self, folder: Path, commands: FakeCommands) -> None:
        self.folder, self.commands = folder, commands
        self.snapshot = build_node_state()
        self.log_records = capture_log(get_fields)
        self.write(
            "attrd_updater",
            f'echo "$@" >> {folder}/calls; [ ! -e {folder}/known ] || cat {folder}/known',
        )
        self.write("systemctl", f"[ -e {folder}/up ] || exit 3")
        (folder / "up").touch()

    def write(self, name: str, text: str) -> None:
        self.commands.install(name, text)

    def calls(self) -> list[str]:
        """Return and clear the recorded arguments of `attrd_updater`."""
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
        return HealthMonitor(
            settings, HealthAttribute(CibWriter(REAL_SYSTEM, lambda: self.snapshot))
        )


@pytest.fixture
def pacemaker(tmp_path: Path, commands: FakeCommands) -> FakeTools:
    return FakeTools(tmp_path, commands)


QUERY = "--name #health-eip-agent --query"
SET_RED, SET_GREEN = (
    f"--name #health-eip-agent --update {value} --delay 0" for value in ("red", "green")
)


def test_node_turns_red_when_unit_fails_and_green_when_it_recovers(
    pacemaker: FakeTools,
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
    assert pacemaker.log_records == [
        {"level": logging.WARNING, "check": "unit web.service", "healthy": False},
        {"level": NOTICE, "check": "unit web.service", "healthy": True},
    ]


@pytest.mark.parametrize(
    ("units", "change"),
    [(("web.service",), SET_GREEN), ((), "--name #health-eip-agent --delete")],
    ids=["update", "delete"],
)
def test_postponed_change_of_the_attribute_is_retried_soon(
    pacemaker: FakeTools, units: tuple[str, ...], change: str
) -> None:
    (pacemaker.folder / "known").write_text('value="green"')
    health = pacemaker.health(health_units=units, health_seconds=60)
    without_dc = with_view(resources__promotable=frozenset({"db-clone"}))
    pacemaker.snapshot = build_node_state(pacemaker=without_dc)
    assert (health.step(), pacemaker.calls()) == (5.0, [QUERY])
    pacemaker.snapshot = build_node_state()
    health.step()
    assert pacemaker.calls()[-1] == change


@pytest.mark.parametrize(
    "systemctl",
    ["echo Failed to connect to bus >&2; exit 1", "exec sleep 5", "kill -9 $$", None],
    ids=["no bus", "hangs", "dies", "is not there"],
)
def test_check_keeps_its_state_when_systemd_is_unavailable(
    pacemaker: FakeTools, systemctl: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    health = pacemaker.health(health_units=("web.service",), health_timeout_seconds=0.1)
    if systemctl is None:
        pacemaker.commands.hide("systemctl")
    else:
        pacemaker.write("systemctl", systemctl)
    for _ in range(4):
        health.step()
    assert health.failing == []
    assert pacemaker.log_records == [{"level": logging.WARNING, "check": "unit web.service"}], (
        "the warning is logged once"
    )
    monkeypatch.setitem(vars(health._settings), "health_timeout_seconds", 20)  # noqa: SLF001
    pacemaker.write("systemctl", "exit 4")
    health.step()
    health.step()
    assert health.failing == ["unit web.service"]


def test_unit_name_is_passed_after_option_separator(pacemaker: FakeTools) -> None:
    pacemaker.write("systemctl", f'echo "$@" > {pacemaker.folder}/asked')
    pacemaker.health(health_units=("web.service",)).step()
    asked = (pacemaker.folder / "asked").read_text()
    assert asked == "is-active --quiet -- web.service\n"


def test_red_state_survives_agent_restart(pacemaker: FakeTools) -> None:
    (pacemaker.folder / "known").write_text('name="#health-eip-agent" host="n1" value="red"\n')
    health = pacemaker.health(health_units=("web.service",))
    health.step()
    assert pacemaker.calls() == [QUERY, SET_RED]
    health.step()
    assert pacemaker.calls() == [SET_GREEN]


@pytest.mark.parametrize(("known", "deleted"), [("red", True), ("green", True), ("", False)])
def test_attribute_is_deleted_when_no_checks_are_configured(
    pacemaker: FakeTools, known: str, deleted: bool
) -> None:
    text = f'name="#health-eip-agent" host="n1" value="{known}"\n'
    (pacemaker.folder / "known").write_text(text)
    health = pacemaker.health()
    health.step()
    health.step()
    assert pacemaker.calls() == [QUERY] + ["--name #health-eip-agent --delete"] * deleted


@pytest.mark.parametrize("status", [1, 102, 105, 124])
def test_attribute_is_not_written_until_it_has_been_read(pacemaker: FakeTools, status: int) -> None:
    failure = f"echo 'Could not connect to attribute manager' >&2; exit {status}"
    pacemaker.write("attrd_updater", f'echo "$@" >> {pacemaker.folder}/calls; {failure}')
    health = pacemaker.health(health_units=("web.service",))
    health.step()
    health.step()
    assert pacemaker.calls() == [QUERY, QUERY]
    assert len(pacemaker.log_records) == 1
    pacemaker.write("attrd_updater", f'echo "$@" >> {pacemaker.folder}/calls; echo \'value="red"\'')
    health.step()
    assert pacemaker.calls() == [QUERY, "--name #health-eip-agent --update red --delay 0"]


@pytest.mark.parametrize("status", [78, 105])
def test_failed_attribute_update_is_retried(pacemaker: FakeTools, status: int) -> None:
    response = f"echo 'Could not query value of x: attribute does not exist' >&2; exit {status}"
    no_value = f'case "$*" in *--query) {response};; esac'
    pacemaker.write("attrd_updater", f'echo "$@" >> {pacemaker.folder}/calls; {no_value}; exit 1')
    health = pacemaker.health(health_units=("web.service",))
    health.step()
    health.step()
    assert pacemaker.calls() == [QUERY, SET_GREEN, SET_GREEN]


def test_attribute_is_rewritten_after_one_minute(
    pacemaker: FakeTools, monkeypatch: pytest.MonkeyPatch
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
    """Yield a server's port and the chunks that it sends. The server keeps connections open."""
    parts: list[bytes] = []
    listener = socket.create_server(("127.0.0.1", 0))
    connections = []

    def serve() -> None:
        while True:
            try:
                connection, _ = listener.accept()
            except OSError:
                return
            connections.append(connection)
            with contextlib.suppress(OSError):
                for part in parts:
                    connection.sendall(part)
                    time.sleep(0.05)

    threading.Thread(target=serve, daemon=True).start()
    yield listener.getsockname()[1], parts
    listener.shutdown(socket.SHUT_RDWR)
    listener.close()


@pytest.mark.parametrize(
    ("parts", "passed"),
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
def test_http_check_passes_only_on_timely_2xx_or_3xx(
    port: tuple[int, list[bytes]], parts: list[bytes], passed: bool
) -> None:
    number, to_send = port
    to_send.extend(parts)
    started_at = time.monotonic()
    assert check_http("127.0.0.1", number, b"GET / HTTP/1.0\r\n\r\n", 0.4) is passed
    assert time.monotonic() - started_at < 0.8


def test_checks_fail_when_port_is_closed(port: tuple[int, list[bytes]]) -> None:
    assert check_tcp("127.0.0.1", port[0], 0.5)
    with socket.create_server(("127.0.0.1", 0)) as closing:
        closed = closing.getsockname()[1]
    assert not check_tcp("127.0.0.1", closed, 0.5)
    assert not check_http("127.0.0.1", closed, b"x", 0.5)


def test_running_agent_writes_check_results_to_pacemaker(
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
        updates = health()
        assert node.stop() == 0
        assert health() == updates, "stopping the agent leaves the attribute unchanged"
    finally:
        node.close()
