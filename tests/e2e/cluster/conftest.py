"""Runs each test file in its own sandbox. See `tools.lab.cluster.pytest_plugin`."""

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
