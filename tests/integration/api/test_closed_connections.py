"""Lambda closes idle connections, so the first EC2 call after a pause can fail."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.faults import Fault

pytestmark = pytest.mark.slow


def reset_connection(aws: AwsEmulator, operation: str, times: int = 1) -> Fault:
    return aws.faults.set("refuse", principal="local", operation=operation, times=times)


@pytest.mark.parametrize("operation", ["DescribeAddresses", "AssociateAddress"])
@pytest.mark.parametrize(("resets", "outcome"), [(1, "ok"), (2, "problems")])
def test_doctor_retries_once_after_a_closed_connection(
    aws: AwsEmulator, cluster: Cluster, operation: str, resets: int, outcome: str
) -> None:
    cluster.local.settle_on_n1(cluster)
    fault = reset_connection(aws, operation, resets)
    assert (cluster.local.query("doctor", cluster)["outcome"], fault.hits) == (outcome, resets)


def test_switchover_is_accepted_after_a_closed_connection(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    fault = reset_connection(aws, "AssociateAddress")
    response = local.call_api({"action": "switchover", "cluster": cluster.id, "target": "n2"})
    assert (response["outcome"], fault.hits) == ("accepted", 1)


def test_overlay_ip_moves_in_one_attempt_after_a_closed_connection(
    aws: AwsEmulator, new_cluster: Callable[..., Cluster], routing: LocalArbiter
) -> None:
    cluster = new_cluster(resources=(), overlays={"eip": "10.99.0.10"})
    routing.deliver(cluster.stands_by("n1"))
    fault = reset_connection(aws, "ReplaceRoute")
    routing.deliver(cluster.claims("n2", lost=()))
    assert (cluster.address.decision.phase.value, cluster.world.holder(), fault.hits) == (
        "settled",
        "n2",
        1,
    )
