"""The faults that a user can inject from the demo page, and their current state."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial

from tools.lab.cluster.protocol import Cluster, ClusterError


@dataclass(frozen=True, slots=True)
class Switch:
    """A button that injects a fault, and repairs the fault when it is pressed again."""

    name: str
    inject_label: str
    repair_label: str
    inject: Callable[[], None]
    repair: Callable[[], None]


def _create_workers() -> ThreadPoolExecutor:
    # A node's processes exit with the thread that started them, so the threads must be long-lived.
    return ThreadPoolExecutor(max_workers=4, thread_name_prefix="fault-panel")


@dataclass
class FaultPanel:
    """The fault switches of a cluster.

    Attributes:
        cluster: The cluster that the switches act on.
        active_faults: The names of the switches whose fault is in effect.
        error: The error message of the last action, or an empty string if it succeeded.
    """

    cluster: Cluster
    active_faults: set[str] = field(default_factory=set)
    error: str = ""
    _workers: ThreadPoolExecutor = field(default_factory=_create_workers)

    def list_switches(self) -> list[Switch]:
        """Return the available switches. A powered-off node has no switch for Corosync."""
        cluster, last = self.cluster, self.cluster.nodes[-1]
        partition = partial(cluster.partition, last)
        switches = [
            Switch(
                "partition", "Partition the network", "Repair the network", partition, cluster.heal
            )
        ]
        for node in cluster.nodes:
            inject, repair = partial(cluster.power_off, node), partial(cluster.power_on, node)
            switches.append(
                Switch(f"power {node}", f"Power off {node}", f"Power on {node}", inject, repair)
            )
            inject, repair = (
                partial(cluster.block_aws, node, "blackhole"),
                partial(cluster.restore_aws, node),
            )
            switches.append(
                Switch(
                    f"aws {node}", f"Block AWS on {node}", f"Unblock AWS on {node}", inject, repair
                )
            )
            if f"power {node}" not in self.active_faults:
                labels = f"Stop Corosync on {node}", f"Start Corosync on {node}"
                inject, repair = partial(cluster.stop, node), partial(cluster.start, node)
                switches.append(Switch(f"corosync {node}", *labels, inject, repair))
        return switches

    def press(self, name: str) -> None:
        """Inject or repair a fault in the background, so that the page does not have to wait."""
        switch = next(
            (candidate for candidate in self.list_switches() if candidate.name == name), None
        )
        if switch is None:
            return
        self._workers.submit(
            self._run_action, switch.repair if name in self.active_faults else switch.inject
        )
        self.active_faults ^= {name}
        kind, _, node = name.partition(" ")
        if kind == "power":
            # A node always starts Corosync at boot, even if Corosync was stopped before.
            self.active_faults.discard(f"corosync {node}")

    def close(self, *, wait: bool = False) -> None:
        """Stop accepting actions, and either wait for the pending ones or cancel them."""
        self._workers.shutdown(wait=wait, cancel_futures=not wait)

    def _run_action(self, action: Callable[[], None]) -> None:
        try:
            action()
            self.error = ""
        except ClusterError as error:
            self.error = str(error).partition(" (")[0]
