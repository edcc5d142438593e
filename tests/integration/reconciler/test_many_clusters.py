"""The look of each minute at many clusters: turns, and what one of them does to the others."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, cast

import pytest
from eip_arbiter.aws import fleet_store
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import ELASTIC_IP, Phase
from eip_arbiter.health.models import Ec2Findings
from eip_arbiter.ports import Ec2Error, FailureKind
from eip_arbiter.reconciler.loop import (
    DRY_RUN_CLUSTERS_PER_MINUTE,
    DRY_RUN_TIME_LIMIT_MS,
    DRY_RUNS_PER_MINUTE,
    STUCK_MOVE_AGE_MS,
    DryRunBudget,
    _has_active_move,
    _rotate_clusters,
)
from support.builders import NOW, POLICY, address, snapshot
from support.local_reconciler import OnlyOne, Watched

from lab.embedded.cloud import EmbeddedAws

pytestmark = pytest.mark.long


def test_a_cluster_of_another_stack_is_left_alone(watched: Watched, new_cluster: Any) -> None:
    other = new_cluster()
    watched.watch = replace(watched.watch, ec2=OnlyOne(watched.local.ec2, other.id))
    assert watched.look(1) == {"clusters": 0, "not_ready": 0}


def test_each_cluster_has_its_dry_runs_in_turn_and_after_all_the_others() -> None:
    many = frozenset(f"c{number}" for number in range(3 * DRY_RUN_CLUSTERS_PER_MINUTE))
    turns = [_rotate_clusters(many, minute * 60_000) for minute in range(len(many))]
    assert all(sorted(turn) == sorted(many) for turn in turns)
    assert {
        cluster for turn in turns[:4] for cluster in turn[-DRY_RUN_CLUSTERS_PER_MINUTE:]
    } == many
    assert {turn[-DRY_RUN_CLUSTERS_PER_MINUTE] for turn in turns} == many, (
        "who is last gets none if there are too many"
    )
    assert _rotate_clusters(frozenset(), 0) == []


@pytest.mark.parametrize(
    ("lasts_ms", "throttled", "holds_back"),
    [(1_000, False, True), (STUCK_MOVE_AGE_MS, False, False), (STUCK_MOVE_AGE_MS, True, True)],
    ids=["now", "stuck", "throttled"],
)
def test_a_move_has_ec2s_tokens_for_itself_unless_it_is_stuck(
    lasts_ms: int, *, throttled: bool, holds_back: bool
) -> None:
    moving = address(phase=Phase.MOVING, changed_at_ms=NOW - lasts_ms, throttled=throttled)
    assert _has_active_move(snapshot(at=moving), POLICY, NOW) is holds_back


class Ec2:
    """Refuses each dry run, or throttles."""

    def __init__(self, code: str = "UnauthorizedOperation") -> None:
        self.code, self.asked = code, 0

    @property
    def providers(self) -> dict[str, Any]:
        """This fake is also the provider of Elastic IPs."""
        return {ELASTIC_IP: self}

    def dry_run(self, *_place: str) -> str | None:
        self.asked += 1
        if self.code == "RequestLimitExceeded":
            raise Ec2Error(self.code, "throttled", FailureKind.THROTTLED)
        return self.code


def test_a_throttled_dry_run_is_the_last_one_and_what_is_remembered_stands(
    watched: Watched,
) -> None:
    watched.calm()
    snapshot = watched.cluster.snapshot
    policy, now = watched.local.arbiter.policy, watched.local.now_ms
    case = RuleContext(snapshot, snapshot.addresses["eip"], policy, now)
    found, refusing = watched.watch.ec2.scan_tags(), DryRunBudget(cast("Any", Ec2()))
    word = refusing.check_address(case, found, None)
    assert word == Ec2Findings(
        now, dry_run_errors={watched.cluster.instance("n2"): "UnauthorizedOperation"}
    )
    assert refusing.remaining == DRY_RUNS_PER_MINUTE - 1
    throttled = DryRunBudget(cast("Any", Ec2("RequestLimitExceeded")))
    for _ in range(2):
        assert throttled.check_address(case, found, word) == word
    assert throttled.ec2.asked == 1  # type: ignore[attr-defined]


def test_no_dry_run_begins_late_in_a_run_since_one_may_take_seconds(
    watched: Watched, monkeypatch: pytest.MonkeyPatch
) -> None:
    watched.calm()
    ec2, instances = Ec2(), watched.watch.ec2.describe_tagged_nodes

    def slowly() -> Any:
        watched.local.now_ms += DRY_RUN_TIME_LIMIT_MS
        watched.calm()
        return instances()

    monkeypatch.setattr(watched.watch.ec2.providers[ELASTIC_IP], "dry_run", ec2.dry_run)
    watched.look(1)
    monkeypatch.setattr(watched.watch.ec2, "describe_tagged_nodes", slowly)
    assert (watched.look(1)["clusters"], ec2.asked) == (1, 1)


def test_clusters_are_read_together_and_their_list_outgrows_one_item(
    watched: Watched, monkeypatch: pytest.MonkeyPatch
) -> None:
    table = watched.cluster.table_name
    memory = DynamoDbFleetStore(watched.local.dynamodb, table)
    monkeypatch.setattr(fleet_store, "MAX_IDS_PER_ITEM", 20)
    ids = frozenset(f"c{number}" for number in range(49))
    memory.save_cluster_ids(ids)
    assert memory.list_cluster_ids() == ids
    watched.watch.fleet_store.save_cluster_ids(ids)
    watched.local.calls.made.clear()
    assert watched.look(1)["clusters"] == 1
    reads = [call for call in watched.local.calls.made if call.endswith("GetItem")]
    assert reads == ["BatchGetItem"]


def test_where_many_cannot_be_read_at_once_each_is_read_by_itself(
    watched: Watched, aws: EmbeddedAws
) -> None:
    fault = aws.faults.set("error", service="dynamodb", operation="BatchGetItem")
    try:
        assert watched.look(1)["clusters"] == 1
    finally:
        fault.clear()


def test_a_cluster_that_cannot_be_looked_at_keeps_no_other_one_from_it(
    watched: Watched,
) -> None:
    broken: Any = {"pk": {"S": "cluster#0-broken"}, "sk": {"S": "state"}}
    watched.local.dynamodb.put_item(TableName=watched.cluster.table_name, Item=broken)
    watched.watch.fleet_store.save_cluster_ids(frozenset({"0-broken", watched.cluster.id}))
    with pytest.raises(KeyError):
        watched.look()
    assert watched.gauges[-1] == {"Down": 1, "AtRisk": 0, "Unchecked": 1}
    assert "Cluster check failed cluster=0-broken" in str(watched.local.told)
    assert watched.heard.kinds == ["Problem Opened"], "of the other one"
