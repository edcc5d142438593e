"""Starts a cluster for each case, and checks every scenario. See `tests.cluster.harness`.

The tests run in a sandbox, which leaves nothing behind on the machine.
"""

import dataclasses
import inspect
import shutil
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.harness import LOG_FOLDER, MEASUREMENTS_PROPERTY, fork_server
from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.observer import Outcome, run_case
from tests.cluster.harness.scenario import Case, list_parameters
from tests.cluster.harness.variants import VARIANTS, find_missing_packages, start_cluster
from tests.support.prerequisites import require
from tools.lab.cluster import sandbox
from tools.lab.cluster.node import BASE_IMAGE, CLEAN_ENVIRONMENT, SHARED
from tools.lab.cluster.pytest_plugin import (
    pytest_runtest_logreport,
    pytest_runtest_protocol,
    pytest_runtest_setup,
    pytest_runtestloop,
    pytest_sessionstart,
    pytest_timeout_set_timer,
)

__all__ = [
    "pytest_runtest_logreport",
    "pytest_runtest_protocol",
    "pytest_runtest_setup",
    "pytest_runtestloop",
    "pytest_sessionstart",
    "pytest_timeout_set_timer",
]

NODE_PYTHON = "/usr/bin/python3"


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Create one test for each case of a scenario."""
    if parameters := list(list_parameters(metafunc.definition)):
        metafunc.parametrize("case", parameters)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Start with the cases that migrate. They take longest, so workers would idle at the end."""

    def has_migration(item: pytest.Item) -> bool:
        case = item.callspec.params.get("case") if hasattr(item, "callspec") else None
        return isinstance(case, Case) and bool(case.migrates_from)

    items.sort(key=has_migration, reverse=True)


@pytest.fixture(scope="module")
def outcomes() -> list[Outcome]:
    """Return the outcomes of the cases that have run in this file."""
    return []


@pytest.fixture
def cluster(case: Case, outcomes: list[Outcome]) -> Iterator[Cluster]:  # noqa: ARG001 - for the hook
    """Start a new cluster. `pytest_pyfunc_call` checks each test that uses this fixture."""
    missing = find_missing_packages(VARIANTS[case.variant])
    require(f"{', '.join(missing)}. Run: tools/install-packages.sh", available=not missing)
    with start_cluster(case) as running_cluster:
        yield running_cluster


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Run a scenario and its checks.

    The fixture cannot do that itself, because pytest would count a scenario as passed before the
    fixture's checks run. An expected failure would then be reported as an unexpected success.
    """
    fixtures: dict[str, Any] = pyfuncitem.funcargs
    if not isinstance(cluster := fixtures.get("cluster"), Cluster):
        return None
    case: Case = fixtures["case"]
    arguments = {name: fixtures[name] for name in inspect.signature(pyfuncitem.obj).parameters}
    try:
        outcome = run_case(cluster, case, lambda: pyfuncitem.obj(**arguments))
        fixtures["outcomes"].append(outcome)
        values = {**dataclasses.asdict(outcome.measurements), "has_finished": outcome.has_finished}
        pyfuncitem.user_properties.append((MEASUREMENTS_PROPERTY, values))
        case.raise_for(outcome.violations)
    except BaseException:
        folder = LOG_FOLDER / pyfuncitem.name
        cluster.machines.save_logs(folder)
        for file in cluster.aws.work_dir.glob("*.jsonl"):
            shutil.copy(file, folder)
        cluster.log(f"The logs are in {folder}")
        raise
    finally:
        cluster.timeline.flush()
    return True


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print what each case has measured, so that a contributor can choose its limits."""
    lines = [
        f"{report.head_line}: " + ", ".join(f"{k}={v}" for k, v in values.items() if v is not None)
        for reports in terminalreporter.stats.values()
        for report in reports
        if getattr(report, "when", "") == "call"
        and (values := dict(report.user_properties).get(MEASUREMENTS_PROPERTY))
    ]
    if lines:
        terminalreporter.section("measurements")
        terminalreporter.line("\n".join(lines))


@pytest.fixture(scope="session", autouse=True)
def _start_fork_server() -> Iterator[None]:
    """Make the nodes run `pcs` and the AWS CLI through `fork_server`."""
    if not sandbox.is_inside():
        yield
        return
    address = str(SHARED / "fork-server.sock")
    for launcher, module in fork_server.MODULE_BY_LAUNCHER.items():
        client = BASE_IMAGE / launcher.lstrip("/")
        client.parent.mkdir(parents=True, exist_ok=True)
        client.write_text(fork_server.CLIENT_TEMPLATE.format(address=address, module=module))
        client.chmod(0o755)
    Path(address).unlink(missing_ok=True)
    with socket.create_server(address, family=socket.AF_UNIX) as listener:
        command = [NODE_PYTHON, "-I", fork_server.__file__, str(listener.fileno())]
        server = subprocess.Popen(command, pass_fds=[listener.fileno()], env=CLEAN_ENVIRONMENT)
    yield
    server.kill()
    server.wait()
