"""Whether what is left after a loss has quorum, and what that means for the next node."""

from __future__ import annotations

import pytest
from eip_agent.pacemaker.corosync import is_quorate_without
from eip_agent.state import Placement
from eip_contract.report import ReasonCode
from support.agent.cibs import cib
from support.agent.offline_cluster import EIP, TWO_NODES, Files, votes


def test_a_rest_without_quorum_runs_it_nowhere(files: Files) -> None:
    found = files.ask(cib(EIP), quorum=votes(1, 1, quorum=2))
    why = "without n1, the cluster would not be quorate"
    assert found == Placement(
        could_run=True, next_node="", reason=why, reason_code=ReasonCode.NO_QUORUM
    )
    ignored = cib(EIP, options="no-quorum-policy=ignore")
    assert files.ask(ignored, quorum=votes(1, 1, quorum=2)) == Placement(True, "n2")


def test_a_quorum_that_nobody_tells_is_not_known_where_it_decides(files: Files) -> None:
    found = files.ask(cib(EIP), quorum="")
    assert (found.could_run, found.next_node) == (True, None)
    assert "depends on the quorum" in found.reason
    ignored = cib(EIP, options="no-quorum-policy=ignore")
    assert files.ask(ignored, quorum="") == Placement(could_run=True, next_node="n2")


TEN_DIGITS = votes(1, 1, quorum=1, flags="2Node Quorate WaitForAll", first=1084783375)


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
        (TEN_DIGITS, [1084783375], True),
        (TEN_DIGITS, [1084783375, 1084783376], False),
        ("Cannot initialize QUORUM service", [1], None),
    ],
)
def test_the_quorum_after_a_loss_is_counted_in_votes(
    text: str, lost: list[int], quorate: bool | None
) -> None:
    assert is_quorate_without(text, lost) is quorate
