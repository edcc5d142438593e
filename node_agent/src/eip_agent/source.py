"""The boundary between the agent's core and the cluster manager.

A role source determines whether this node should be active, and writes the result to the shared
`StateStore` as a `ClusterView`. The core itself runs no cluster manager commands. Pacemaker is the
only role source, and `eip_agent.daemon` selects it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from eip_contract.report import RequestProgress

from eip_agent.task import Task


class RoleSource(Protocol):
    """The daemon's interface to the cluster manager, which is Pacemaker.

    An implementation polls the cluster, writes the result to the `StateStore`, and runs commands
    such as resource cleanups.
    """

    def run_first_poll(self) -> None:
        """Poll the cluster manager before any task starts, so that the first report is accurate."""

    def list_tasks(self) -> Sequence[Task]:
        """Return the tasks that poll the cluster manager and act on the results."""

    def on_failure(self, resource: str) -> None:
        """Record that a start was refused or that a monitor action found the floating IP lost.

        The cluster manager counts both as a resource failure, which the role source must clean up
        later. The caller may hold the `StateStore` lock, so this method must not run a command.
        """

    def on_refusal(self, resource: str, started_at: float) -> None:
        """Prepare the cluster manager for the failure of a start that began at a monotonic time.

        The start action waits for this method. The caller does not hold the `StateStore` lock.
        """

    def on_loss(self, resource: str) -> None:
        """Prepare the cluster manager for a monitor result that reports the floating IP as lost.

        The monitor action waits for this method. The caller does not hold the `StateStore` lock.
        """

    def get_request_progress(self) -> RequestProgress | None:
        """Return the progress of an operator's request to fail over to this node, if any."""

    def is_uninstalled(self) -> bool:
        """Return True if no cluster resource uses this project's resource agent anymore.

        The daemon checks this at shutdown, and sends the result to the arbiter in its final report.
        """
