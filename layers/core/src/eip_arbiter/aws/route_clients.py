"""EC2 clients for route tables, which belong to another account where the VPC is shared."""

from __future__ import annotations

import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import boto3
from botocore.config import Config
from botocore.session import Session

if TYPE_CHECKING:
    from mypy_boto3_ec2 import EC2Client

Ec2ClientFactory = Callable[[Config], "EC2Client"]
_STS_CONFIG = Config(connect_timeout=0.5, read_timeout=1, retries={"total_max_attempts": 1})
"""Credentials are renewed long before they end, and a move must not wait for a silent STS."""
_PROFILE = """\
[profile routes]
role_arn = {role_arn}
role_session_name = eip-arbiter
credential_source = Environment
sts_regional_endpoints = regional
"""


def build_client_factory(role_arn: str) -> Ec2ClientFactory:
    """Makes clients that act as this role, or as the function itself without one.

    botocore assumes a role and renews its credentials by a profile, which it reads from a file.
    """
    if not role_arn:
        return lambda config: boto3.client("ec2", config=config)
    path = Path(tempfile.gettempdir(), "eip-arbiter-routes.ini")
    path.write_text(_PROFILE.format(role_arn=role_arn))
    session = Session(profile="routes")
    session.set_config_variable("config_file", str(path))
    session.set_default_client_config(_STS_CONFIG)
    return lambda config: boto3.Session(botocore_session=session).client("ec2", config=config)
