"""Which tests `make test` runs, and the order in which files run side by side.

`make test` runs the tests marked `quick`: those of the product, but for the `long` ones, and two
scenes on a real cluster. `make test-all` runs them first, and then all others.
"""

from __future__ import annotations

import os
import signal
from itertools import groupby
from pathlib import Path

import pytest

from lab.cluster.enclosure import put_session_first

TESTS = Path(__file__).parent
PRODUCT = ("integration", "simulation", "unit")
"""Folders whose tests are quick unless they are marked `long` or are in a `SLOW` folder."""
SLOW = (
    "integration/alerts",
    "integration/cli",
    "integration/template",
    "unit/fuzzing",
    "unit/reconciler",
)
ELSEWHERE = ("cluster", "planted_bugs")
"""Folders in which single tests are marked `quick`."""
COMPUTING = ("packages", "simulation", "spec", "unit")
"""Folders in which no timeout of the product waits for the test's process."""


def _is_in(path: Path, folders: tuple[str, ...]) -> bool:
    return any(path.is_relative_to(TESTS / folder) for folder in folders)


def _is_quick_by_default(path: Path) -> bool:
    return _is_in(path, PRODUCT) and not _is_in(path, SLOW)


def _only_quick(config: pytest.Config) -> bool:
    return bool(config.getoption("markexpr") == "quick")


def pytest_configure(config: pytest.Config) -> None:
    """Give each worker a session of its own.

    Linux shares the processors among sessions first. Every daemon of a cluster and every function
    has one, so in a common session the workers, which are their AWS, would starve.
    """
    if hasattr(config, "workerinput"):
        os.setsid()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Keep a worker that plays AWS level with the real clusters beside it."""
    if hasattr(item.config, "workerinput"):
        # Some of the agent's unit tests run real threads with real timeouts.
        is_computing = _is_in(item.path, COMPUTING) and not _is_in(item.path, ("unit/agent",))
        put_session_first(first=not is_computing)


def pytest_keyboard_interrupt() -> None:
    """Pass Ctrl-C on to a worker's children, which the terminal does not reach."""
    if "PYTEST_XDIST_WORKER" in os.environ and os.getsid(0) == os.getpid():
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        os.killpg(0, signal.SIGINT)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not even import files that have no quick test."""
    may_be_quick = _is_quick_by_default(collection_path) or _is_in(collection_path, ELSEWHERE)
    is_slow_folder = collection_path != TESTS and collection_path.is_dir() and not may_be_quick
    return True if is_slow_folder and _only_quick(config) else None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the quick tests, and spread the real clusters among the other files.

    Clusters mostly wait. Side by side with tests that compute, they leave no processor idle.
    """
    for item in items:
        if _is_quick_by_default(item.path) and item.get_closest_marker("long") is None:
            item.add_marker("quick")
    files = [list(tests) for _, tests in groupby(items, key=lambda item: item.path)]
    places: list[tuple[float, bool, list[pytest.Item]]] = []
    for real in (True, False):
        alike = [f for f in files if (f[0].get_closest_marker("real_cluster") is not None) is real]
        places += [(number / len(alike), not real, file) for number, file in enumerate(alike)]
    places.sort(key=lambda place: place[:2])
    items[:] = [item for *_, file in places for item in file]


def pytest_terminal_summary(
    terminalreporter: pytest.TerminalReporter, config: pytest.Config
) -> None:
    """Say what was left out."""
    if _only_quick(config):
        terminalreporter.write_line(
            "Not run: long tests, most real clusters, and the tests of the tools, the docs and the "
            "packages. `make test-all` runs them (about 50 min)."
        )
