"""The record in the status file, which the daemon writes, and the other commands read.

The field names are the keys of `eip-agent status --json`. Each field has a default, because the
running daemon can be older than the command.
"""

# ruff: noqa: UP045 - `from_map` evaluates the annotations, which Python 3.9 must understand

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Optional


@dataclass(frozen=True)
class PrivateIps:
    """A node's primary private IP, and the one that the arbiter has chosen for an Elastic IP."""

    instance_id: str
    chosen: str
    primary: str


@dataclass(frozen=True)
class FollowedStatus:
    """What the daemon knows about a followed resource and its floating IP.

    Attributes:
        ec2_settings: What another resource agent must know to move the IP. An overlay IP has
            `route_tables`. An Elastic IP has `elastic_ip`, `allocation_id` and, unless it uses this
            node's primary private IP, `secondary_private_ip`.
        private_ips: The private IPs for an Elastic IP, by the node's name.
        has_other_ip: Whether resources have started without the IP, and will not restart for that.
        fallback_objection: Why this node does not move the IP itself, or "".
    """

    state: str = "unknown"
    service_state: str = "unknown"
    service_resources: tuple[str, ...] = ()
    could_run: Optional[bool] = None
    ip: Optional[str] = None
    ec2_settings: Mapping[str, str] = field(default_factory=dict)
    private_ips: Mapping[str, PrivateIps] = field(default_factory=dict)
    active_node: Optional[str] = None
    is_ip_moving: bool = False
    has_other_ip: bool = False
    is_location_current: bool = False
    fallback_objection: Optional[str] = None

    @property
    def address(self) -> str:
        """The floating IP without a prefix length, or "" if it is unknown."""
        return (self.ip or "").partition("/")[0]


@dataclass(frozen=True)
class AgentStatus:
    """The daemon's status.

    Attributes:
        resources: The status of each followed resource. It is empty while the daemon starts.
        modes: The last known `Mode` of each service, which the next start of the daemon reads.
        pending: The results that the commands should wait for, as phrases after "waiting for".
        rechecked_at: When the last recheck was requested, or 0 if that recheck has not ended.
    """

    version: str = ""
    cluster_id: str = ""
    instance_id: Optional[str] = None
    node: str = ""
    state: str = "unknown"
    resources: Mapping[str, FollowedStatus] = field(default_factory=dict)
    modes: Mapping[str, str] = field(default_factory=dict)
    needs_setup: bool = False
    problems: tuple[str, ...] = ()
    pending: tuple[str, ...] = ()
    rechecked_at: float = 0.0
    pid: int = 0
