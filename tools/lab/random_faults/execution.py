"""Executes one run: injects the planned faults, waits for recovery, and builds the record."""

from __future__ import annotations

import contextlib
import dataclasses
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path

from tools.lab.cluster.node import Node
from tools.lab.cluster.protocol import ClusterError
from tools.lab.environment import start_agent
from tools.lab.faults import INJECTORS
from tools.lab.faults.base import Lab
from tools.lab.random_faults.health import HealthMonitor, UnhealthyClusterError
from tools.lab.random_faults.plan import UNTIL_SETTLED, Fault, Plan
from tools.lab.random_faults.record import InjectedFault, RunRecord
from tools.lab.random_faults.recorder import Recorder

_AGENT_RESTART_SECONDS = 1.0
"""`RestartSec` in the agent's systemd unit."""


def execute_plan(lab: Lab, recorder: Recorder, plan: Plan) -> RunRecord:
    """Execute a run. The lab can be reused unless `final.problem` is set in the returned record.

    Raises:
        UnhealthyClusterError: The cluster was unhealthy before any fault was injected.
    """
    health = HealthMonitor(lab)
    if problem := health.wait_until_healthy():
        raise UnhealthyClusterError(problem)
    holder = health.started_on[0]
    terms = {resource: int(address["term"]) for resource, address in health.addresses.items()}
    service_start_before = lab.deployment.running_since(holder)
    recorder.reset()

    started_at = time.monotonic()
    scheduler = FaultScheduler(lab, holder)
    faults = scheduler.inject_all(plan.faults)
    cleared_at = time.monotonic()
    dead_nodes = {fault.node for fault in faults if fault.kind.permanent}
    problem = "; ".join(scheduler.errors) or health.wait_until_healthy(dead_nodes)
    recovery_seconds = time.monotonic() - cleared_at

    records = [
        RunRecord(
            plan=plan,
            nodes=tuple(lab.cluster.nodes),
            holder=holder,
            term=terms[resource],
            started_at=started_at,
            faults=faults,
            final=health.build_final_state(resource, recovery_seconds, problem),
            resource=resource,
            group_position=position,
        )
        for position, resource in enumerate(lab.world.resources)
    ]
    first_ip, *other_ips = map(recorder.add_ip_evidence, records)
    record = dataclasses.replace(
        recorder.add_cluster_evidence(first_ip),
        other_ips=tuple(other_ips),
        crashed_agents=tuple(scheduler.crashed_agents),
        service_start_before=service_start_before,
        service_start_after=None if holder in dead_nodes else lab.deployment.running_since(holder),
    )
    for node in dead_nodes:
        lab.cluster.power_on(node)
    return record


class FaultScheduler:
    """Injects each fault from its own thread, and meanwhile restarts agents as systemd would.

    Attributes:
        errors: A message for each injector that failed.
        crashed_agents: The nodes whose agent exited although no fault was in effect there.
    """

    def __init__(self, lab: Lab, holder: str) -> None:
        self._lab = lab
        self._nodes_by_role = [holder, *(node for node in lab.cluster.nodes if node != holder)]
        self._active_faults = Counter[str]()
        self._injected: list[InjectedFault] = []
        self._settled = threading.Event()
        self._done = threading.Event()
        self.errors: list[str] = []
        self.crashed_agents: list[str] = []

    def inject_all(
        self, faults: Sequence[Fault], wait_until_settled: Callable[[], None] = lambda: None
    ) -> tuple[InjectedFault, ...]:
        """Inject each fault at its planned time, and return when all of them are cleared.

        Args:
            faults: The planned faults.
            wait_until_settled: Called when only the faults that last `UNTIL_SETTLED` remain.
        """
        timers = [threading.Timer(fault.at, self._inject, [fault]) for fault in faults]
        supervisor = threading.Thread(target=self._restart_crashed_agents)
        for thread in (*timers, supervisor):
            thread.daemon = True
            thread.start()
        for timer, fault in zip(timers, faults, strict=True):
            if fault.seconds != UNTIL_SETTLED:
                timer.join()
        try:
            wait_until_settled()
        finally:
            self._settled.set()
            for timer in timers:
                timer.join()
            self._done.set()
            supervisor.join()
        return tuple(sorted(self._injected, key=lambda fault: fault.started_at))

    def _inject(self, fault: Fault) -> None:
        node = self._nodes_by_role[fault.role]
        self._active_faults[node] += 1
        started_at = time.monotonic()
        try:
            with INJECTORS[fault.kind](self._lab, node) as verify:
                effective_at = time.monotonic()
                if fault.seconds == UNTIL_SETTLED:
                    self._settled.wait()
                else:
                    time.sleep(fault.seconds)
                verification_error = verify()
                clearing_at = time.monotonic()
        except (ClusterError, OSError, subprocess.SubprocessError) as error:
            self.errors.append(f"{fault}: {type(error).__name__}: {error}")
            return
        times = started_at, effective_at, clearing_at, time.monotonic()
        self._active_faults[node] -= 1
        self._injected.append(InjectedFault(fault.kind, node, *times, verification_error))

    def _restart_crashed_agents(self) -> None:
        previously_down: set[str] = set()
        while not self._done.wait(_AGENT_RESTART_SECONDS):
            down = set(filter(self._has_agent_crashed, self._lab.cluster.nodes))
            # Require two polls in a row, because systemd also waits before a restart.
            for node in down & previously_down:
                self.crashed_agents.append(node)
                start_agent(self._lab.cluster, node)
            previously_down = down - previously_down

    def _has_agent_crashed(self, name: str) -> bool:
        node = self._lab.cluster.node(name)
        is_down = node.is_powered_on and not node.pids("eip-agent") and not _is_agent_loading(node)
        # Check for faults last, because one may have begun while the processes were being listed.
        return is_down and not self._active_faults[name]


def _is_agent_loading(node: Node) -> bool:
    """Return True if the agent has not yet set its process name, which can take seconds."""
    for pid in node.pids("python"):
        with contextlib.suppress(OSError):
            if b"eip-agent" in Path(f"/proc/{pid}/cmdline").read_bytes():
                return True
    return False
