"""Helpers for waiting and for modifying the example template."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path


def eventually(condition: Callable[[], Any], seconds: float = 30.0) -> Any:
    """Poll `condition` until it returns a truthy value, and return that value."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        if result := condition():
            return result
        time.sleep(0.01)
    raise AssertionError(f"condition not met within {seconds} s: {condition}")


def modify_template(example: Path, folder: Path, old: str, new: str) -> Path:
    """Write a copy of the example template with `old` replaced by `new`, and return its path."""
    text = example.read_text()
    assert old in text
    (folder / "functions").symlink_to(example.parent / "functions")
    (folder / "layers").symlink_to(example.parent / "layers")
    (folder / "template.yaml").write_text(text.replace(old, new))
    return folder / "template.yaml"
