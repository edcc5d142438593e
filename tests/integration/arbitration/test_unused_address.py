"""An address that no node uses stays where it is."""

from __future__ import annotations

import pytest

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.moves import is_unchanged
from tools.lab.emulator.cloud import AwsEmulator

DAY_SECONDS = 86_400


@pytest.mark.slow
def test_unused_address_stays_for_a_day_and_moves_on_the_next_claim(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    before, since = cluster.address, aws.journal.now()
    local.deliver(cluster.stands_by("n1", for_ms=1000 * DAY_SECONDS), after_seconds=DAY_SECONDS)
    assert is_unchanged(cluster, before)
    assert cluster.moves(since) == []
    local.deliver(cluster.claims("n2", lost=()), after_seconds=1)
    assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")
