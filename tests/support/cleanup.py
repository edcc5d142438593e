"""Removes a test's clusters from an AWS emulator that later tests reuse."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from moto.dynamodb.models import dynamodb_backends
from moto.ec2.models import ec2_backends

from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.moto_services import get_lock


@contextmanager
def remove_new_resources(aws: AwsEmulator) -> Iterator[None]:
    """On exit, remove the EC2 resources and table partitions that were created in the block.

    Otherwise, each table scan and each reconciler run would also process the clusters of all
    earlier tests. The function edits moto's state directly, because EC2's API keeps returning
    terminated instances.
    """
    ec2 = ec2_backends[aws.account_id][aws.region]
    table = dynamodb_backends[aws.account_id][aws.region].get_table(aws.outputs["TableName"])
    collections: list[Any] = [ec2.reservations, ec2.enis, ec2.route_tables, ec2.tags, table.items]
    collections += [ec2.vpcs, ec2.internet_gateways, ec2.network_acls]
    original_subnets = {zone: dict(subnets) for zone, subnets in ec2.subnets.items()}
    original_keys = [set(collection) for collection in collections]
    original_addresses = list(ec2.addresses)
    yield
    with get_lock("ec2"), get_lock("dynamodb"):
        ec2.addresses[:] = original_addresses
        ec2.subnets.clear()
        ec2.subnets.update(original_subnets)
        for collection, keys in zip(collections, original_keys, strict=True):
            for key in collection.keys() - keys:
                del collection[key]
