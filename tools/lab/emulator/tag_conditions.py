"""The one part of IAM that is simulated: which addresses a function may move, and where to.

The statements are those of the function's role in the template. AWS does not say which resources of
a call EC2 asks IAM about, so `Assumptions` does.
"""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl

from moto.ec2.exceptions import EC2ClientError
from moto.ec2.models import ec2_backends

from tools.lab.emulator import moto_services
from tools.lab.emulator.assumptions import corrects
from tools.lab.emulator.wire import WireError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from tools.lab.emulator.assumptions import Assumptions
    from tools.lab.emulator.deployment import Site
    from tools.lab.emulator.wire import Request

_TAG = "aws:ResourceTag/"


@corrects("tags-restrict-moves")
def authorize(request: Request, site: Site) -> None:
    """Refuse a function's call that its role does not allow. Everybody else may do anything.

    Raises:
        WireError: `UnauthorizedOperation`.
    """
    role = site.function_roles.get(request.headers.get("x-amz-security-token", ""))
    if role is None or request.operation not in {"AssociateAddress", "DisassociateAddress"}:
        return
    policies = site.policies[role]
    statements = [each for policy in policies for each in policy["PolicyDocument"]["Statement"]]
    backend: Any = ec2_backends[site.account_id][site.region]
    with moto_services.lock_of("ec2"):
        try:
            resources = _resources(
                backend, dict(parse_qsl(request.body.decode())), site.assumptions
            )
        except EC2ClientError:
            return  # The call itself says what does not exist.
        for resource in resources:
            found = backend.describe_tags({"resource-id": [resource.partition("/")[2]]})
            tags = {tag["key"]: tag["value"] for tag in found}
            arn = site.arn("ec2", resource)
            if not any(_allows(s, f"ec2:{request.operation}", arn, tags) for s in statements):
                text = f"You are not authorized to perform this operation on resource: {arn}"
                raise WireError("UnauthorizedOperation", text, 403)


def _resources(backend: Any, given: Mapping[str, str], assumptions: Assumptions) -> list[str]:
    if "AssociationId" in given:
        address = backend.address_by_association([given["AssociationId"]])[0]
        return [f"elastic-ip/{address.allocation_id}", f"network-interface/{address.eni.id}"]
    address = backend.address_by_allocation([given["AllocationId"]])[0]
    found = [f"elastic-ip/{address.allocation_id}"]
    if "InstanceId" in given:
        instance = backend.get_instance(given["InstanceId"])
        found.append(f"instance/{instance.id}")
        if assumptions.by_instance_checks_interface:
            found.append(f"network-interface/{instance.nics[0].id}")
        return found
    interface = backend.get_network_interface(given["NetworkInterfaceId"])
    found.append(f"network-interface/{interface.id}")
    if assumptions.by_interface_checks_instance and interface.instance:
        found.append(f"instance/{interface.instance.id}")
    return found


def _allows(statement: Mapping[str, Any], action: str, arn: str, tags: Mapping[str, str]) -> bool:
    def matches(name: str, value: str) -> bool:
        patterns = statement[name]
        listed = [patterns] if isinstance(patterns, str) else patterns
        return any(fnmatchcase(value, pattern) for pattern in listed)

    if not (matches("Action", action) and matches("Resource", arn)):
        return False
    return all(
        _holds(operator, key, str(wanted), tags)
        for operator, keys in statement.get("Condition", {}).items()
        for key, wanted in keys.items()
    )


def _holds(operator: str, key: str, wanted: str, tags: Mapping[str, str]) -> bool:
    if not key.startswith(_TAG) or operator not in {"Null", "StringEqualsIfExists"}:
        raise WireError("NotImplemented", f"the embedded AWS cannot judge {operator} of {key}", 501)
    value = tags.get(key.removeprefix(_TAG))
    return (value is None) == (wanted == "true") if operator == "Null" else value in {None, wanted}
