"""Shares this node's EC2 instance ID, status and grants with its peers, in a node attribute."""

from __future__ import annotations

from collections.abc import Mapping

from eip_agent.config import Settings
from eip_agent.log import Logger
from eip_agent.node_state import NEVER, Grant, NodeState
from eip_agent.ownership import get_own_grant, is_view_current
from eip_agent.pacemaker.actions.cib_writer import CibWriter
from eip_agent.pacemaker.crm_mon import INSTANCE_ATTRIBUTE, UNREACHABLE_SUFFIX
from eip_agent.report_rules import is_arbiter_receiving

logger = Logger(__name__)


# How long to wait before rewriting an instance ID attribute that Pacemaker still does not show.
_ATTRIBUTE_RETRY_SECONDS = 30.0
# If an ACL denies writing the attribute during a join, Pacemaker 2.1.5 leaves a CIB section without
# an ID. That section hides all attributes of the node from the scheduler, even a shutdown request.
_MALFORMED_SECTION = "//transient_attributes[not(@id)]"
_CIB_REPAIR_COMMAND = ("cibadmin", "--delete-all", "--force", "--xpath", _MALFORMED_SECTION)


class NodeAttribute:
    """Maintains the node attribute that shows this node's EC2 instance ID and status to its peers.

    The attribute is transient, so only current Corosync members see it, and it is never copied
    into a machine image. Its value is one of the following:

    - `<instance ID>@<time>` while the arbiter receives this node's reports. For each IP that the
      arbiter has moved here, `,<resource>:<table ID>:<term>` follows. After a merge, that shows a
      former active node that it has lost the IP, even if it cannot reach the arbiter.
    - The same text followed by `UNREACHABLE_SUFFIX` while the arbiter does not receive them.
    """

    def __init__(self, settings: Settings, writer: CibWriter) -> None:
        self._settings, self._writer = settings, writer
        # When a Pacemaker poll last failed, and the last such time that `step` has followed up on.
        self._poll_error_at = self._handled_poll_error_at = NEVER
        # The last write attempt: its time, whether the arbiter was receiving this node's reports
        # then, the grants, and its error message (empty on success).
        self._attempted_at = NEVER
        self._was_reporting = False
        self._attempted_grants: Mapping[str, Grant] = {}
        self._last_error = ""

    def record_poll_error(self, now: float) -> None:
        """Remember a failed Pacemaker poll, because the error can end before the next `step`."""
        self._poll_error_at = max(self._poll_error_at, now)

    def step(self, snapshot: NodeState) -> None:
        """Write the attribute if Pacemaker does not show the correct value."""
        is_reporting = is_arbiter_receiving(snapshot)
        # Determine what the attribute's current value in Pacemaker says about this node.
        shows_id = snapshot.instance_id in snapshot.membership.instance_ids
        shows_reporting = snapshot.node_name in snapshot.membership.reporting

        # If the attribute is missing after failed polls, an ACL may have denied access to the CIB.
        # That can leave a malformed CIB section that hides this node's attributes, so delete it.
        # An error that is newer than the snapshot is left for the next step.
        error_at = self._poll_error_at
        if snapshot.errors.cluster_poll:
            self.record_poll_error(snapshot.now)
        elif is_view_current(snapshot) and self._handled_poll_error_at < error_at <= snapshot.now:
            if shows_id or shows_reporting:
                self._handled_poll_error_at = error_at
            elif not self._writer.write("CIB repair", _CIB_REPAIR_COMMAND).is_postponed:
                self._handled_poll_error_at = error_at
                self._attempted_at = NEVER  # The repair may have deleted the last write.

        grants = self._get_grants(snapshot)
        is_correct = (
            shows_id
            and shows_reporting == is_reporting
            and not _list_unpublished(snapshot, grants)
            and not _shows_ended_manual_failover(snapshot, grants)
        )
        if not is_view_current(snapshot) or is_correct:
            self._attempted_at = NEVER  # The next write does not have to wait.
        elif (
            is_reporting != self._was_reporting
            or grants != self._attempted_grants
            or snapshot.now - self._attempted_at >= _ATTRIBUTE_RETRY_SECONDS
        ):
            # A new value is written immediately. The same value is retried only after a delay.
            self._write(snapshot, grants, is_reporting=is_reporting)

    def _get_grants(self, snapshot: NodeState) -> dict[str, Grant]:
        """Return the grants to publish, by resource."""
        return {
            name: grant
            for name in self._settings.resources
            if name in snapshot.resources.ip_resources and (grant := get_own_grant(snapshot, name))
        }

    def _write(
        self, snapshot: NodeState, grants: Mapping[str, Grant], *, is_reporting: bool
    ) -> None:
        # The time makes each value unique. Pacemaker does not write an unchanged value to the CIB,
        # even if the CIB lost that value during a join.
        suffix = "" if is_reporting else UNREACHABLE_SUFFIX
        terms = "".join(f",{name}:{table}:{term}" for name, (table, term) in grants.items())
        value = f"{snapshot.instance_id}@{snapshot.now:.0f}{terms}{suffix}"
        command = ["attrd_updater", "--name", INSTANCE_ATTRIBUTE, "--update", value]
        is_awaited = bool(
            snapshot.resources.duplicates.keys() & _list_unpublished(snapshot, grants)
        )
        result = self._writer.write("instance attribute", command, ends_duplicate=is_awaited)
        if result.is_postponed:
            return
        self._attempted_at, self._was_reporting = snapshot.now, is_reporting
        self._attempted_grants = grants
        if result.error and not self._last_error:  # Log only the first of consecutive failures.
            logger.warning("Cannot set the instance ID node attribute", reason=result.error)
        self._last_error = result.error


def _list_unpublished(snapshot: NodeState, grants: Mapping[str, Grant]) -> list[str]:
    """Return the resources whose grant this node's attribute does not show."""
    shown, node = snapshot.membership.grants, snapshot.node_name
    return [name for name, grant in grants.items() if shown.get((name, node)) != grant]


def _shows_ended_manual_failover(snapshot: NodeState, grants: Mapping[str, Grant]) -> bool:
    """Return True if the attribute shows a term that the arbiter never granted and that has ended.

    Other outdated grants are not worth a CIB change, because the current holder's term is higher.
    """
    return any(
        (address := snapshot.get_address(name)) and shown.term > address.term
        for (name, node), shown in snapshot.membership.grants.items()
        if node == snapshot.node_name and name not in grants
    )
