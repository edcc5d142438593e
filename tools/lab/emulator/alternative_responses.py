"""The responses that AWS would return if a default in `Assumptions` were wrong.

This module covers the assumptions that affect a single request. Moto's types are internal, so its
EC2 backend is typed as `Any`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl

from tools.lab.emulator import function_url, moto_services
from tools.lab.emulator.wire import Reply, Request, WireError

if TYPE_CHECKING:
    from tools.lab.emulator.assumptions import Assumptions
    from tools.lab.emulator.stack import Stack

ROUTE_SECONDS = 3.0
"""The delay if `route_changes_are_delayed` is set. AWS publishes no figure."""


def authorize_node(assumptions: Assumptions, request: Request, stack: Stack) -> None:
    """Check that the stack's node policy would allow a request under the given assumptions.

    Raises:
        WireError: Access is denied.
    """
    if request.operation == function_url.OPERATION and not assumptions.url_authorizes_nodes:
        raise WireError("AccessDeniedException", "Forbidden", 403)
    if (
        request.operation == "PutEvents"
        and not assumptions.instance_variable_is_resolved
        and "${" in str(stack.resources["NodePolicy"].properties)
    ):
        raise WireError("AccessDeniedException", "No policy allows the events:PutEvents action.")


def get_signer_arn(assumptions: Assumptions, arn: str) -> str:
    """Return the signer's ARN as it appears in a function URL event."""
    if assumptions.url_identifies_instance or ":assumed-role/" not in arn:
        return arn
    return f"{arn.rpartition('/')[0]}/some-session"


def override_ec2_response(assumptions: Assumptions, request: Request, ec2: Any) -> Reply | None:
    """Return the alternative response to an EC2 request, or None to defer to moto."""
    if not (assumptions.unknown_instances_are_omitted and request.operation == "DescribeInstances"):
        return None
    requested = {v for k, v in parse_qsl(request.body.decode()) if k.startswith("InstanceId.")}
    with moto_services.get_lock("ec2"):
        if not requested or requested & {instance.id for instance in ec2.all_instances()}:
            return None
    body = b"<DescribeInstancesResponse><reservationSet/></DescribeInstancesResponse>"
    return Reply(200, {"Content-Type": "text/xml"}, body)
