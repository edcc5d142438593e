"""A start that the arbiter refused in a split-brain does not count as an obstacle to a failover."""

from __future__ import annotations

import pytest
from eip_arbiter.api.prediction import predict_failover
from eip_contract.report import ReasonCode

from tests.support.builders import N2, build_refusal
from tests.unit.health.test_problems import assess, n1, n2


@pytest.mark.parametrize(
    ("failed", "was_refused", "target"),
    [("eip", True, "n2"), ("eip", False, None), ("nginx", True, None)],
)
def test_node_with_a_failure_takes_over_only_if_the_refusal_caused_it(
    failed: str, target: str | None, *, was_refused: bool
) -> None:
    standby = n2(
        members=("n2",),
        could_run=False,
        next_node="",
        claim=1,
        reason_code=ReasonCode.RESOURCE_FAILED,
        reason_subject=failed,
    )
    replies = build_refusal(N2) if was_refused else {}
    cluster = assess(n1(members=("n1",)), standby, at={"replies": replies})
    (health,) = cluster.addresses
    assert health.context.holder
    assert predict_failover(health, health.context.holder)["to"] == target
    assert health.failover == ("yes" if target else "no")
    assert health.describe_role(standby) == ("IP refused" if target else f"failed: {failed}")
    assert cluster.problems[0].kind == "split-brain"


def test_no_node_takes_over_while_fencing_fails() -> None:
    active = n1(members=("n1",))
    (health,) = assess(active, n2(members=("n2",), fencing={"n1": "failed"})).addresses
    assert (health.failover, predict_failover(health, active)["to"]) == ("no", None)
