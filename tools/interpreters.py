"""The other Pythons that a machine may have, of pyenv's or on the path."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path


def interpreter(version: str) -> str | None:
    """One that runs and is of this version, such as "3.9"; None where there is none."""
    built = sorted(Path.home().glob(f".pyenv/versions/{version}.*/bin/python"))
    for candidate in (*map(str, built), shutil.which(f"python{version}")):
        if candidate is None:
            continue
        command = [candidate, "-c", "import sys; print('%d.%d' % sys.version_info[:2])"]
        said = subprocess.run(command, capture_output=True, text=True, check=False, timeout=20)
        if said.stdout.strip() == version:
            return candidate
    return None
