"""Verbs whose write others come before: nodes report while an operator asks."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.api.requests import MAX_ATTEMPTS, RefusedError
from support.cluster_driver import Cluster
from support.local_arbiter import Local

pytestmark = pytest.mark.long


class BusyStore:
    """The shipped store, whose next writes each come after one of somebody else's."""

    def __init__(self, local: Local, cluster: Cluster, rivals: int) -> None:
        self._store, self._cluster, self.rivals = local.arbiter.store, cluster.id, rivals
        self.rival: Callable[[], object] = self._report

    def __getattr__(self, name: str) -> Any:
        asked = getattr(self._store, name)
        if name != "write":
            return asked

        def after_another(*arguments: Any, **named: Any) -> Any:
            if self.rivals:
                self.rivals -= 1
                self.rival()
            return asked(*arguments, **named)

        return after_another

    def _report(self) -> None:
        snapshot = self._store.read(self._cluster)
        assert snapshot is not None
        self._store.write(snapshot, snapshot)


def asked_while_busy(
    local: Local, cluster: Cluster, rivals: int, request: dict[str, Any]
) -> dict[str, Any]:
    local.settle_on_n1(cluster)
    local.wait(1)
    store = BusyStore(local, cluster, rivals)
    arbiter = replace(local.arbiter, store=store)
    return local.dispatch({"cluster": cluster.id, **request}, arbiter=arbiter)


@pytest.mark.parametrize(
    ("request_", "outcome"),
    [
        ({"action": "switchover", "active_node": "n1", "target": "n2"}, "accepted"),
        ({"action": "pause", "minutes": 5}, "paused"),
        ({"action": "remove-node", "node": "n2"}, "removed"),
    ],
    ids=lambda value: value["action"] if isinstance(value, dict) else "",
)
def test_a_verb_that_others_came_before_is_carried_out_once(
    cluster: Cluster, local: Local, request_: dict[str, Any], outcome: str
) -> None:
    assert asked_while_busy(local, cluster, 3, request_)["outcome"] == outcome
    lines = [line["message"]["S"] for line in cluster.history("update")]
    assert len([line for line in lines if line.startswith(request_["action"])]) == 1


def test_resume_ends_the_pause_that_stood_and_no_later_one(cluster: Cluster, local: Local) -> None:
    pause = {"action": "pause", "cluster": cluster.id, "minutes": 5}
    resume = {"action": "resume"}
    assert asked_while_busy(local, cluster, 3, resume)["outcome"] == "resumed"
    local.operate(pause)
    assert asked_while_busy(local, cluster, 3, resume)["outcome"] == "resumed"
    assert cluster.snapshot.paused_until_ms == 0
    local.operate(pause)
    store = BusyStore(local, cluster, rivals=1)
    store.rival = lambda: local.operate({**pause, "minutes": 60, "by": "bob"})
    with pytest.raises(RefusedError, match=r"by bob.*newer than your request"):
        local.dispatch(
            {**resume, "cluster": cluster.id}, "r", arbiter=replace(local.arbiter, store=store)
        )
    assert cluster.snapshot.paused_until_ms > local.now_ms


def test_it_gives_up_where_others_never_cease(cluster: Cluster, local: Local) -> None:
    with pytest.raises(RefusedError, match="the state changed concurrently and nothing was done"):
        asked_while_busy(local, cluster, MAX_ATTEMPTS, {"action": "failover", "target": "n2"})
    assert cluster.holder == "n1"


def test_tombstone_covers_a_report_that_arrives_while_its_node_is_removed(
    cluster: Cluster, local: Local
) -> None:
    local.settle_on_n1(cluster)
    late = cluster.stands_by("n2")
    store = BusyStore(local, cluster, rivals=1)
    store.rival = lambda: local.arbiter.store.record_report(late, local.now_ms)

    request = {"action": "remove-node", "node": "n2"}
    arbiter = replace(local.arbiter, store=store)
    local.dispatch({"cluster": cluster.id, **request}, arbiter=arbiter)

    assert cluster.snapshot.tombstones[late.instance_id].seq == late.seq
