"""Whether the region has room for a run. It only reads, and what it cannot read refuses nothing."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from tools.acceptance import judge
from tools.acceptance.rows import Row
from tools.acceptance.run import INSTANCE_TYPE, Account
from tools.acceptance.waiting import AcceptanceError

EXECUTIONS = 10
"""What a new account has. Fewer may do, so they refuse no run."""
_STANDARD = re.compile(r"(?!dl|hpc|inf|mac|trn)[acdhimrtz]")
"""The instance types that count for the quota of standard instances."""


def _vcpus(ec2: Any) -> int:
    running = [{"Name": "instance-state-name", "Values": ["pending", "running"]}]
    return sum(
        cpu.get("CoreCount", 0) * cpu.get("ThreadsPerCore", 1)
        for page in ec2.get_paginator("describe_instances").paginate(Filters=running)
        for reservation in page["Reservations"]
        for instance in reservation["Instances"]
        if _STANDARD.match(instance["InstanceType"]) and instance.get("InstanceLifecycle") != "spot"
        if (cpu := instance.get("CpuOptions"))
    )


def _addresses(ec2: Any) -> int:
    # Those of an own range, and those that a service manages, do not count.
    return sum(
        found.get("PublicIpv4Pool", "amazon") == "amazon" and not found.get("ServiceManaged")
        for found in ec2.describe_addresses()["Addresses"]
    )


_NEEDED: tuple[tuple[str, str, str, int, Callable[[Any], int]], ...] = (
    ("vCPUs", "ec2", "L-1216C47A", 4, _vcpus),
    ("Elastic IPs", "ec2", "L-0263D0A3", 2, _addresses),
    ("VPCs", "vpc", "L-F678F1CE", 1, lambda ec2: len(ec2.describe_vpcs()["Vpcs"])),
)


def quotas(account: Account) -> Row:
    """What is free of each quota.

    Raises:
        AcceptanceError: One of them leaves too little; the message says what to type.
    """
    seen, short = [], []
    for what, service, code, needed, used in _NEEDED:
        try:
            quota = account.client("service-quotas").get_service_quota(
                ServiceCode=service, QuotaCode=code
            )["Quota"]["Value"]
            free = int(quota) - used(account.client("ec2"))
        except (BotoCoreError, ClientError):
            seen.append(f"{what}: not readable")
            continue
        seen.append(f"{what}: {free} free")
        if free < needed:
            short.append(
                f"The run needs {needed} {what}, and {free} of {quota:.0f} are free. Take another "
                "--region, or type: aws service-quotas request-service-quota-increase "
                f"--service-code {service} --quota-code {code} "
                f"--desired-value {quota + needed - free:.0f} --region {account.names.region}"
            )
    if short:
        raise AcceptanceError("\n".join(short))
    try:
        limits = account.client("lambda").get_account_settings()["AccountLimit"]
    except (BotoCoreError, ClientError):
        return Row("quotas", "; ".join([*seen, "Lambda executions: not readable"]), "as expected")
    free = limits["UnreservedConcurrentExecutions"]
    measured = "; ".join([*seen, f"Lambda executions: {free} free"])
    return Row("quotas", measured, judge.good(free >= EXECUTIONS))


def zones(account: Account) -> tuple[str, str]:
    """Two zones that offer the nodes' type; empty names leave the choice to the template.

    Raises:
        AcceptanceError: The region has no two.
    """
    region = account.names.region
    try:
        offered = account.client("ec2").describe_instance_type_offerings(
            LocationType="availability-zone",
            Filters=[{"Name": "instance-type", "Values": [INSTANCE_TYPE]}],
        )["InstanceTypeOfferings"]
    except (BotoCoreError, ClientError):
        return "", ""
    # The name of a Local Zone is longer.
    found = sorted({o["Location"] for o in offered if o["Location"][:-1] == region})
    if not found[1:]:
        raise AcceptanceError(
            f"No two zones of {region} offer {INSTANCE_TYPE}. Take another --region."
        )
    return found[0], found[1]
