"""What a visitor of `make demo ARGS=--serve` can break, and what is broken now."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial

from tools.lab.cluster.protocol import Cluster, ClusterError


@dataclass(frozen=True, slots=True)
class Switch:
    """Something to break and to repair, with the words on its button before and after."""

    name: str
    breaks: str
    repairs: str
    off: Callable[[], None]
    on: Callable[[], None]


def _workers() -> ThreadPoolExecutor:
    # A node's processes end with the thread that started them, so it has to be one that stays.
    return ThreadPoolExecutor(max_workers=4, thread_name_prefix="playground")


@dataclass
class FaultPanel:
    """The switches of a cluster; `broken` are those that are off, `trouble` what did not work."""

    cluster: Cluster
    broken: set[str] = field(default_factory=set)
    trouble: str = ""
    _workers: ThreadPoolExecutor = field(default_factory=_workers)

    def switches(self) -> list[Switch]:
        """All that makes sense now: a node without power has no Corosync to stop."""
        cluster, last = self.cluster, self.cluster.nodes[-1]
        cut = partial(cluster.partition, last)
        found = [Switch("ring", "Cut the ring", "Heal the ring", cut, cluster.heal)]
        for node in cluster.nodes:
            off, on = partial(cluster.power_off, node), partial(cluster.power_on, node)
            found.append(Switch(f"power {node}", f"Power off {node}", f"Power on {node}", off, on))
            off, on = (
                partial(cluster.block_aws, node, "blackhole"),
                partial(cluster.restore_aws, node),
            )
            found.append(Switch(f"aws {node}", f"Cut {node} off AWS", f"Reconnect {node}", off, on))
            if f"power {node}" not in self.broken:
                words = f"Stop Corosync on {node}", f"Start Corosync on {node}"
                off, on = partial(cluster.stop, node), partial(cluster.start, node)
                found.append(Switch(f"corosync {node}", *words, off, on))
        return found

    def press(self, name: str) -> None:
        """Breaks what is whole, or repairs what is broken; the page does not wait for it."""
        switch = next((each for each in self.switches() if each.name == name), None)
        if switch is None:
            return
        self._workers.submit(self._carry_out, switch.on if name in self.broken else switch.off)
        self.broken ^= {name}
        what, _, node = name.partition(" ")
        if what == "power":
            # It boots with Corosync, whatever was before.
            self.broken.discard(f"corosync {node}")

    def close(self, *, wait: bool = False) -> None:
        """Lets nothing new begin; may wait for what has."""
        self._workers.shutdown(wait=wait, cancel_futures=not wait)

    def _carry_out(self, act: Callable[[], None]) -> None:
        try:
            act()
            self.trouble = ""
        except ClusterError as error:
            self.trouble = str(error).partition(" (")[0]
