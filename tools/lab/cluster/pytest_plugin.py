"""A pytest plugin that runs the tests marked `real_cluster` in a sandbox.

The outer pytest starts an inner pytest in a sandbox, sends it one test at a time, and relays its
reports. Each worker of `-n` has its own sandbox, and replaces it after a test has failed. Use the
marker `real_cluster(outside=True)` for a test that has the same requirements but creates its own
sandboxes. To enable the plugin, import its hooks in a conftest.py.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import socket
import sys
import tempfile
from typing import IO, TYPE_CHECKING, Any

import pytest
import pytest_timeout  # type: ignore[import-untyped]

from tools.lab.cluster import sandbox

if TYPE_CHECKING:
    from collections.abc import Iterator
    from subprocess import Popen

MARKER = "real_cluster"
_SOCKET_VARIABLE = "EIP_ARBITER_LAB_SOCKET"
_TAIL_CHARACTERS = 4000
_LOG_LINES = 60
_REPORT_SECONDS = 60
_IMPORTANT_LOG_LINE = re.compile(r"\t(notice|warning|error|crit):")


def _needs_sandbox(item: pytest.Item) -> bool:
    marker = item.get_closest_marker(MARKER)
    return marker is not None and not marker.kwargs.get("outside", False)


def _is_inner_pytest() -> bool:
    return sandbox.is_inside() and _SOCKET_VARIABLE in os.environ


class _InnerPytest:
    """The pytest process that runs tests in a sandbox, until `close` is called."""

    def __init__(self, session: pytest.Session) -> None:
        self.config = session.config
        self._output: IO[bytes] = tempfile.TemporaryFile()  # noqa: SIM115 - read later
        files = sorted({str(item.path) for item in session.items if _needs_sandbox(item)})
        options = ["-q", "-p", "no:cacheprovider", f"--rootdir={self.config.rootpath}"]
        self._socket, theirs = socket.socketpair()
        self._reports = self._socket.makefile()
        with theirs:
            os.environ[_SOCKET_VARIABLE] = str(theirs.fileno())
            self.process: Popen[bytes] = sandbox.start(
                [sys.executable, "-m", "pytest", *options, *files],
                output=self._output,
                pass_fds=(theirs.fileno(),),
            )
            del os.environ[_SOCKET_VARIABLE]

    def close(self) -> None:
        """Destroy the sandbox."""
        self.process.kill()
        self.process.wait()
        for each in (self._reports, self._socket, self._output):
            each.close()

    def run(self, item: pytest.Item, nextitem: pytest.Item | None) -> Iterator[pytest.TestReport]:
        """Run one test, and yield its reports as they arrive, ending with the teardown report."""
        names = [item.nodeid, nextitem.nodeid if nextitem else None]
        with contextlib.suppress(ConnectionError):  # The sandbox has exited.
            self._socket.sendall(json.dumps(names).encode() + b"\n")
            for line in self._reports:
                report = self.config.hook.pytest_report_from_serializable(
                    config=self.config, data=json.loads(line)
                )
                if not isinstance(report, pytest.TestReport) or report.nodeid != item.nodeid:
                    raise RuntimeError(f"Expected a report for {item.nodeid}, but received {line}")
                yield report
                if report.when == "teardown":
                    return
        self._output.seek(0)
        text = self._output.read().decode(errors="replace")[-_TAIL_CHARACTERS:]
        yield pytest.TestReport(
            nodeid=item.nodeid,
            location=item.location,
            keywords={},
            outcome="failed",
            longrepr=f"The sandbox exited with code {self.process.wait()}:\n{text}",
            when="call",
        )


_INNER = pytest.StashKey[_InnerPytest]()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    """Relay a test's reports from the sandbox instead of running the test in this process."""
    if sandbox.is_inside() or not _needs_sandbox(item) or sandbox.find_missing_requirements():
        return None
    stash = item.config.stash
    if _INNER not in stash:
        stash[_INNER] = _InnerPytest(item.session)
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    has_failed = False
    for report in stash[_INNER].run(item, nextitem):
        has_failed |= report.failed
        item.ihook.pytest_runtest_logreport(report=report)
    if has_failed or not nextitem:  # A failure can leave processes or firewall rules behind.
        stash[_INNER].close()
        del stash[_INNER]
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    # Tear down the fixtures of earlier tests that ran in this process, as the default hook does.
    item.session._setupstate.teardown_exact(nextitem)  # noqa: SLF001
    return True


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool | None:
    """In the sandbox, run the tests that the outer pytest requests."""
    if not _is_inner_pytest():
        return None
    items = {item.nodeid: item for item in session.items}
    with open(int(os.environ[_SOCKET_VARIABLE]), closefd=False) as requests:
        for name, next_name in map(json.loads, requests):
            item = items[name]
            item.ihook.pytest_runtest_protocol(item=item, nextitem=items.get(next_name))
    return True


def pytest_timeout_set_timer(item: pytest.Item, settings: pytest_timeout.Settings) -> bool | None:
    """Let the inner pytest time out first, because a timeout in the outer one ends the run."""
    if sandbox.is_inside() or not _needs_sandbox(item):
        return None
    settings = settings._replace(timeout=settings.timeout + _REPORT_SECONDS)
    return bool(pytest_timeout.pytest_timeout_set_timer(item, settings))


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip a test if this machine cannot run a real cluster. In CI, fail the test instead."""
    if item.get_closest_marker(MARKER) is None or sandbox.is_inside():
        return
    missing = sandbox.find_missing_requirements()
    if missing:
        abort = pytest.fail if os.environ.get("CI") == "true" else pytest.skip
        abort(f"Cannot run a real cluster. Missing: {', '.join(missing)}")


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Send a report from the sandbox to the outer pytest, with Pacemaker's logs on a failure."""
    if not _is_inner_pytest():
        return
    if report.failed:
        report.sections += _read_log_tails()
    data: dict[str, Any] | None = _CONFIG[0].hook.pytest_report_to_serializable(
        config=_CONFIG[0], report=report
    )
    os.write(int(os.environ[_SOCKET_VARIABLE]), json.dumps(data).encode() + b"\n")


def _read_log_tails() -> Iterator[tuple[str, str]]:
    """Yield a title and the end of the log for each node. The logs are deleted with the sandbox."""
    for node in sorted(sandbox.STATE.glob("nodes/*")):
        for log in node.glob("disk/var/log/pacemaker/pacemaker.log"):
            lines = filter(_IMPORTANT_LOG_LINE.search, log.read_text(errors="replace").splitlines())
            yield f"Pacemaker's log on {node.name}", "\n".join([*lines][-_LOG_LINES:])


_CONFIG: list[pytest.Config] = []


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """Save the configuration, which pytest does not pass to `pytest_runtest_logreport`."""
    _CONFIG[:] = [session.config]
