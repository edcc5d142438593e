"""Tests with a fake libcfg that a frozen Corosync does not block the agent."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from concurrent.futures import Future
from typing import Any

import pytest
from eip_agent.pacemaker import corosync
from eip_agent.pacemaker.corosync import LibraryLinks, LinkQueryError

from tests.support.agent.fake_node import FakeNode, wait_until

CS_OK = 1


class FakeLibcfg:
    """A libcfg in which one function blocks until the test resumes Corosync."""

    def __init__(self, blocking_function: str) -> None:
        self.resumed, self.blocked_calls, self.is_reachable = threading.Event(), 0, True

        def build(name: str) -> Any:
            def call(*arguments: Any) -> int:
                if name == "node_status_get":
                    arguments[3][8] = self.is_reachable
                if name == blocking_function and not self.resumed.is_set():
                    self.blocked_calls += 1
                    self.resumed.wait()
                return CS_OK

            return call

        for name in ("initialize", "node_status_get", "finalize"):
            setattr(self, f"corosync_cfg_{name}", build(name))


@pytest.fixture(params=["initialize", "node_status_get"])
def library(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> Iterator[FakeLibcfg]:
    fake = FakeLibcfg(request.param)
    monkeypatch.setattr("ctypes.CDLL", lambda _name: fake)
    monkeypatch.setattr(corosync, "is_corosync_stopped", lambda: False)
    yield fake
    fake.resumed.set()


def read_or_error(links: LibraryLinks) -> object:
    """Return the links or the error. Fail the test if the read does not return."""
    result: Future[object] = Future()

    def read() -> None:
        try:
            result.set_result(links.read([2]))
        except LinkQueryError as error:
            result.set_result(error)

    threading.Thread(target=read, daemon=True).start()
    return result.result(timeout=15)


def test_links_are_unknown_while_corosync_is_frozen_and_current_after_it_resumes(
    library: FakeLibcfg,
) -> None:
    links = LibraryLinks()
    for _ in range(50):
        assert isinstance(read_or_error(links), LinkQueryError)
    wait_until(lambda: library.blocked_calls, "the library is called")
    assert library.blocked_calls == 1
    library.is_reachable = False
    library.resumed.set()
    while isinstance(result := read_or_error(links), LinkQueryError):
        pass
    assert result == {2: False}, "the result of the call that timed out must be discarded"


FROZEN_LIBCFG = """
import ctypes, threading, types
from eip_agent.pacemaker import corosync
block = lambda *_: threading.Event().wait()
names = "corosync_cfg_initialize", "corosync_cfg_finalize", "corosync_cfg_node_status_get"
fake, load = types.SimpleNamespace(**dict.fromkeys(names, block)), ctypes.CDLL
ctypes.CDLL = lambda name: fake if name == "libcfg.so.7" else load(name)
corosync.is_corosync_stopped = lambda: False
"""


def test_agent_starts_reports_and_stops_while_corosync_is_frozen(node: FakeNode) -> None:
    node.patch_agent(FROZEN_LIBCFG)
    node.write_config(corosync_cfgtool="")
    node.start()
    assert "Corosync did not respond" in node.log()
    status = node.status()
    assert (status["links"], status["report"]["pacemaker"]["state"]) == (None, "online")
    assert not status["report"]["suspects"]
    assert node.stop() == 0
