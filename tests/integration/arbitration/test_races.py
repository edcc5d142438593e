"""Tests for concurrent invocations of the arbiter.

Each term has one grant and one EC2 call.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.ports import Committed
from eip_contract.address import ElasticIp, Phase
from eip_contract.state import ClusterState

from tests.support.arbiter.races import InterceptingProvider, long_running
from tests.support.cluster_driver import Cluster
from tests.support.fake_telemetry import FakeTelemetry
from tests.support.invocations import list_reasons
from tests.support.local_arbiter import LocalArbiter
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.faults import Fault
from tools.lab.emulator.world import CLUSTER_TAG


class BarrierStore:
    """A store whose callers wait for each other before their first call of a method."""

    def __init__(self, store: Any, method: str, barrier: threading.Barrier) -> None:
        self._store, self._method, self._barrier = store, method, barrier
        self._arrived: set[threading.Thread] = set()

    def __getattr__(self, name: str) -> Any:
        if name == self._method and threading.current_thread() not in self._arrived:
            self._arrived.add(threading.current_thread())
            self._barrier.wait(60)
        return getattr(self._store, name)


def run_concurrently(
    local: LocalArbiter, method: str, tasks: list[Callable[[Arbiter], object]]
) -> list[FakeTelemetry]:
    """Run the tasks concurrently, each with its own arbiter, and return the telemetry of each."""
    barrier, telemetries = threading.Barrier(len(tasks)), [FakeTelemetry() for _ in tasks]
    store = BarrierStore(local.arbiter.store, method, barrier)
    threads = [
        threading.Thread(
            target=task, args=(replace(local.arbiter, store=store, telemetry=telemetry),)
        )
        for task, telemetry in zip(tasks, telemetries, strict=True)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(120)
    return telemetries


def assert_one_grant(cluster: Cluster, telemetries: list[FakeTelemetry], since: float) -> None:
    """Assert that one arbiter granted and made one EC2 call."""
    winners = [telemetry for telemetry in telemetries if telemetry.get_labels("count")]
    assert [telemetry.get_labels("count") for telemetry in winners] == [["MoveTime", "Moves"]]
    calls = cluster.aws.journal.calls(since=since, service="ec2")
    assert [call.operation for call in calls] == ["AssociateAddress"]
    assert (cluster.address.decision.term, cluster.address.decision.phase) == (2, Phase.SETTLED)
    assert cluster.granted_terms() == [1, 2]
    assert cluster.world.holder() == cluster.holder


def record_report(local: LocalArbiter, report: Any) -> ClusterState:
    outcome = local.arbiter.store.record_report(report, local.now_ms)
    assert isinstance(outcome, Committed)
    return outcome.state


@pytest.mark.slow_after_first
@pytest.mark.parametrize("arbiters", [2, 10])
def test_concurrent_arbiters_with_the_same_claim_make_one_grant(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter, arbiters: int
) -> None:
    local.settle_on_n1(cluster)
    state = record_report(local, local.time_out_n1(cluster))
    since = aws.journal.now()
    tasks = [lambda arbiter: arbiter.reconcile(state)] * arbiters
    telemetries = run_concurrently(local, "write", tasks)
    assert_one_grant(cluster, telemetries, since)


@pytest.mark.slow_after_first
@pytest.mark.parametrize("claimants", [2, 10])
def test_concurrent_claims_of_different_nodes_result_in_one_grant(
    aws: AwsEmulator, new_cluster: Callable[..., Cluster], local: LocalArbiter, claimants: int
) -> None:
    cluster = new_cluster(nodes=1 + claimants)
    local.settle_on_n1(cluster)
    nodes = [f"n{number}" for number in range(2, 2 + claimants)]
    for _ in range(2):  # A gap of more than 2 s between claims would give n1 more time.
        for node in nodes:
            local.deliver(cluster.claims(node), after_seconds=0.01)
        local.wait(local.arbiter.policy.challenge_timeout_ms / 2000)
    since = aws.journal.now()

    def claim(node: str) -> Callable[[Arbiter], object]:
        # This claim is older than those above, so the first one to be recorded ranks highest.
        report = cluster.claims(node, for_ms=4_000)
        return lambda arbiter: arbiter.on_report(report, local.now_ms)

    telemetries = run_concurrently(local, "write", [claim(node) for node in nodes])
    assert_one_grant(cluster, telemetries, since)


@pytest.mark.slow
def test_unfinished_move_is_retried_by_only_one_arbiter(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    local.run_and_crash(after=3, what=lambda: local.deliver(claim))
    local.wait(local.arbiter.policy.lease_ms / 1000)
    state = record_report(local, cluster.claims("n2"))
    since = aws.journal.now()
    telemetries = run_concurrently(local, "write", [lambda arbiter: arbiter.reconcile(state)] * 10)
    assert sorted(telemetry.get_labels("count") for telemetry in telemetries) == [
        *[[]] * 9,
        ["MoveTime", "Moves"],
    ]
    calls = [call.operation for call in aws.journal.calls(since=since, service="ec2")]
    assert calls == ["AssociateAddress"]
    assert cluster.granted_terms() == [1, 2]
    assert (cluster.address.decision.term, cluster.world.holder()) == (2, "n2")


@pytest.mark.slow
def test_concurrent_lambda_invocations_with_claims_make_one_move(
    aws: AwsEmulator, cluster: Cluster
) -> None:
    cluster.settle_on_n1()
    cluster.send(cluster.report("n1"))
    since = aws.journal.now()
    events = [cluster.put(cluster.claims("n2", lost=())) for _ in range(4)]
    invocations = [cluster.invocations.of_event(event)[0] for event in events]
    assert [invocation.error for invocation in invocations] == [None] * 4
    assert [list_reasons(item).count("resource-stopped") for item in invocations].count(2) == 1
    assert [call.operation for call in cluster.calls(since)].count("AssociateAddress") == 1
    assert cluster.granted_terms() == [1, 2]
    assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")


def test_grant_is_superseded_by_a_newer_report_of_the_holder(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    stale_state = record_report(local, local.time_out_n1(cluster))
    record_report(local, cluster.runs("n1", lost=("n2",)))
    since = aws.journal.now()
    local.arbiter.reconcile(stale_state)
    assert cluster.moves(since) == []
    assert (cluster.holder, cluster.address.decision.term) == ("n1", 1)


def test_grant_is_superseded_by_a_newer_report_of_the_claimant(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    stale_state = record_report(local, local.time_out_n1(cluster))
    record_report(local, cluster.stands_by("n2"))
    since = aws.journal.now()
    local.arbiter.reconcile(stale_state)
    assert cluster.moves(since) == []


def test_nodes_that_register_concurrently_are_all_registered(
    new_cluster: Callable[..., Cluster], local: LocalArbiter
) -> None:
    cluster = new_cluster(nodes=5)

    def first_report(node: str) -> Callable[[Arbiter], object]:
        report = cluster.stands_by(node)
        return lambda arbiter: arbiter.on_report(report, local.now_ms)

    telemetries = run_concurrently(
        local, "register", [first_report(node) for node in cluster.world.nodes]
    )
    assert [telemetry.get_labels("decided") for telemetry in telemetries] == [["registered"]] * 5
    nodes = cluster.snapshot.nodes
    assert set(nodes) == {node.instance_id for node in cluster.world.nodes.values()}
    assert all(node.report is not None for node in nodes.values())
    # A node writes more than once if DynamoDB applied a write but the response came too late.
    assert cluster.snapshot.version >= 5


def move_back_to_n1(local: LocalArbiter, cluster: Cluster) -> None:
    """Let n2 give up during its move, and let n1 claim the IP after the deadline of that move."""
    local.deliver(cluster.stands_by("n2"))
    local.wait(local.arbiter.policy.lease_ms / 1000)
    local.deliver(cluster.claims("n1", lost=()))
    assert (cluster.holder, cluster.address.decision.phase) == ("n1", Phase.SETTLED)


@pytest.mark.slow_after_first
@pytest.mark.parametrize("is_superseded", [False, True])
def test_denial_is_stored_after_a_write_conflict_unless_the_move_was_superseded(
    cluster: Cluster,
    local: LocalArbiter,
    inject_associate_fault: Callable[..., Fault],
    is_superseded: bool,
) -> None:
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)

    def change_state_and_deny_move() -> None:
        if is_superseded:
            move_back_to_n1(local, cluster)
        else:
            local.request_failover(cluster, "n2")
        inject_associate_fault("error", code="UnauthorizedOperation", status=403)

    provider = InterceptingProvider(local, change_state_and_deny_move, slow=True)
    replace(local.arbiter, providers={ElasticIp.kind: provider}).on_report(claim, local.now_ms)
    assert "MoveFailed" in local.telemetry.get_labels("count")
    address = cluster.address
    expected = ("n1", 3, False) if is_superseded else ("n2", 2, True)
    assert (cluster.holder, address.decision.term, address.decision.is_denied) == expected


class TestChangeBetweenGrantAndConfirmation:
    def fail_over(
        self, local: LocalArbiter, cluster: Cluster, *, during_move: Callable[[], object]
    ) -> None:
        """Fail over from n1 to n2, and call `during_move` before the move is confirmed."""
        local.settle_on_n1(cluster)
        claim = local.time_out_n1(cluster)
        interceptor = InterceptingProvider(local, during_move)
        replace(local.arbiter, providers={ElasticIp.kind: interceptor}).on_report(
            claim, local.now_ms
        )

    @pytest.mark.slow
    def test_request_for_the_same_node_survives_the_confirmation(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        def request_n2() -> None:
            assert local.request_failover(cluster, "n2")["outcome"] == "accepted"

        self.fail_over(local, cluster, during_move=request_n2)
        address = cluster.address
        assert (address.decision.phase, address.decision.term) == (Phase.SETTLED, 2)
        assert address.decision.request is not None
        assert address.decision.request.target == cluster.instance("n2")
        local.deliver(cluster.completes("n2", address.decision.request.id))
        assert cluster.address.decision.request is None

    @pytest.mark.slow
    def test_move_to_another_node_is_not_undone_by_the_older_confirmation(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        self.fail_over(local, cluster, during_move=lambda: move_back_to_n1(local, cluster))
        assert "Result of an EC2 call discarded" in str(local.telemetry)
        address = cluster.address
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")
        assert (address.decision.phase, address.decision.term) == (Phase.SETTLED, 3)
        assert address.observed.association_id == cluster.moves()[-1].association_id


def test_node_that_loses_its_tag_during_a_move_stays_until_the_move_settles(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    """Otherwise, the pending EC2 call could take effect after another node got the address."""
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    holders = []

    def retag_n2() -> None:
        tag = [{"Key": CLUSTER_TAG, "Value": "another"}]
        aws.client("ec2", "inspector").create_tags(Resources=[cluster.instance("n2")], Tags=tag)
        local.deliver(cluster.claims("n2", incarnation=2))
        holders.append(cluster.holder)

    provider = InterceptingProvider(local, retag_n2, slow=True)
    replace(local.arbiter, providers={ElasticIp.kind: provider}).on_report(claim, local.now_ms)
    assert holders == ["n2"]
    assert (cluster.address.decision.term, cluster.address.decision.phase) == (2, Phase.SETTLED)
    local.deliver(cluster.claims("n2", incarnation=3), after_seconds=60)
    assert cluster.address.decision.holder is None
    assert cluster.instance("n2") not in cluster.snapshot.nodes


@pytest.mark.slow_after_first
@pytest.mark.parametrize("is_lookup_failing", [False, True])
def test_holder_report_restores_the_address_after_a_late_call(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter, is_lookup_failing: bool
) -> None:
    """A failover's slow call for n2 takes effect after the IP was moved back to n1."""
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    slow = InterceptingProvider(local, lambda: move_back_to_n1(local, cluster), slow=True)
    replace(long_running(local), providers={ElasticIp.kind: slow}).on_report(claim, local.now_ms)
    assert (cluster.holder, cluster.world.holder()) == ("n1", "n2")
    if is_lookup_failing:
        aws.faults.set("lost_reply", principal="local", operation="DescribeAddresses")
    local.wait(local.arbiter.policy.drift_grace_ms / 1000)
    local.deliver(cluster.runs("n1", public_ips=()))
    assert (cluster.world.holder(), cluster.address.decision.rule) == ("n1", "drift")
