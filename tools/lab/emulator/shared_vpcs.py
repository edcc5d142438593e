"""VPCs that another account shares with the stack's account, and the owner's role for the arbiter.

Moto keeps all resources in one account, so this module adds the boundary between the accounts. A
participant can describe the owner's route tables, but cannot see their tags or change them. The
owner cannot see the route tables of the participant's own VPCs. See "Responsibilities and
permissions for owners and participants" in the VPC User Guide.

The principal "lab" creates the resources of both accounts, so it has no such limits.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any
from urllib.parse import parse_qsl

from moto.ec2.models import ec2_backends
from moto.ec2.models.route_tables import RouteBackend, RouteTable
from moto.ec2.models.tags import TagBackend

from tools.lab.emulator import moto_services
from tools.lab.emulator.overlays import ROUTES_TAG
from tools.lab.emulator.wire import Reply, Request, WireError, access_key_id

OWNER_ID = "444455556666"
"""The account that owns the shared VPCs."""
OWNER = "vpc-owner"
"""The principal of an administrator in the owner's account."""
OWNER_ROLE = f"arn:aws:iam::{OWNER_ID}:role/routes"
"""The role that examples/shared-vpc/template.yaml creates in the owner's account."""
ROLE_SESSION = "vpc-owner-role"
"""The principal of a caller that has assumed `OWNER_ROLE`."""

_ROLE_READS = ("DescribeRouteTables", "GetManagedPrefixListEntries")
_ROLE_WRITES = ("CreateRoute", "ReplaceRoute")
_original_describe_tables: Any = RouteBackend.describe_route_tables
_original_describe_tags: Any = TagBackend.describe_tags


class SharedVpcs:
    """The owner's account.

    Attributes:
        vpc_ids: The VPCs that the owner has shared. All others belong to the stack's account.
        trusts_arbiter: Whether the arbiter's functions may assume `OWNER_ROLE`.
    """

    def __init__(self, account_id: str, region: str) -> None:
        self._account_id, self._region = account_id, region
        self.vpc_ids: set[str] = set()
        self.trusts_arbiter = True

    def install(self) -> None:
        """Make moto's responses depend on the caller's account."""

        def describe_tables(backend: Any, *args: Any, **kwargs: Any) -> list[Any]:
            tables = _original_describe_tables(backend, *args, **kwargs)
            principal = moto_services.current_principal()
            return [table for table in tables if self._is_visible(table, principal)]

        def describe_tags(backend: Any, *args: Any, **kwargs: Any) -> list[Any]:
            principal, tables = moto_services.current_principal(), backend.route_tables
            return [
                tag
                for tag in _original_describe_tags(backend, *args, **kwargs)
                if (table := tables.get(tag["resource_id"])) is None
                or self._is_owned(table, principal)
            ]

        patched: tuple[Any, Any, Any] = (RouteTable, RouteBackend, TagBackend)
        patched[0].owner_id = property(self._get_owner_id)
        patched[1].describe_route_tables = describe_tables
        patched[2].describe_tags = describe_tags  # Responses and filters both get the tags here.

    def assume_role(self, request: Request, caller_role: str, permitted_role: str) -> Reply:
        """Handle AssumeRole.

        Args:
            request: The call.
            caller_role: The ARN of the calling function's role, or "" for any other caller.
            permitted_role: The role that the stack allows the arbiter's role to assume.

        Raises:
            WireError: `AccessDenied`, which is also STS's response if the role does not exist.
        """
        role = dict(parse_qsl(request.body.decode()))["RoleArn"]
        is_trusted = self.trusts_arbiter and "-ArbiterRole" in caller_role
        if not (is_trusted and role == permitted_role == OWNER_ROLE):
            message = f"The caller is not authorized to perform: sts:AssumeRole on resource: {role}"
            raise WireError("AccessDenied", message, 403)
        expiration = datetime.now(UTC) + timedelta(hours=1)
        body = (
            "<AssumeRoleResponse><AssumeRoleResult><Credentials>"
            f"<AccessKeyId>{access_key_id(ROLE_SESSION)}</AccessKeyId>"
            "<SecretAccessKey>no-secret</SecretAccessKey><SessionToken>no-token</SessionToken>"
            f"<Expiration>{expiration.isoformat()}</Expiration>"
            "</Credentials></AssumeRoleResult></AssumeRoleResponse>"
        )
        return Reply(200, {"Content-Type": "text/xml"}, body.encode())

    def authorize(self, request: Request) -> None:
        """Check an EC2 call, including a dry run, against the boundary and the role's policy.

        Raises:
            WireError: The caller cannot see a route table, or may not make the call.
        """
        denial = WireError("UnauthorizedOperation", "You are not authorized to do this.", 403)
        is_role = request.principal == ROLE_SESSION
        if is_role and request.operation not in (*_ROLE_READS, *_ROLE_WRITES):
            raise denial
        if request.operation.startswith(("Describe", "Get")):
            return
        backend: Any = ec2_backends[self._account_id][self._region]
        with moto_services.get_lock("ec2"):
            values = (value for _, value in parse_qsl(request.body.decode()))
            for table in filter(None, map(backend.route_tables.get, values)):
                if not self._is_visible(table, request.principal):
                    message = f"The routeTable ID '{table.id}' does not exist"
                    raise WireError("InvalidRouteTableID.NotFound", message)
                lacks_tag = is_role and all(tag["key"] != ROUTES_TAG for tag in table.get_tags())
                if lacks_tag or not self._is_owned(table, request.principal):
                    raise denial

    def _get_owner_id(self, table: Any) -> str:
        return OWNER_ID if table.vpc_id in self.vpc_ids else str(table.ec2_backend.account_id)

    def _is_owned(self, table: Any, principal: str) -> bool:
        is_owner = principal in (OWNER, ROLE_SESSION)
        return principal == "lab" or is_owner == (table.vpc_id in self.vpc_ids)

    def _is_visible(self, table: Any, principal: str) -> bool:
        return table.vpc_id in self.vpc_ids or self._is_owned(table, principal)
