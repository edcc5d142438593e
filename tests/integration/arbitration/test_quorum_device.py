"""The third vote with the table and the operator's verbs, at the embedded AWS."""

from __future__ import annotations

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_contract.state import BALLOT, REPORTS, VOTES, read_status
from eip_contract.vote import KEPT, LENT, REFUSED, Ballot
from support.cluster_driver import Cluster
from support.local_arbiter import Local

ALONE = Ballot(12, 8)


def told(cluster: Cluster, node: str) -> str:
    """As the node reads it."""
    return read_status(cluster.item()).votes[cluster.instance(node)].state


def test_without_it_the_state_has_not_a_byte_of_it(cluster: Cluster, local: Local) -> None:
    local.settle_on_n1(cluster)
    local.hear(local.n1_dies(cluster))
    item = cluster.item()
    assert cluster.holder == "n2"
    assert VOTES not in item
    assert not any(BALLOT in report["M"] for report in item[REPORTS]["M"].values())


def test_a_node_that_may_cast_the_vote_is_not_forgotten(cluster: Cluster, local: Local) -> None:
    local.settle_on_n1(cluster)
    local.hear(cluster.runs("n1", lost=("n2",), ballot=ALONE))
    with pytest.raises(RefusedError, match="n1 has the quorum device's vote"):
        local.operate({"action": "remove-node", "cluster": cluster.id, "node": "n1"})


def test_a_kept_vote_leaves_a_silent_node_by_a_forced_order(cluster: Cluster, local: Local) -> None:
    def n2_asks() -> None:
        local.hear(cluster.stands_by("n2", lost=("n1",), ballot=ALONE))

    local.settle_on_n1(cluster)
    local.hear(cluster.runs("n1", lost=("n2",), ballot=ALONE._replace(keeps_vote=True)))
    local.wait(600)
    n2_asks()
    assert (told(cluster, "n1"), told(cluster, "n2")) == (LENT, REFUSED)
    with pytest.raises(
        RefusedError, match="n2 cannot reach n1, which has the quorum device's vote"
    ):
        local.order(cluster, wait_seconds=0)
    assert local.order(cluster, force=True, wait_seconds=0)["outcome"] == "accepted"
    assert told(cluster, "n2") == KEPT
    lines = local.operate({"action": "history", "cluster": cluster.id})["entries"]
    assert lines[0]["message"] == "n2 gets the quorum device's vote: an operator requested it"
