"""An address that no node uses stays where it is."""

from __future__ import annotations

from dataclasses import replace

import pytest
from core.harness import Cluster
from core.local import Local
from eip_arbiter.arbitrate import narrating
from eip_arbiter.decision.snapshot import Phase
from eip_arbiter.ports import Committed

from lab.embedded.cloud import EmbeddedAws

DAY_SECONDS = 86_400


def test_it_stays_for_a_day_and_goes_to_the_next_node_that_claims_it(
    aws: EmbeddedAws, cluster: Cluster, local: Local
) -> None:
    local.settle_on_n1(cluster)
    before, since = cluster.address, aws.journal.now()
    local.hear(cluster.stands_by("n1", for_ms=1000 * DAY_SECONDS), after_seconds=DAY_SECONDS)
    assert (cluster.address, cluster.moves(since)) == (before, [])
    local.hear(cluster.claims("n2", lost=()), after_seconds=1)
    assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")


@pytest.mark.parametrize("claimant", ["n1", "n2"])
def test_a_removal_that_an_older_version_left_unfinished_is_dropped(
    cluster: Cluster, local: Local, claimant: str
) -> None:
    local.settle_on_n1(cluster)
    store = local.arbiter.store
    snapshot = store.read(cluster.id)
    assert snapshot is not None
    left = replace(cluster.address, holder=None, phase=Phase.MOVING, rule="R090")
    sentence = "R090: it is taken off n1"
    line = narrating.line(snapshot, left, kind="release", at_ms=local.now_ms, sentence=sentence)
    assert isinstance(store.commit(snapshot, left, (), line), Committed)

    local.hear(cluster.stands_by("n1"), after_seconds=60)
    assert (cluster.address.phase, cluster.world.holder()) == (Phase.SETTLED, "n1")
    local.hear(cluster.claims(claimant, lost=()), after_seconds=1)
    assert (cluster.holder, cluster.world.holder()) == (claimant, claimant)
    assert "release" in [each["kind"] for each in cluster.operate("history")["lines"]]
