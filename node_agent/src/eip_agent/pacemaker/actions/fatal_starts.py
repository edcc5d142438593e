"""Limits a failed start of an overlay IP's local resource to the node on which it failed.

`IPaddr2` returns "not configured" if this node lacks its network interface, and no parameter
changes that. Pacemaker then stops the resource on all nodes for as long as the result is recorded.

This module replaces that record with a fail count, which bans only this node, as a failed start of
`aws-vpc-move-ip` does. The configuration does not change, and the ban ends like any other failure:
with a cleanup, with `failure-timeout`, or when Pacemaker restarts on this node.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from eip_agent.log import Logger
from eip_agent.node_state import NEVER, NodeState
from eip_agent.ownership import is_view_current
from eip_agent.pacemaker.actions.cib_writer import CibWriter
from eip_agent.pacemaker.crm_mon import RC_NOT_CONFIGURED
from eip_agent.pacemaker.ip_agents import CREATED_ATTRIBUTE, get_local_id
from eip_agent.system import QUERY_TIMEOUT_SECONDS, System

logger = Logger(__name__)

_FAILURE_TIME = re.compile(r'\blast-rc-change="([0-9]+)"')


class FatalStartCleanup:
    """Replaces the fatal start failures of the local resources that setup created."""

    def __init__(self, resources: Iterable[str], writer: CibWriter, system: System) -> None:
        self._local_ids = frozenset(map(get_local_id, resources))
        self._writer, self._system = writer, system
        self._attempted_at = NEVER

    def step(self, snapshot: NodeState) -> None:
        """Replace the failures that a new poll of Pacemaker shows."""
        failed = self._local_ids & snapshot.resources.fatal_starts
        is_due = failed and snapshot.poll.read_at > self._attempted_at
        if not is_due or not is_view_current(snapshot) or snapshot.pacemaker.state == "maintenance":
            return
        for resource in sorted(failed):
            if failure_time := self._query_failure_time(resource, snapshot.node_name):
                self._replace_failure(resource, snapshot.node_name, failure_time)
        if not self._writer.has_postponed_changes():
            self._attempted_at = self._system.monotonic()

    def _query_failure_time(self, resource: str, node: str) -> str:
        """Return the Unix time of the failure, or "" if the failure must not be replaced now.

        The resource must have stopped, which it does not with `on-fail=block` or `on-fail=ignore`.
        With `on-fail=stop`, the operator wants it to stay stopped on all nodes.
        """
        definition = (
            f"configuration//primitive[@id='{resource}'][*/nvpair[@name='{CREATED_ATTRIBUTE}']]"
            "[not(operations/op[@name='start'][@on-fail='stop'])]"
        )
        xpath = (
            f"/cib[{definition}]/status/node_state[@uname='{node}']"
            f"//lrm_resource[@id='{resource}'][lrm_rsc_op[@operation='stop'][@rc-code='0']]"
            f"/lrm_rsc_op[@operation='start'][@rc-code='{RC_NOT_CONFIGURED}']"
        )
        result = self._system.run(["cibadmin", "--query", "--xpath", xpath], QUERY_TIMEOUT_SECONDS)
        match = _FAILURE_TIME.search(result.output)
        return match[1] if match else ""

    def _replace_failure(self, resource: str, node: str, failure_time: str) -> None:
        # The count belongs to the probe, so that it outlasts the cleanup of the start.
        probe, target = f"{resource}#monitor_0", ["--resource", resource, "--node", node]
        commands = (
            ["attrd_updater", "--name", f"last-failure-{probe}", "--update", failure_time],
            ["attrd_updater", "--name", f"fail-count-{probe}", "--update", "INFINITY"],
            # Without `--force`, the cleanup would apply to the resource's entire group.
            ["crm_resource", "--cleanup", "--force", "--operation", "start", *target],
        )
        for command in commands:
            result = self._writer.write(f"cleanup of {resource}", command)
            if result.error:
                logger.warning(
                    "Cannot clean up failed start", resource=resource, reason=result.error
                )
            if result.status != 0:
                return  # All commands are safe to repeat in a later step.
        logger.warning("Limited a fatal start failure to this node", resource=resource)
