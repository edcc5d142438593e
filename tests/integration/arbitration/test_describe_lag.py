"""Moves and drift while EC2 still describes what was before an association."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.decision.models import ELASTIC_IP, Phase
from support.cluster_driver import Cluster
from support.local_arbiter import Local
from support.moves import after_the_deadline

from lab.embedded.cloud import EmbeddedAws
from lab.embedded.faults import Fault

pytestmark = pytest.mark.long


class BehindOnce:
    """Elastic IPs whose first look finds EC2's descriptions as they were at a moment."""

    def __init__(self, local: Local, aws: EmbeddedAws, as_of: float) -> None:
        self._ips, self._faults = local.arbiter.providers[ELASTIC_IP], aws.faults
        self._faults.describe_as_of = as_of

    def locate(self, allocation_id: str, after_ms: int = 0) -> Any:
        if after_ms:
            self._faults.describe_as_of = None
        return self._ips.locate(allocation_id, after_ms)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._ips, name)


class TestDescriptionsLag:
    """EC2 may tell for some seconds of what was before an association."""

    @staticmethod
    def back_to_n1(cluster: Cluster, local: Local, at_ec2: Callable[..., Fault]) -> float:
        """A move to n2 that nobody settled, and an order that takes it back to n1; since when."""
        local.settle_on_n1(cluster)
        claim = local.n1_dies(cluster)
        since = cluster.aws.journal.now()
        lost = at_ec2("lost_reply")
        local.hear(claim)
        lost.clear()
        local.hear(cluster.runs("n1"))
        local.order(cluster, "n1")
        after_the_deadline(local)
        assert (cluster.address.phase, cluster.world.holder()) == (Phase.MOVING, "n2")
        return since

    def test_a_grant_that_overtakes_a_move_asks_ec2_whatever_a_look_would_say(
        self, aws: EmbeddedAws, cluster: Cluster, local: Local, at_ec2: Callable[..., Fault]
    ) -> None:
        aws.faults.describe_as_of = self.back_to_n1(cluster, local, at_ec2)
        local.hear(cluster.runs("n1"))
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")

    @pytest.mark.quick  # it catches a planted bug
    def test_a_resumed_move_is_not_taken_for_done_by_the_association_before_it(
        self, aws: EmbeddedAws, cluster: Cluster, local: Local, at_ec2: Callable[..., Fault]
    ) -> None:
        since = self.back_to_n1(cluster, local, at_ec2)
        refused = at_ec2("refuse")
        local.hear(cluster.runs("n1"))
        refused.clear()
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n2")
        after_the_deadline(local)
        aws.faults.describe_as_of = since
        local.forget()
        local.hear(cluster.runs("n1"))
        assert local.told.of("decided")[0] == "R031"
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")

    def test_nor_by_one_from_before_the_last_settled_move(
        self, aws: EmbeddedAws, cluster: Cluster, local: Local, at_ec2: Callable[..., Fault]
    ) -> None:
        local.settle_on_n1(cluster)
        since, claim = aws.journal.now(), local.n1_dies(cluster)
        local.hear(claim)
        refused = at_ec2("error", code="InvalidNetworkInterfaceID.NotFound")
        local.hear(cluster.stands_by("n2"))
        local.hear(cluster.claims("n1", lost=()))
        refused.clear()
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n2")
        after_the_deadline(local)
        aws.faults.describe_as_of = since
        local.hear(cluster.runs("n1"))
        assert "R031" in local.told.of("decided")
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")

    def test_drift_is_looked_at_twice_before_ec2_is_asked_to_associate(
        self, aws: EmbeddedAws, cluster: Cluster, local: Local
    ) -> None:
        local.settle_on_n1(cluster)
        since = aws.journal.now()
        cluster.world.associate("n2")
        behind = BehindOnce(local, aws, aws.journal.now())
        cluster.world.associate("n1")  # by hand, there and back
        by_hand = len(cluster.moves(since))
        local.wait(65)
        report = cluster.runs("n1", public_ips=())
        replace(local.arbiter, providers={ELASTIC_IP: behind}).on_report(report, local.now_ms)
        assert len(cluster.moves(since)) == by_hand
        assert (cluster.address.phase, cluster.address.term) == (Phase.SETTLED, 2)
        assert local.told.of("count") == [], "nothing was moved, so that nobody is told"

    def test_the_second_look_leaves_time_for_the_call(self, cluster: Cluster, local: Local) -> None:
        """Lambda ends the function: a look that takes the call's time would never let it begin."""
        local.settle_on_n1(cluster)
        cluster.world.associate("n2")
        local.wait(65)
        local.arbiter.on_report(cluster.runs("n1", public_ips=()), local.now_ms)
        assert cluster.world.holder() == "n1"
