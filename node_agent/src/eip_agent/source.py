"""The interfaces through which the agent polls AWS, Pacemaker and Corosync.

The interfaces through which the agent polls AWS, Pacemaker and Corosync.

Each interface returns parsed values. `eip_agent.daemon` selects the real implementations.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Protocol

from eip_contract.report import NodeReport
from eip_contract.state import ClusterStatus

from eip_agent.aws.imds import CredentialCache, InstanceMetadata
from eip_agent.state import ClusterView


class ArbiterClient(Protocol):
    """Sends reports to the arbiter and reads its state. A failed call raises `ExchangeError`."""

    def put_report(self, source: str, report: NodeReport) -> None:
        """Send a report via EventBridge."""

    def call_function(self, report: NodeReport) -> ClusterStatus | None:
        """Send a report to the function URL, and return the state in the response."""

    def get_status(self, *, consistent: bool) -> ClusterStatus | None:
        """Read the cluster's state; return None if the arbiter does not know the cluster."""

    def close_ipv4_connections(self) -> None:
        """Stop reusing the open IPv4 connections."""


class CrmMon(Protocol):
    """Polls Pacemaker."""

    def poll(self, node_name: str) -> tuple[ClusterView, str]:
        """Return the parsed output of `crm_mon`, and its XML."""


class ControllerProcess(Protocol):
    """Detects that Pacemaker's controller has exited on this node."""

    def remember(self) -> None:
        """Identify the running controller, unless it is already known."""

    def has_ended(self) -> bool:
        """Return True, once, if the known controller has exited."""


class Links(Protocol):
    """Polls Corosync's links."""

    def read(self, node_ids: Iterable[int]) -> Mapping[int, bool] | None:
        """Return the reachability by node ID, or None if Corosync is not running.

        Raises:
            NoReadingError: Corosync could not be queried.
        """


@dataclass(frozen=True)
class Sources:
    """Everything that `Watchers` polls.

    Attributes:
        arbiter: Provides the cluster's state.
        metadata: Provides this instance's public IP addresses.
        keyring: Holds and renews the credentials.
        crm_mon: Provides Pacemaker's view of the cluster.
        controller: Detects a crash of Pacemaker.
        links: Provides the state of Corosync's links.
    """

    arbiter: ArbiterClient
    metadata: InstanceMetadata
    keyring: CredentialCache
    crm_mon: CrmMon
    controller: ControllerProcess
    links: Links
