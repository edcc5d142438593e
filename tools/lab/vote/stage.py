"""A cluster of one column: what the scenes wait for, and how they note a figure or a miss.

Waiting reads files. Only the last step of `calm` runs commands, because they cost more than the
cluster does.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from tools.lab.cluster.protocol import ClusterError
from tools.lab.deployment import get_status
from tools.lab.environment import (
    Environment,
    as_deployment,
    boot_agent,
    install,
    real_cluster,
    start_agent,
)
from tools.lab.quorum_device import (
    CLONE,
    DB,
    QUORUM_DEVICE_CONFIG,
    STANDALONE_DB,
    add_services,
    read_service_history,
    set_quorum_policy,
)

COLUMNS = ("freeze", "stop", "two_node")
PATIENCE_SECONDS = 90.0


@dataclass
class Result:
    """Figures by scene, and what was not as expected. `late` may be the fault of a busy machine."""

    figures: dict[str, dict[str, float]] = field(default_factory=dict)
    missed: list[str] = field(default_factory=list)
    late: list[str] = field(default_factory=list)


class Stage:
    """`active` had the address when the cluster was last calm, and `standby` had `STANDALONE_DB`."""

    def __init__(self, place: Environment, column: str) -> None:
        self.place, self.cluster, self.site = place, place.cluster, as_deployment(place)
        self.column, self.has_vote = column, column != "two_node"
        self.active, self.standby = self.cluster.nodes
        self.result, self.scene, self.is_calm = Result(), "set-up", False
        self.began = self.linked_at = time.monotonic()
        self._address_since: float | None = None
        self._log_sizes: dict[Path, int] = {}

    def begin(self, scene: str) -> None:
        """From now on, figures and misses are this scene's, and seconds count from now."""
        self.scene, self.is_calm = scene, False
        self._address_since = self.site.running_since(self.active)
        self._log_sizes = {
            log: log.stat().st_size for node in self.cluster.nodes for log in self._logs(node)
        }
        self.began = time.monotonic()

    def note(self, figure: str, value: float, at_most: float | None = None) -> None:
        """Notes a figure. Over a limit of 0 it is a miss; over another limit, a time, late."""
        self.result.figures.setdefault(self.scene, {})[figure] = round(value, 2)
        if at_most is not None and value > at_most:
            kind = self.result.late if at_most else self.result.missed
            kind.append(f"{self.scene}: {figure}: {value:.2f}, expected at most {at_most:g}")

    def wait(self, condition: Callable[[], object], what: str, pause: float = 0.05) -> float:
        """Gives the scene's seconds until then; raises `ClusterError` if it does not come."""
        end = time.monotonic() + PATIENCE_SECONDS
        while not condition():
            if time.monotonic() > end:
                where = {name: sorted(self.runs(name)) for name in (DB, STANDALONE_DB, CLONE)}
                raise ClusterError(
                    f"not within {PATIENCE_SECONDS:g} s: {what}; {self.active} was active; {where},"
                    f" address started on {self.site.running_on()}, at {self.site.world.holder()}"
                )
            time.sleep(pause)
        return time.monotonic() - self.began

    def runs(self, service: str) -> set[str]:
        """The nodes that have a copy now."""
        return read_service_history(self.cluster, service).running

    def serves(self, node: str) -> bool:
        """Whether EC2 has the address there, and its resource and the database run there."""
        has_address = self.site.world.holder() == node and node in self.site.running_on()
        return has_address and node in self.runs(DB)

    def has_all(self, node: str) -> bool:
        """Whether this node serves and runs everything, and the other one nothing."""
        return self.serves(node) and all(
            self.runs(name) == {node} for name in (DB, STANDALONE_DB, CLONE)
        )

    def two_copies(self, service: str = DB) -> float:
        """The scene's seconds with two copies."""
        return read_service_history(self.cluster, service, self.began).multiple_active_seconds

    def stops(self, node: str, *services: str) -> int:
        """How many stops of these services the scene had on a node; the address's counts too."""
        stops = [
            on
            for name in services
            for _, on in read_service_history(self.cluster, name, self.began).stops
        ]
        had_address = node == self.active and self._address_since is not None
        return stops.count(node) + (
            had_address and self.site.running_since(node) != self._address_since
        )

    def logged(self, node: str, words: str) -> bool:
        """Whether Corosync or the agent has logged this there since the scene began."""
        news = (log.read_bytes()[self._log_sizes[log] :] for log in self._logs(node))
        return any(words.encode() in new for new in news)

    def _logs(self, node: str) -> tuple[Path, Path]:
        corosync = self.cluster.node(node).disk / "var/log/corosync/corosync.log"
        return corosync, self.site.agent_log(node)

    def votes(self, node: str) -> str:
        """What `corosync-quorumtool` says there."""
        return self.cluster.run(node, ["corosync-quorumtool", "-s"], check=False).stdout

    def arbiter(self, *, away: bool) -> None:
        """Drops every packet between the nodes and AWS, or ends that."""
        for node in self.cluster.nodes:
            if away:
                self.cluster.block_aws(node, "blackhole")
            else:
                self.cluster.restore_aws(node)

    def calm(self) -> None:
        """Ends all faults, and waits until the cluster is whole and has nothing left to do."""
        if self.is_calm:
            return
        self.arbiter(away=False)
        self.cluster.heal()
        for node in self.cluster.nodes:
            if not self.cluster.node(node).powered:
                self.cluster.power_on(node)
        self.linked_at = time.monotonic()
        try:
            self.wait(lambda: not self._unrest(), "the cluster is whole and calm", 0.5)
        except ClusterError as error:
            raise ClusterError(f"{error}; {self._unrest()}") from error
        (self.active,), (self.standby,) = self.runs(DB), self.runs(STANDALONE_DB)
        self.is_calm = True

    def _placed(self) -> bool:
        db, loose, both = self.runs(DB), self.runs(STANDALONE_DB), set(self.cluster.nodes)
        is_spread = len(db) == len(loose) == 1 and db | loose == both == self.runs(CLONE)
        return is_spread and self.site.running_on() == [*db] == [self.site.world.holder()]

    def _unrest(self) -> str:
        """What shows that the cluster is not calm; empty if it is."""
        first, size = self.cluster.nodes[0], len(self.cluster.nodes)
        if not self._placed():
            return "the services are not in their places"
        if self.has_vote and (votes := self.votes(first)).count(" A,V,") != size:
            return votes or "Corosync does not answer"
        view = self.cluster.view(first)
        if view is None or not view.dc or len(view.online) != size:
            return str(view)
        if (
            view.failures
        ):  # a ban would decide the next scene; `tools.lab.random_faults` judges who lifts it
            self.cluster.clean_up("eip")
            return str(view)
        # Both are asked: after a heal, the CIB may name the wrong node as the DC for good.
        ask = " & ".join(f"crmadmin --status {node}" for node in self.cluster.nodes)
        states = self.cluster.run(first, ["sh", "-c", f"{ask}; wait"]).stdout
        if "S_IDLE" not in states or "S_NOT_DC" not in states:
            return states or "no controller answers"
        nodes = get_status(self.place.aws)["nodes"]
        well = [
            node for node in nodes if node.get("pacemaker") == "online" and not node["suspects"]
        ]
        return "" if len(well) == size and self._placed() else str(nodes)


@contextlib.contextmanager
def stage_of(column: str) -> Iterator[Stage]:
    """A fresh cluster with the shipped agent and arbiter, the address and the services."""
    with real_cluster(quorum="" if column == "two_node" else QUORUM_DEVICE_CONFIG) as place:
        install(place)
        place.at_boot[place.at_boot.index(boot_agent)] = start_agent  # nobody asks for the page
        # Pacemaker would take the other clusters' load for its own, and run one action at a time.
        place.cluster.run("n1", ["crm_attribute", "-n", "load-threshold", "-v", "100000%"])
        if column != "two_node":
            set_quorum_policy(place.cluster, column)
        add_services(place.cluster, loose=True)
        yield Stage(place, column)
