"""Plays the part of systemd for the nodes' agents."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Mapping
from pathlib import Path

from tools.lab.cluster.node import Node
from tools.lab.environment import start_agent
from tools.lab.faults.base import Lab

AGENT_RESTART_SECONDS = 1.0
"""`RestartSec` of the agent's unit."""


def keep_agents_running(
    lab: Lab, held: Mapping[str, int], ended_by_itself: list[str], over: threading.Event
) -> None:
    """Plays the part of systemd for agents that end by themselves: `Restart=always`.

    Args:
        lab: where the nodes are.
        held: on how many faults' account a node's agent may be down.
        ended_by_itself: gets the name of each node whose agent had to be started again.
        over: ends this.
    """

    def is_gone(name: str) -> bool:
        node = lab.cluster.node(name)
        running = not node.powered or node.pids("eip-agent") or _is_starting(node)
        return not running and not held.get(name)  # asked last: a fault may just have begun

    gone_before = set[str]()
    while not over.wait(AGENT_RESTART_SECONDS):
        gone = set(filter(is_gone, lab.cluster.nodes))
        # Twice in a row: systemd waits before it starts one again.
        for name in gone & gone_before:
            ended_by_itself.append(name)
            start_agent(lab.cluster, name)
        gone_before = gone - gone_before


def _is_starting(node: Node) -> bool:
    """An agent is called Python until it has loaded, which takes seconds on a busy machine."""
    for pid in node.pids("python"):
        with contextlib.suppress(OSError):
            if b"eip-agent" in Path(f"/proc/{pid}/cmdline").read_bytes():
                return True
    return False
