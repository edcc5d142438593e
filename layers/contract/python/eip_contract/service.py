"""The part of a node report that shows where the service of a floating IP is running.

Every node sees the resources of its whole partition, so a node also reports on its peers. These
observations have no grace period. They determine the status and the alerts, and the arbiter's
ranking uses them.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from eip_contract.records import DROP, Code, MaxEntries, OrElse
from eip_contract.validation import Counter, Name, ResourceName

MAX_SERVICE_ENTRIES = 16
"""The most instances, and the most resource names, in a `ServiceReport`."""
_LIMIT = MaxEntries(MAX_SERVICE_ENTRIES)


class ServiceState(Code):
    """The state of a service, or of one of its resources, on one node.

    Attributes:
        RUNNING: Every resource is started or promoted.
        RESTARTED: A resource runs again after a failure, but no recurring monitor has had time to
            check it.
        NEW: A resource was added to the service and has not run yet. All other enabled resources
            run.
        CRASHING: Like `RESTARTED`, but the resource has also failed to recover from its previous
            failure.
    """

    RUNNING = "running"
    RESTARTED = "restarted"
    NEW = "new"
    STOPPED = "stopped"
    FAILED = "failed"
    STARTING = "starting"
    STOPPING = "stopping"
    UNPROMOTED = "unpromoted"
    CRASHING = "crashing"
    DISABLED = "disabled"
    UNMANAGED = "unmanaged"
    UNKNOWN = "unknown"


INTERRUPTED_STATES = (
    ServiceState.STOPPED,
    ServiceState.FAILED,
    ServiceState.STARTING,
    ServiceState.STOPPING,
    ServiceState.UNPROMOTED,
    ServiceState.CRASHING,
)
"""The states in which a resource is supposed to serve clients, but does not."""


@dataclass(frozen=True)
class ServiceInstance:
    """The state of a service on one node.

    Attributes:
        node: The node's name in Pacemaker.
        state: The state of the whole service if it is running, and otherwise that of `resource`.
        resource: The resource that keeps the service from running, or "" if there is no such
            resource or its name is not valid in a report.
    """

    node: Name
    state: Annotated[ServiceState, OrElse(ServiceState.UNKNOWN)]
    resource: Annotated[ResourceName, DROP] = ""


@dataclass(frozen=True)
class ServiceReport:
    """A service as Pacemaker shows it on the reporting node.

    Attributes:
        instances: One entry for each member of the partition on which the followed resource is
            active, or has not been probed yet. On all other members, the service is stopped.
        active_on: The members on which the followed resource is starting or started, and that
            would therefore claim the IP. A promotable clone counts only after its promotion.
        resources: The names of the service's resources, nearest to the IP first. Only a node that
            runs the followed resource lists them.
        interrupted_for_ms: How long the service has been interrupted on all members, or 0.
        is_disabled: An operator has stopped the followed resource or one that it depends on.
            While Pacemaker is not running, a node still reports this field if it was last true.
        is_unmanaged: An operator has told Pacemaker to leave the followed resource alone, so the
            other fields can be out of date. Like `is_disabled`, this field keeps its last value
            while Pacemaker is not running.
        has_unlisted_resources: `resources` is incomplete, because the service has too many
            resources, or one with an invalid name. The states in `instances` cover them all.
    """

    instances: Annotated[tuple[Annotated[ServiceInstance, DROP], ...], _LIMIT] = ()
    active_on: Annotated[tuple[Annotated[Name, DROP], ...], _LIMIT] = ()
    resources: Annotated[tuple[Annotated[ResourceName, DROP], ...], _LIMIT, DROP] = ()
    interrupted_for_ms: Counter = 0
    is_disabled: Annotated[bool, DROP] = False
    is_unmanaged: Annotated[bool, DROP] = False
    has_unlisted_resources: Annotated[bool, DROP] = False

    def get_instance(self, node: str, followed_resource: str) -> ServiceInstance:
        """Return the state of the service on a member of the partition."""
        state = ServiceState.DISABLED if self.is_disabled else ServiceState.STOPPED
        stopped = ServiceInstance(node, state, followed_resource)
        return next((each for each in self.instances if each.node == node), stopped)
