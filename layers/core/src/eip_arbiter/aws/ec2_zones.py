"""The Availability Zones of instances, for the dashboard's picture. Nothing is decided by them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from eip_arbiter.aws.ec2_calls import call_once
from eip_arbiter.ports import Ec2Error

if TYPE_CHECKING:
    from mypy_boto3_ec2 import EC2Client


class ZoneCache:
    """Asks once for each instance, since none ever changes its zone."""

    def __init__(self, client: EC2Client) -> None:
        self._client = client
        self._known: dict[str, str] = {}

    def get_zones(self, instance_ids: Sequence[str]) -> Mapping[str, str]:
        """One DescribeInstances, and none once all are known. Without an answer: what is known."""
        if unknown := [each for each in instance_ids if each not in self._known]:
            # As a filter, an instance that is gone is no error.
            wanted = [{"Name": "instance-id", "Values": unknown}]
            try:
                answer = call_once(self._client.describe_instances, Filters=wanted)
            except Ec2Error:
                return self._known
            for reservation in answer["Reservations"]:
                for instance in reservation["Instances"]:
                    zone = instance["Placement"]["AvailabilityZone"]
                    self._known[instance["InstanceId"]] = zone
        return self._known
