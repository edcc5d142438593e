"""A model of the wait in `node_agent/ocf/floating-ip`, which follows the shipped verdicts."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from eip_agent.rules import arrival
from eip_agent.rules.arrival import Verdict

if TYPE_CHECKING:
    from tests.simulation.model.node import Node

POLL_SECONDS = 0.05
MAX_WAIT_SECONDS = 20.0


@dataclass(frozen=True)
class Wait:
    """The settings of a followed resource whose start waits for its IP.

    Attributes:
        api_delay_seconds: The longest wait for instance metadata after the IP has moved.
        timeout_seconds: The timeout of the start.
    """

    api_delay_seconds: int = 3
    timeout_seconds: int = 180

    @property
    def limit_seconds(self) -> float:
        """The longest wait."""
        return min(self.timeout_seconds * 2 / 3, MAX_WAIT_SECONDS + self.api_delay_seconds)


def wait_for_ip(node: Node, resource: str, wait: Wait) -> Iterator[float]:
    """Yield the seconds of each pause in a start, until the start may end."""
    loop = node.loop
    ends_at = loop.now + wait.limit_seconds
    node.host.alert.set()
    # The daemon writes each new verdict to a file immediately. A frozen daemon leaves its last
    # verdict there, and the script ignores the file of a dead daemon.
    while node.agent:
        verdict = arrival.list_verdicts(node.agent.shared.snapshot)[resource]
        if verdict is Verdict.MOVED:
            ends_at = min(ends_at, loop.now + wait.api_delay_seconds)
        if verdict is Verdict.GO or loop.now >= ends_at:
            return
        yield POLL_SECONDS
