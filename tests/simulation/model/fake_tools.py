"""Fakes of the Pacemaker and Corosync tools on one node.

Four fakes return parsed values, because the model cannot produce the real output: `crm_mon`'s
view of the cluster, the services, the forecast of `crm_simulate`, and Corosync's links. The other
commands receive the agent's real arguments and print text that the agent's own code parses.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import takewhile
from typing import TYPE_CHECKING

from eip_contract.report import ReasonCode
from eip_contract.service import ServiceInstance, ServiceStatus

from tests.simulation.product import (
    QUERY_TIMEOUT_SECONDS,
    ClusterView,
    CommandError,
    CommandResult,
    LinkQueryError,
    NodeState,
    Placement,
    Reason,
    Service,
    Services,
    Settings,
)

if TYPE_CHECKING:
    from tests.simulation.model.node import Node

QUERY_SECONDS = 0.012
CRM_RESOURCE_SECONDS = (0.05, 0.3)
FORECAST_SECONDS = (0.1, 0.5)
NOT_CONNECTED = 102
NO_SUCH_OBJECT = 105
QUORUM_FLAGS = {"two_node": "2Node Quorate", "majority": "Quorate", "device": "Quorate Qdevice"}


class FakeTools:
    """The command-line tools that one agent process runs. Faults make them fail or hang."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._state: object = None
        self._version = 0
        self._services_xml = ""  # The poll for which the CIB was last read.
        self._resources = "".join(
            f'<resource id="{name}" resource_agent="ocf:{self._get_resource_agent(name)}"/>'
            for name in node.resources
        )

    def _get_resource_agent(self, resource: str) -> str:
        return "heartbeat:Dummy" if self._node.is_third_party(resource) else "eip-arbiter:eip"

    def run(self, command: Sequence[str], timeout_seconds: float) -> CommandResult:
        """Run one command."""
        name, *arguments = command
        # The fault `crm_resource` stands for a failure of all commands that change the CIB.
        tool = "crm_resource" if _is_change(name, arguments) else name
        error = self._wait_for(tool, timeout_seconds)
        if error:
            return error
        if name == "corosync-quorumtool":
            status, output = self._quorumtool()
        elif self._node.peer.stack != "up":
            status, output = NOT_CONNECTED, "Not connected"
        elif name == "crmadmin":
            return self._crmadmin(timeout_seconds)
        else:
            status, output = {
                "attrd_updater": self._attrd_updater,
                "cibadmin": self._cibadmin,
                "corosync-cmapctl": self._cmapctl,
                "crm_attribute": self._node.crm_attribute,
                "crm_mon": lambda _: (0, self._crm_mon_xml(self._node.pacemaker_view())),
                "crm_resource": self._node.crm_resource,
            }[name](arguments)
        return CommandResult(name, status, output)

    def poll(self, _node_name: str, /) -> tuple[ClusterView, str]:
        """Return what `crm_mon` shows.

        The view does not correct the node's name, so a fault can make an agent use a wrong one.
        """
        is_disconnected = self._node.get_tool_failure("crm_mon") == "not_connected"
        error = self._wait_for("crm_mon", QUERY_TIMEOUT_SECONDS)
        if is_disconnected:
            return ClusterView(state="offline"), ""
        if error:
            return ClusterView(error=error.describe_error()), ""
        view = self._node.pacemaker_view()
        return view, self._crm_mon_xml(view)

    def read_services(self, snapshot: NodeState) -> Services:
        """Return each resource's group as its service. `Service.missing` is not modeled."""
        if snapshot.poll.crm_mon_xml != self._services_xml:
            self._query("cibadmin", "--query")
            self._services_xml = snapshot.poll.crm_mon_xml
        return Services(
            {name: self._find_service(snapshot, name) for name in self._node.resources}, "ha"
        )

    def _find_service(self, snapshot: NodeState, name: str) -> Service:
        configuration = self._node.cluster.configuration
        parts = tuple(configuration.group) if name in configuration.group else (name,)
        enabled = tuple(takewhile(lambda part: part not in configuration.disabled, parts))
        reason = None if name in enabled else Reason(ReasonCode.RESOURCE_DISABLED, "")
        if name in configuration.absent or name not in self._node.peer.resources:
            reason = Reason(ReasonCode.RESOURCE_MISSING, "")
        running_on, instances = snapshot.resources.running_on, []
        nodes = set(running_on.get(name, ()))
        if name in snapshot.resources.partially_started:
            nodes.add(snapshot.node_name)
        for node in sorted(nodes):
            stopped = (part for part in parts if node not in running_on.get(part, ()))
            part = next(stopped, "")
            state = "stopped" if part in enabled else "disabled" if part else "running"
            instances.append(ServiceInstance(node, state, part))
        status = ServiceStatus(tuple(instances), is_disabled=name not in enabled)
        return Service(parts, enabled, inactive_reason=reason, status=status)

    def predict(self, settings: Settings, _holders: Mapping[str, str]) -> dict[str, Placement]:
        """Return the forecast for the cluster's state at the beginning of this call."""
        node = self._node
        self._query("cibadmin", "--query")
        codes = {name: node.find_obstacle(name) for name in settings.resources}
        # The real forecast needs these tools too, and fails if one of them does.
        for tool in ("crm_mon", "crm_resource", "corosync-quorumtool"):
            if node.get_tool_failure(tool):
                self._query(tool)
        node.loop.sleep(node.rng.uniform(*FORECAST_SECONDS))
        return {name: Placement(code is None, reason_code=code) for name, code in codes.items()}

    def _query(self, *command: str) -> str:
        result = self.run(command, QUERY_TIMEOUT_SECONDS)
        if result.status != 0:
            raise CommandError(result.describe_error())
        return result.output

    def _wait_for(self, name: str, timeout_seconds: float) -> CommandResult | None:
        """Wait for as long as a command takes; return its result if a fault makes it fail."""
        node = self._node
        fault = node.get_tool_failure(name)
        if fault == "hangs":
            node.loop.sleep(timeout_seconds)
            return CommandResult(name, None, "", f"no answer within {timeout_seconds:g} s")
        is_slow = name == "crm_resource"
        node.loop.sleep(node.rng.uniform(*CRM_RESOURCE_SECONDS) if is_slow else QUERY_SECONDS)
        return CommandResult(name, 1, "", "Error performing operation") if fault else None

    def _cib_version(self, view: ClusterView) -> int:
        """Return a number that increases whenever the cluster's state has changed."""
        node = self._node
        state = view, [node.could_run(name) for name in node.resources]
        if state != self._state:
            self._state, self._version = state, self._version + 1
        return self._version

    def _crm_mon_xml(self, view: ClusterView) -> str:
        """Return the parts of `crm_mon`'s XML that the agent reads in addition to the view."""
        return (
            f'<pacemaker-result><summary><last_change time="{self._cib_version(view)}"/></summary>'
            f'<nodes><node name="{self._node.name}"/></nodes>'
            f"<resources>{self._resources}</resources></pacemaker-result>"
        )

    def _crmadmin(self, timeout_seconds: float) -> CommandResult:
        if state := self._node.cluster.query_dc(self._node.peer.partition):
            return CommandResult("crmadmin", 0, f"Controller in state {state}: ok")
        self._node.loop.sleep(timeout_seconds)
        return CommandResult("crmadmin", None, "", "timed out")

    def _cmapctl(self, _arguments: list[str]) -> tuple[int, str]:
        return 0, "".join(
            f"nodelist.node.{index}.nodeid (u32) = {peer.number}\n"
            for index, peer in enumerate(self._node.cluster.peers.values())
        )

    def _quorumtool(self) -> tuple[int, str]:
        if self._node.peer.stack not in ("up", "crashed"):
            return 1, "Cannot initialize QUORUM service"
        return 0, f"Flags:            {QUORUM_FLAGS[self._node.cluster.quorum_mode()]}\n"

    def _attrd_updater(self, arguments: list[str]) -> tuple[int, str]:
        peer = self._node.peer
        peer.attribute = (peer.generation, arguments[arguments.index("--update") + 1])
        return 0, ""

    def _cibadmin(self, arguments: list[str]) -> tuple[int, str]:
        node = self._node
        if _is_change("cibadmin", arguments):
            node.cluster.change_bans(node.peer, arguments)
            return 0, ""
        if "--xpath" not in arguments:
            return 0, "<cib/>"
        if node.peer.unprobed:
            return NO_SUCH_OBJECT, ""
        results = "".join(
            f'<lrm_resource id="{name}"><lrm_rsc_op op-status="0"/></lrm_resource>'
            for name in node.resources
        )
        return 0, f"<xpath-query>{results}</xpath-query>"


def _is_change(name: str, arguments: Sequence[str]) -> bool:
    return name == "cibadmin" and "--query" not in arguments


class FakeController:
    """Detects the end of Pacemaker's controller, as the agent does by its process ID."""

    def __init__(self, node: Node) -> None:
        self._peer, self._generation = node.peer, 0

    def identify(self) -> None:
        if not self._generation and self._peer.stack == "up":
            self._generation = self._peer.generation

    def has_exited(self) -> bool:
        if not self._generation or (
            self._peer.stack == "up" and self._peer.generation == self._generation
        ):
            return False
        self._generation = 0
        return True


class FakeLinks:
    """Corosync's library. An error does not mean that Corosync has stopped."""

    def __init__(self, node: Node) -> None:
        self._node = node

    def read(self, node_ids: Iterable[int]) -> Mapping[int, bool] | None:
        fault = self._node.get_tool_failure("corosync-cfgtool")
        if fault:
            self._node.loop.sleep(2.0 if fault == "hangs" else 0.01)
            raise LinkQueryError(fault)
        return self._node.links(node_ids)
