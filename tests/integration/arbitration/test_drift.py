"""Tests for the repair of drift: an address that was moved outside the arbiter."""

from __future__ import annotations

import pytest
from eip_contract.address import Phase

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.moves import moved_once_to
from tools.lab.emulator.cloud import AwsEmulator


class TestDrift:
    @pytest.mark.slow
    def test_address_is_restored_when_the_holder_reports_that_it_is_missing(
        self, aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        local.wait(65)
        cluster.world.associate("n2")
        since = aws.journal.now()
        local.deliver(cluster.runs("n1", public_ips=()), after_seconds=65)
        assert local.telemetry.get_labels("decided") == ["lookup", "drift", "drift"]
        assert (cluster.holder, cluster.address.decision.term) == ("n1", 2)
        assert moved_once_to(cluster, "n1", since)
        local.deliver(cluster.runs("n1"), after_seconds=10)
        assert cluster.address.decision.term == 2

    @pytest.mark.slow
    def test_metadata_lag_after_a_move_is_not_drift(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        delay_seconds = local.arbiter.policy.drift_grace_ms / 1000 - 1
        local.wait_while_reporting(cluster, cluster.instance("n1"), delay_seconds)
        local.deliver(cluster.runs("n1", public_ips=()), after_seconds=0)
        assert local.calls.made == ["UpdateItem"]
        assert cluster.address.decision.term == 1

    def test_unavailable_metadata_service_is_not_drift(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        local.wait_while_reporting(cluster, cluster.instance("n1"), 60)
        local.deliver(cluster.runs("n1", public_ips=None))
        assert local.calls.made == ["UpdateItem"]

    def test_address_is_not_associated_again_if_ec2_shows_it_on_the_holder(
        self, aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        since = aws.journal.now()
        local.deliver(cluster.runs("n1", public_ips=()), after_seconds=65)
        assert "DescribeAddresses" in local.calls.made
        assert cluster.moves(since) == []
        assert cluster.address.decision.phase is Phase.SETTLED

    @pytest.mark.slow
    def test_address_is_restored_after_a_stalled_call_takes_effect_late(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        """EC2 has no conditional association, so an old term's call can overwrite a newer one."""
        local.settle_on_n1(cluster)
        local.deliver(local.time_out_n1(cluster))
        assert cluster.world.holder() == "n2"
        cluster.world.associate("n1")  # The call of term 1 takes effect minutes late.
        local.deliver(cluster.runs("n2", public_ips=()), after_seconds=65)
        assert (cluster.holder, cluster.address.decision.term) == ("n2", 3)
        assert cluster.world.holder() == "n2"
