"""Choose the credentials for an overlay IP in a stack that has a `RouteTablesRole`.

In a shared VPC, only the owner's account sees the tags of the route tables and may change their
routes. That account cannot see the VPCs of the stack's own account. Each account therefore has its
own `RouteProvider`, and the owner of an IP's tables decides which provider is used.
"""

from __future__ import annotations

import tempfile
import time
from collections.abc import Mapping
from functools import cache
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.session import Session
from eip_contract.address import OverlayIp

from eip_arbiter.aws.routes import Ec2ClientFactory, RouteProvider
from eip_arbiter.ports import Association

_STS_CONFIG = Config(connect_timeout=0.5, read_timeout=1, retries={"total_max_attempts": 1})
"""Short timeouts and no retries, so that a move does not wait for an unresponsive STS.

botocore calls STS to refresh the credentials of an assumed role. It does so long before they
expire, so the old credentials still work if a refresh fails.
"""
_PROFILE_TEMPLATE = """\
[profile routes]
role_arn = {role_arn}
role_session_name = eip-arbiter
credential_source = Environment
sts_regional_endpoints = regional
"""
"""An AWS config file. Its profile uses the Lambda function's credentials to assume a role."""


class SharedVpcProvider:
    """The `ec2.AddressProvider` for overlay IPs in the stack's account and in the role's account.

    Args:
        own: The provider that has the function's credentials.
        shared: The provider that assumes the role. If the role is in the stack's account, this
            provider handles all tables.
    """

    def __init__(self, own: RouteProvider, shared: RouteProvider) -> None:
        self._own, self._shared = own, shared
        # A table's owner never changes. A failed lookup is not repeated either, because it could
        # use up the time of every attempt to move the IP.
        self._find_owner = cache(own.find_owner)

    @property
    def sources(self) -> Mapping[str, RouteProvider]:
        """Return both providers, so that an error in one account does not hide the other's IPs."""
        return {**self._own.sources, **self._shared.sources}

    def associate(
        self,
        overlay: OverlayIp,
        interface_id: str,
        private_ip: str,
        instance_id: str = "",
        *,
        trust_describe: bool = False,
    ) -> str:
        """Move the IP as `RouteProvider.associate` does, and within the same time."""
        started_at = time.monotonic()
        return self._select(overlay).associate(
            overlay,
            interface_id,
            private_ip,
            instance_id,
            trust_describe=trust_describe,
            started_at=started_at,
        )

    def disassociate(self, association_id: str) -> None:
        """Do nothing, because routes have no associations."""

    def locate(self, overlay: OverlayIp) -> Association | None:
        """Return the target of the IP's routes, or None if it has no routes."""
        return self._select(overlay).locate(overlay)

    def dry_run(self, overlay: OverlayIp, interface_id: str, *_unused: str) -> str | None:
        """Return EC2's first refusal of a move, as `RouteProvider.dry_run` does."""
        return self._select(overlay).dry_run(overlay, interface_id)

    def _select(self, overlay: OverlayIp) -> RouteProvider:
        """Return the provider for an IP. This calls EC2 only if the IP's owner is not stored.

        If EC2 does not name the owner, use the role, as did the version that stored no owner.
        """
        owner_id = overlay.owner_id or self._find_owner(overlay)
        return self._shared if owner_id in ("", self._shared.owner_id) else self._own


def build_client_factory(role_arn: str) -> Ec2ClientFactory:
    """Return a function that creates EC2 clients, which assume the role on their first call."""
    # If a role is configured in a profile, botocore assumes the role and refreshes the credentials
    # automatically. botocore reads profiles from a file, so the profile is written to a file first.
    path = Path(tempfile.gettempdir(), "eip-arbiter-routes.ini")
    path.write_text(_PROFILE_TEMPLATE.format(role_arn=role_arn))
    session = Session(profile="routes")
    session.set_config_variable("config_file", str(path))
    session.set_default_client_config(_STS_CONFIG)
    return lambda config: boto3.Session(botocore_session=session).client("ec2", config=config)
