"""Tests whether the surviving nodes have quorum, and how that affects the next node."""

from __future__ import annotations

import pytest
from eip_agent.node_state import Placement
from eip_agent.pacemaker.corosync import is_quorate_without
from eip_contract.report import ReasonCode

from tests.support.agent.cibs import cib
from tests.support.agent.offline_cluster import EIP, TWO_NODES, OfflineCluster, votes


def test_no_node_takes_over_without_quorum_unless_policy_is_ignore(cluster: OfflineCluster) -> None:
    placement = cluster.predict(cib(EIP), quorum=votes(1, 1, quorum=2))
    reason = "without n1, the cluster would not be quorate"
    assert placement == Placement(
        could_run=True, next_node="", reason=reason, reason_code=ReasonCode.NO_QUORUM
    )
    ignored = cib(EIP, options="no-quorum-policy=ignore")
    assert cluster.predict(ignored, quorum=votes(1, 1, quorum=2)) == Placement(True, "n2")


def test_next_node_is_unknown_if_it_depends_on_unknown_quorum(cluster: OfflineCluster) -> None:
    placement = cluster.predict(cib(EIP), quorum="")
    assert (placement.could_run, placement.next_node) == (True, None)
    assert "depends on the quorum" in placement.reason
    ignored = cib(EIP, options="no-quorum-policy=ignore")
    assert cluster.predict(ignored, quorum="") == Placement(could_run=True, next_node="n2")


TEN_DIGIT_NODE_IDS = votes(1, 1, quorum=1, flags="2Node Quorate WaitForAll", first=1084783375)


@pytest.mark.parametrize(
    ("text", "lost", "quorate"),
    [
        (TWO_NODES, [1], True),
        (votes(1, 1, quorum=2), [1], False),
        (votes(1, 1, 1, quorum=2), [1], True),
        (votes(1, 1, 1, quorum=2), [1, 3], False),
        (votes(3, 1, 1, quorum=3), [1], False),
        (votes(1, 1, quorum=2, flags="Quorate Qdevice", device=1), [1], True),
        (votes(1, 1, quorum=2, flags="Quorate Qdevice", device=0), [1], False),
        (votes(1, 1, 1, 1, quorum=3, flags="Quorate AutoTieBreaker"), [3, 4], None),
        (votes(1, 1, 1, quorum=2, flags="Quorate LastManStanding"), [1, 3], None),
        (votes(1, 1, quorum=1), [7], None),
        (TEN_DIGIT_NODE_IDS, [1084783375], True),
        (TEN_DIGIT_NODE_IDS, [1084783375, 1084783376], False),
        ("Cannot initialize QUORUM service", [1], None),
    ],
)
def test_quorum_after_node_loss_is_computed_from_votes(
    text: str, lost: list[int], quorate: bool | None
) -> None:
    assert is_quorate_without(text, lost) is quorate
