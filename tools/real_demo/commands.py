"""The commands that control the nodes' power, and a fake of systemd for the nodes' services.

A command is a small client in `shells`, which sends one line of JSON with its host name, its own
name and its arguments. The response has the exit code and the output.
"""

from __future__ import annotations

import contextlib
import json
import signal
import socketserver
import threading
from collections.abc import Sequence
from pathlib import Path

from tests.cluster.harness.cluster import Cluster
from tools.lab.cluster.protocol import ClusterError
from tools.lab.cluster.real import RealCluster
from tools.lab.environment import start_agent

Response = tuple[int, str]
"""The exit code and the output of a command."""

_SUCCESS: Response = (0, "")
_AGENT = "eip-agent"
_PROCESS_BY_UNIT = {_AGENT: "eip-agent", "corosync": "corosync", "pacemaker": "pacemakerd"}
_REBOOT_SECONDS = 20
_INACTIVE_CODE = 3  # See systemctl(1).


class Commands:
    """Runs the commands of the workstation and of the nodes on a cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._machines = cluster, cluster.machines
        self._nodes_with_enabled_agent: set[str] = set()
        cluster.environment.at_boot.append(self._start_services)
        for node in cluster.nodes:
            self._start_services(cluster.machines, node)

    def serve(self, path: Path) -> None:
        """Receive commands on a Unix socket, in the background."""
        run = self._run

        class Handler(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                try:
                    response = run(*json.loads(self.rfile.readline()))
                except ClusterError as error:
                    response = 1, str(error)
                with contextlib.suppress(BrokenPipeError):  # The node may have lost power.
                    self.wfile.write(json.dumps(response).encode())

        server = socketserver.ThreadingUnixStreamServer(str(path), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def _run(self, host: str, command: str, arguments: Sequence[str]) -> Response:
        if command == "systemctl":
            return self._run_systemctl(host, arguments)
        if command == "journalctl":
            return self._read_agent_log(host)
        if command == "reboot":
            return self._reboot(host, is_clean=not {"-f", "--force"} & set(arguments))
        if len(arguments) != 1 or arguments[0] not in self._cluster.nodes:
            return 2, f"Name one of these nodes: {', '.join(self._cluster.nodes)}"
        return self._run_on_workstation(command, arguments[0])

    def _run_on_workstation(self, command: str, node: str) -> Response:
        is_on = node in self._machines.powered_nodes
        if command == "power-on":
            if not is_on:
                self._power_on(node)
            return 0, f"{node} is on."
        if not is_on:
            return 1, f"{node} is off. Run: power-on {node}"
        if command == "power-off":
            self._cluster.power_off(node)
            return 0, f"{node} is off."
        return 0, str(self._machines.node(node).pid)

    def _power_on(self, node: str) -> None:
        self._cluster.log(f"{node} boots")
        self._cluster.fencing.power_on(node)

    def _reboot(self, node: str, *, is_clean: bool) -> Response:
        if is_clean:
            self._cluster.stop_corosync(node)
            self._stop_unit(node, _AGENT)
        self._cluster.power_off(node)
        threading.Timer(_REBOOT_SECONDS, self._power_on, [node]).start()
        return _SUCCESS

    def _start_services(self, machines: RealCluster, node: str) -> None:
        # The installer and pcs use systemctl only if this directory exists.
        machines.node(node).path("/run/systemd/system").mkdir(parents=True)
        if node in self._nodes_with_enabled_agent:
            start_agent(machines, node)

    def _read_agent_log(self, node: str) -> Response:
        log = self._machines.node(node).home / "log/eip-agent.log"
        return 0, log.read_text().rstrip() if log.exists() else "The agent has not run yet."

    def _run_systemctl(self, node: str, arguments: Sequence[str]) -> Response:
        verb, *names = [word for word in arguments if not word.startswith("-")] or ["list-units"]
        if verb == "daemon-reload":
            return _SUCCESS
        units = [name.removesuffix(".service") for name in names]
        if not units:
            return 1, f"The demo's fake systemctl needs a unit: {', '.join(_PROCESS_BY_UNIT)}"
        responses = [self._apply(node, verb, unit, is_now="--now" in arguments) for unit in units]
        return max(code for code, _ in responses), "\n".join(text for _, text in responses if text)

    def _apply(self, node: str, verb: str, unit: str, *, is_now: bool) -> Response:
        if verb in ("is-active", "status"):
            return (0, "active") if self._is_active(node, unit) else (_INACTIVE_CODE, "inactive")
        if verb == "is-enabled":
            return (0, "enabled") if self._is_enabled(node, unit) else (1, "disabled")
        if verb in ("stop", "disable") and unit not in _PROCESS_BY_UNIT:
            return _SUCCESS
        if verb in ("enable", "disable") and unit == _AGENT:
            enabled = self._nodes_with_enabled_agent
            (enabled.add if verb == "enable" else enabled.discard)(node)
            if not is_now:
                return _SUCCESS
            verb = "start" if verb == "enable" else "stop"
        if verb not in ("start", "stop", "restart", "try-restart") or unit not in _PROCESS_BY_UNIT:
            return 1, f"The demo's fake systemctl cannot {verb} {unit}."
        should_run = self._is_active(node, unit) if verb == "try-restart" else verb != "stop"
        if verb != "start":
            self._stop_unit(node, unit)
        if should_run:
            self._start_unit(node, unit)
        return _SUCCESS

    def _is_enabled(self, node: str, unit: str) -> bool:
        return (
            node in self._nodes_with_enabled_agent if unit == _AGENT else unit in _PROCESS_BY_UNIT
        )

    def _is_active(self, node: str, unit: str) -> bool:
        name = _PROCESS_BY_UNIT.get(unit)
        return bool(name and self._machines.node(node).pids(name))

    def _start_unit(self, node: str, unit: str) -> None:
        """Start a unit unless it is running. Corosync and Pacemaker always start together."""
        if self._is_active(node, unit):
            return
        if unit == _AGENT:
            self._cluster.start_agent(node)
        else:
            self._cluster.log(f"Corosync and Pacemaker start on {node}")
            self._machines.start(node)

    def _stop_unit(self, node: str, unit: str) -> None:
        if unit == "corosync":
            self._cluster.stop_corosync(node)
        else:
            self._cluster.log(f"{unit} is stopped on {node}")
            self._machines.node(node).kill(_PROCESS_BY_UNIT[unit], signal.SIGTERM)
