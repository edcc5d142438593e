# ruff: noqa: INP001 - this directory is not a Python package
"""Print the `cluster_id` of the agent's configuration file, which is on stdin in Base64."""

from __future__ import annotations

import base64
import sys
from pathlib import Path

_ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = str(_ROOT / "node_agent/src"), str(_ROOT / "layers/contract/python")

from eip_agent.config import parse_file  # noqa: E402 - these imports need the new path
from eip_contract.ini import IniError  # noqa: E402


def main() -> None:
    """Print the value, which is empty on a node without a cluster, or exit with an error."""
    try:
        values, errors = parse_file(base64.b64decode(sys.stdin.read()))
    except IniError as error:
        sys.exit(str(error))
    if errors:
        sys.exit("; ".join(errors))
    sys.stdout.write(values.get("cluster_id", ""))


if __name__ == "__main__":
    main()
