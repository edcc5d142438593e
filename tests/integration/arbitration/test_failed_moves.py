"""Moves that go wrong at EC2: what is tried again, when, and what never is."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.decision.models import ClusterState, Phase
from eip_arbiter.ports import Store
from eip_contract.report import ResourceState
from support.cluster_driver import Cluster
from support.invocations import lines, messages, metrics, rules
from support.local_arbiter import Local
from support.moves import ASSOCIATE, after_the_deadline, changes_of_place, moved_once_to

from lab.embedded.cloud import EmbeddedAws
from lab.embedded.faults import Fault


def test_ec2_throttles_once_and_the_move_is_made_by_the_same_invocation(
    aws: EmbeddedAws, cluster: Cluster, local: Local, at_ec2: Callable[..., Fault]
) -> None:
    local.settle_on_n1(cluster)
    claim = local.n1_dies(cluster)
    since, throttled = aws.journal.now(), at_ec2("throttle", times=1)
    local.hear(claim)
    assert throttled.hits == 1
    assert local.told.of("count") == ["Moves", "MoveTime"]
    assert (cluster.address.phase, cluster.address.term) == (Phase.SETTLED, 2)
    assert moved_once_to(cluster, "n2", since)


def test_ec2_asks_for_a_longer_pause_than_there_is_and_the_move_is_told_as_failed_in_time(
    aws: EmbeddedAws, cluster: Cluster, local: Local
) -> None:
    local.settle_on_n1(cluster)
    claim = local.n1_dies(cluster)
    aws.faults.set(
        "throttle", principal="local", operation="AssociateAddress", retry_after_ms=20_000
    )
    began = time.monotonic()
    local.hear(claim)
    assert time.monotonic() - began < 5
    assert local.told.of("count") == ["MoveFailed"]
    assert "Move failed; will retry" in str(local.told)


@pytest.mark.long
def test_an_answer_that_takes_four_seconds_is_waited_for(
    aws: EmbeddedAws, cluster: Cluster, local: Local
) -> None:
    local.settle_on_n1(cluster)
    claim, since = local.n1_dies(cluster), aws.journal.now()
    aws.faults.set("slow", principal="local", operation="AssociateAddress", seconds=4)
    local.hear(claim)
    assert local.told.of("count") == ["Moves", "MoveTime"]
    assert moved_once_to(cluster, "n2", since)


@pytest.mark.long
def test_ec2_is_silent_and_the_function_lives_to_say_that_nothing_was_moved(
    aws: EmbeddedAws, cluster: Cluster
) -> None:
    cluster.settle_on_n1()
    aws.faults.set("slow", principal="Arbitration", service="dynamodb", seconds=0.5, times=2)
    aws.faults.set("blackhole", principal="Arbitration", service="ec2", operation="A*")
    cluster.say(cluster.report("n1", cause="release", for_ms=0, public_ips=(cluster.public_ip,)))
    heard = cluster.say(cluster.claims("n2", lost=()))
    assert heard.error is None
    assert "Move failed; will retry: ReadTimeoutError" in messages(heard)
    assert [line["term"] for line in lines(heard, "ERROR")] == [2]


def test_a_call_that_the_function_would_not_outlive_is_not_made_and_that_is_told(
    cluster: Cluster, local: Local
) -> None:
    local.settle_on_n1(cluster)
    claim = local.n1_dies(cluster)
    policy = local.arbiter.policy
    local.arbiter.for_invocation(policy.ec2_call_ms + 499).on_report(claim, local.now_ms)
    assert ASSOCIATE not in local.calls.made
    assert "not enough time for the EC2 call before the function times out" in str(local.told)
    assert cluster.world.holder() == "n1"


def test_a_call_that_was_cut_off_may_be_under_way_whatever_the_next_one_says(
    cluster: Cluster, local: Local, at_ec2: Callable[..., Fault]
) -> None:
    local.settle_on_n1(cluster)
    claim = local.n1_dies(cluster)
    at_ec2("refuse", times=1)
    at_ec2("throttle", times=1)
    local.hear(claim)
    left_ms = cluster.address.deadline_ms - local.now_ms
    assert left_ms == local.arbiter.policy.move_timeout_ms


def test_ec2_refuses_for_long_and_a_report_two_seconds_later_resumes_the_same_grant(
    aws: EmbeddedAws, cluster: Cluster, local: Local, at_ec2: Callable[..., Fault]
) -> None:
    local.settle_on_n1(cluster)
    claim = local.n1_dies(cluster)
    since, throttled = aws.journal.now(), at_ec2("throttle", times=2)
    local.hear(claim)
    assert throttled.hits == 2
    assert local.told.of("count") == ["MoveFailed"]
    assert (cluster.holder, cluster.address.phase) == ("n2", Phase.MOVING)
    local.forget()
    local.hear(cluster.claims("n2"), after_seconds=1.5)
    assert local.told.of("kept") == ["R030"]
    assert changes_of_place(cluster, since) == []
    local.hear(cluster.claims("n2"), after_seconds=1)
    assert local.told.of("decided")[0] == "R031"
    assert (cluster.address.phase, cluster.address.term) == (Phase.SETTLED, 2)
    assert moved_once_to(cluster, "n2", since)
    first, second = (line["message"]["S"] for line in cluster.history("grant"))
    assert first.startswith("R050: ")
    assert second.startswith(f"R070: n2 gets {cluster.public_ip} (eip) under term 2: n1 stopped")
    assert second.endswith(" s) (move delayed: RequestLimitExceeded)"), "though it was resumed"


def test_a_move_that_ec2_refuses_is_told_counted_and_left_for_later(
    aws: EmbeddedAws, cluster: Cluster, local: Local, at_ec2: Callable[..., Fault]
) -> None:
    cluster.settle_on_n1()
    since = aws.journal.now()
    refused = at_ec2("error", principal="Arbitration", code="UnauthorizedOperation", status=403)
    cluster.say(cluster.report("n1", cause="release"))
    granted = cluster.say(cluster.claims("n2", lost=()))
    assert granted.error is None
    assert rules(granted) == ["R061"]
    (line,) = lines(granted, "ERROR")
    assert line["message"] == "Move failed; will retry"
    assert line["error"].startswith("UnauthorizedOperation")
    assert (line["cluster"], line["term"], line["phase"]) == (cluster.id, 2, "moving")
    assert metrics(granted) == [("MoveFailed", "Cluster", cluster.id, 1)]
    assert (cluster.holder, cluster.address.phase) == ("n2", Phase.MOVING)
    assert cluster.world.holder() == "n1"

    refused.clear()
    waiting = cluster.say(cluster.claims("n2", lost=()))
    assert rules(waiting) == ["R030"]
    after_the_deadline(local)
    local.now_ms = max(local.now_ms, cluster.address.deadline_ms)
    local.hear(cluster.claims("n2", lost=()))
    assert local.told.of("decided")[0] == "R031"
    assert moved_once_to(cluster, "n2", since)


def test_a_move_whose_reply_was_lost_is_called_once_more_and_the_address_has_moved_once(
    aws: EmbeddedAws, cluster: Cluster, local: Local, at_ec2: Callable[..., Fault]
) -> None:
    local.settle_on_n1(cluster)
    claim = local.n1_dies(cluster)
    since, lost = aws.journal.now(), at_ec2("lost_reply")
    local.hear(claim)
    assert lost.hits == 2, "the client itself sends a call without an answer once more"
    assert cluster.address.deadline_ms == local.now_ms + local.arbiter.policy.move_timeout_ms
    assert (cluster.address.phase, cluster.world.holder()) == (Phase.MOVING, "n2")
    lost.clear()
    after_the_deadline(local)
    local.forget()
    local.hear(cluster.claims("n2"))
    assert local.calls.made == ["UpdateItem", "UpdateItem", ASSOCIATE, "UpdateItem"]
    assert cluster.address.phase is Phase.SETTLED
    assert cluster.address.association_id == cluster.moves()[-1].association_id
    assert moved_once_to(cluster, "n2", since)


def test_two_addresses_of_a_cluster_move_together_and_keep_apart(
    aws: EmbeddedAws, new_cluster: Callable[..., Cluster], local: Local
) -> None:
    cluster = new_cluster(resources=("eip", "vip"))

    def both(state: str, for_ms: int = 0) -> dict[str, ResourceState]:
        return {resource: ResourceState(state, for_ms) for resource in ("eip", "vip")}

    awaiting = ("eip", "vip")
    local.hear(cluster.claims("n1", lost=(), resources=both("starting"), awaiting=awaiting))
    local.hear(cluster.stands_by("n2", resources=both("stopped")))
    since = aws.journal.now()
    local.hear(cluster.report("n1", cause="release", resources=both("stopped")))
    local.hear(cluster.claims("n2", lost=(), resources=both("starting"), awaiting=awaiting))
    n2 = cluster.world.nodes["n2"]
    moves = aws.journal.moves(since=since)
    assert [(m.operation, m.to_private_ip) for m in moves] == [
        (ASSOCIATE, private_ip) for private_ip in n2.private_ips
    ]
    assert [cluster.world.holder(resource) for resource in awaiting] == ["n2", "n2"]
    terms = [address.term for address in cluster.snapshot.addresses.values()]
    assert terms == [2, 2]


class OthersDecide:
    """A store in which a commit of another address overtakes each shortened deadline once."""

    def __init__(self, store: Store) -> None:
        self._store, self.overtaken = store, False

    def write(self, before: ClusterState, after: ClusterState, *rest: Any, **more: Any) -> Any:
        old, new = before.addresses["eip"], after.addresses["eip"]
        is_shortened = old.phase is Phase.MOVING and new.deadline_ms < old.deadline_ms
        if is_shortened and not self.overtaken:
            self.overtaken = True
            self._store.write(before, before)
        return self._store.write(before, after, *rest, **more)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)


def test_a_refused_move_is_soon_resumed_though_something_else_was_decided_meanwhile(
    at_ec2: Callable[..., Fault], cluster: Cluster, local: Local
) -> None:
    local.settle_on_n1(cluster)
    at_ec2("throttle", times=2)
    store = OthersDecide(local.arbiter.store)
    claim = local.n1_dies(cluster)
    replace(local.arbiter, store=store).on_report(claim, local.now_ms)
    assert store.overtaken
    left_ms = cluster.address.deadline_ms - local.now_ms
    assert 0 < left_ms <= local.arbiter.policy.retry_delay_ms
