"""`cancel` takes a standing order back, safely whatever is under way, and says what follows."""

from __future__ import annotations

from typing import Any

import pytest
from core.harness import Cluster
from core.local import CrashedHere, Local
from eip_arbiter.decision.snapshot import Phase
from eip_arbiter.operate.requests import RefusedError
from eip_contract.state_item import read_status

from lab.embedded.cloud import EmbeddedAws

pytestmark = pytest.mark.long


@pytest.fixture
def ordered(cluster: Cluster, local: Local) -> Cluster:
    """A failover to n2 has moved the address; Pacemaker has not followed yet."""
    local.settle_on_n1(cluster)
    order(cluster, local)
    assert cluster.world.holder() == "n2"
    local.hear(cluster.runs("n1", public_ips=()))
    return cluster


def order(cluster: Cluster, local: Local, **more: Any) -> dict[str, Any]:
    failover = {"verb": "failover", "cluster": cluster.id, "target": "n2", "request_id": "ops-1"}
    return local.operate({**failover, **more})


def cancel(cluster: Cluster, local: Local, **more: Any) -> dict[str, Any]:
    return local.operate({"verb": "cancel", "cluster": cluster.id, **more})


def told(cluster: Cluster) -> list[str]:
    return [line["sentence"]["S"] for line in cluster.history()]


def test_the_address_goes_back_to_the_node_that_claims_it_in_the_step_that_ends_the_order(
    ordered: Cluster, local: Local
) -> None:
    answer = cancel(ordered, local, order="ops-1", by="alice", reason="wrong node")
    it = f"{ordered.public_ip} (eip)"
    assert answer == {
        "outcome": "cancelled",
        "order": "ops-1",
        "sentence": f"order ops-1 is cancelled, a failover of {it} to n2; {it} is on n2 under term "
        "2 until another node that runs it claims it; after 30 s the order is over in any case",
    }
    assert ordered.address.order is not None, "else n1 would be told that it lost its address"
    local.hear(ordered.claims("n1", lost=(), state="started"))
    assert (ordered.holder, ordered.world.holder()) == ("n1", "n1")
    assert ordered.address.order is None
    *_, cancelled, ended = told(ordered)
    assert cancelled == (
        f"cancel: order ops-1 is cancelled, a failover of {it} to n2 (by alice: wrong node)"
    )
    assert ended == (
        f"R061: order ops-1 ends: an operator cancelled it, n1 claims {it}; "
        f"n1 gets {it} under term 3: n2 does not run it"
    )


def test_one_that_nobody_claims_after_ends_where_it_is(ordered: Cluster, local: Local) -> None:
    cancel(ordered, local)
    local.hear(ordered.stands_by("n2"), after_seconds=31)
    assert ordered.address.order is None
    assert ordered.world.holder() == "n2"
    assert told(ordered)[-1] == "R020: order ops-1 ends: an operator cancelled it"


def test_a_forced_one_ends_as_well(cluster: Cluster, local: Local) -> None:
    local.settle_on_n1(cluster)
    order(cluster, local, force=True)
    cancel(cluster, local)
    local.hear(cluster.stands_by("n2"), after_seconds=31)
    assert cluster.address.order is None


def test_pacemaker_is_asked_no_more_and_its_constraint_is_taken_back(
    ordered: Cluster, local: Local
) -> None:
    """The agent of the target reads it in the state; see also tests/agent/followup."""
    cancel(ordered, local)
    status = read_status(ordered.item())
    assert status is not None
    assert status.addresses["eip"].order_cancelled
    assert status.addresses["eip"].order_until_ms - local.now_ms <= 30_000


def test_a_switchover_is_over_at_once_and_nothing_has_moved(cluster: Cluster, local: Local) -> None:
    local.settle_on_n1(cluster)
    order(cluster, local, verb="switchover", holder="n1")
    answer = cancel(cluster, local)
    assert answer["sentence"].endswith(
        "(eip) is on n1 under term 1; if Pacemaker was already moving the service, the address "
        "follows it"
    )
    assert cluster.address.order is None
    assert (cluster.address.term, cluster.world.holder()) == (1, "n1")


def test_a_move_that_is_under_way_is_brought_to_its_end_and_met_by_no_second_call(
    aws: EmbeddedAws, cluster: Cluster, local: Local
) -> None:
    local.settle_on_n1(cluster)
    # The order's commit, then the grant's: then the invocation dies before EC2 is asked.
    local.calls.made.clear()
    local.calls.crash_after = 3
    with pytest.raises(CrashedHere):
        order(cluster, local)
    local.calls.crash_after = None
    assert (cluster.address.phase, cluster.world.holder()) == (Phase.MOVING, "n1")
    since = aws.journal.now()
    answer = cancel(cluster, local)
    assert answer["sentence"].endswith("and the move under way is brought to its end first")
    local.hear(cluster.claims("n1", lost=(), state="started"))
    made = [call.operation for call in cluster.calls(since, "local")]
    assert "AssociateAddress" not in made, "another one's call may still land"
    local.wait(11)
    local.hear(cluster.stands_by("n2"))
    local.hear(cluster.claims("n1", lost=(), state="started"))
    local.hear(cluster.claims("n1", lost=(), state="started"))
    assert cluster.address.order is None
    assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")


def test_in_a_pause_nothing_moves_by_it(ordered: Cluster, local: Local) -> None:
    local.operate({"verb": "pause", "cluster": ordered.id, "minutes": 60})
    answer = cancel(ordered, local)
    assert answer["sentence"].endswith(f"and stays there while {ordered.id} is paused")
    local.hear(ordered.claims("n1", lost=(), state="started"))
    local.hear(ordered.claims("n1", lost=(), state="started"), after_seconds=60)
    assert ordered.world.holder() == "n2"
    local.operate({"verb": "resume", "cluster": ordered.id})
    assert ordered.world.holder() == "n1"
    assert ordered.address.order is None


def test_in_a_pause_a_cancelled_order_brings_the_address_no_more_to_its_target(
    cluster: Cluster, local: Local
) -> None:
    local.settle_on_n1(cluster)
    order(cluster, local, verb="switchover", holder="n1")
    local.operate({"verb": "pause", "cluster": cluster.id, "minutes": 60})
    cancel(cluster, local)
    local.hear(cluster.report("n1", state="stopped"))
    local.hear(cluster.claims("n2", lost=()))
    assert cluster.world.holder() == "n1"


def test_the_same_request_id_does_not_give_the_order_again(ordered: Cluster, local: Local) -> None:
    cancel(ordered, local)
    local.hear(ordered.claims("n1", lost=(), state="started"))
    assert order(ordered, local)["outcome"] == "ended"
    assert ordered.world.holder() == "n1"


@pytest.mark.parametrize("stands", [False, True])
def test_what_is_not_there_to_be_cancelled_is_refused(
    cluster: Cluster, local: Local, *, stands: bool
) -> None:
    local.settle_on_n1(cluster)
    if not stands:
        with pytest.raises(RefusedError, match=r"no order stands for .* \(eip\); `history`"):
            cancel(cluster, local)
        return
    order(cluster, local)
    before = cluster.item()
    with pytest.raises(RefusedError, match="is ops-1, not ops-2"):
        cancel(cluster, local, order="ops-2")
    assert cluster.item() == before
    cancel(cluster, local, order="ops-1")
    with pytest.raises(RefusedError, match="is cancelled already; `status`"):
        cancel(cluster, local)


def test_status_says_that_a_standing_order_is_cancelled(ordered: Cluster, local: Local) -> None:
    cancel(ordered, local)
    status = local.operate({"verb": "status", "cluster": ordered.id})
    (address,) = status["addresses"]
    assert address["order"]["cancelled"] is True
    assert address["now"]["sentence"].endswith(
        "order ops-1 is cancelled, and ends once another node claims it"
    )


def test_what_was_cancelled_can_be_ordered_again(ordered: Cluster, local: Local) -> None:
    cancel(ordered, local)
    answer = order(ordered, local, request_id="ops-2")
    assert answer["outcome"] == "moved"
    assert answer["sentence"].endswith("it replaces order ops-1")
    local.hear(ordered.claims("n1", lost=(), state="started"))
    assert ordered.world.holder() == "n2"
