"""Temporary copies of the project, for tests and tools that edit source files."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

ROOT = Path(__file__).parents[1]
_GENERATED = ("__pycache__", "node_modules", "build", "dist", "acceptance-report")


def copy_project(destination: Path) -> Path:
    """Copy the working tree, without hidden and generated files, and return the copy's root."""
    ignore = shutil.ignore_patterns(".*", *_GENERATED)
    shutil.copytree(ROOT, destination, ignore=ignore, symlinks=True)
    return destination


def build_isolated_environment() -> dict[str, str]:
    """Return an environment in which a process in a copy cannot import from the working tree."""
    return {
        name: value
        for name, value in os.environ.items()
        if name != "PYTHONPATH" and not name.startswith("PYTEST_")
    }
