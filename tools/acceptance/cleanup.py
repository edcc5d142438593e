"""Deletion of everything that a run created.

Resources are found only by name and tag, so the cleanup also works after a run was killed. A
failure to delete one resource does not stop the deletion of the others.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

from botocore.exceptions import BotoCoreError, ClientError

from tools.acceptance.errors import AcceptanceError, describe_error
from tools.acceptance.packaging import verify_bucket_ownership
from tools.acceptance.run import ARBITER_POLICY, STANDALONE_TAG, Account, build_filters
from tools.acceptance.stacks import STACK_TAG, Stacks
from tools.acceptance.timing import Timing

_ATTEMPTS = 4
_NOT_TAGGED = "Not deleted because it lacks this run's tag"


@dataclass(frozen=True, slots=True)
class Resource:
    """An existing AWS resource and the function that deletes it."""

    name: str
    delete: Callable[[], None]


class Cleanup:
    """Finds and deletes the resources of one run in one region."""

    def __init__(self, account: Account, timing: Timing, log: Callable[[str], None]) -> None:
        self._client, self._names = account.client, account.names
        self._timing, self._log = timing, log
        self._ec2 = account.client("ec2")
        self._stacks = Stacks(account.client("cloudformation"), self._names.run, timing, log)
        self._filters = build_filters({f"tag:{STANDALONE_TAG}": [self._names.run]})
        # In order of deletion. The state table follows the arbiter's stack, which retains it. The
        # queue follows that stack too, because the stack's topic publishes to it until then.
        self._finders: dict[str, Callable[[], Iterator[Resource]]] = {
            "addresses": self._find_addresses,
            "interfaces": self._find_interfaces,
            "role": self._find_role,
            "cluster stack": partial(self._find_stack, self._names.cluster_stack),
            "arbiter stack": partial(self._find_stack, self._names.arbiter_stack),
            "tables": self._find_tables,
            "queue": self._find_queue,
            "bucket": self._find_bucket,
        }

    def find(self) -> list[Resource]:
        """Return the existing resources, in the order in which they can be deleted."""
        return [resource for finder in self._finders.values() for resource in finder()]

    def delete(self, *, standalone_only: bool = False) -> list[str]:
        """Delete all resources, or only those that the measurements created outside the stacks.

        Returns:
            An error message for each resource that could not be deleted.
        """
        network = ("addresses", "interfaces")
        if standalone_only:
            return self._delete_kinds(*network, "role")
        # Addresses and interfaces block the deletion of the stacks, so they go first. EC2 may list
        # recent changes late, so they are deleted again at the end, and only those errors count.
        self._delete_kinds(*network)
        others = [kind for kind in self._finders if kind not in network]
        return self._delete_kinds(*others, *network)

    def _delete_kinds(self, *kinds: str) -> list[str]:
        errors = []
        for kind in kinds:
            try:
                resources = list(self._finders[kind]())
            except Exception as error:  # noqa: BLE001 - the other resources must still be deleted
                errors.append(f"{kind}: {describe_error(error)}")
                continue
            for resource in resources:
                self._log(f"Deleting {resource.name}")
                try:
                    self._delete_with_retries(resource)
                except Exception as error:  # noqa: BLE001 - as above
                    errors.append(f"{resource.name}: {describe_error(error)}")
        return errors

    def _delete_with_retries(self, resource: Resource) -> None:
        """Delete a resource. AWS may still consider it in use just after it was detached."""
        for _ in range(_ATTEMPTS - 1):
            with contextlib.suppress(BotoCoreError, ClientError):
                resource.delete()
                return
            time.sleep(self._timing.poll_interval)
        resource.delete()

    def _find_addresses(self) -> Iterator[Resource]:
        for address in self._ec2.describe_addresses(Filters=self._filters)["Addresses"]:
            release = partial(self._release_address, address["AllocationId"])
            yield Resource(f"Elastic IP {address['PublicIp']}", release)

    def _release_address(self, allocation_id: str) -> None:
        address = self._ec2.describe_addresses(AllocationIds=[allocation_id])["Addresses"][0]
        if "AssociationId" in address:
            # The description may be stale. If an association really remains, the release fails.
            with contextlib.suppress(ClientError):
                self._ec2.disassociate_address(AssociationId=address["AssociationId"])
        self._ec2.release_address(AllocationId=allocation_id)

    def _find_interfaces(self) -> Iterator[Resource]:
        response = self._ec2.describe_network_interfaces(Filters=self._filters)
        for interface in response["NetworkInterfaces"]:
            interface_id = interface["NetworkInterfaceId"]
            delete = partial(self._ec2.delete_network_interface, NetworkInterfaceId=interface_id)
            yield Resource(f"network interface {interface_id}", delete)

    def _find_role(self) -> Iterator[Resource]:
        iam, name = self._client("iam"), self._names.role
        try:
            tags = iam.get_role(RoleName=name)["Role"].get("Tags", [])
        except iam.exceptions.NoSuchEntityException:
            return

        def delete() -> None:
            if {"Key": STANDALONE_TAG, "Value": self._names.run} not in tags:
                raise AcceptanceError(_NOT_TAGGED)
            with contextlib.suppress(iam.exceptions.NoSuchEntityException):
                iam.delete_role_policy(RoleName=name, PolicyName=ARBITER_POLICY)
            iam.delete_role(RoleName=name)

        yield Resource(f"role {name}", delete)

    def _find_stack(self, name: str) -> Iterator[Resource]:
        if self._stacks.find(name) is not None:
            yield Resource(f"stack {name}", partial(self._stacks.delete, name))

    def _find_queue(self) -> Iterator[Resource]:
        sqs, name = self._client("sqs"), self._names.queue
        for url in sqs.list_queues(QueueNamePrefix=name).get("QueueUrls", []):
            if url.endswith(f"/{name}"):
                yield Resource(f"queue {name}", partial(sqs.delete_queue, QueueUrl=url))

    def _find_tables(self) -> Iterator[Resource]:
        for page in self._client("dynamodb").get_paginator("list_tables").paginate():
            for table in page["TableNames"]:
                if table.startswith(f"{self._names.arbiter_stack}-Table-"):
                    yield Resource(f"state table {table}", partial(self._delete_table, table))

    def _delete_table(self, table: str) -> None:
        """Delete the state table that the arbiter's stack retains when the stack is deleted.

        Raises:
            AcceptanceError: The stack still exists, or the table does not have this run's tag.
        """
        dynamodb = self._client("dynamodb")
        if self._stacks.find(self._names.arbiter_stack) is not None:
            raise AcceptanceError("Not deleted because its stack still exists")
        arn = dynamodb.describe_table(TableName=table)["Table"]["TableArn"]
        tags = dynamodb.list_tags_of_resource(ResourceArn=arn)["Tags"]
        if {"Key": STACK_TAG, "Value": self._names.run} not in tags:
            raise AcceptanceError(_NOT_TAGGED)
        # DynamoDB cannot delete a table that is protected or is being updated. Despite its name,
        # the `table_exists` waiter waits until the table's status is ACTIVE again.
        dynamodb.update_table(TableName=table, DeletionProtectionEnabled=False)
        dynamodb.get_waiter("table_exists").wait(TableName=table)
        dynamodb.delete_table(TableName=table)

    def _find_bucket(self) -> Iterator[Resource]:
        if verify_bucket_ownership(self._client("s3"), self._names):
            yield Resource(f"bucket {self._names.bucket}", self._delete_bucket)

    def _delete_bucket(self) -> None:
        s3, bucket = self._client("s3"), self._names.bucket
        pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)
        keys = [item["Key"] for page in pages for item in page.get("Contents", [])]
        for key in keys:
            s3.delete_object(Bucket=bucket, Key=key)
        s3.delete_bucket(Bucket=bucket)
