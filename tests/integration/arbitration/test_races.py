"""Tests for concurrent invocations of the arbiter.

Each term has one grant and one EC2 call, and each invocation that loses a race logs that it lost.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.decision.models import ClusterState, Phase
from eip_arbiter.ports import Committed
from eip_contract.state import ElasticIp

from tests.support.cluster_driver import Cluster
from tests.support.fake_telemetry import FakeTelemetry
from tests.support.invocations import rules
from tests.support.local_arbiter import LocalArbiter
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.faults import Fault
from tools.lab.emulator.world import CLUSTER_TAG

SUPERSEDED = "Decision superseded by a newer state"


class BarrierStore:
    """A store whose callers wait for each other at a barrier before they call one method."""

    def __init__(self, store: Any, method: str, barrier: threading.Barrier) -> None:
        self._store, self._method, self._barrier = store, method, barrier

    def __getattr__(self, name: str) -> Any:
        if name == self._method:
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
    """Assert that one arbiter granted and made one EC2 call, and that the others logged a loss."""
    winners = [telemetry for telemetry in telemetries if telemetry.get_labels("count")]
    assert [telemetry.get_labels("count") for telemetry in winners] == [["Moves", "MoveTime"]]
    for loser in telemetries:
        assert loser in winners or (
            loser.get_labels("kept") == ["R070"] and SUPERSEDED in str(loser)
        )
    calls = cluster.aws.journal.calls(since=since, service="ec2")
    assert [call.operation for call in calls] == ["AssociateAddress"]
    assert (cluster.address.term, cluster.address.phase) == (2, Phase.SETTLED)
    assert cluster.granted_terms() == [1, 2]
    assert cluster.world.holder() == cluster.holder


def record_report(local: LocalArbiter, report: Any) -> ClusterState:
    outcome = local.arbiter.store.record_report(report, local.now_ms)
    assert isinstance(outcome, Committed)
    return outcome.state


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


def test_unfinished_move_is_resumed_by_only_one_arbiter(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    local.run_and_crash(after=2, what=lambda: local.deliver(claim))
    local.wait(local.arbiter.policy.move_timeout_ms / 1000)
    state = record_report(local, cluster.claims("n2"))
    since = aws.journal.now()
    telemetries = run_concurrently(local, "write", [lambda arbiter: arbiter.reconcile(state)] * 10)
    assert sorted(telemetry.get_labels("count") for telemetry in telemetries) == [
        *[[]] * 9,
        ["Moves", "MoveTime"],
    ]
    assert sum(SUPERSEDED in str(telemetry) for telemetry in telemetries) == 9
    calls = [call.operation for call in aws.journal.calls(since=since, service="ec2")]
    assert calls == ["AssociateAddress"]
    assert cluster.granted_terms() == [1, 2]
    assert (cluster.address.term, cluster.world.holder()) == (2, "n2")


def test_concurrent_lambda_invocations_with_claims_make_one_move(
    aws: AwsEmulator, cluster: Cluster
) -> None:
    cluster.settle_on_n1()
    cluster.send(cluster.report("n1"))
    since = aws.journal.now()
    events = [cluster.put(cluster.claims("n2", lost=())) for _ in range(4)]
    invocations = [cluster.invocations.of_event(event)[0] for event in events]
    assert [invocation.error for invocation in invocations] == [None] * 4
    assert [rules(item).count("R061") for item in invocations].count(2) == 1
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
    assert local.telemetry.get_labels("kept") == ["R070"]
    assert SUPERSEDED in str(local.telemetry)
    assert cluster.moves(since) == []
    assert (cluster.holder, cluster.address.term) == ("n1", 1)


def test_grant_is_superseded_by_a_newer_report_of_the_claimant(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    stale_state = record_report(local, local.time_out_n1(cluster))
    record_report(local, cluster.stands_by("n2"))
    since = aws.journal.now()
    local.arbiter.reconcile(stale_state)
    assert SUPERSEDED in str(local.telemetry)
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


class InterceptingProvider:
    """An Elastic IP provider that runs a callback during the first association.

    The callback runs immediately after the EC2 call or, if `slow` is set, before the call.
    """

    def __init__(
        self, local: LocalArbiter, callback: Callable[[], object], *, slow: bool = False
    ) -> None:
        self._local, self._callbacks, self._slow = local, [callback], slow

    def associate(
        self, *arguments: Any, allow_reassociation: bool = True, trust_describe: bool = False
    ) -> str:
        callback = self._callbacks.pop() if self._callbacks else lambda: None
        if self._slow:
            callback()
        association_id = self._local.arbiter.providers[ElasticIp.kind].associate(
            *arguments, allow_reassociation=allow_reassociation, trust_describe=trust_describe
        )
        if not self._slow:
            callback()
        return association_id

    def __getattr__(self, name: str) -> Any:
        return getattr(self._local.arbiter.providers[ElasticIp.kind], name)


def move_back_to_n1(local: LocalArbiter, cluster: Cluster) -> None:
    """Let n2 give up during its move, and let n1 claim the IP after the deadline of that move."""
    local.deliver(cluster.stands_by("n2"))
    local.wait(local.arbiter.policy.move_timeout_ms / 1000)
    local.deliver(cluster.claims("n1", lost=()))
    assert (cluster.holder, cluster.address.phase) == ("n1", Phase.SETTLED)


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
    expected = ("n1", 3, 0) if is_superseded else ("n2", 2, 2)
    assert (cluster.holder, address.term, address.denied_term) == expected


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

    def test_request_for_the_same_node_survives_the_confirmation(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        def request_n2() -> None:
            assert local.request_failover(cluster, "n2")["outcome"] == "accepted"

        self.fail_over(local, cluster, during_move=request_n2)
        address = cluster.address
        assert (address.phase, address.term) == (Phase.SETTLED, 2)
        assert address.request is not None
        assert address.request.target == cluster.instance("n2")
        local.deliver(cluster.completes("n2", address.request.id))
        assert cluster.address.request is None

    def test_move_to_another_node_is_not_undone_by_the_older_confirmation(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        self.fail_over(local, cluster, during_move=lambda: move_back_to_n1(local, cluster))
        assert "Move superseded" in str(local.telemetry)
        address = cluster.address
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")
        assert (address.phase, address.term) == (Phase.SETTLED, 3)
        assert address.association_id == cluster.moves()[-1].association_id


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
    assert (cluster.address.term, cluster.address.phase) == (2, Phase.SETTLED)
    local.deliver(cluster.claims("n2", incarnation=3), after_seconds=60)
    assert cluster.address.holder is None
    assert cluster.instance("n2") not in cluster.snapshot.nodes


def long_running(local: LocalArbiter) -> Arbiter:
    """Return an arbiter that, like that of the per-minute check, can outlast a move's deadline."""
    return local.arbiter.for_invocation(local.timeouts_ms["Reconciler"])


class TestLateCallAfterNewerMove:
    def fail_over_with_late_call(
        self, local: LocalArbiter, cluster: Cluster, *, then: Callable[[], object]
    ) -> None:
        """Fail over from n1 to n2, and move the IP back to n1 while the EC2 call is delayed."""
        local.settle_on_n1(cluster)
        claim = local.time_out_n1(cluster)

        def move_back() -> None:
            move_back_to_n1(local, cluster)
            then()

        slow = InterceptingProvider(local, move_back, slow=True)
        arbiter = replace(long_running(local), providers={ElasticIp.kind: slow})
        arbiter.on_report(claim, local.now_ms)

    def test_invocation_that_made_the_late_call_moves_the_address_back(
        self, aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
    ) -> None:
        since = aws.journal.now()
        self.fail_over_with_late_call(local, cluster, then=local.clear_records)
        address = cluster.address
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")
        assert (address.phase, address.term) == (Phase.SETTLED, 3)
        assert address.association_id == cluster.moves()[-1].association_id
        targets = [
            m.to_instance for m in cluster.moves(since) if m.from_interface != m.to_interface
        ]
        assert targets[-2:] == [cluster.instance("n2"), cluster.instance("n1")]
        message = cluster.history("update")[-1]["message"]["S"]
        assert message.endswith("a late EC2 call from an earlier move displaced it; moving it back")
        assert cluster.granted_terms() == [1, 2, 3]
        assert cluster.snapshot.outbox == ()

    def test_holder_report_restores_the_address_if_the_lookup_fails(
        self, aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
    ) -> None:
        def break_address_lookup() -> None:
            aws.faults.set("lost_reply", principal="local", operation="DescribeAddresses")

        self.fail_over_with_late_call(local, cluster, then=break_address_lookup)
        assert "Address lookup failed" in str(local.telemetry)
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n2")
        aws.faults.clear()
        local.deliver(cluster.runs("n1", public_ips=()), after_seconds=65)  # Ends the request.
        local.deliver(cluster.runs("n1", public_ips=()))
        assert cluster.world.holder() == "n1", "The holder's report must restore the address"


class TestLateCallDuringNewerMove:
    def test_newer_move_is_repeated_by_its_own_invocation_only(
        self, aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
    ) -> None:
        """A failover's slow call for n2 takes effect after the IP was moved back to n1.

        If both invocations called EC2 under the newer term, the later call could take effect
        after a subsequent term has settled.
        """
        local.settle_on_n1(cluster)
        claim = local.time_out_n1(cluster)
        called, late_call_done = threading.Event(), threading.Event()
        states: list[ClusterState] = []

        def wait_for_late_call() -> None:
            called.set()
            assert late_call_done.wait(30)

        def claim_on_n1() -> None:
            provider = InterceptingProvider(local, wait_for_late_call)
            arbiter = replace(local.arbiter, providers={ElasticIp.kind: provider})
            states.append(arbiter.on_report(cluster.claims("n1", lost=()), local.now_ms))

        newer_move = threading.Thread(target=claim_on_n1)

        def start_newer_move() -> None:
            local.deliver(cluster.stands_by("n2"))
            local.wait(local.arbiter.policy.move_timeout_ms / 1000 + 0.1)
            newer_move.start()
            assert called.wait(30)
            local.wait(0.5)

        late_provider = InterceptingProvider(local, start_newer_move, slow=True)
        since = aws.journal.now()
        replace(long_running(local), providers={ElasticIp.kind: late_provider}).on_report(
            claim, local.now_ms
        )
        assert cluster.world.holder() == "n2", "The late call must have moved the address to n2"
        assert (cluster.address.term, cluster.address.phase) == (3, Phase.MOVING)
        assert len(cluster.moves(since)) == 2, "Expected only the late call and the newer call"
        late_call_done.set()
        newer_move.join(30)
        assert [state.addresses["eip"].phase for state in states] == [Phase.SETTLED]
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")
        assert (cluster.address.term, cluster.address.phase) == (3, Phase.SETTLED)
        message = cluster.history("update")[-1]["message"]["S"]
        assert message.endswith("displaced it; the current move will be repeated")
