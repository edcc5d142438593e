"""An administrator's access to Pacemaker: its logs, its state and its location constraints."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import time
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from xml.etree import ElementTree as ET

from tools.lab.cluster.protocol import ClusterError
from tools.lab.cluster.real import RealCluster

# The lead must exceed the CPU time that another controller uses until the election.
_ELECTION_LEAD_SECONDS = 0.15
# On an overloaded machine, a controller gains only a few milliseconds per second.
_ELECTION_LEAD_TIMEOUT_SECONDS = 600.0


class Pacemaker:
    """Runs Pacemaker's own tools, which need much less CPU time than `pcs`."""

    def __init__(self, cluster: RealCluster) -> None:
        self._cluster = cluster
        self._log_offsets = dict.fromkeys(cluster.nodes, 0)

    def run(self, script: str) -> str:
        """Run a shell script on a node, preferably one with Pacemaker, and return its output."""
        if nodes := self._cluster.powered_nodes:
            running = (node for node in nodes if self._cluster.node(node).pids("pacemakerd"))
            return self._cluster.shell(next(running, nodes[0]), script)
        raise ClusterError("All nodes are powered off")

    def skip_logs(self) -> None:
        """Make `search_logs` ignore all lines that have been written so far."""
        for node in self._log_offsets:
            self._log_offsets[node] = self._get_log_path(node).stat().st_size

    def search_logs(self, pattern: str) -> list[str]:
        """Return the log lines of all nodes that match a regular expression, oldest first.

        The search ignores case, because Pacemaker 3 capitalizes results such as "ok".
        """
        lines = []
        for node, offset in self._log_offsets.items():
            with self._get_log_path(node).open("rb") as log:
                log.seek(offset)
                lines += log.read().decode(errors="replace").splitlines()
        matches = filter(re.compile(pattern, re.IGNORECASE).search, lines)
        # Sort only by the timestamp, so that a node's simultaneous lines keep their order.
        return sorted(matches, key=lambda line: line.split()[:3])

    def count_operations(self, action: str, resource: str, result: str = "ok") -> int:
        """Count a resource's completed operations in the logs. The arguments are patterns."""
        pattern = rf"Result of ({action}) operation for {resource} on \S+: ({result})"
        return len(self.search_logs(pattern))

    def list_failed_actions(self) -> list[str]:
        """Return the failed actions that Pacemaker has recorded, such as "nginx_monitor_10000"."""
        status = ET.fromstring(self.run("crm_mon -1 --output-as=xml"))  # noqa: S314
        return [failure.attrib["op_key"] for failure in status.iter("failure")]

    def is_idle(self) -> bool:
        """Return True if there is a DC, and it has no transition in progress."""
        # During a failover, crmadmin can wait for a response that never arrives.
        query = 'timeout 10 crmadmin --status "$(timeout 10 crmadmin -qD)"'
        return "S_IDLE" in self.run(f"{query} 2>&1 || true")

    def favor_in_elections(self, node: str) -> None:
        """Make a node win the next DC election, without restarting anything.

        Pacemaker elects the controller that has used the most CPU time in user mode. This method
        keeps the controller busy with SIGUSR2, which disables a debug log that is already disabled.
        """
        # Linux truncates the process name pacemaker-controld to 15 characters.
        pids = {n: min(self._cluster.node(n).pids("pacemaker-contr")) for n in self._cluster.nodes}
        pid, deadline = pids.pop(node), time.monotonic() + _ELECTION_LEAD_TIMEOUT_SECONDS
        target_seconds = max(map(_read_user_seconds, pids.values())) + _ELECTION_LEAD_SECONDS
        while _read_user_seconds(pid) < target_seconds:
            if time.monotonic() > deadline:
                raise ClusterError(f"Cannot make {node} win the next DC election")
            os.kill(pid, signal.SIGUSR2)
            os.sched_yield()

    @contextlib.contextmanager
    def pause_scheduler(self) -> Iterator[None]:
        """Suspend Pacemaker's scheduler inside a `with` block, so that no transition can start.

        Keep the block short, because Pacemaker restarts a daemon that stays unresponsive.
        """
        nodes = map(self._cluster.node, self._cluster.powered_nodes)
        pids = [pid for node in nodes for pid in node.pids("pacemaker-sched")]
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        try:
            yield
        finally:
            for pid in pids:
                os.kill(pid, signal.SIGCONT)

    def is_set_on_all_nodes(self, attribute: str) -> bool:
        """Return True if every node has this transient attribute in the CIB."""
        status = ET.fromstring(self.run("cibadmin --query --scope status"))  # noqa: S314
        values = status.findall(f"node_state/transient_attributes/*/nvpair[@name='{attribute}']")
        return len(values) == len(self._cluster.nodes)

    def has_ban(self) -> bool:
        """Return True if a location constraint keeps a resource away from a node."""
        constraints = ET.fromstring(self.run("cibadmin --query --scope constraints"))  # noqa: S314
        elements = (each for top in constraints.iter("rsc_location") for each in top.iter())
        return any(element.get("score") == "-INFINITY" for element in elements)

    def count_configuration_changes(self) -> int:
        """Count the changes to the configuration that made Pacemaker compute a new transition."""
        return len(self.search_logs("aborted by .*Configuration change"))

    def _get_log_path(self, node: str) -> Path:
        return self._cluster.node(node).disk / "var/log/pacemaker/pacemaker.log"


def parse_log_time(line: str) -> float:
    """Return the time of a line in Pacemaker's log as a `time.monotonic()` value.

    The log uses local time without a year. Use this year or last year, whichever is closer to now.
    """
    now, monotonic_now = time.time(), time.monotonic()
    this_year, text = time.localtime(now).tm_year, " ".join(line.split()[:3])
    candidates = [
        datetime.strptime(f"{year} {text}", "%Y %b %d %H:%M:%S.%f").astimezone().timestamp()
        for year in (this_year - 1, this_year)
    ]
    logged_at = min(candidates, key=lambda candidate: abs(candidate - now))
    return monotonic_now - (now - logged_at)


def _read_user_seconds(pid: int) -> float:
    """Return the CPU time that a process has used in user mode. See proc_pid_stat(5)."""
    return int(Path(f"/proc/{pid}/stat").read_text().split()[13]) / os.sysconf("SC_CLK_TCK")
