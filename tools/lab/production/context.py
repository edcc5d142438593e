"""The context of a scenario on a production cluster.

Each scenario reports these measurements:
    downtime_seconds: The total length of the gaps in which the client's requests failed.
    longest_gap_seconds: The length of the longest gap.
    lost_writes: The acknowledged rows that the final primary does not have. Only for a database.
    restarts: How often Pacemaker started the service, or promoted the database. A move counts.
    fenced_nodes: How many nodes were fenced.
    recovered: "no" if the client was not served at the end, which only a control may report.
"""

from __future__ import annotations

import contextlib
import subprocess
import time
from collections.abc import Iterator
from typing import Any, TypeVar

from tools.lab.deployment import CLUSTER_ID
from tools.lab.environment import Environment, start_agent
from tools.lab.mailbox import run_cli_process
from tools.lab.production.client import Client
from tools.lab.production.fencing import Fencing
from tools.lab.production.history import find_lost_writes, measure_gaps
from tools.lab.production.pacemaker import REQUEST_CONSTRAINT_PREFIX, Pacemaker
from tools.lab.production.service import Service
from tools.lab.scenarios.context import RealContext

ServiceT = TypeVar("ServiceT", bound=Service)

# An agent waits up to 120 s for Pacemaker to become idle before it changes the CIB. It can take
# one report interval of 10 s to learn that a request has ended.
_CONSTRAINT_REMOVAL_SECONDS = 130.0
_CONTROL_RECOVERY_SECONDS = 60.0


class ProductionContext(RealContext):
    """A cluster of two or more nodes, with a service and its client.

    When a scenario returns, the client must be served, no acknowledged write may be lost, and the
    agents must remove their constraints. A scenario need not undo the faults that `restore` clears.

    Attributes:
        service: The service behind the floating IP.
        client: The client, which runs as long as the cluster.
        fencing: The nodes' power control. Its list of fenced nodes covers the current scenario.
        pacemaker: Access to Pacemaker. Its log search covers the current scenario.
        is_control: True if the cluster does not use EIP Arbiter.
        may_lose_writes: Set by a scenario whose fault can defeat asynchronous replication.
        permanent_constraints: The IDs of the location constraints that `restore` keeps.
    """

    timeout_seconds = 180.0

    def __init__(
        self,
        environment: Environment,
        service: Service,
        client: Client,
        fencing: Fencing,
        *,
        is_control: bool,
    ) -> None:
        super().__init__(environment)
        self.service, self.client, self.fencing = service, client, fencing
        self.pacemaker = Pacemaker(self.cluster)
        self.is_control = is_control
        self.may_lose_writes = False
        self.permanent_constraints: set[str] = set()
        self._observed_since = time.monotonic()

    # Actions

    def get_service(self, kind: type[ServiceT]) -> ServiceT:
        """Return the service, for a scenario that needs a specific kind of service."""
        if not isinstance(self.service, kind):
            raise TypeError(f"The scenario needs a variant with {kind.__name__}")
        return self.service

    def call_api(self, action: str, **fields: object) -> dict[str, Any]:
        """Call the arbiter's API for this cluster. The response is empty if the function failed."""
        invocation = self.aws.invoke("Api", {"action": action, "cluster": CLUSTER_ID, **fields})
        return {} if invocation.error else invocation.result or {}

    def run_cli(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run `eip-arbiter`, and add the command and its output to the timeline."""
        self.log(f"$ eip-arbiter {' '.join(arguments)}")
        process = run_cli_process(self.aws, *arguments)
        lines = filter(None, (process.stderr + process.stdout).splitlines())
        self.log("\n            ".join([f"The CLI exits with code {process.returncode}:", *lines]))
        return process

    def kill_agent(self, node: str) -> None:
        """Kill a node's agent. Unlike systemd, the lab does not restart it automatically."""
        self.cluster.node(node).kill("eip-agent")

    def start_agent(self, node: str) -> None:
        """Start a node's agent, unless it is running."""
        if not self.cluster.node(node).pids("eip-agent"):
            start_agent(self.cluster, node)

    def power_on_all(self) -> None:
        """Boot every node that has lost power or was fenced."""
        for node in self.cluster.nodes:
            self.fencing.power_on(node)

    # Observations

    def list_service_nodes(self) -> list[str]:
        """Return the nodes on which the service is active, with or without the IP."""
        return list(filter(self.service.is_active, self.cluster.nodes))

    def wait_until_served(self, *nodes: str, seconds: float | None = None) -> float:
        """Wait for a new response from one of the nodes (default: any). See `wait`."""
        since, expected = time.monotonic(), nodes or self.cluster.nodes
        description = f"the client is served by {' or '.join(expected)}"
        return self.wait(
            lambda: self.client.get_serving_node(since) in expected, description, seconds
        )

    def wait_for_log(self, pattern: str, seconds: float | None = None) -> float:
        """Wait until Pacemaker has logged a matching line in this scenario. See `wait`."""
        description = f"Pacemaker logs '{pattern}'"
        return self.wait(lambda: self.pacemaker.search_logs(pattern), description, seconds)

    def wait_until_idle(self) -> None:
        """Wait until Pacemaker has finished its transition."""
        self.wait(self.pacemaker.is_idle, "Pacemaker is idle")

    def wait_for_constraint_removal(self, seconds: float = _CONSTRAINT_REMOVAL_SECONDS) -> None:
        """Wait until no constraint of a failover request remains. See `wait`."""
        self.wait(
            lambda: not self.pacemaker.list_location_constraints(REQUEST_CONSTRAINT_PREFIX),
            "the agents have removed the constraints of the failover request",
            seconds,
        )

    def measure_gaps(self, since: float | None = None) -> list[float]:
        """Return the seconds of each of the client's gaps, by default in the whole scenario."""
        since = since or self._observed_since
        return measure_gaps(self.client.list_attempts(since), since, time.monotonic())

    def find_missing_writes(self, node: str) -> list[int] | None:
        """Return the scenario's acknowledged rows that a node lacks, or None without a database."""
        # The client keeps writing, so its record must be read before the database.
        attempts = self.client.list_attempts(self._observed_since)
        stored = self.service.read_stored_numbers(node)
        return None if stored is None else find_lost_writes(attempts, stored)

    def count_restarts(self) -> int:
        """Count the service's starts, or the database's promotions, in this scenario."""
        action = "promote" if self.service.is_promotable else "start"
        return self.pacemaker.count_operations(action, self.service.resource)

    def expect_unless_control(self, is_met: object, description: str) -> None:
        """Check a guarantee of EIP Arbiter. A control is only measured."""
        self.expect(is_met or self.is_control, description)

    # The steps before and after each scenario

    def wait_for_steady_state(self) -> str:
        """Restore the cluster, and wait until the service could move to any standby node."""
        self.restore()
        self.wait(self.is_steady, "the cluster is ready for a switchover")
        return str(self.world.holder())

    def clear_faults(self) -> None:
        """Clear all faults and requests, and start the nodes and the agents that are down."""
        self.aws.faults.clear()
        self.restore_aws()
        self.cluster.heal()
        self.power_on_all()
        self.service.clear_faults()
        self.cluster.repair()
        if not self.is_control:
            self.call_api("cancel")
            for node in self.cluster.nodes:
                self.start_agent(node)

    def restore(self) -> None:
        """Clear all faults, requests, added location constraints and failures. Repair replicas."""
        self.clear_faults()
        for constraint in self.pacemaker.list_location_constraints():
            if constraint not in self.permanent_constraints:
                self.pacemaker.delete_location_constraint(constraint)
        if (view := self.cluster.view(self.active)) and view.failures:
            self.pacemaker.run("crm_resource --cleanup")
        self.wait_until_idle()
        self.wait_until_served()
        for node in self.cluster.nodes:
            if not self.service.is_active(node):
                self.service.repair(node)

    @contextlib.contextmanager
    def observe(self) -> Iterator[None]:
        """Check the outcome of a scenario. Record the measurements even if the scenario fails."""
        self._observed_since, self.may_lose_writes = time.monotonic(), False
        self.pacemaker.skip_logs()
        self.fencing.fenced.clear()
        try:
            yield
            self._wait_for_recovery()
        finally:
            self._record_measurements()

    def is_steady(self) -> bool:
        """Return True if one node serves the client, and the service could move to any other."""
        active = self.client.get_serving_node()
        standby_nodes = [node for node in self.cluster.nodes if node != active]
        return (
            self.list_service_nodes() == [active]
            and all(map(self.service.is_ready, standby_nodes))
            and self.pacemaker.is_idle()
            and (self.is_control or all(map(self._would_switch_over, standby_nodes)))
        )

    def _would_switch_over(self, target: str) -> bool:
        response = self.call_api("switchover", target=target, dry_run=True)
        return response.get("outcome") == "would-move"

    def _wait_for_recovery(self) -> None:
        if self.is_control:
            self.try_wait(self.client.get_serving_node, _CONTROL_RECOVERY_SECONDS)
            return
        self.wait_for_constraint_removal()
        self.wait_until_served()

    def _record_measurements(self) -> None:
        gaps, node = self.measure_gaps(), self.client.get_serving_node()
        self.record(
            downtime_seconds=round(sum(gaps, 0.0), 1),
            longest_gap_seconds=round(max(gaps, default=0.0), 1),
            restarts=self.count_restarts(),
            fenced_nodes=len(self.fencing.fenced),
        )
        if node is None:
            self.record(recovered="no")
            self.expect_unless_control(False, "the client is served at the end")
            self.is_reusable = False
        elif (lost := self.find_missing_writes(node)) is not None:
            self.record_with_limit("lost_writes", len(lost), None if self.may_lose_writes else 0)
        self.log(", ".join(f"{name}={value}" for name, value in self.result.values.items()))
