"""The test suite. CONTRIBUTING.md explains which folder a test belongs in.

The shipped packages are not installed in the virtual environment, because a Lambda function or an
agent that a test starts must find only its own code. This module makes them importable for the
tests and for commands such as `python -m tests.simulation`.
"""

import sys
from pathlib import Path

ROOT = Path(__file__).parents[1]
"""The root of the repository."""

_SOURCE_FOLDERS = ("layers/contract/python", "layers/core/python", "node_agent/src", "cli/src")
sys.path[:0] = [path for name in _SOURCE_FOLDERS if (path := str(ROOT / name)) not in sys.path]
