"""The time-outs and retries of the AWS clients: every call has an end."""

from __future__ import annotations

from botocore.config import Config

from eip_arbiter.settings import EC2_CONNECT_SECONDS, EC2_READ_SECONDS


def _bounded(connect_seconds: float, read_seconds: float, *, tries: int) -> Config:
    return Config(
        connect_timeout=connect_seconds,
        read_timeout=read_seconds,
        retries={"mode": "standard", "total_max_attempts": tries},
    )


EC2_CONFIG = _bounded(EC2_CONNECT_SECONDS, EC2_READ_SECONDS, tries=1)
"""For moves and their dry runs; `Ec2Addresses` makes a call again where the time allows it."""
EC2_ROUTE_READ_CONFIG = _bounded(connect_seconds=0.5, read_seconds=0.5, tries=1)
"""For the looks around a change of routes: without an answer the change is made all the same.
So short that the move takes no longer than an Elastic IP's, whose call may be made again."""
EC2_DASHBOARD_CONFIG = _bounded(EC2_CONNECT_SECONDS, read_seconds=2, tries=1)
"""For the dashboard, which is better without the nodes' zones than late."""
EC2_RECONCILER_CONFIG = _bounded(EC2_CONNECT_SECONDS, EC2_READ_SECONDS, tries=2)
"""For what the watch asks: no deadline waits for it, so it may wait as long as EC2 says."""
DYNAMODB_CONFIG = _bounded(1, 1, tries=2)
EVENTS_CONFIG = DYNAMODB_CONFIG
