"""The part of a node report that shows where the service of a floating IP is running.

The *service* consists of the followed resource and all resources that Pacemaker keeps on the same
node. Every node sees the resources of its whole partition, so a node also reports on its peers.

These observations have no grace period. They determine the status and the alerts, and the arbiter's
ranking uses them. The parser drops invalid values instead of rejecting the report, which would
make a healthy node appear to be dead.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, NamedTuple

from eip_contract.validation import NAME_PATTERN, RESOURCE_NAME_PATTERN, FieldReader

RUNNING, DISABLED, UNMANAGED, UNKNOWN = "running", "disabled", "unmanaged", "unknown"
RESTARTED = "restarted"
"""A resource runs again after a failure, but no recurring monitor has had time to check it."""
CRASHING = "crashing"
"""Like `RESTARTED`, but the resource has also failed to recover from its previous failure."""
NEW = "new"
"""A resource was added to the service and has not run yet. All other enabled resources run."""
INTERRUPTED_STATES = ("stopped", "failed", "starting", "stopping", "unpromoted", CRASHING)
"""The states in which a resource is supposed to serve clients, but does not."""
SERVICE_STATES = (RUNNING, RESTARTED, NEW, *INTERRUPTED_STATES, DISABLED, UNMANAGED, UNKNOWN)
"""The values of `ServiceInstance.state`."""
MAX_SERVICE_ENTRIES = 16
"""The most instances, and the most resource names, in a `ServiceStatus`."""
_MAX_PROPERTIES = 32


class ServiceInstance(NamedTuple):
    """The state of a service on one node.

    Attributes:
        node: The node's name in Pacemaker.
        state: `RUNNING` if every resource is started or promoted there. Otherwise, the state of
            `resource`, which is another of `SERVICE_STATES`.
        resource: The resource that keeps the service from running, or "" if there is no such
            resource or its name is not valid in a report.
    """

    node: str
    state: str = RUNNING
    resource: str = ""


@dataclass(frozen=True)
class ServiceStatus:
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
            other fields can be out of date. A report omits this field unless it is true.
            Like `is_disabled`, it keeps its last value while Pacemaker is not running.
    """

    instances: tuple[ServiceInstance, ...] = ()
    active_on: tuple[str, ...] = ()
    resources: tuple[str, ...] = ()
    interrupted_for_ms: int = 0
    is_disabled: bool = False
    is_unmanaged: bool = False

    def get_instance(self, node: str, followed_resource: str) -> ServiceInstance:
        """Return the state of the service on a member of the partition."""
        stopped = ServiceInstance(
            node, DISABLED if self.is_disabled else "stopped", followed_resource
        )
        return next((each for each in self.instances if each.node == node), stopped)

    def to_detail(self) -> dict[str, Any]:
        """Return the JSON object for a report."""
        return {
            "instances": [each._asdict() for each in self.instances],
            "active_on": list(self.active_on),
            "resources": list(self.resources),
            "interrupted_for_ms": self.interrupted_for_ms,
            "is_disabled": self.is_disabled,
            **({"is_unmanaged": True} if self.is_unmanaged else {}),
        }


def read_service_status(resource: FieldReader) -> ServiceStatus:
    """Read the `service` object of a report's resource. Only a wrong structure is an error."""
    service = resource.read_object("service", _MAX_PROPERTIES)
    entries = service.read_list("instances", MAX_SERVICE_ENTRIES)
    instances = [entries.read_object(index, _MAX_PROPERTIES).values for index in entries.values]
    names = service.read_list("resources", MAX_SERVICE_ENTRIES).values.values()
    nodes = service.read_list("active_on", MAX_SERVICE_ENTRIES).values.values()
    return ServiceStatus(
        instances=tuple(
            ServiceInstance(
                each["node"],
                each["state"] if each.get("state") in SERVICE_STATES else UNKNOWN,
                keep_valid_name(each.get("resource")),
            )
            for each in instances
            if NAME_PATTERN.match(keep_valid_name(each.get("node")))
        ),
        active_on=tuple(node for node in nodes if NAME_PATTERN.match(keep_valid_name(node))),
        resources=tuple(filter(keep_valid_name, names)),
        interrupted_for_ms=service.read_integer("interrupted_for_ms"),
        is_disabled=service.read_boolean("is_disabled"),
        is_unmanaged=service.values.get("is_unmanaged") is True,
    )


def keep_valid_name(value: object) -> str:
    """Return the value if it is a resource name that is safe to display, or else ""."""
    return value if isinstance(value, str) and RESOURCE_NAME_PATTERN.match(value) else ""
