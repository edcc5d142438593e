"""What `test_advice.py` shares with other tests."""

from __future__ import annotations

import re
import subprocess

from tests.support.agent.setup_cluster import (
    FakeCluster,
)


def follow(cluster: FakeCluster, command: str) -> None:
    """Run a command in a shell, and let Pacemaker react."""
    subprocess.run(["sh", "-ec", command], check=True)
    cluster.settle()


def find_last_command(message: str) -> str:
    command: str = re.findall("[Rr]un: (.*)", message)[-1]
    return command
