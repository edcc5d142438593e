"""A pytest plugin that runs the tests marked `real_cluster` in one sandbox per file.

For each file, the outer pytest starts an inner pytest in a sandbox and relays its test reports.
The files are isolated, so they can run in parallel with `-n 4 --dist loadfile`. Use the marker
`real_cluster(outside=True)` for a test that has the same requirements but creates its own
sandboxes. To enable the plugin, import its hooks in a conftest.py.
"""

from __future__ import annotations

import json
import os
import re
import sys
import tempfile
from typing import IO, TYPE_CHECKING, Any

import pytest
import pytest_timeout  # type: ignore[import-untyped]

from tools.lab.cluster import sandbox

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path
    from subprocess import Popen

MARKER = "real_cluster"
_REPORT_FD_VARIABLE = "EIP_ARBITER_LAB_REPORTS"
_TAIL_CHARACTERS = 4000
_LOG_LINES = 60
_REPORT_SECONDS = 60
_IMPORTANT_LOG_LINE = re.compile(r"\t(notice|warning|error|crit):")


def _needs_sandbox(item: pytest.Item) -> bool:
    marker = item.get_closest_marker(MARKER)
    return marker is not None and not marker.kwargs.get("outside", False)


class _InnerPytest:
    """The pytest process that runs the tests of one file in a sandbox."""

    def __init__(self, session: pytest.Session, file: Path) -> None:
        self.config = session.config
        self.file = file
        read_end, write_end = os.pipe()
        self._output: IO[bytes] = tempfile.TemporaryFile()  # noqa: SIM115 - read later
        names = [
            item.nodeid for item in session.items if item.path == file and _needs_sandbox(item)
        ]
        os.environ[_REPORT_FD_VARIABLE] = str(write_end)
        options = ["-q", "-p", "no:cacheprovider", f"--rootdir={self.config.rootpath}"]
        self.process: Popen[bytes] = sandbox.start(
            [sys.executable, "-m", "pytest", *options, *names],
            output=self._output,
            pass_fds=(write_end,),
        )
        del os.environ[_REPORT_FD_VARIABLE]
        os.close(write_end)
        self._reports = os.fdopen(read_end)

    def read_reports(self, item: pytest.Item) -> Iterator[pytest.TestReport]:
        """Yield the reports of one test as they arrive, ending with the teardown report."""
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
    if _INNER not in stash or stash[_INNER].file != item.path:
        stash[_INNER] = _InnerPytest(item.session, item.path)
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    for report in stash[_INNER].read_reports(item):
        item.ihook.pytest_runtest_logreport(report=report)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    # Tear down the fixtures of earlier tests that ran in this process, as the default hook does.
    item.session._setupstate.teardown_exact(nextitem)  # noqa: SLF001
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
    if not sandbox.is_inside() or _REPORT_FD_VARIABLE not in os.environ:
        return
    if report.failed:
        report.sections += _read_log_tails()
    data: dict[str, Any] | None = _CONFIG[0].hook.pytest_report_to_serializable(
        config=_CONFIG[0], report=report
    )
    os.write(int(os.environ[_REPORT_FD_VARIABLE]), json.dumps(data).encode() + b"\n")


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
