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

ROUTE_SECONDS = 3.0
"""The delay if `route_changes_are_delayed` is set. AWS publishes no figure."""


def authorize_node(assumptions: Assumptions, request: Request) -> None:
    """Check that the node policy would allow a request under the given assumptions.

    Raises:
        WireError: Access is denied.
    """
    is_url_request = request.operation == function_url.OPERATION
    if is_url_request and not (
        assumptions.url_authorizes_nodes and assumptions.credentials_identify_instance
    ):
        raise WireError("AccessDeniedException", "Forbidden", 403)
    if request.operation == "PutEvents" and not assumptions.credentials_identify_instance:
        raise WireError("AccessDeniedException", "No policy allows the events:PutEvents action.")


def get_signer_arn(assumptions: Assumptions, arn: str) -> str:
    """Return the signer's ARN as it appears in a function URL event."""
    if assumptions.url_identifies_instance or ":assumed-role/" not in arn:
        return arn
    return f"{arn.rpartition('/')[0]}/some-session"


def override_ec2_response(assumptions: Assumptions, request: Request, ec2: Any) -> Reply | None:
    """Return the alternative response to an EC2 request, or None to defer to moto.

    Raises:
        WireError: Dry runs validate their target, and the target does not exist.
    """
    params = dict(parse_qsl(request.body.decode()))
    with moto_services.get_lock("ec2"):
        if assumptions.dry_runs_validate_target and params.get("DryRun") == "true":
            _validate_target(ec2, params)
        if assumptions.unknown_instances_are_omitted and request.operation == "DescribeInstances":
            requested = {v for k, v in params.items() if k.startswith("InstanceId.")}
            if requested and requested.isdisjoint(instance.id for instance in ec2.all_instances()):
                return _build_reply(request, "<reservationSet/>")
        if assumptions.disassociate_is_idempotent and request.operation == "DisassociateAddress":
            existing = {address.association_id for address in ec2.addresses}
            if "AssociationId" in params and params["AssociationId"] not in existing:
                return _build_reply(request, "<return>true</return>")
    return None


def _build_reply(request: Request, content: str) -> Reply:
    name = f"{request.operation}Response"
    return Reply(200, {"Content-Type": "text/xml"}, f"<{name}>{content}</{name}>".encode())


def _validate_target(ec2: Any, params: dict[str, str]) -> None:
    instances = [instance for instance in ec2.all_instances() if instance.state != "terminated"]
    if (instance_id := params.get("InstanceId")) and instance_id not in {i.id for i in instances}:
        raise WireError("InvalidInstanceID.NotFound", f"There is no instance {instance_id}.")
    if interface_id := params.get("NetworkInterfaceId"):
        interface = ec2.enis.get(interface_id)
        # Moto keeps the interface of a terminated instance.
        if interface is None or (interface.instance and interface.instance not in instances):
            raise WireError("InvalidNetworkInterfaceID.NotFound", f"There is no {interface_id}.")
