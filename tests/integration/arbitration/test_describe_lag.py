"""Tests for moves and drift while EC2's Describe calls return stale associations."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from eip_arbiter.decision.models import Phase
from eip_contract.state import ElasticIp

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.moves import after_the_deadline
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.faults import Fault


class StaleOnceProvider:
    """An Elastic IP provider whose first lookup returns EC2's state as of an earlier time."""

    def __init__(self, local: LocalArbiter, aws: AwsEmulator, as_of: float) -> None:
        self._ips, self._faults = local.arbiter.providers[ElasticIp.kind], aws.faults
        self._faults.describe_as_of = as_of

    def locate(self, elastic_ip: ElasticIp, after_ms: int = 0) -> Any:
        if after_ms:
            self._faults.describe_as_of = None
        return self._ips.locate(elastic_ip, after_ms)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._ips, name)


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
        assert (cluster.address.phase, cluster.world.holder()) == (Phase.MOVING, "n2")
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

    def test_resumed_move_is_not_confirmed_by_the_previous_association(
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
        assert local.telemetry.get_labels("decided")[0] == "R031"
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")

    def test_resumed_move_is_not_confirmed_by_an_association_older_than_the_last_move(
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
        assert "R031" in local.telemetry.get_labels("decided")
        assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")

    def test_drift_is_checked_twice_before_the_address_is_associated_again(
        self, aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        since = aws.journal.now()
        cluster.world.associate("n2")
        provider = StaleOnceProvider(local, aws, aws.journal.now())
        cluster.world.associate("n1")  # An operator moves the IP away and back again.
        manual_moves = len(cluster.moves(since))
        local.wait(65)
        report = cluster.runs("n1", public_ips=())
        replace(local.arbiter, providers={ElasticIp.kind: provider}).on_report(report, local.now_ms)
        assert len(cluster.moves(since)) == manual_moves
        assert (cluster.address.phase, cluster.address.term) == (Phase.SETTLED, 2)
        assert local.telemetry.get_labels("count") == [], (
            "No move may be counted, because nothing moved"
        )

    def test_second_drift_check_leaves_time_for_the_association(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        """If the check used up the time before the Lambda timeout, the call would never start."""
        local.settle_on_n1(cluster)
        cluster.world.associate("n2")
        local.wait(65)
        local.arbiter.on_report(cluster.runs("n1", public_ips=()), local.now_ms)
        assert cluster.world.holder() == "n1"
