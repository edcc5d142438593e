"""Runs the shipped `Agent` on a simulated node, in the way that `eip-agent run` and systemd do.

The agent builds its own components and runs its own loops at their real intervals. Only its
`Environment` is replaced, by the fakes in `fake_machine`, `fake_tools` and `fake_aws`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from eip_contract.report import NodeReport
from eip_contract.state import ClusterStatus

from tests.simulation import product
from tests.simulation.model.clock import EPOCH_SECONDS, Process
from tests.simulation.model.fake_aws import FakeArbiterClient, FakeMetadataService
from tests.simulation.model.fake_machine import FakeServer, FakeSystem
from tests.simulation.model.fake_tools import FakeController, FakeLinks, FakeTools
from tests.simulation.product import Agent, Environment, Identity, PacemakerEnvironment, Settings

if TYPE_CHECKING:
    from tests.simulation.model.node import Node

ALERT_SECONDS = 0.02
"""How long Pacemaker's alert agent takes to reach the agent's socket."""


class AgentProcess:
    """One process of a node's agent, from its start to its exit.

    Attributes:
        process: The agent's threads, which faults can freeze or kill.
        waiting: For each open connection to the socket, the function that sends the response.
    """

    def __init__(self, node: Node) -> None:
        # An estimate until the agent has started and has chosen its incarnation.
        node.incarnation = int(node.loop.now + EPOCH_SECONDS)
        self.node, self.loop = node, node.loop
        self.process = Process(f"{node.key} agent {node.incarnation}", node.clock_offset)
        self.process.log = node.log
        self.waiting: list[Callable[[str], None]] = []
        self.settings = Settings(
            cluster_id=node.cluster_id,
            bus="bus",
            table="table",
            function_url="https://function.example" if node.region.has_url else "",
            resources=node.watched,
            node_name=node.reported_name,
        )
        self._server = FakeServer()
        self._agent: Agent
        self._is_stopping = False
        self._on_exit: Callable[[], None] = lambda: None

    def start(self) -> None:
        """Start the process."""
        self.loop.spawn(self._main, self.process)

    def _main(self) -> None:
        node = self.node
        identity = Identity(node.instance_id, "eu-central-1", node.zone, "123456789012", "aws")
        agent = self._agent = Agent(self.settings, identity, self._build_environment())
        node.incarnation = product.get_incarnation(agent)
        agent.start(run_step=lambda step: step())
        while not self._is_stopping:
            agent.report_and_wait()
        agent.shut_down()
        self.kill()
        self._on_exit()

    def _build_environment(self) -> Environment:
        node, tools = self.node, FakeTools(self.node)
        return Environment(
            system=FakeSystem(self.loop, self.process, tools.run),
            files=node.files,
            listen=self._server.listen,
            metadata=FakeMetadataService(node),
            credentials=None,
            connect=partial(FakeArbiterClient, node),
            pacemaker=PacemakerEnvironment(
                crm_mon=tools,
                controller=FakeController(node),
                read_services=tools.read_services,
                predict=tools.predict,
                links=FakeLinks(node),
            ),
        )

    def terminate(self, on_exit: Callable[[], None] = lambda: None) -> None:
        """Send SIGTERM, and call `on_exit` when the process has exited.

        A running agent first finishes its current wait and sends its last report. An agent that
        is still starting exits immediately, and systemd kills one that is frozen.
        """
        if self.is_serving and not self.process.frozen:
            self._is_stopping, self._on_exit = True, on_exit
        else:
            self.kill()
            on_exit()

    def kill(self) -> None:
        """End the process immediately, which closes the open connections to its socket."""
        self.process.kill()
        for respond in self.waiting[:]:
            respond("")

    def send_alert(self) -> None:
        """Notify the agent of a change, as Pacemaker's alert agent does."""
        if self.is_serving:
            alert = partial(self.handle, {"op": "alert"}, lambda: True)
            self.loop.at(ALERT_SECONDS, alert, self.process)

    def handle(self, request: Mapping[str, Any], alive: Callable[[], bool]) -> Mapping[str, Any]:
        """Handle one request on the agent's socket."""
        return self._server.handler(request, alive)

    @property
    def is_serving(self) -> bool:
        """Return True if the agent accepts requests on its socket."""
        return self._server.is_started and self.process.alive

    @property
    def last_report(self) -> NodeReport | None:
        """Return the agent's newest report."""
        return product.get_last_report(self._agent) if self.is_serving else None

    @property
    def status(self) -> ClusterStatus | None:
        """Return the cluster's state as the agent knows it."""
        return product.get_status(self._agent) if self.is_serving else None

    @property
    def pending_cleanups(self) -> list[str]:
        """Return the resources whose refused start the agent still has to clean up."""
        return product.get_pending_cleanups(self._agent) if self.is_serving else []
