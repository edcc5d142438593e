"""Runs each test file in its own sandbox, and reduces the startup time of programs on the nodes.

The benchmarks do not use these fixtures, so they measure the normal startup times.
"""

import shutil
import socket
import subprocess
from collections.abc import Iterator

import pytest

from tests import ROOT
from tests.e2e.cluster import fork_server
from tools.lab.cluster import sandbox
from tools.lab.cluster.node import BASE_IMAGE, CLEAN_ENVIRONMENT
from tools.lab.cluster.pytest_plugin import (
    pytest_runtest_logreport,
    pytest_runtest_protocol,
    pytest_runtest_setup,
    pytest_sessionstart,
)

__all__ = [
    "pytest_runtest_logreport",
    "pytest_runtest_protocol",
    "pytest_runtest_setup",
    "pytest_sessionstart",
]

NODE_PYTHON = "/usr/bin/python3"


@pytest.fixture(scope="session", autouse=True)
def _precompile_agent() -> None:
    """Give the nodes the agent's bytecode, which `eip-agent` would otherwise compile on each run.

    Python checks the bytecode against a hash of the source files that the package installs.
    """
    if not sandbox.is_inside():
        return
    library = BASE_IMAGE / "usr/lib/eip-agent"
    for source in ("node_agent/src", "layers/contract/src"):
        ignore = shutil.ignore_patterns("__pycache__")
        shutil.copytree(ROOT / source, library, ignore=ignore, dirs_exist_ok=True)
    compile_all = [NODE_PYTHON, "-IS", "-m", "compileall", "-q", "--invalidation-mode=checked-hash"]
    subprocess.run([*compile_all, library], check=True)
    for path in library.rglob("*"):
        if path.is_file() and path.suffix != ".pyc":
            path.unlink()


@pytest.fixture(scope="session", autouse=True)
def _start_fork_server() -> Iterator[None]:
    """Make the nodes run `pcs` and `aws` through `fork_server`."""
    if not sandbox.is_inside():
        yield
        return
    address = str(sandbox.STATE / "fork-server.sock")
    for launcher, module in fork_server.MODULE_BY_LAUNCHER.items():
        client = BASE_IMAGE / launcher.lstrip("/")
        client.parent.mkdir(parents=True, exist_ok=True)
        client.write_text(fork_server.CLIENT_TEMPLATE.format(address=address, module=module))
        client.chmod(0o755)
    with socket.create_server(address, family=socket.AF_UNIX) as listener:
        command = [NODE_PYTHON, "-I", fork_server.__file__, str(listener.fileno())]
        server = subprocess.Popen(command, pass_fds=[listener.fileno()], env=CLEAN_ENVIRONMENT)
    yield
    server.kill()
    server.wait()
