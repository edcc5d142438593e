"""A simulated EC2 instance, with its power state, files and processes."""

from __future__ import annotations

import json
import random
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from eip_contract.report import ReasonCode
from greenlet import getcurrent

from tests.simulation.model.agent import AgentProcess
from tests.simulation.model.clock import Loop, Process
from tests.simulation.model.configuration import GROUP
from tests.simulation.model.fake_machine import FakeFiles
from tests.simulation.model.pacemaker import PacemakerCluster
from tests.simulation.model.pacemaker_state import Peer
from tests.simulation.model.region import Region
from tests.simulation.model.resource_agent import KILLED, ResourceAgent
from tests.simulation.product import ClusterView

AGENT_START_SECONDS = (0.3, 2.5)
PARENT_POLL_SECONDS = 1.0
STACK_START_SECONDS = (1.0, 5.0)


class Node:
    """A cluster node. `peer` holds the state of its Pacemaker and Corosync."""

    def __init__(
        self,
        region: Region,
        cluster: PacemakerCluster,
        peer: Peer,
        *,
        cluster_id: str,
        instance_id: str,
        interface_id: str,
        rng: random.Random,
        log: Callable[[str], None],
    ) -> None:
        self.region, self.cluster, self.peer, self.rng = region, cluster, peer, rng
        self.loop: Loop = region.loop
        self.cluster_id, self.name, self.number = cluster_id, peer.name, peer.number
        self.instance_id, self.interface_id = instance_id, interface_id
        self.key = f"{cluster_id}/{peer.name}"
        self.zone = f"zone-{'abc'[peer.number % 3]}"
        self.resources = tuple(peer.resources)
        self._log = log
        self.incarnation = 0
        self.clock_offset = 0.0
        self.powered = False
        self.powered_off_at = self.frozen_at = self.thawed_at = 0.0
        self.aws_disconnections = 0
        self.reconnects_at = float("-inf")
        self.stays_off = False
        """True if the node has failed permanently or has not been added to the cluster yet."""

        self.reported_name, self.watched = peer.name, self.resources
        """The node name and the resources in the agent's settings."""

        self.tool_failures: dict[str, list[str]] = {}
        self._third_party_running: set[str] = set()
        self._stop_counts = Counter[str]()
        self.resource_agent = ResourceAgent(
            self.loop,
            self.resources,
            self._call_agent,
            self.metadata_ips,
            self._get_executor_generation,
        )
        self.agent: AgentProcess | None = None
        self.files = FakeFiles(self.resource_agent.files)
        self._names = {each.number: name for name, each in cluster.peers.items()}
        self.pacemaker_view: Callable[[], ClusterView] = lambda: cluster.build_view(peer)
        """Returns what `crm_mon` shows on this node. A scenario can replace it."""

    @property
    def is_disconnected(self) -> bool:
        """True if this node cannot reach the AWS endpoints."""
        return self.aws_disconnections > 0 or self.loop.now < self.reconnects_at

    def get_tool_failure(self, command: str) -> str:
        """Return how a cluster tool currently fails on this node, or "" if it works."""
        failures = self.tool_failures.get(command)
        return failures[-1] if failures else ""

    def is_third_party(self, resource: str) -> bool:
        """Return True if a resource uses a resource agent other than `eip`."""
        return resource in self.cluster.configuration.third_party

    @property
    def is_frozen(self) -> bool:
        """True if the node's processes are suspended."""
        return self.peer.process.frozen

    def has_pending_cleanup(self, resource: str) -> bool:
        """Return True if the agent still has to clean up a refused start of the resource."""
        return self.agent is not None and resource in self.agent.pending_cleanups

    def log(self, line: str) -> None:
        """Add a line to the timeline under this node's name."""
        self._log(f"{self.key}: {line}")

    def get_halt_time(self) -> float:
        """Return when the node lost power or froze, or a future time if it is running."""
        if not self.powered:
            return self.powered_off_at
        return self.frozen_at if self.peer.process.frozen else self.loop.now + 1.0

    def boot(self) -> None:
        """Power on the node. The agent and the cluster stack start after independent delays."""
        self.powered = True
        self._third_party_running.clear()
        self.files.reboot()
        self.peer.process = Process(f"{self.key} pacemaker", self.clock_offset)
        self.start_agent()
        self.start_stack()

    def start_stack(self) -> None:
        """Start Corosync and Pacemaker after a random delay, unless they are running by then."""
        process = self.peer.process

        def start() -> None:
            if self.peer.stack != "up" and self.peer.process is process:
                self.cluster.start(self.peer)

        self.loop.at(self.rng.uniform(*STACK_START_SECONDS), start, process)

    def start_agent(self) -> None:
        """Start the agent after a random delay."""
        agent = self.agent = AgentProcess(self)
        self.loop.at(self.rng.uniform(*AGENT_START_SECONDS), agent.start, agent.process)

    def cut_power(self) -> None:
        """Power off the node, which kills all of its processes."""
        self.powered, self.powered_off_at = False, self.loop.now
        if self.agent:
            self.agent.kill()
        self.peer.process.kill()
        self.cluster.lose_corosync(self.peer, "down")

    def restart_agent(self, *, cleanly: bool) -> None:
        """Stop or kill the agent, and start it again as systemd does."""
        if self.agent and cleanly:
            self.agent.terminate(on_exit=self.start_agent)
            return
        if self.agent:
            self.agent.kill()
        self.start_agent()

    def freeze(self) -> None:
        """Suspend all processes on the node."""
        self.frozen_at = self.loop.now
        for process in self._processes():
            self.loop.freeze(process)
        self.cluster.corosync.refresh()

    def thaw(self) -> None:
        """Resume all processes on the node."""
        self.thawed_at = self.loop.now
        for process in self._processes():
            self.loop.thaw(process)
        self.cluster.corosync.on_thaw()
        # If this node is the DC, it now handles the changes that occurred while it was frozen.
        self.cluster.schedule(self.peer.partition)

    def jump_clock(self, seconds: float) -> None:
        """Step the node's wall clock."""
        self.clock_offset += seconds
        for process in self._processes():
            process.clock_offset = self.clock_offset

    def _processes(self) -> list[Process]:
        return [self.peer.process, *([self.agent.process] if self.agent else [])]

    def run_resource_agent(
        self, resource: str, action: str, seconds: float, done: Callable[[int], None]
    ) -> Callable[[], None] | None:
        """Run an action as Pacemaker's executor does; return a function that kills it, if any."""
        if action == "stop":
            self.region.observer.on_stop(self, resource)
        if self.is_third_party(resource):
            self._run_third_party(resource, action, done)
            return None
        was_marked, stop_count = (
            self.resource_agent.is_marked_started(resource),
            self._stop_counts[resource],
        )

        def on_exit(code: int) -> None:
            # After a crash, a stop by the old Pacemaker can overlap a probe by the new one. The
            # probe is then right to find the resource stopped.
            marked = was_marked and self._stop_counts[resource] == stop_count
            if code != KILLED:
                self.region.observer.on_action_finished(self, resource, action, code, marked=marked)
            done(code)

        if action == "start":
            self.region.observer.on_start(self, resource)
        return self.resource_agent.run(self.peer.process, resource, action, seconds, on_exit)

    def _run_third_party(self, resource: str, action: str, done: Callable[[int], None]) -> None:
        """Run an action of a third-party resource agent, which does not contact our agent."""
        running = self._third_party_running

        def finish() -> None:
            if action == "start":
                running.add(resource)
            elif action == "stop":
                running.discard(resource)
                self.region.observer.on_resource_stopped(self, resource)
            done(7 if action == "monitor" and resource not in running else 0)

        seconds = 0.03 if action == "monitor" else self.rng.uniform(0.1, 1.0)
        self.loop.at(seconds, finish, self.peer.process)

    def links(self, node_ids: Iterable[int]) -> Mapping[int, bool] | None:
        """Return whether each node's link is up, or None if Corosync is not running."""
        if self.peer.stack not in ("up", "crashed"):
            return None
        return {i: self.cluster.corosync.can_reach(self.peer, self._names[i]) for i in node_ids}

    def metadata_ips(self) -> tuple[str, ...]:
        """Return the public IPs that the metadata service shows for this instance."""
        return self.region.ec2.get_metadata_ips(self.loop.now, self.interface_id)

    def could_run(self, resource: str) -> bool:
        """Return True if Pacemaker would run the resource's group here if the other nodes left."""
        return self.find_obstacle(resource) is None

    def find_obstacle(self, resource: str) -> ReasonCode | None:
        """Return why the resource's group could not run on this node, or None if it could."""
        configuration = self.cluster.configuration
        if resource not in self.peer.resources:
            return ReasonCode.RESOURCE_MISSING
        for each in configuration.group or [resource]:
            is_started = self.peer.resources[each].role == "Started"
            obstacles = {
                ReasonCode.RESOURCE_MISSING: each in configuration.absent,
                ReasonCode.NODE_STANDBY: configuration.standby[self.name] > 0,
                ReasonCode.NODE_UNHEALTHY: configuration.excludes_node(self.name),
                ReasonCode.RESOURCE_DISABLED: each in configuration.disabled,
                ReasonCode.RESOURCE_UNMANAGED: not (configuration.manages(each) or is_started),
                ReasonCode.RESOURCE_FAILED: (each, self.name) in self.peer.partition.cib.failures,
                ReasonCode.BANNED_BY_COMMAND: configuration.bans[each, self.name] > 0,
                ReasonCode.BANNED_BY_CONSTRAINT: configuration.forbids(each, self.name),
            }
            if code := next((code for code, applies in obstacles.items() if applies), None):
                return code
        return None

    def crm_attribute(self, _arguments: list[str]) -> tuple[int, str]:
        """Take this node out of standby mode; return the exit status and output."""
        del self.cluster.configuration.standby[self.name]
        self.cluster.on_configuration_changed()
        return 0, ""

    def crm_resource(self, arguments: list[str]) -> tuple[int, str]:
        """Run `crm_resource`; return its exit status and output."""
        resource = arguments[arguments.index("--resource") + 1]
        group = self.cluster.configuration.group
        resource = group[0] if resource == GROUP else resource
        if resource not in self.peer.resources:
            return 105, f"Resource '{resource}' not found"
        node = arguments[arguments.index("--node") + 1]
        # Without `--force`, a cleanup or refresh of a member applies to its whole group.
        affected = group if group and "--force" not in arguments else (resource,)
        if "--cleanup" in arguments:
            for each in affected:
                self.cluster.clean_up(self.peer, each, node)
        elif "--refresh" in arguments:
            for each in affected:
                self.cluster.refresh(self.peer, each, node)
        elif "--clear" in arguments:
            self.cluster.clear(self.peer, resource, node)
        else:
            raise NotImplementedError(f"crm_resource {arguments}")
        return 0, ""

    def _get_executor_generation(self) -> int:
        """Return the generation of Pacemaker's executor, or 0 if it has crashed."""
        return 0 if self.peer.stack == "crashed" else self.peer.generation

    def _call_agent(self, request: dict[str, Any], seconds: float) -> str:
        """Send a request to the agent's socket; return the response, or "" if none arrives."""
        agent, loop = self.agent, self.loop
        if agent is None or not agent.is_serving:
            return ""
        task = getcurrent()
        responses: list[str] = []

        def respond(text: str) -> None:
            if not responses:
                responses.append(text)
                timer.cancel()
                loop.at(0.0, task.switch, task.process)  # type: ignore[attr-defined]

        def serve() -> None:
            if request["op"] == "stop":
                self._stop_counts[str(request["resource"])] += 1
                self.region.observer.on_stop_requested(self, str(request["resource"]))
            reply = agent.handle(request, lambda: not responses)
            respond(json.dumps(dict(reply), separators=(",", ":")))

        def check_parent() -> None:
            if task.pacemaker_generation != self._get_executor_generation():  # type: ignore[attr-defined]
                respond("")
            elif not responses:
                loop.at(PARENT_POLL_SECONDS, check_parent, task.process)  # type: ignore[attr-defined]

        timer = loop.at(seconds, lambda: respond(""), task.process)  # type: ignore[attr-defined]
        if request["op"] == "start":
            check_parent()
        agent.waiting.append(respond)
        loop.spawn(serve, agent.process)
        loop.pause()
        agent.waiting.remove(respond)
        return responses[0]
