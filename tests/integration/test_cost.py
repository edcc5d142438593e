"""Tests of what each operation costs, measured in calls to the AWS emulator and in item size."""

from __future__ import annotations

import collections
from dataclasses import replace
from typing import Any

from eip_arbiter.aws import codec
from eip_arbiter.decision.models import FailoverRequest
from eip_arbiter.decision.transition import MAX_ENDED_REQUESTS
from eip_contract.report import RequestProgress
from eip_contract.service import ServiceInstance, ServiceStatus
from eip_contract.state import to_attribute

from tests.support.cluster_driver import Cluster
from tests.support.invocations import rules
from tests.support.local_arbiter import LocalArbiter
from tests.support.writes import write_address
from tools.lab.emulator.cloud import AwsEmulator

WRITE_UNIT_BYTES = 1024


def count_operations(
    cluster: Cluster, since: float, principal: str = "Arbitration"
) -> dict[str, int]:
    return dict(collections.Counter(call.operation for call in cluster.calls(since, principal)))


def test_steady_state_heartbeat_costs_only_one_dynamodb_call(
    aws: AwsEmulator, cluster: Cluster
) -> None:
    cluster.settle_on_n1()
    since = aws.journal.now()
    for report in (cluster.runs("n1"), cluster.stands_by("n2")):
        invocation = cluster.send(report)
        assert invocation.error is None
        assert invocation.logs == ()
    assert count_operations(cluster, since) == {"UpdateItem": 2}


def test_planned_failover_costs_two_state_writes_one_ec2_call_one_history_write_and_one_event(
    aws: AwsEmulator, cluster: Cluster
) -> None:
    cluster.settle_on_n1()
    since = aws.journal.now()
    cluster.send(cluster.report("n1", for_ms=0, public_ips=(cluster.public_ip,)))
    granted = cluster.send(cluster.claims("n2", lost=()))
    assert rules(granted) == ["R061", "R061"]
    cluster.send(cluster.runs("n2"))
    assert cluster.world.holder() == "n2"
    reports = 3
    assert count_operations(cluster, since) == {
        "UpdateItem": reports + 2,
        "AssociateAddress": 1,
        "PutItem": 1,
        "PutEvents": 1,
    }
    assert is_notified_after_move(cluster, since)


def is_notified_after_move(cluster: Cluster, since: float) -> bool:
    """Return True if the event was sent after all calls that the move depends on."""
    operation_names = [call.operation for call in cluster.calls(since)]
    move = operation_names.index("AssociateAddress")
    return operation_names[move : move + 4] == [
        "AssociateAddress",
        "PutItem",
        "UpdateItem",
        "PutEvents",
    ]


def test_repeated_claims_add_only_their_own_writes_to_failover_from_dead_holder(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    since = aws.journal.now()
    reports = 0
    while cluster.world.holder() == "n1":
        local.deliver(cluster.claims("n2", for_ms=1_000 * reports), after_seconds=1)
        reports += 1
    assert reports >= 3
    assert count_operations(cluster, since, "local") == {
        "UpdateItem": reports + 2,
        "AssociateAddress": 1,
        "PutItem": 1,
    }


def value_bytes(value: dict[str, Any]) -> int:
    """Return the size of an attribute value as DynamoDB bills it.

    https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/CapacityUnitCalculations.html
    """
    ((kind, plain),) = value.items()
    if kind == "S":
        return len(plain.encode())
    if kind == "N":
        # One byte per two significant digits, plus one byte, plus one byte for a minus sign.
        return (len(str(plain).lstrip("-").strip("0")) + 1) // 2 + 1 + str(plain).startswith("-")
    if kind in ("BOOL", "NULL"):
        return 1
    if kind == "L":
        return 3 + sum(1 + value_bytes(entry) for entry in plain)
    assert kind == "M", kind
    return 3 + sum(1 + len(name.encode()) + value_bytes(entry) for name, entry in plain.items())


def item_bytes(item: dict[str, Any]) -> int:
    return sum(len(name.encode()) + value_bytes(value) for name, value in item.items())


def test_item_bytes_follows_dynamodb_size_rules() -> None:
    item = {"pk": {"S": "cluster"}, "n": {"N": "12345"}, "m": {"M": {"a": {"L": [{"BOOL": True}]}}}}
    assert item_bytes(item) == (2 + 7) + (1 + 4) + (1 + 3 + 1 + 1 + 3 + 1 + 1)


def test_two_node_item_fits_one_write_unit_after_many_failover_requests(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    local.deliver(cluster.runs("n1", peers=(cluster.instance("n2"),)))
    assert cluster.snapshot.membership.members
    before = item_bytes(cluster.item())
    for number in range(MAX_ENDED_REQUESTS + 1):
        target = f"n{2 - number % 2}"
        local.switch_over(cluster, target, request_id=f"{number}" * 64)
        local.deliver(cluster.runs(target))  # The agent has read that the request has ended.
    assert len(cluster.address.ended_requests) == MAX_ENDED_REQUESTS
    assert item_bytes(cluster.item()) - before < 150
    service = ServiceStatus((ServiceInstance(target),), active_on=(target,))
    local.deliver(cluster.runs(target, service=replace(service, resources=("eip", "nginx"))))
    local.deliver(cluster.stands_by("n1" if target == "n2" else "n2", service=service))
    # A past failover can leave the time of a gap in the item.
    gap = {codec.GAPS: to_attribute({"eip": local.now_ms})}
    assert item_bytes({**cluster.item(), **gap}) < WRITE_UNIT_BYTES


def test_two_node_item_fits_one_write_unit_in_split_brain_and_barely_exceeds_it_when_full(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    local.deliver(cluster.runs("n1", peers=(cluster.instance("n2"),)))
    local.clear_records()
    progress = RequestProgress("ops-2026-11-22-1", "moving", "crm_resource --move was asked")
    report_fields = {"for_ms": 99_000, "public_ips": (cluster.public_ip,), "request": progress}
    local.deliver(cluster.claims("n2", lost=("n1",), **report_fields))
    local.deliver(cluster.claims("n1", lost=("n2",), **report_fields))
    assert local.telemetry.get_labels("decided") == ["R072"]
    assert item_bytes(cluster.item()) < WRITE_UNIT_BYTES
    local.arbiter.on_instance_state(cluster.instance("n2"), "stopping", local.now_ms)
    state, until_ms = cluster.snapshot, local.now_ms + 600_000
    pending_request = FailoverRequest(
        id="ops-2026-11-22-1",
        target=cluster.instance("n2"),
        force=True,
        issued_at_ms=local.now_ms,
        until_ms=until_ms,
    )
    largest_address = replace(
        state.addresses["eip"],
        request=pending_request,
        consecutive_failovers=100,
        split_brain_claimant=cluster.instance("n2"),
    )
    write_address(local.arbiter.store, state, largest_address)
    item = cluster.item()
    address = cluster.address
    assert None not in (address.request, address.split_brain_claimant)
    assert item_bytes(item) < WRITE_UNIT_BYTES + 64
