"""Tests for the quorum device with the state table and operator commands in the AWS emulator."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_contract.state import BALLOT, REPORTS, VOTES, read_status
from eip_contract.vote import GRANTED, RECALLED, REFUSED, Ballot

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter

PARTITIONED = Ballot(12, 8)


def vote_state(cluster: Cluster, node: str) -> str:
    """Return the state of a node's vote as the node reads it from the table."""
    return read_status(cluster.item()).votes[cluster.instance(node)].state


def test_state_has_no_vote_attributes_without_a_quorum_device(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    local.deliver(local.time_out_n1(cluster))
    item = cluster.item()
    assert cluster.holder == "n2"
    assert VOTES not in item
    assert not cluster.snapshot.votes_known_since_ms
    assert not any(BALLOT in report["M"] for report in item[REPORTS]["M"].values())


def test_node_that_has_the_vote_cannot_be_removed(cluster: Cluster, local: LocalArbiter) -> None:
    local.settle_on_n1(cluster)
    local.wait(30)
    local.deliver(cluster.runs("n1", lost=("n2",), ballot=PARTITIONED))
    with pytest.raises(RefusedError, match="n1 has the quorum device's vote"):
        local.call_api({"action": "remove-node", "cluster": cluster.id, "node": "n1"})


def test_forced_failover_request_recalls_the_vote(cluster: Cluster, local: LocalArbiter) -> None:
    local.settle_on_n1(cluster)
    local.wait(30)
    local.deliver(cluster.runs("n1", lost=("n2",), ballot=PARTITIONED._replace(is_casting=True)))
    report = cluster.stands_by("n2", lost=("n1",), ballot=PARTITIONED)
    no_quorum = replace(report.pacemaker, quorate=False, quorum_mode="device")
    local.deliver(replace(report, pacemaker=no_quorum))
    with pytest.raises(RefusedError, match="n2 does not have quorum, but n1 does"):
        local.request_failover(cluster, wait_seconds=0)
    assert local.request_failover(cluster, force=True, wait_seconds=0)["outcome"] == "accepted"
    assert (vote_state(cluster, "n1"), vote_state(cluster, "n2")) == (RECALLED, REFUSED)
    returned = PARTITIONED._replace(votes_returned=1)
    local.deliver(cluster.stands_by("n1", lost=("n2",), ballot=returned))
    assert (vote_state(cluster, "n1"), vote_state(cluster, "n2")) == (REFUSED, GRANTED)
