"""A failover under races, stalls, delayed reports, lost responses and replication lag.

These tests send reports and operator requests, and interfere only with calls to the AWS emulator.
They check where EC2 has the IP, and what operators and nodes can read.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from eip_contract.report import ReportRejected

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter


@contextlib.contextmanager
def client_hook(local: LocalArbiter, event: str, handler: Callable[..., None]) -> Iterator[None]:
    """Register a botocore event handler on the arbiter's DynamoDB client."""
    local.dynamodb.meta.events.register(event, handler)
    try:
        yield
    finally:
        local.dynamodb.meta.events.unregister(event, handler)


@contextlib.contextmanager
def after_next_write(local: LocalArbiter, action: Callable[[], object]) -> Iterator[None]:
    """Run an action once, immediately after the arbiter's next update of the state.

    An invocation for a report first stores the report, and then decides. So the action runs after
    the invocation has read the state, and before it commits its decision.
    """
    pending = [action]

    def run_once(**_: Any) -> None:
        if pending:
            pending.pop()()

    with client_hook(local, "after-call.dynamodb.UpdateItem", run_once):
        yield
    assert not pending, "The arbiter did not write to the table"


@contextlib.contextmanager
def lagging_replica(cluster: Cluster, local: LocalArbiter) -> Iterator[None]:
    """Serve eventually consistent GetItem, Query and Scan calls from a frozen copy of the table.

    DynamoDB may do this for any read without ConsistentRead. The emulator always has current data.
    """
    dynamodb, replica = cluster.aws.client("dynamodb", "lab"), f"replica-{cluster.id}"
    dynamodb.create_table(
        TableName=replica,
        KeySchema=[
            {"AttributeName": "pk", "KeyType": "HASH"},
            {"AttributeName": "sk", "KeyType": "RANGE"},
        ],
        AttributeDefinitions=[{"AttributeName": key, "AttributeType": "S"} for key in ("pk", "sk")],
        BillingMode="PAY_PER_REQUEST",
    )
    for item in filter(cluster.owns, cluster.table().values()):
        dynamodb.put_item(TableName=replica, Item=item)

    def redirect(params: dict[str, Any], model: Any, **_: Any) -> None:
        if model.name in ("GetItem", "Query", "Scan") and not params.get("ConsistentRead"):
            params["TableName"] = replica

    with client_hook(local, "before-parameter-build.dynamodb", redirect):
        yield


@pytest.fixture(autouse=True)
def n1_is_active(cluster: Cluster, local: LocalArbiter) -> None:
    local.settle_on_n1(cluster)


def test_failover_takes_the_ip_from_an_unreachable_node(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.deliver(local.time_out_n1(cluster))
    assert cluster.world.holder() == "n2"


def test_failover_is_abandoned_if_the_active_node_reports_before_the_state_is_read(
    cluster: Cluster, local: LocalArbiter
) -> None:
    """The other invocation only stores the report, so the version of the state stays the same."""
    claim = local.time_out_n1(cluster)

    def store_report_of_n1() -> None:
        local.run_and_crash(after=1, what=lambda: local.deliver(cluster.runs("n1", lost=("n2",))))

    with after_next_write(local, store_report_of_n1):
        local.deliver(claim)
    assert cluster.world.holder() == "n1"


def test_failover_is_abandoned_if_the_claimant_is_removed_before_the_commit(
    cluster: Cluster, local: LocalArbiter
) -> None:
    claim = local.time_out_n1(cluster)
    removal = {"action": "remove-node", "cluster": cluster.id, "node": "n2"}
    with after_next_write(local, lambda: local.call_api(removal)):
        local.deliver(claim)
    assert cluster.world.holder() == "n1"


@pytest.mark.slow
def test_failover_completes_if_the_response_to_the_commit_is_lost(
    cluster: Cluster, local: LocalArbiter
) -> None:
    """The client sends the commit again, and finds the result of its own first attempt."""
    claim, faults = local.time_out_n1(cluster), []

    def lose_next_response() -> None:
        switch = cluster.aws.faults
        faults.append(switch.set("lost_reply", principal="local", operation="UpdateItem", times=1))

    with after_next_write(local, lose_next_response):
        local.deliver(claim)
    assert faults[0].hits == 1
    assert cluster.world.holder() == "n2"


@pytest.mark.slow
def test_stalled_invocation_does_not_call_ec2_close_to_the_move_deadline(
    cluster: Cluster, local: LocalArbiter
) -> None:
    """Another invocation may begin its own move after 10 s, and a call to EC2 may take 7 s.

    The move starts from an operator's request, because that function has enough time left for the
    call. Only the deadline of the move can prevent it.
    """
    local.deliver(cluster.stands_by("n1"))
    # Store the claim without a decision, so that the API function makes the grant.
    local.run_and_crash(after=1, what=lambda: local.deliver(cluster.keeps_claiming("n2", lost=())))
    stalls = [4.0]

    def stall_after_the_grant(**_: Any) -> None:
        if stalls and cluster.holder == "n2":
            local.wait(stalls.pop())

    with client_hook(local, "after-call.dynamodb.UpdateItem", stall_after_the_grant):
        local.request_failover(cluster)
    assert not stalls
    assert cluster.world.holder() == "n1"

    local.deliver(cluster.claims("n2", lost=()), after_seconds=10)
    assert cluster.world.holder() == "n2"


def test_claim_that_arrives_after_a_newer_report_does_not_move_the_ip(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.deliver(cluster.stands_by("n1"))
    older_claim = cluster.claims("n2", lost=())
    local.deliver(cluster.stands_by("n2"))
    with contextlib.suppress(ReportRejected):
        local.deliver(older_claim)
    assert cluster.world.holder() == "n1"

    local.deliver(cluster.claims("n2", lost=()))
    assert cluster.world.holder() == "n2"


@pytest.mark.slow
def test_claim_that_eventbridge_delayed_does_not_move_the_ip(
    new_cluster: Callable[..., Cluster],
) -> None:
    """No node has the IP yet, so only the delay of the claim can prevent the grant."""
    cluster = new_cluster()
    cluster.send(cluster.stands_by("n2"))
    sent_at = datetime.now(UTC) - timedelta(seconds=40)
    cluster.send(cluster.keeps_claiming("n1", lost=()), Time=sent_at)
    assert cluster.moves() == []

    cluster.send(cluster.keeps_claiming("n1", lost=()))
    assert cluster.world.holder() == "n1"


def test_status_shows_a_failover_that_a_replica_has_not_received(
    cluster: Cluster, local: LocalArbiter
) -> None:
    with lagging_replica(cluster, local):
        local.deliver(local.time_out_n1(cluster))
        status = local.call_api({"action": "status", "cluster": cluster.id})
    assert cluster.world.holder() == "n2"
    assert status["addresses"][0]["active_node"] == "n2"


def test_history_shows_a_failover_that_a_replica_has_not_received(
    cluster: Cluster, local: LocalArbiter
) -> None:
    request = {"action": "history", "cluster": cluster.id}
    with lagging_replica(cluster, local):
        before = local.call_api(request)["entries"]
        local.deliver(local.time_out_n1(cluster))
        after = local.call_api(request)["entries"]
    assert len(after) > len(before)
