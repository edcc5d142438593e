"""Temporary copies of the project, for tests that edit source files."""

from __future__ import annotations

import shutil
from pathlib import Path

ROOT = Path(__file__).parents[1]
_GENERATED = ("__pycache__", "node_modules", "build", "dist")


def copy_project(destination: Path) -> Path:
    """Copy the working tree, without hidden and generated files, and return the copy's root."""
    ignore = shutil.ignore_patterns(".*", *_GENERATED)
    shutil.copytree(ROOT, destination, ignore=ignore, symlinks=True)
    return destination
