"""A node shows the quorum device as ready only if the arbiter would give it the vote."""

from __future__ import annotations

import pytest
from eip_arbiter.aws.codec import encode_state_response
from eip_contract.state import read_status
from eip_contract.vote import Ballot

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter


@pytest.mark.parametrize(("age_seconds", "is_ready"), [(0, False), (25, False), (30, True)])
def test_node_is_a_voter_only_when_the_table_is_old_enough_to_give_a_vote(
    cluster: Cluster, local: LocalArbiter, age_seconds: int, is_ready: bool
) -> None:
    local.settle_on_n1(cluster)
    local.wait(age_seconds)
    local.deliver(cluster.runs("n1", ballot=Ballot(8, 8)))
    # A node reads the status both from the table and from the response to an urgent report.
    for item in (cluster.item(), encode_state_response(cluster.snapshot)["Item"]):
        assert read_status(item).node(cluster.instance("n1")).is_voter is is_ready
    local.deliver(cluster.runs("n1", lost=("n2",), ballot=Ballot(12, 8)))
    assert bool(read_status(cluster.item()).votes) is is_ready
