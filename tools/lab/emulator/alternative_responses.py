"""Answers as AWS would give them if one of `fidelity.Assumptions` were the other way round.

Only what can be decided by a request alone is here. Moto's types are internal, so its EC2 is `Any`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl

from tools.lab.emulator import function_url, moto_services
from tools.lab.emulator.wire import Reply, Request, WireError

if TYPE_CHECKING:
    from tools.lab.emulator.assumptions import Assumptions

ROUTE_SECONDS = 3.0
"""How late a changed route works where it works late. No figure is published."""


def refuse_a_node(assumptions: Assumptions, request: Request) -> None:
    """Refuses what the nodes' policy would not allow after all.

    Raises:
        WireError: It is refused.
    """
    by_url = request.operation == function_url.OPERATION
    if by_url and not (
        assumptions.url_authorizes_nodes and assumptions.credentials_identify_instance
    ):
        raise WireError("AccessDeniedException", "Forbidden", 403)
    if request.operation == "PutEvents" and not assumptions.credentials_identify_instance:
        raise WireError("AccessDeniedException", "No policy allows the events:PutEvents action.")


def signer(assumptions: Assumptions, arn: str) -> str:
    """Who signed a request to a URL, as the function reads it."""
    if assumptions.url_identifies_instance or ":assumed-role/" not in arn:
        return arn
    return f"{arn.rpartition('/')[0]}/some-session"


def of_ec2(assumptions: Assumptions, request: Request, ec2: Any) -> Reply | None:
    """EC2's other answer; None leaves the call to moto.

    Raises:
        WireError: A dry run has looked its target up, and it is not there.
    """
    asked = dict(parse_qsl(request.body.decode()))
    with moto_services.lock_of("ec2"):
        if assumptions.dry_runs_validate_target and asked.get("DryRun") == "true":
            _look_up(ec2, asked)
        if assumptions.unknown_instances_are_omitted and request.operation == "DescribeInstances":
            wanted = {v for k, v in asked.items() if k.startswith("InstanceId.")}
            if wanted and wanted.isdisjoint(instance.id for instance in ec2.all_instances()):
                return _answer(request, "<reservationSet/>")
        if assumptions.disassociate_is_idempotent and request.operation == "DisassociateAddress":
            there = {address.association_id for address in ec2.addresses}
            if "AssociationId" in asked and asked["AssociationId"] not in there:
                return _answer(request, "<return>true</return>")
    return None


def _answer(request: Request, content: str) -> Reply:
    name = f"{request.operation}Response"
    return Reply(200, {"Content-Type": "text/xml"}, f"<{name}>{content}</{name}>".encode())


def _look_up(ec2: Any, asked: dict[str, str]) -> None:
    living = [instance for instance in ec2.all_instances() if instance.state != "terminated"]
    if (instance_id := asked.get("InstanceId")) and instance_id not in {i.id for i in living}:
        raise WireError("InvalidInstanceID.NotFound", f"There is no instance {instance_id}.")
    if interface_id := asked.get("NetworkInterfaceId"):
        interface = ec2.enis.get(interface_id)
        # Moto keeps the interface of a terminated instance.
        if interface is None or (interface.instance and interface.instance not in living):
            raise WireError("InvalidNetworkInterfaceID.NotFound", f"There is no {interface_id}.")
