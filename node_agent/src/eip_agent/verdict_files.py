"""Writes the verdicts of `arrival` to the files that a waiting start reads.

A file has the verdict and the daemon's process ID, so that no start waits for a dead daemon.
"""

from __future__ import annotations

import contextlib
import glob
import os
from collections.abc import Mapping

from eip_agent.arrival import Verdict


def get_path(run_dir: str, name: str) -> str:
    """Return the file with the verdict for a followed resource."""
    return os.path.join(run_dir, f"wait-{name}")


def write(run_dir: str, verdicts: Mapping[str, Verdict]) -> None:
    """Write each verdict to its file. If that fails, the waiting start ends at its time limit."""
    current = {get_path(run_dir, name) for name in verdicts}
    for path in set(glob.glob(get_path(glob.escape(run_dir), "*"))) - current:
        with contextlib.suppress(OSError):  # No start must wait for an IP that was removed.
            os.remove(path)
    for name, verdict in verdicts.items():
        path = get_path(run_dir, name)
        with contextlib.suppress(OSError):
            with open(f"{path}.new", "w", encoding="ascii") as file:
                file.write(f"{verdict.value} {os.getpid()}\n")
            os.replace(f"{path}.new", path)
