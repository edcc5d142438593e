"""Read-only checks of quotas and zones. Information that cannot be read does not block a run."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from tools.acceptance.checks import Result, pass_if
from tools.acceptance.errors import AcceptanceError
from tools.acceptance.run import INSTANCE_TYPE, Account

_LAMBDA_CONCURRENCY = 10
"""The quota of a new account. Less may be enough, so a lower quota does not block a run."""
_STANDARD_FAMILIES = re.compile(r"(?!dl|hpc|inf|mac|trn)[acdhimrtz]")
"""The instance types that count toward the vCPU quota for standard instances."""


def _count_vcpus(ec2: Any) -> int:
    running = [{"Name": "instance-state-name", "Values": ["pending", "running"]}]
    return sum(
        cpu.get("CoreCount", 0) * cpu.get("ThreadsPerCore", 1)
        for page in ec2.get_paginator("describe_instances").paginate(Filters=running)
        for reservation in page["Reservations"]
        for instance in reservation["Instances"]
        if _STANDARD_FAMILIES.match(instance["InstanceType"])
        and instance.get("InstanceLifecycle") != "spot"
        if (cpu := instance.get("CpuOptions"))
    )


def _count_addresses(ec2: Any) -> int:
    # BYOIP addresses and service-managed addresses do not count toward the quota.
    return sum(
        address.get("PublicIpv4Pool", "amazon") == "amazon" and not address.get("ServiceManaged")
        for address in ec2.describe_addresses()["Addresses"]
    )


# Name, service code, quota code, required amount, and the function that counts the current usage.
_QUOTAS: tuple[tuple[str, str, str, int, Callable[[Any], int]], ...] = (
    ("vCPUs", "ec2", "L-1216C47A", 4, _count_vcpus),
    ("Elastic IPs", "ec2", "L-0263D0A3", 2, _count_addresses),
    ("VPCs", "vpc", "L-F678F1CE", 1, lambda ec2: len(ec2.describe_vpcs()["Vpcs"])),
)


def check_quotas(account: Account) -> Result:
    """Report how much of each quota is available.

    Raises:
        AcceptanceError: A quota is too low. The message includes the command to request more.
    """
    summary, shortages = [], []
    for name, service, code, needed, count_used in _QUOTAS:
        try:
            quota = account.client("service-quotas").get_service_quota(
                ServiceCode=service, QuotaCode=code
            )["Quota"]["Value"]
            free = int(quota) - count_used(account.client("ec2"))
        except (BotoCoreError, ClientError):
            summary.append(f"{name}: not readable")
            continue
        summary.append(f"{name}: {free} free")
        if free < needed:
            shortages.append(
                f"The test needs {needed} {name}, but only {free} of {quota:.0f} are free. "
                "Use another --region, or run: aws service-quotas request-service-quota-increase "
                f"--service-code {service} --quota-code {code} "
                f"--desired-value {quota + needed - free:.0f} --region {account.names.region}"
            )
    if shortages:
        raise AcceptanceError("\n".join(shortages))
    try:
        limits = account.client("lambda").get_account_settings()["AccountLimit"]
    except (BotoCoreError, ClientError):
        return Result("quotas", "; ".join([*summary, "Lambda executions: not readable"]), "passed")
    free = limits["UnreservedConcurrentExecutions"]
    message = "; ".join([*summary, f"Lambda executions: {free} free"])
    return Result("quotas", message, pass_if(free >= _LAMBDA_CONCURRENCY))


def find_zones(account: Account) -> tuple[str, str]:
    """Return two Availability Zones that offer the instance type, or two empty names if unknown.

    Raises:
        AcceptanceError: Fewer than two zones offer the instance type.
    """
    region = account.names.region
    try:
        offered = account.client("ec2").describe_instance_type_offerings(
            LocationType="availability-zone",
            Filters=[{"Name": "instance-type", "Values": [INSTANCE_TYPE]}],
        )["InstanceTypeOfferings"]
    except (BotoCoreError, ClientError):
        return "", ""
    # Exclude Local Zones, whose names have a longer suffix.
    zones = sorted({o["Location"] for o in offered if o["Location"][:-1] == region})
    if not zones[1:]:
        raise AcceptanceError(
            f"Fewer than two zones in {region} offer {INSTANCE_TYPE}. Use another --region."
        )
    return zones[0], zones[1]
