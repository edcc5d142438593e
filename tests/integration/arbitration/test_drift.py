"""R080 at the embedded EC2: an address that was taken away."""

from __future__ import annotations

from eip_arbiter.decision.models import Phase
from support.cluster_driver import Cluster
from support.local_arbiter import Local
from support.moves import moved_once_to

from lab.embedded.cloud import EmbeddedAws


class TestR080Drift:
    def test_an_address_taken_away_is_restored_when_the_holders_report_shows_it(
        self, aws: EmbeddedAws, cluster: Cluster, local: Local
    ) -> None:
        local.settle_on_n1(cluster)
        local.wait(65)
        cluster.world.associate("n2")
        since = aws.journal.now()
        local.hear(cluster.runs("n1", public_ips=()), after_seconds=65)
        assert local.told.of("decided") == ["R080", "R080"]
        assert (cluster.holder, cluster.address.term) == ("n1", 2)
        assert moved_once_to(cluster, "n1", since)
        local.hear(cluster.runs("n1"), after_seconds=10)
        assert cluster.address.term == 2

    def test_the_metadata_services_lag_after_a_move_is_no_drift(
        self, cluster: Cluster, local: Local
    ) -> None:
        local.settle_on_n1(cluster)
        late = local.arbiter.policy.drift_grace_ms / 1000 - 1
        local.hear(cluster.runs("n1", public_ips=()), after_seconds=late)
        assert local.calls.made == ["UpdateItem"]
        assert cluster.address.term == 1

    def test_a_metadata_service_that_does_not_answer_is_no_drift(
        self, cluster: Cluster, local: Local
    ) -> None:
        local.settle_on_n1(cluster)
        local.hear(cluster.runs("n1", public_ips=None), after_seconds=60)
        assert local.calls.made == ["UpdateItem"]

    def test_an_address_that_ec2_has_in_its_place_is_not_associated_again(
        self, aws: EmbeddedAws, cluster: Cluster, local: Local
    ) -> None:
        local.settle_on_n1(cluster)
        since = aws.journal.now()
        local.hear(cluster.runs("n1", public_ips=()), after_seconds=65)
        assert "DescribeAddresses" in local.calls.made
        assert cluster.moves(since) == []
        assert cluster.address.phase is Phase.SETTLED

    def test_a_stalled_old_call_that_lands_late_is_repaired(
        self, cluster: Cluster, local: Local
    ) -> None:
        """EC2 has no conditional association, so a call of an old term can land after a new one."""
        local.settle_on_n1(cluster)
        local.hear(local.n1_dies(cluster))
        assert cluster.world.holder() == "n2"
        cluster.world.associate("n1")  # the call of term 1, minutes late
        local.hear(cluster.runs("n2", public_ips=()), after_seconds=65)
        assert (cluster.holder, cluster.address.term) == ("n2", 3)
        assert cluster.world.holder() == "n2"
