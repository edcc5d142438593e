"""The agent of this command's own version, as one file that installs it on a node."""

from __future__ import annotations

import runpy
import shlex
from collections.abc import Mapping
from pathlib import Path

from eip_arbiter_cli import __version__

_HERE = Path(__file__).resolve().parent


def installer(settings: Mapping[str, str]) -> bytes:
    """A file for root to run with `sh FILE`: it installs the agent, with these settings.

    The file is binary, and cannot be piped into a shell. It checks the settings on the node,
    before it changes anything. Equal settings give equal bytes.
    """
    words = shlex.join(f"{name}={value}" for name, value in sorted(settings.items()))
    first, _, rest = _single_file().partition(b"\n")
    return b"\n".join([first, f'set -- {words} "$@"'.encode(), rest])


def _single_file() -> bytes:
    """A wheel has it (see setup.py); a checkout makes it."""
    if (_HERE / "eip-agent.sh").exists():
        return (_HERE / "eip-agent.sh").read_bytes()
    build = runpy.run_path(str(_HERE.parents[2] / "node_agent/packaging/layout.py"))
    return bytes(build["single_file"](__version__))
