"""The faults that a user can inject from the demo page, and their current state."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial

from tools.lab.cluster.protocol import Cluster, ClusterError
from tools.lab.demo.lambda_outage import LambdaOutage


@dataclass(frozen=True, slots=True)
class Switch:
    """A fault with two buttons, of which one injects it and the other repairs it.

    Attributes:
        name: Identifies the fault in a form.
        node: The affected node, or an empty string if the fault affects the whole cluster.
        description: The state while the fault is in effect, such as "n1 is powered off".
    """

    name: str
    node: str
    description: str
    inject_label: str
    repair_label: str
    inject: Callable[[], None]
    repair: Callable[[], None]


def _create_worker() -> ThreadPoolExecutor:
    # A node's processes exit with the thread that started them, so the thread must be long-lived.
    # A single thread also applies the actions in the order of the clicks.
    return ThreadPoolExecutor(max_workers=1, thread_name_prefix="fault-panel")


@dataclass
class FaultPanel:
    """The fault switches of a cluster.

    Attributes:
        cluster: The cluster that the switches act on.
        outage: The outage of the arbiter, or None to offer no switch for it.
        active_faults: The names of the switches whose fault is in effect.
        error: The error message of the last action, or an empty string if it succeeded.
    """

    cluster: Cluster
    outage: LambdaOutage | None = None
    active_faults: set[str] = field(default_factory=set)
    error: str = ""
    _worker: ThreadPoolExecutor = field(default_factory=_create_worker)

    def list_switches(self) -> Iterator[Switch]:
        """Yield the switches, which are the same in every state."""
        cluster = self.cluster
        for node in cluster.nodes:
            yield Switch(
                f"power {node}",
                node,
                f"{node} is powered off",
                f"Power off {node}",
                f"Power on {node}",
                partial(cluster.power_off, node),
                partial(cluster.power_on, node),
            )
            yield Switch(
                f"aws {node}",
                node,
                f"AWS is blocked on {node}",
                f"Block AWS on {node}",
                f"Unblock AWS on {node}",
                partial(cluster.block_aws, node, "blackhole"),
                partial(cluster.restore_aws, node),
            )
            yield Switch(
                f"corosync {node}",
                node,
                f"Corosync is stopped on {node}",
                f"Stop Corosync on {node}",
                f"Start Corosync on {node}",
                partial(cluster.stop, node),
                partial(cluster.start, node),
            )
        yield Switch(
            "partition",
            "",
            "the network is partitioned",
            "Partition the network",
            "Repair the network",
            partial(cluster.partition, cluster.nodes[-1]),
            cluster.heal,
        )
        if self.outage:
            yield Switch(
                "arbiter",
                "",
                "the arbiter is down, because Lambda fails",
                "Take the arbiter down",
                "Restore the arbiter",
                self.outage.begin,
                self.outage.end,
            )

    def is_available(self, switch: Switch) -> bool:
        """Return False for the Corosync switch of a node that is powered off."""
        is_powered_off = f"power {switch.node}" in self.active_faults
        return not (is_powered_off and switch.name == f"corosync {switch.node}")

    def set_fault(self, name: str, *, is_active: bool) -> None:
        """Inject or repair a fault and wait for that. Do nothing if it is already in that state.

        Raises:
            KeyError: No switch has this name.
        """
        switch = {each.name: each for each in self.list_switches()}[name]
        self._worker.submit(self._apply, switch, is_active=is_active).result()

    def close(self) -> None:
        """Stop accepting actions, and cancel the pending ones."""
        self._worker.shutdown(wait=False, cancel_futures=True)

    def _apply(self, switch: Switch, *, is_active: bool) -> None:
        label = switch.inject_label if is_active else switch.repair_label
        self.error = ""
        if not self.is_available(switch):
            self.error = f'"{label}" failed: {switch.node} is powered off'
            return
        if is_active == (switch.name in self.active_faults):
            return
        try:
            (switch.inject if is_active else switch.repair)()
        except (ClusterError, OSError) as error:
            self.error = f'"{label}" failed: {str(error).partition(" (")[0]}'
            return
        self.active_faults ^= {switch.name}
        if switch.name == f"power {switch.node}":
            # A node always starts Corosync at boot, even if Corosync was stopped before.
            self.active_faults.discard(f"corosync {switch.node}")
