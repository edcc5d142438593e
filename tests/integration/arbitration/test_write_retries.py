"""A DynamoDB response is lost, so the client retries a write that has already succeeded.

For every kind of write, processing continues as if the response had arrived. If all responses are
lost, the operator is informed that the outcome is unknown.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from eip_contract.address import Phase
from eip_contract.report import ReportRejected

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tools.lab.emulator.cloud import AwsEmulator

AUTHOR = {"by": "alice", "reason": "kernel update"}
CLIENT_ATTEMPTS = 2


@pytest.fixture
def drop_responses(aws: AwsEmulator) -> Callable[..., None]:
    """Return a function that drops `times` responses, starting with call number `first_call`."""

    def drop_responses(first_call: int = 1, times: int = 1, operation: str = "UpdateItem") -> None:
        fault_filter: dict[str, Any] = {
            "service": "dynamodb",
            "principal": "local",
            "operation": operation,
        }
        if first_call > 1:
            aws.faults.set("slow", **fault_filter, seconds=0, times=first_call - 1)
        aws.faults.set("lost_reply", **fault_filter, times=times)

    return drop_responses


def history_messages(cluster: Cluster) -> list[str]:
    return [entry["message"]["S"] for entry in cluster.history("update")]


class TestOneLostResponse:
    @pytest.mark.slow
    def test_failover_request_is_accepted(
        self, cluster: Cluster, local: LocalArbiter, drop_responses: Callable[..., None]
    ) -> None:
        local.settle_on_n1(cluster)
        drop_responses()
        assert local.request_failover(cluster, **AUTHOR)["outcome"] == "accepted"
        assert cluster.address.decision.request is not None
        (accepted,) = history_messages(cluster)
        assert accepted.endswith(" (by alice: “kernel update”)")

    @pytest.mark.slow
    def test_node_removal_succeeds(
        self, cluster: Cluster, local: LocalArbiter, drop_responses: Callable[..., None]
    ) -> None:
        local.settle_on_n1(cluster)
        drop_responses()
        response = local.call_api({"action": "remove-node", "cluster": cluster.id, "node": "n2"})
        assert response["outcome"] == "removed"
        assert [entry["rule"]["S"] for entry in cluster.history("update")] == ["remove-node"]

    @pytest.mark.slow_after_first
    @pytest.mark.parametrize("first_call", [1, 2, 3], ids=["report", "grant", "confirmation"])
    def test_failover_completes_whichever_write_is_affected(
        self,
        cluster: Cluster,
        local: LocalArbiter,
        drop_responses: Callable[..., None],
        first_call: int,
    ) -> None:
        local.settle_on_n1(cluster)
        claim = local.time_out_n1(cluster)
        drop_responses(first_call)
        local.deliver(claim)
        assert local.telemetry.get_labels("decided") == ["active-node-silent", "active-node-silent"]
        assert local.telemetry.get_labels("count") == ["MoveTime", "Moves"]
        assert (cluster.address.decision.phase, cluster.world.holder()) == (Phase.SETTLED, "n2")
        assert cluster.snapshot.outbox == ()

    @pytest.mark.slow
    def test_grant_is_applied_although_another_report_arrives_before_the_retry(
        self, cluster: Cluster, local: LocalArbiter, drop_responses: Callable[..., None]
    ) -> None:
        local.settle_on_n1(cluster)
        claim = local.time_out_n1(cluster)

        def deliver_next_claim(caught_exception: Exception | None, **_: Any) -> None:
            if caught_exception:
                local.deliver(cluster.claims("n2"))

        event = "needs-retry.dynamodb.UpdateItem"
        local.dynamodb.meta.events.register(event, deliver_next_claim)
        drop_responses(first_call=2)
        try:
            local.deliver(claim)
        finally:
            local.dynamodb.meta.events.unregister(event, deliver_next_claim)
        assert (cluster.address.decision.phase, cluster.world.holder()) == (Phase.SETTLED, "n2")

    def test_release_is_applied_once(
        self, cluster: Cluster, local: LocalArbiter, drop_responses: Callable[..., None]
    ) -> None:
        local.settle_on_n1(cluster)
        local.deliver(cluster.claims("n2", lost=()))
        drop_responses()
        release = cluster.report("n1")
        local.deliver(release)
        assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")
        with pytest.raises(ReportRejected, match="is not newer"):
            local.deliver(release)


class TestAllAttemptsFail:
    def test_node_removal_has_an_unknown_outcome(
        self, cluster: Cluster, local: LocalArbiter, drop_responses: Callable[..., None]
    ) -> None:
        local.settle_on_n1(cluster)
        drop_responses(times=CLIENT_ATTEMPTS)
        response = local.call_api(
            {"action": "remove-node", "cluster": cluster.id, "node": "n2", **AUTHOR}
        )
        assert response["outcome"] == "unknown"
        assert "remove-node may or may not have succeeded" in response["message"]
        # The removal was committed, and a later invocation writes its history entry.
        assert cluster.instance("n2") not in cluster.snapshot.nodes
        local.deliver(cluster.runs("n1"), after_seconds=10)
        (removed,) = history_messages(cluster)
        assert removed.endswith(" (by alice: “kernel update”)")
        assert cluster.snapshot.outbox == ()

    def test_failover_request_has_an_unknown_outcome_until_it_is_repeated(
        self, cluster: Cluster, local: LocalArbiter, drop_responses: Callable[..., None]
    ) -> None:
        local.settle_on_n1(cluster)
        request = {"action": "failover", "cluster": cluster.id, "target": "n2"}
        drop_responses(times=CLIENT_ATTEMPTS)
        response = local.call_api({**request, **AUTHOR}, "request-7")
        assert (response["outcome"], response["request"]) == ("unknown", "request-7")
        assert "may or may not have been accepted" in response["message"]
        retry_response = local.call_api({**request, "request_id": response["request"]})
        assert retry_response["outcome"] == "accepted"
        local.deliver(cluster.claims("n2", lost=()), after_seconds=10)
        assert (cluster.holder, cluster.address.decision.term) == ("n2", 2)
        (accepted,) = history_messages(cluster)
        assert accepted.endswith(" (by alice: “kernel update”)")

    def test_failover_request_is_accepted_when_only_the_later_writes_fail(
        self, aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        # Store a claim without a decision, so that the API function tries to make the grant.
        claim = local.time_out_n1(cluster)
        local.run_and_crash(after=1, what=lambda: local.deliver(claim))
        fault_filter: dict[str, Any] = {"service": "dynamodb", "principal": "local"}
        fault_filter["operation"] = "UpdateItem"
        aws.faults.set("slow", **fault_filter, seconds=0, times=1)
        aws.faults.set("throttle", **fault_filter)
        assert local.request_failover(cluster)["outcome"] == "accepted"
        assert "will retry on the next report" in str(local.telemetry)
        aws.faults.clear()
        local.deliver(cluster.claims("n2", for_ms=4_000), after_seconds=1)
        assert cluster.world.holder() == "n2"


class TestHistoryWriteFails:
    @pytest.mark.slow
    def test_move_completes_and_its_entry_is_written_later(
        self, aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        claim = local.time_out_n1(cluster)
        aws.faults.set("throttle", service="dynamodb", principal="local", operation="PutItem")
        local.deliver(claim)
        assert (cluster.address.decision.phase, cluster.world.holder()) == (Phase.SETTLED, "n2")
        assert len(cluster.snapshot.outbox) == 1
        assert "History write failed; will retry" in str(local.telemetry)
        aws.faults.clear()
        local.clear_records()
        local.deliver(cluster.runs("n2"), after_seconds=9.5)
        assert local.calls.made == ["UpdateItem"], "the first invocation may still be running"
        local.deliver(cluster.runs("n2"), after_seconds=1)
        assert local.calls.made[1:] == ["UpdateItem", "PutItem", "UpdateItem"]
        assert cluster.granted_terms() == [1, 2]
        assert cluster.history("grant")[-1]["rule"]["S"] == "active-node-silent"
        local.clear_records()
        local.deliver(cluster.runs("n2"), after_seconds=1)
        assert local.calls.made == ["UpdateItem"]

    def test_history_query_shows_the_author_of_an_accepted_request(
        self, aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        aws.faults.set("throttle", service="dynamodb", principal="local", operation="PutItem")
        local.request_failover(cluster, **AUTHOR)
        local.deliver(cluster.claims("n2", lost=()))
        assert history_messages(cluster) == []
        grant, accepted, _ = local.query("history", cluster)["entries"]
        assert (grant["rule"], accepted["rule"]) == ("failover-request", "failover")
        assert accepted["message"].endswith(" (by alice: “kernel update”)")


def test_two_commands_in_the_same_millisecond_keep_their_order_in_the_history(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    local.wait(-0.1)  # `call_api` advances the clock by the same amount.
    times_ms = []
    for request in (
        {"action": "failover", "target": "n2", "wait_seconds": 0},
        {"action": "cancel"},
    ):
        local.call_api({**request, "cluster": cluster.id})
        times_ms.append(local.now_ms)
        local.wait(-0.1)
    assert len(set(times_ms)) == 1
    entries = local.query("history", cluster)["entries"]
    assert [entry["rule"] for entry in entries] == ["cancel", "failover", "no-active-node"]
