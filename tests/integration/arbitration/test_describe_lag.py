"""Tests for moves and drift while EC2's Describe calls return stale associations."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from eip_contract.address import Phase

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.moves import after_the_deadline
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.faults import Fault

pytestmark = pytest.mark.slow


class TestStaleDescriptions:
    """For a few seconds after an association, EC2 may still describe the previous one."""

    @staticmethod
    def back_to_n1(
        cluster: Cluster, local: LocalArbiter, inject_associate_fault: Callable[..., Fault]
    ) -> float:
        """Leave a move to n2 unconfirmed, and request a failover back to n1.

        Return the journal time before the move to n2.
        """
        local.settle_on_n1(cluster)
        claim = local.time_out_n1(cluster)
        since = cluster.aws.journal.now()
        fault = inject_associate_fault("lost_reply")
        local.deliver(claim)
        fault.clear()
        local.deliver(cluster.runs("n1"))
        local.request_failover(cluster, "n1")
        after_the_deadline(local)
        assert (cluster.address.decision.phase, cluster.world.holder()) == (Phase.MOVING, "n2")
        return since

    def test_grant_that_supersedes_a_move_calls_ec2_despite_a_stale_description(
        self,
        aws: AwsEmulator,
        cluster: Cluster,
        local: LocalArbiter,
        inject_associate_fault: Callable[..., Fault],
    ) -> None:
        aws.faults.describe_as_of = self.back_to_n1(cluster, local, inject_associate_fault)
        local.deliver(cluster.runs("n1"))
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")

    def test_retried_move_is_not_confirmed_by_the_previous_association(
        self,
        aws: AwsEmulator,
        cluster: Cluster,
        local: LocalArbiter,
        inject_associate_fault: Callable[..., Fault],
    ) -> None:
        since = self.back_to_n1(cluster, local, inject_associate_fault)
        fault = inject_associate_fault("refuse")
        local.deliver(cluster.runs("n1"))
        fault.clear()
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n2")
        after_the_deadline(local)
        aws.faults.describe_as_of = since
        local.clear_records()
        local.deliver(cluster.runs("n1"))
        assert local.telemetry.get_labels("decided")[0] == "move-delayed"
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")

    def test_retried_move_is_not_confirmed_by_an_association_older_than_the_last_move(
        self,
        aws: AwsEmulator,
        cluster: Cluster,
        local: LocalArbiter,
        inject_associate_fault: Callable[..., Fault],
    ) -> None:
        local.settle_on_n1(cluster)
        since, claim = aws.journal.now(), local.time_out_n1(cluster)
        local.deliver(claim)
        fault = inject_associate_fault("error", code="InvalidNetworkInterfaceID.NotFound")
        local.deliver(cluster.stands_by("n2"))
        local.deliver(cluster.claims("n1", lost=()))
        fault.clear()
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n2")
        after_the_deadline(local)
        aws.faults.describe_as_of = since
        local.deliver(cluster.runs("n1"))
        assert "move-delayed" in local.telemetry.get_labels("decided")
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")

    def test_stale_lookup_does_not_take_the_address_from_its_holder(
        self, aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        cluster.world.associate("n2")
        aws.faults.describe_as_of = aws.journal.now()
        cluster.world.associate("n1")  # An operator moves the IP away and back again.
        for seconds in (65, 5, 5):
            local.deliver(cluster.runs("n1", public_ips=()), after_seconds=seconds)
        assert local.calls.made.count("AssociateAddress") == 1
        assert (cluster.address.decision.phase, cluster.world.holder()) == (Phase.SETTLED, "n1")
