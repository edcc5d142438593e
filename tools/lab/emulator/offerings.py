"""Not every zone offers every instance type: EC2 refuses there, and moto does not."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

from moto.ec2.exceptions import EC2ClientError
from moto.ec2.models.instance_types import INSTANCE_TYPE_OFFERINGS
from moto.ec2.models.instances import InstanceBackend

from tools.lab.emulator.assumptions import corrects

if TYPE_CHECKING:
    from collections.abc import Iterator

_BY_REGION = INSTANCE_TYPE_OFFERINGS["availability-zone"]
_original_run: Any = InstanceBackend.run_instances


def install() -> None:
    """Put the correction in force."""
    InstanceBackend.run_instances = _run_instances  # type: ignore[method-assign]


@contextlib.contextmanager
def not_offered(instance_type: str, *zones: str) -> Iterator[None]:
    """These zones of one region lack the type for a while, as us-east-1e lacks t4g.micro."""
    region = zones[0][:-1]
    usual = _BY_REGION[region]
    _BY_REGION[region] = [
        o for o in usual if o["InstanceType"] != instance_type or o["Location"] not in zones
    ]
    try:
        yield
    finally:
        _BY_REGION[region] = usual


@corrects("type-not-in-every-zone")
def _run_instances(self: Any, *given: Any, **named: Any) -> Any:
    if named.get("subnet_id") and not named.get("is_instance_type_default"):
        wanted, zone = named["instance_type"], self.get_subnet(named["subnet_id"]).availability_zone
        offered = _BY_REGION[self.region_name]
        if not any(o["InstanceType"] == wanted and o["Location"] == zone for o in offered):
            raise EC2ClientError(
                "Unsupported",
                f"Your requested instance type ({wanted}) is not supported in your requested "
                f"Availability Zone ({zone}).",
            )
    return _original_run(self, *given, **named)
