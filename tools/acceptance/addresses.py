"""The checks that measure how long EC2 takes to move and to assign addresses.

They use only EC2 and the administrator's credentials, so they also work if the cluster does not.
"""

from __future__ import annotations

import time

from tools.acceptance.errors import CheckFailedError
from tools.acceptance.run import Run

MAX_ASSOCIATE_SECONDS = 10.0
"""The slowest call that docs/internals/aws-assumptions.md expects."""


def measure_association(run: Run) -> str:
    """Move the Elastic IP to the other node and back, and time both calls."""
    owner, other = _list_instances_with_owner_first(run)
    there, back = _associate(run, other), _associate(run, owner)
    message = f"two calls from this machine took {there:.1f} s and {back:.1f} s"
    if max(there, back) > MAX_ASSOCIATE_SECONDS:
        raise CheckFailedError(f"{message}, but the limit is {MAX_ASSOCIATE_SECONDS:.0f} s")
    return message


def measure_new_public_ip(run: Run) -> str:
    """Let the Elastic IP leave a node, and poll EC2 until that node has a new public IP."""
    owner, other = _list_instances_with_owner_first(run)
    # Describe calls are eventually consistent, so they can still show either of these addresses.
    outdated = {"", _get_public_ip(run, other), run.get_public_address()}
    _associate(run, other)
    _associate(run, owner)
    left_at, timeout_seconds = time.monotonic(), run.timing.long_wait_seconds
    if not run.timing.poll(lambda: _get_public_ip(run, other) not in outdated, timeout_seconds):
        raise CheckFailedError(f"The node had no new address after {timeout_seconds:.0f} s")
    return f"EC2 showed the new address after {time.monotonic() - left_at:.0f} s"


def _list_instances_with_owner_first(run: Run) -> list[str]:
    """Return the nodes' instance IDs. The first has the Elastic IP, if any node has it."""
    time.sleep(run.timing.settle_seconds)  # EC2 can still show the owner before the last move.
    owner = run.describe_elastic_ip().get("InstanceId")
    return sorted(run.get_instances().values(), key=lambda instance: instance != owner)


def _associate(run: Run, instance: str) -> float:
    """Move the Elastic IP to an instance, and return the duration of the call in seconds."""
    # This call also opens the connection, so that the measurement excludes the TLS handshake.
    allocation_id = run.describe_elastic_ip()["AllocationId"]
    started_at = time.monotonic()
    run.client("ec2").associate_address(
        AllocationId=allocation_id, InstanceId=instance, AllowReassociation=True
    )
    return time.monotonic() - started_at


def _get_public_ip(run: Run, instance: str) -> str:
    (reservation,) = run.client("ec2").describe_instances(InstanceIds=[instance])["Reservations"]
    return str(reservation["Instances"][0].get("PublicIpAddress", ""))
