"""One look at Pacemaker: `crm_mon`, read under the name that Pacemaker itself gives this node.

That name need not be the machine's: Corosync's `nodelist` may say otherwise. A look that brings
nothing says why, in the words of the command that failed.
"""

from __future__ import annotations

import dataclasses
import shlex
from typing import Callable

from eip_agent.calls.commands import QUERY_TIMEOUT_SECONDS, run_command
from eip_agent.calls.outcome import CallStatus
from eip_agent.observe.pacemaker import is_xml, list_cluster_nodes, parse_crm_mon
from eip_agent.remember.sight import ClusterView
from eip_agent.settings import Settings


class CrmMonCommand:
    """Asks Pacemaker how the cluster is; its name for this node, once in each life of Pacemaker."""

    def __init__(self, settings: Settings, say: Callable[..., None]) -> None:
        self._settings, self._say = settings, say
        self.naming = CallStatus("Asking Pacemaker for this node's name", say)
        self._name_is_known = False

    def poll(self, node_name: str) -> tuple[ClusterView, str]:
        """What `crm_mon` shows, and its text; `node_name` counts until Pacemaker says another."""
        command = [*shlex.split(self._settings.crm_mon), "-1", "--output-as=xml"]
        done = run_command(command, QUERY_TIMEOUT_SECONDS)
        seen = parse_crm_mon(done.output, node_name, self._settings.resources)
        if seen.state == "offline":
            self._name_is_known = False
        elif not self._name_is_known and list_cluster_nodes(done.output):
            name = self._ask_name() or node_name
            seen = parse_crm_mon(done.output, name, self._settings.resources)
        if seen.node_name and seen.node_name != node_name:
            name = seen.node_name
            self._say("Pacemaker gives this node another name", name=name, instead_of=node_name)
        if seen.state == "unknown" and done.status != 0:
            reason = seen.unreadable if is_xml(done.output) else ""
            seen = dataclasses.replace(seen, unreadable=done.describe_error(reason))
        return seen, done.output

    def _ask_name(self) -> str:
        done = run_command([*shlex.split(self._settings.crm_node), "--name"], QUERY_TIMEOUT_SECONDS)
        name = done.output.strip() if done.status == 0 else ""
        if name:
            self.naming.record_success()
            self._name_is_known = True
        else:
            self.naming.record_failure("unreadable", done.describe_error())
        return name
