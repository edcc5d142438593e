"""Reason codes: why Pacemaker would not run a resource, or why the agent cannot tell.

Programs act on the code. The message that a report carries beside it is only displayed.
"""

from __future__ import annotations

from enum import Enum


class ReasonCode(Enum):
    """The most likely reason that `could_run` or `next_node` is negative or unknown.

    A release may add codes. An older reader sees them as `UNKNOWN`.
    """

    UNKNOWN = "unknown"

    # Cluster properties.
    MAINTENANCE_MODE = "maintenance_mode"
    STOP_ALL_RESOURCES = "stop_all_resources"

    # The state of the reporting node.
    NODE_STANDBY = "node_standby"
    NODE_MAINTENANCE = "node_maintenance"
    NODE_SHUTDOWN = "node_shutdown"
    NODE_UNHEALTHY = "node_unhealthy"

    # The resource, a member of its group, or a resource that must run with it.
    RESOURCE_MISSING = "resource_missing"
    RESOURCE_DISABLED = "resource_disabled"
    RESOURCE_BLOCKED = "resource_blocked"
    RESOURCE_UNMANAGED = "resource_unmanaged"
    RESOURCE_FAILED = "resource_failed"
    """The fail count on this node has reached the migration threshold."""
    START_RETRYING = "start_retrying"
    """A start or promotion failed, and Pacemaker keeps trying it."""
    NOT_PROMOTED = "not_promoted"

    # Location constraints.
    BANNED_BY_COMMAND = "banned_by_command"
    """`crm_resource --move` or `--ban` has banned the resource or its group from this node."""
    DEPENDENCY_BANNED_BY_COMMAND = "dependency_banned_by_command"
    """The same commands have banned a resource that must run with this one."""
    BANNED_BY_CONSTRAINT = "banned_by_constraint"
    """A configured location constraint applies, which a forced failover does not remove."""

    # The cluster that remains after the active node fails.
    NO_QUORUM = "no_quorum"
    NO_FENCING = "no_fencing"
    LEFT_STOPPED = "left_stopped"
    """The scheduler would leave the resource stopped, and none of the reasons above applies."""

    # The agent cannot predict the result.
    PROMOTION_UNKNOWN = "promotion_unknown"
    QUORUM_UNKNOWN = "quorum_unknown"
    FENCING_UNKNOWN = "fencing_unknown"
    ACTIVE_NODE_UNKNOWN = "active_node_unknown"
    NODE_NAME_UNSUPPORTED = "node_name_unsupported"
    CLUSTER_TOO_LARGE = "cluster_too_large"
    SCHEDULER_UNAVAILABLE = "scheduler_unavailable"

    @classmethod
    def parse(cls, value: str) -> ReasonCode:
        """Return the code with this value, or `UNKNOWN` if a newer release added it."""
        try:
            return cls(value)
        except ValueError:
            return cls.UNKNOWN
